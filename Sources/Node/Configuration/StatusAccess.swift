// StatusAccess: who may read the status port and who may change things through it.
//
// Changes need the bearer token; without one configured they are refused altogether. Reading is free unless a user and
// password are configured, then it needs those (RFC 7617) or the token. Whoever reads without either isn't told what clients asked
// for and where they are, and has to ask by a name that belongs here (StatusNames). `/health` and `/ready` are always free: load
// balancers and container runtimes ask for them, and they say little.

import Proxy

package struct StatusAccess: Sendable, Equatable {
    /// What admin requests must carry; nil refuses them all.
    var token: String?
    /// Both or neither.
    var user: String?
    var password: String?
    /// By which it may be asked without either.
    var names = StatusNames(isAnyKnown: true)

    package enum Caller: Sendable {
        /// Says nothing that could be right or wrong.
        case anybody
        /// With another token or password than the configured one.
        case wrong
        case reader, admin

        package var isKnown: Bool { self == .reader || self == .admin }
    }

    package enum Decision: Equatable, Sendable {
        case allowed
        /// 401, with what to ask for.
        case unauthorized(challenge: String, text: String)
        /// 403.
        case forbidden(String)
        /// 421.
        case misdirected(String)
    }

    package func caller(_ authorization: String?) -> Caller {
        if let token, !token.isEmpty, let given = Self.credentials(authorization, scheme: "bearer") {
            return Self.equal(given, token) ? .admin : .wrong
        }
        if let user, let password, let given = Self.credentials(authorization, scheme: "basic") {
            return Self.equal(given, Base64.encode(Array("\(user):\(password)".utf8))) ? .reader : .wrong
        }
        return .anybody
    }

    /// - Parameter host: the request's Host field.
    package func toRead(_ caller: Caller, host: String?) -> Decision {
        if caller.isKnown { return .allowed }
        if user != nil, password != nil {
            return .unauthorized(
                challenge: "Basic realm=\"triad\", charset=\"UTF-8\"",
                text: "a user and password are needed to read this")
        }
        guard names.has(host) else {
            return .misdirected(
                "this node isn't known as \((host ?? "").printable): ask it by its address, add the name to status.names in its "
                    + "configuration, or send the admin token")
        }
        return .allowed
    }

    package func toChange(_ caller: Caller) -> Decision {
        guard token != nil else {
            return .forbidden(
                "this node has no admin token: set status.tokenFile in its configuration file and reload it, or set "
                    + "TRIAD_TOKEN and restart it")
        }
        if caller == .admin { return .allowed }
        let text =
            caller == .wrong
            ? "this isn't the admin token" : "an admin token is needed: send \"Authorization: Bearer TOKEN\""
        return .unauthorized(challenge: "Bearer realm=\"triad\"", text: text)
    }

    /// What follows the scheme, whose case doesn't matter (RFC 9110, 11.1).
    private static func credentials(_ authorization: String?, scheme: String) -> String? {
        guard let authorization, let space = authorization.firstIndex(of: " "),
            authorization.prefix(upTo: space).lowercased() == scheme
        else { return nil }
        return String(authorization.suffix(from: space).drop { $0 == " " })
    }

    /// Takes the same time wherever the first difference is; only the length of `given` shows.
    static func equal(_ given: String, _ secret: String) -> Bool {
        let given = Array(given.utf8)
        let secret = Array(secret.utf8)
        guard !secret.isEmpty else { return given.isEmpty }
        var difference: UInt8 = given.count == secret.count ? 0 : 1
        for index in given.indices { difference |= given[index] ^ secret[index % secret.count] }
        return difference == 0
    }
}
