// RequestURL: a URL that an operator asks about, or that a redirect names, split into the parts that routing needs
// (RFC 3986).

import Proxy

struct RequestURL: Hashable {
    enum Scheme: String {
        case http, https, tcp
    }

    var scheme: Scheme
    /// In lower case, without a final dot. An IPv6 address keeps its brackets.
    var host: String
    var port: UInt16
    /// The path and the query.
    var target: String

    /// nil unless the text is `SCHEME://HOST[:PORT][/PATH]`. The scheme `tcp` needs a port.
    init?(_ text: String) {
        guard let separator = text.firstRange(of: "://"), !text.utf8.contains(where: { $0 <= 32 || $0 == 127 }),
            let scheme = Scheme(rawValue: text.prefix(upTo: separator.lowerBound).lowercased())
        else { return nil }
        let rest = text.suffix(from: separator.upperBound).prefix { $0 != "#" }
        let authority = rest.prefix { $0 != "/" && $0 != "?" }
        let hostEnd = authority.lastIndex { $0 == ":" || $0 == "]" }.flatMap { authority[$0] == ":" ? $0 : nil }
        let digits = hostEnd.map { authority.suffix(from: $0).dropFirst() } ?? ""
        host = authority.prefix(upTo: hostEnd ?? authority.endIndex).lowercased().withoutFinalDot
        port = digits.isEmpty ? Self.defaultPort(scheme) : UInt16(digits) ?? 0
        guard !host.isEmpty, !host.contains("@"), port > 0 else { return nil }
        let path = rest.suffix(from: authority.endIndex)
        (self.scheme, target) = (scheme, path.hasPrefix("/") ? String(path) : "/" + path)
    }

    private static func defaultPort(_ scheme: Scheme) -> UInt16 { scheme == .http ? 80 : scheme == .https ? 443 : 0 }

    /// The value of the Host field.
    var authority: String { port == Self.defaultPort(scheme) ? host : "\(host):\(port)" }

    /// nil if the host is a name.
    var address: SocketAddress? { SocketAddress(address: host.filter { $0 != "[" && $0 != "]" }, port: port) }
}
