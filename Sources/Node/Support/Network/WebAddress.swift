// WebAddress: parses the parts of an HTTPS URL that a client needs (RFC 3986).

package struct WebAddress: Sendable, Equatable {
    package let text: String
    package let host: String
    package let port: UInt16
    /// Includes the query.
    package let path: String
    /// The scheme is `http`.
    package let isPlain: Bool

    /// nil unless it is `https://HOST[:PORT][/PATH]` in visible ASCII.
    package init?(_ text: String, allowsPlain: Bool = false) {
        let isPlain = allowsPlain && text.lowercased().hasPrefix("http://")
        let scheme = isPlain ? "http://" : "https://"
        guard text.lowercased().hasPrefix(scheme), text.utf8.allSatisfy({ $0 > 32 && $0 < 127 }) else { return nil }
        let rest = text.dropFirst(scheme.count)
        let authority = rest.prefix { $0 != "/" && $0 != "?" && $0 != "#" }
        let path = rest.dropFirst(authority.count).prefix { $0 != "#" }
        let parts = authority.split(separator: ":", omittingEmptySubsequences: false)
        let port = parts.count == 2 ? UInt16(parts[1]) ?? 0 : isPlain ? 80 : 443
        // The host may be an IPv4 address, as for a CA in a private network.
        guard parts.count <= 2, !parts[0].isEmpty, port > 0, !authority.contains("@"), !authority.contains("[")
        else { return nil }
        (self.text, self.isPlain) = (text, isPlain)
        host = String(parts[0])
        self.port = port
        self.path = path.hasPrefix("/") ? String(path) : "/" + path
    }

    /// For the Host field.
    package var authority: String { port == (isPlain ? 80 : 443) ? host : "\(host):\(port)" }
}
