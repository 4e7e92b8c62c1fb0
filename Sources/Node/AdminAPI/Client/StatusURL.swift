// StatusURL: the URL of a node's status port. Names go to the blocking system resolver, so only commands may use this.

package import NodeSupport
package import Proxy

package struct StatusURL: Sendable, Equatable {
    /// As given, without user and password: for messages.
    package var text: String
    /// Tried in order: localhost is 127.0.0.1, and ::1 where nothing listens there.
    package var addresses: [SocketAddress]
    /// For the Host field.
    var authority: String
    /// For a learned node, its address. Its certificate may match this instead of `host`.
    var ownHost: String?
    /// Prepended to every path; empty unless the port is behind a reverse proxy that adds a prefix.
    package var prefix: String
    /// The port speaks HTTPS.
    package var isSecure = false
    /// Basic credentials, for a node that wants a user and password for reading.
    package var authorization: String?

    package static let standard = "http://127.0.0.1:8084"
    static let standardPort: UInt16 = 8084

    /// Reads `[http[s]://][USER:PASSWORD@]ADDRESS[:PORT][/PREFIX]`.
    /// - Parameter lookUp: resolves a host name; nil if that fails.
    package init(_ given: String, lookUp: (String) -> String? = { NameLookup.address(of: $0) }) throws(UsageError) {
        let shown = (given.contains("://") ? given : "http://\(given)").printable
        var rest = Substring(given)
        if let end = rest.firstRange(of: "://") {
            let scheme = rest.prefix(upTo: end.lowerBound).lowercased()
            guard scheme == "http" || scheme == "https" else {
                throw UsageError("--url \(shown): the scheme must be http:// or https://")
            }
            isSecure = scheme == "https"
            rest = rest.suffix(from: end.upperBound)
        }
        let host = rest.prefix { $0 != "/" && $0 != "?" && $0 != "#" }
        var path = rest.dropFirst(host.count).prefix { $0 != "?" && $0 != "#" }
        while path.hasSuffix("/") { path.removeLast() }
        prefix = path.hasSuffix("/status") ? String(path.dropLast("/status".count)) : String(path)
        let parts = host.split(separator: "@", omittingEmptySubsequences: false)
        authority = String(parts.last ?? "")
        if parts.count > 1 {
            authorization = "Basic " + Base64.encode(Array(parts.dropLast().joined(separator: "@").utf8))
        }
        addresses = Self.addresses(authority, lookUp)
        text = "\(isSecure ? "https" : "http")://\(authority)\(prefix)"
        let isPlain = prefix.utf8.allSatisfy { $0 > 32 && $0 < 127 }
        guard !addresses.isEmpty, isPlain else {
            throw UsageError(
                "--url \(shown): expected http://ADDRESS[:PORT], as in \(Self.standard), with an IP address or a name that resolves"
            )
        }
    }

    /// The traffic can't be read on the network: it uses TLS or loopback.
    package var isPrivate: Bool { isSecure || addresses.allSatisfy(\.isLoopback) }

    /// The host without the port.
    var host: String {
        if authority.hasPrefix("[") { return String(authority.dropFirst().prefix { $0 != "]" }) }
        return String(authority.prefix { $0 != ":" })
    }

    private static func addresses(_ authority: String, _ lookUp: (String) -> String?) -> [SocketAddress] {
        let name = "localhost"
        if authority == name || authority.hasPrefix(name + ":") {
            let port = authority == name ? standardPort : UInt16(authority.dropFirst(name.count + 1)) ?? 0
            guard port > 0 else { return [] }
            return ["127.0.0.1", "::1"].compactMap { SocketAddress(address: $0, port: port) }
        }
        let isBracketed = authority.hasPrefix("[") && authority.hasSuffix("]")
        let bare = isBracketed ? String(authority.dropFirst().dropLast()) : authority
        let address = SocketAddress(address: bare, port: standardPort) ?? SocketAddress(authority)
        // An IPv6 address needs brackets: ::1 with port 80 can't be told from ::1:80.
        if address?.isIPv6 == true, !authority.hasPrefix("[") { return [] }
        if let address { return address.port > 0 ? [address] : [] }
        let parts = authority.split(separator: ":", omittingEmptySubsequences: false)
        let port = parts.count == 2 ? UInt16(parts[1]) ?? 0 : standardPort
        guard parts.count <= 2, !parts[0].isEmpty, port > 0, let found = lookUp(String(parts[0]))
        else { return [] }
        return SocketAddress(address: found, port: port).map { [$0] } ?? []
    }
}
