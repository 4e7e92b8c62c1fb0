// DNSProvider: what an order needs from the service that changes a zone's records. All calls block.

import NodeConfiguration

/// One value of a TXT record. A name and its wildcard need two values at the same name.
struct TXTRecord: Sendable, Hashable {
    /// In lower case, without the final dot.
    var name: String
    /// In base64url.
    var value: String

    /// The name at which a CA looks for the challenge of a host or its wildcard.
    static func challengeName(for host: String) -> String { "_acme-challenge.\(host.trimmingPrefix("*."))" }
}

struct DNSError: Error, Equatable, CustomStringConvertible {
    var description: String
    /// The request may have changed the zone although it failed.
    var isInDoubt = false
    var retryAfter: Duration?
}

/// Both changes are idempotent, leave the name's other values alone, and need nothing from an earlier call. So any
/// leader can repeat them.
protocol DNSProvider: AnyObject {
    func add(_ record: TXTRecord) throws(DNSError)
    func delete(_ record: TXTRecord) throws(DNSError)
    /// nil if the provider can't read records.
    func has(_ record: TXTRecord) throws(DNSError) -> Bool?
}

extension Configuration.DNSSection {
    var providerName: String { provider?.rawValue ?? "acme.dns.command" }

    func makeProvider(_ publicDNS: PublicDNS) -> any DNSProvider {
        switch provider {
        case .cloudflare: Cloudflare(credentials)
        case .rfc2136: DynamicUpdate(credentials)
        case .lexicon, nil: DNSScript(self, publicDNS)
        }
    }
}
