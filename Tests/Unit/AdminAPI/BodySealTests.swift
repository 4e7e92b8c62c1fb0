// BodySealTests: sealed bodies open only whole, and only for their own request.

import Proxy
import Testing

@testable import NodeAdminAPI
@testable import NodeConfiguration

@Suite struct BodySealTests {
    private func proof(_ challenge: String = "1", token: String = "sesame", path: String = "/status") -> TokenProof {
        TokenProof(token: token, challenge: challenge, method: "GET", path: path, bodyDigest: "00", isSealed: true)
    }

    private func records(of body: [UInt8], _ seal: BodySeal) -> [[UInt8]] {
        (0..<BodySeal.records(for: body.count)).compactMap { seal.record($0, of: body, status: 200) }
    }

    @Test(arguments: [0, 1, BodySeal.recordBytes - 1, BodySeal.recordBytes, 2 * BodySeal.recordBytes + 1])
    func aResponseHasTheAnnouncedLengthAndOpensOnlyWhole(bytes: Int) throws {
        let seal = try #require(proof().seal(token: "sesame"))
        let body = [UInt8](repeating: 7, count: bytes)
        let parts = records(of: body, seal)
        let sealed = parts.reduce([], +)
        #expect(sealed.count == BodySeal.sealedLength(of: bytes))
        #expect(seal.open(response: sealed, status: 200) == body)
        #expect(seal.open(response: sealed, status: 202) == nil)
        #expect(seal.open(response: parts.dropLast().reduce([], +), status: 200) == nil)
        #expect(seal.open(response: parts[0] + sealed, status: 200) == nil)
        #expect(seal.open(request: parts[0]) == nil)
    }

    @Test func aResponseOpensOnlyForItsRequest() throws {
        let sealed = records(of: [1, 2, 3], try #require(proof().seal(token: "sesame")))[0]
        for (other, token) in [(proof("2"), "sesame"), (proof(path: "/bans"), "sesame"), (proof(), "other")] {
            #expect(try #require(other.seal(token: token)).open(response: sealed, status: 200) == nil)
        }
    }

    @Test func theProofCoversItsScheme() {
        let access = StatusAccess(token: "sesame")
        var node = Challenges()
        let sealed = proof(node.issue(now: 5))
        var request = StatusRequest(method: "GET", path: "/status", keepsAlive: false)
        request.authorization = sealed.authorization.replacing("Triad-Sealed", with: "Triad-HMAC")
        #expect(node.authenticate(request, access, now: 6) == (.wrong, nil))
        request.authorization = sealed.authorization
        #expect(node.authenticate(request, access, now: 6) == (.admin, sealed.seal(token: "sesame")))
        #expect(node.authenticate(request, access, now: 6) == (.replayed, nil))
    }

    @Test(arguments: [0, 1]) func theSealDoesNotCountTowardTheLimit(excess: Int) {
        let length = StatusRequest.Limit.bodyBytes + SealedBytes.overheadBytes + excess
        let head =
            "POST /admin/ban HTTP/1.0\r\nAuthorization: \(proof().authorization)\r\nContent-Length: \(length)\r\n\r\n"
        #expect((StatusRequest.parse(Array(head.utf8)) == .needBody(bytes: head.utf8.count + length)) == (excess == 0))
    }
}
