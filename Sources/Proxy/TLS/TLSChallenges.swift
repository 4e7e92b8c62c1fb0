// TLSChallenges: certificates that prove control of a name to an ACME CA (tls-alpn-01, RFC 8737). The CA connects,
// offers the protocol `acme-tls/1`, and gets a certificate that only the account that ordered can build. No data
// follows that handshake.
//
// All frontends share one table. Any thread may replace its contents.

import Synchronization

public final class TLSChallenges: Sendable, Equatable {
    static let name = Array("acme-tls/1".utf8)

    private let certificates = Mutex<[String: TLSCertificate]>([:])

    public init() {}

    public static func == (left: TLSChallenges, right: TLSChallenges) -> Bool { left === right }

    /// Replaces the challenge certificates, which are keyed by host name or IP address.
    public func replace(_ fresh: [String: TLSCertificate]) {
        let asked = Dictionary(fresh.map { (Self.serverName(of: $0.key), $0.value) }) { first, _ in first }
        certificates.withLock { $0 = asked }
    }

    /// SNI can't hold an IP address (RFC 6066, 3), so the CA sends the reverse DNS name instead (RFC 8738, 6).
    static func serverName(of host: String) -> String {
        guard let address = SocketAddress(address: host, port: 0) else { return host }
        let digits = address.hostBytes.flatMap { address.isIPv6 ? [$0 >> 4, $0 & 15] : [$0] }
        let labels = digits.reversed().map { String($0, radix: address.isIPv6 ? 16 : 10) }
        return labels.joined(separator: ".") + (address.isIPv6 ? ".ip6.arpa" : ".in-addr.arpa")
    }

    func certificate(for name: String) -> TLSCertificate? { certificates.withLock { $0[name.lowercased()] } }

    /// Whether a ClientHello's ALPN list offers only `acme-tls/1`.
    static func isAsked(_ list: UnsafeBufferPointer<UInt8>) -> Bool {
        // Two bytes of list length, one byte of name length, then the name.
        list.count == name.count + 3 && list.dropFirst(3).elementsEqual(name)
    }
}
