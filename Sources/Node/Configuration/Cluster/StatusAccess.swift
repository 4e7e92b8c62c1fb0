// StatusAccess: who may read the status port and who may change things through it.
//
// Changes need the admin token, or a scoped token that allows them. Reading is open to nearby networks unless a user and password are
// configured; then it needs those (RFC 7617) or the admin token. Anonymous readers see no secrets (StatusPrivacy), and an anonymous browser must use
// one of the node's host names (StatusNames). `/health` and `/ready` are always open, because load balancers and container runtimes poll them.

package import Proxy

package struct StatusAccess: Sendable, Equatable {
    /// The admin token.
    var token: String?
    var scoped: [ScopedToken] = []
    /// Both or neither.
    var user: String?
    var password: String?
    /// The host names that browsers may use without credentials.
    var names = StatusNames(isAnyKnown: true)
    /// The addresses of the cluster's nodes, for which the port reserves connection slots.
    package var peers: [SocketAddress] = []
    /// The networks that may read without credentials, besides `peers`.
    var readers = StatusAccess.nearbyNetworks

    /// Loopback, private (RFC 1918, 4193), link-local and CGNAT (RFC 6598) addresses.
    static let nearbyNetworks = [
        "127.0.0.0/8", "10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "169.254.0.0/16", "100.64.0.0/10",
        "::1", "fc00::/7", "fe80::/10",
    ].compactMap { Network($0) }

    package enum Caller: Sendable, Equatable {
        /// Sent no applicable credentials.
        case anybody
        /// Sent a wrong token or password.
        case wrong
        /// With a correct proof of the token whose challenge is used up, has expired or is another node's.
        case replayed
        case reader, admin
        /// Reads like an anonymous client.
        case scoped(TokenScope)

        package var isKnown: Bool { self == .reader || self == .admin }
        package var scope: TokenScope? { if case .scoped(let scope) = self { scope } else { nil } }
    }

    package enum Decision: Equatable, Sendable {
        case allowed
        /// 401, with the WWW-Authenticate challenge.
        case unauthorized(challenge: String, text: String)
        /// 403.
        case forbidden(String)
        /// 421.
        case misdirected(String)
    }

    /// The holder of the token that a request proves.
    package func holder(where isProved: (_ token: String) -> Bool) -> Caller {
        if let token, !token.isEmpty, isProved(token) { return .admin }
        if let found = scoped.first(where: { isProved($0.secret) }) { return .scoped(found.scope) }
        return (token ?? "").isEmpty && scoped.isEmpty ? .anybody : .wrong
    }

    package func caller(_ authorization: String?) -> Caller {
        if let given = Self.credentials(authorization, scheme: "bearer") {
            return holder { Self.equal(given, $0) }
        }
        if let user, let password, let given = Self.credentials(authorization, scheme: "basic") {
            return Self.equal(given, Base64.encode(Array("\(user):\(password)".utf8))) ? .reader : .wrong
        }
        return .anybody
    }

    /// - Parameters:
    ///   - client: the reader's address; nil if it is this machine's.
    ///   - host: the Host field of a browser's request; nil for other clients.
    package func toRead(_ caller: Caller, from client: SocketAddress?, host: String?) -> Decision {
        if caller.isKnown { return .allowed }
        if user != nil, password != nil { return Self.passwordNeeded }
        if let client, caller.scope == nil, !isReader(client) {
            return .forbidden(
                "\(client.host) may not read the status without the admin token: add its network to status.readers, "
                    + "or set status.user and use the password")
        }
        guard names.has(host) else {
            return .misdirected(
                "this node isn't known as \((host ?? "").printable), and refuses browsers that use such a name to prevent DNS "
                    + "rebinding: use the node's address, or add the name to status.names in its configuration")
        }
        return .allowed
    }

    private static let passwordNeeded = Decision.unauthorized(
        challenge: "Basic realm=\"triad\", charset=\"UTF-8\"", text: "a user and password are needed to read this")

    private func isReader(_ client: SocketAddress) -> Bool {
        readers.contains { $0.contains(client) } || peers.contains(where: client.hasSameHost)
    }

    /// Clients' requests are never open to anonymous readers or scoped tokens, even on a node without credentials.
    package func toReadRequests(_ caller: Caller) -> Decision {
        if caller.isKnown { return .allowed }
        // A browser prompts for the password, which wouldn't help after a wrong token.
        let asksForPassword = user != nil && password != nil && (caller == .anybody || caller == .wrong && token == nil)
        return asksForPassword ? Self.passwordNeeded : toChange(caller)
    }

    /// - Parameter permission: the one that lets a scoped token make the change; nil if only the admin token may.
    package func toChange(_ caller: Caller, with permission: TokenScope.Permission? = nil) -> Decision {
        if let scope = caller.scope {
            if let permission, scope.permissions.contains(permission) { return .allowed }
            let commands = scope.permissions.map { "`triad \($0.rawValue)`" }.joined(separator: " and ")
            return .forbidden(
                "the token \"\(scope.name)\" allows only \(commands) (status.tokens); use the admin token")
        }
        let takesScoped = permission != nil && !scoped.isEmpty
        guard token != nil || takesScoped else {
            return .forbidden(
                "this node has no admin token: make one with `triad keygen`. Then set status.tokenFile in its configuration "
                    + "file and reload it, or set TRIAD_TOKEN for both the node and this command")
        }
        if caller == .admin { return .allowed }
        let text =
            switch caller {
            case .wrong where takesScoped: "this is neither the admin token nor one of this node's status.tokens"
            case .wrong: "this isn't the admin token"
            case .replayed:
                "the request was replayed, or its challenge has expired or came from another node: run the command again, "
                    + "with a URL that reaches only one node"
            default: "an admin token is needed: send \"Authorization: Bearer TOKEN\""
            }
        return .unauthorized(challenge: "Bearer realm=\"triad\"", text: text)
    }

    /// The credentials after the scheme, which is case-insensitive (RFC 9110, 11.1).
    private static func credentials(_ authorization: String?, scheme: String) -> String? {
        guard let authorization, let space = authorization.firstIndex(of: " "),
            authorization.prefix(upTo: space).lowercased() == scheme
        else { return nil }
        return String(authorization.suffix(from: space).drop { $0 == " " })
    }

    /// Compares in constant time. The timing reveals only the length of `given`.
    static func equal(_ given: String, _ secret: String) -> Bool {
        let given = Array(given.utf8)
        let secret = Array(secret.utf8)
        guard !secret.isEmpty else { return given.isEmpty }
        var difference: UInt8 = given.count == secret.count ? 0 : 1
        for index in given.indices { difference |= given[index] ^ secret[index % secret.count] }
        return difference == 0
    }
}
