// TokenProof: lets a command prove that it has a token without sending it.
//
//     GET /admin/challenge     the node returns a challenge, which is valid once, on that node, for a minute
//     Authorization: Triad-HMAC CHALLENGE BODY TAG
//     Authorization: Triad-Sealed CHALLENGE BODY TAG     the same, with both bodies encrypted (`BodySeal`)
//
// BODY is the SHA-256 of the body as it is sent. TAG is an HMAC, keyed by the token, of the scheme, the method, the path, CHALLENGE and
// BODY. So a recorded request can't be replayed or altered, and the node can authenticate an upload before it reads the body.

import Gossip
package import NodeConfiguration
import NodeSupport
import Proxy

package struct TokenProof: Sendable, Equatable {
    package static let challengePath = "/admin/challenge"
    private static let schemes = (plain: "Triad-HMAC", sealed: "Triad-Sealed")

    let challenge: String
    /// Hexadecimal, like the tag.
    package let bodyDigest: String
    let isSealed: Bool
    private let tag: String

    init(token: String, challenge: String, method: String, path: String, bodyDigest: String, isSealed: Bool = false) {
        let purpose = isSealed ? "triad admin sealed 1" : "triad admin 1"
        let message = [purpose, method, path, challenge, bodyDigest].joined(separator: "\n")
        (self.challenge, self.bodyDigest) = (challenge, bodyDigest)
        self.isSealed = isSealed
        tag = HMAC(key: Array(token.utf8)).tag(Array(message.utf8)).hexadecimal()
    }

    /// nil if the Authorization field has another scheme.
    package init?(authorization: String?) {
        let words = (authorization ?? "").split(separator: " ").map(String.init)
        guard words.count == 4 else { return nil }
        isSealed = words[0].lowercased() == Self.schemes.sealed.lowercased()
        guard isSealed || words[0].lowercased() == Self.schemes.plain.lowercased() else { return nil }
        (challenge, bodyDigest, tag) = (words[1], words[2], words[3])
    }

    package var authorization: String {
        "\(isSealed ? Self.schemes.sealed : Self.schemes.plain) \(challenge) \(bodyDigest) \(tag)"
    }

    func isValid(for request: StatusRequest, token: String) -> Bool {
        let expected = TokenProof(
            token: token, challenge: challenge, method: request.method, path: request.path, bodyDigest: bodyDigest,
            isSealed: isSealed)
        return equalInConstantTime(Array(expected.tag.utf8), Array(tag.utf8))
    }

    /// The seal of this request and its response; nil if the proof asks for none.
    func seal(token: String) -> BodySeal? {
        guard isSealed else { return nil }
        var seal = BodySeal(token: token, challenge: challenge)
        seal.requestTag = tag
        return seal
    }
}

extension StatusRequest {
    /// The request with its body decrypted; nil if the body isn't the one that its proof covers.
    /// - Parameter digest: of the body as it was received.
    package func opened(with seal: BodySeal?, digest: [UInt8]) -> StatusRequest? {
        guard let proof = TokenProof(authorization: authorization) else { return self }
        guard proof.bodyDigest == digest.hexadecimal() else { return nil }
        guard let seal, !body.isEmpty else { return self }
        guard let content = seal.open(request: body) else { return nil }
        var request = self
        request.body = content
        return request
    }
}

/// The node's side. A challenge is its time of issue and a MAC, so anonymous clients can't fill a table with them.
package struct Challenges {
    private static let lifetimeNs: UInt64 = 60_000_000_000

    private let secret = HMAC(key: RandomKey.bytes())
    private var lastNs: UInt64 = 0
    private var used = ReplayWindow(capacity: 4_096)

    package init() {}

    package mutating func issue(now: UInt64) -> String {
        lastNs = max(now, lastNs +| 1)
        return challenge(issuedAt: lastNs)
    }

    /// Authenticates a request's head. A valid proof uses up its challenge; the caller still has to compare the body's digest.
    package mutating func authenticate(_ request: StatusRequest, _ access: StatusAccess, now: UInt64)
        -> (caller: StatusAccess.Caller, seal: BodySeal?)
    {
        guard let proof = TokenProof(authorization: request.authorization) else {
            return (access.caller(request.authorization), nil)
        }
        var seal: BodySeal?
        let holder = access.holder { token in
            guard proof.isValid(for: request, token: token) else { return false }
            seal = proof.seal(token: token)
            return true
        }
        guard holder == .admin || holder.scope != nil else { return (holder, nil) }
        guard let issuedNs = UInt64(proof.challenge.prefix { $0 != "." }, radix: 10), now -| issuedNs < Self.lifetimeNs,
            proof.challenge == challenge(issuedAt: issuedNs), used.accept(issuedNs)
        else { return (.replayed, nil) }
        return (holder, seal)
    }

    private func challenge(issuedAt ns: UInt64) -> String {
        "\(ns).\(secret.tag(Array("\(ns)".utf8)).hexadecimal().prefix(32))"
    }
}
