// AdminGuardsTests: the pure parts of the admin port's guards. Tests/System/test_security.py tests them from outside.

import Testing

@testable import NodeAdminAPI
@testable import NodeConfiguration
@testable import NodeSupport

@Suite struct AdminGuardsTests {
    @Test func aNumberIsNeverAcceptedTwiceHoweverManyFollow() {
        var window = ReplayWindow(capacity: 8)
        let order: [UInt64] = (4..<104).map { $0 ^ 3 }
        #expect(order.filter { window.accept($0) } == order)
        #expect(order.filter { window.accept($0) }.isEmpty)
    }

    @Test func aProofIsValidOnceOnOneNodeForOneRequest() {
        let access = StatusAccess(token: "sesame")
        var (node, other) = (Challenges(), Challenges())
        func request(_ challenge: String, token: String = "sesame", path: String = "/admin/drain") -> StatusRequest {
            let proof = TokenProof(
                token: token, challenge: challenge, method: "POST", path: "/admin/drain", bodyDigest: "00")
            return StatusRequest(method: "POST", path: path, keepsAlive: false, authorization: proof.authorization)
        }
        let (challenge, old) = (node.issue(now: 5), node.issue(now: 5))
        let callers = [
            node.authenticate(request(challenge, token: "guess"), access, now: 6),
            node.authenticate(request(challenge, path: "/admin/remove"), access, now: 6),
            other.authenticate(request(challenge), access, now: 6),
            node.authenticate(request(challenge), access, now: 6),
            node.authenticate(request(challenge), access, now: 6),
            node.authenticate(request(old), access, now: 61_000_000_000),
        ]
        #expect(callers.map(\.caller) == [.wrong, .wrong, .replayed, .admin, .replayed, .replayed])
    }

    /// The guards know only the files that a key's form declares.
    @Test func everyKeyThatTakesAPathSaysWhatKindOfFileItNames() {
        let urlPaths = ["path", "pathIs", "stripPath", "replacePath", "defaultCertificate", "fallback", "immutable"]
        for section in ConfigurationManual.sections {
            for key in section.keys
            where ["PATH", "PROGRAM", "FILE"].contains(where: key.form.contains) || key.name.hasSuffix("File") {
                #expect(key.files != nil || urlPaths.contains(key.name), "\(section.path).\(key.name)")
            }
        }
    }
}
