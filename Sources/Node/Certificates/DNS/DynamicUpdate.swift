// DynamicUpdate: changes TXT records by dynamic update (RFC 2136), over TCP to the zone's primary server.
//
// Queries are signed too, because a server with several views of a zone often selects the view by the key.

import NodeConfiguration
import NodeHTTPClient
import NodeSupport
import Proxy

final class DynamicUpdate: DNSProvider {
    private enum Code {
        static let serverFailure = 2
        static let noSuchName = 3
        static let refused = 5
        static let notAuthoritative = 9
        static let badSignature = 16
        static let badKey = 17
        static let badTime = 18
    }

    private static let timeoutMs = 10_000

    private let credentials: DNSCredentials
    private let server: HostName
    /// The key with each algorithm that the server hasn't rejected yet. Empty for unsigned updates.
    private var keys: [TSIGKey] = []

    init(_ credentials: DNSCredentials) {
        (self.credentials, server) = (credentials, credentials.nameServer ?? HostName(name: ""))
        guard let name = credentials["RFC2136_TSIG_KEY"],
            let secret = credentials["RFC2136_TSIG_SECRET"].flatMap({ Base64.decode($0) })
        else { return }
        keys = credentials.tsigAlgorithms.map { TSIGKey(name: name, secret: secret, algorithm: $0) }
    }

    func add(_ record: TXTRecord) throws(DNSError) { try change(record, adds: true) }

    func delete(_ record: TXTRecord) throws(DNSError) { try change(record, adds: false) }

    func has(_ record: TXTRecord) throws(DNSError) -> Bool? {
        let response = try send(DNSRequest(.text, of: record.name))
        guard response.code == 0 || response.code == Code.noSuchName else { return nil }
        return response.values(.text, of: record.name).contains(record.value)
    }

    private func change(_ record: TXTRecord, adds: Bool) throws(DNSError) {
        let code = try send(DNSRequest(zone: try zone(of: record.name), record, adds: adds)).code
        if code != 0 { throw error(code) }
    }

    private func zone(of name: String) throws(DNSError) -> String {
        let listed = (credentials["RFC2136_ZONES"] ?? "").split(separator: ",").map {
            $0.trimmed.lowercased().withoutFinalDot
        }
        let domains = DNSName.ancestry(of: name)
        if let zone = domains.first(where: { listed.contains($0) }) { return zone }
        for domain in domains {
            let response = try send(DNSRequest(.zoneStart, of: domain))
            if response.isAuthoritative, !response.values(.zoneStart, of: domain).isEmpty { return domain }
        }
        throw DNSError(
            description: "\(server) has no zone for it; correct RFC2136_NAMESERVER, "
                + "or set acme: { challenge: \"http\" } for a certificate whose domain is elsewhere")
    }

    /// Throws if the server doesn't respond, or rejects the signature.
    private func send(_ request: DNSRequest) throws(DNSError) -> DNSResponse {
        let id = Int.random(in: 0...0xffff)
        let frame = try request.frame(id: id, key: keys.first, now: Int(clamping: System.wallMilliseconds() / 1_000))
        let bytes: [UInt8]
        do throws(HTTPError) {
            bytes = try HTTPCall(timeoutMs: Self.timeoutMs).sendRaw(frame, to: server) {
                $0.count >= ($0.number(0, count: 2) ?? 0) +| 2
            }
        } catch {
            throw DNSError(
                description:
                    "request to \(server) over TCP failed: \(error); check RFC2136_NAMESERVER and the firewall",
                isInDoubt: request.isUpdate && error.wasSent)
        }
        guard let response = DNSResponse(Array(bytes.dropFirst(2))), response.id == id else {
            throw DNSError(description: "\(server) doesn't speak the DNS protocol", isInDoubt: request.isUpdate)
        }
        // PowerDNS doesn't say what is wrong with a signature. For a query, NOTAUTH has no other meaning.
        let isKeyRejected = response.code == Code.notAuthoritative && !request.isUpdate && !keys.isEmpty
        if response.code == Code.badKey || isKeyRejected, keys.count > 1 {
            keys.removeFirst()
            return try send(request)
        }
        if isKeyRejected {
            throw DNSError(
                description: "\(server) rejects the key (NOTAUTH); "
                    + "check RFC2136_TSIG_KEY, RFC2136_TSIG_SECRET and RFC2136_TSIG_ALGORITHM")
        }
        if response.code >= Code.badSignature { throw error(response.code) }
        return response
    }

    private func error(_ code: Int) -> DNSError {
        let text =
            switch code {
            case Code.badKey: "doesn't know the key (BADKEY); check RFC2136_TSIG_KEY and RFC2136_TSIG_ALGORITHM"
            case Code.badSignature: "rejects the signature (BADSIG); RFC2136_TSIG_SECRET is wrong"
            case Code.badTime: "rejects the signature's time (BADTIME); synchronize the clocks of both machines"
            case Code.refused where keys.isEmpty:
                "refuses an unsigned update (REFUSED); set RFC2136_TSIG_KEY and RFC2136_TSIG_SECRET"
            case Code.refused:
                "refuses the update (REFUSED); give the key the permission for this TXT record (update-policy in BIND)"
            case Code.notAuthoritative:
                "isn't the zone's primary server, or rejects the key (NOTAUTH); check RFC2136_NAMESERVER and the key"
            case Code.serverFailure: "can't change the zone (SERVFAIL); see its log"
            default: "responds with DNS error \(code); see its log"
            }
        return DNSError(description: "\(server) \(text)")
    }
}
