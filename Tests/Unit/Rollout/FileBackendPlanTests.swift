// FileBackendPlanTests: plans, previews, `explain` and the search for bypasses, for a backend with `files`.

import Gossip
import Proxy
import Testing

@testable import CommonTestSupport
@testable import ConfigurationTestSupport
@testable import NodeConfiguration
@testable import NodeRollout
@testable import NodeSites

@Suite struct FileBackendPlanTests {
    private static let base = Example(
        text: """
            { cluster: "web", nodes: [{ id: "n1", address: "10.0.0.1" }],
              frontends: [{ name: "http", port: 80, backend: "web", /*http*/ }, /*frontend*/ ],
              backends: [{ name: "web", servers: ["10.0.0.21:80"] }, { name: "docs", files: true, /*docs*/ }] }
            """)
    private static let routed = base.with("backend: \"web\"", "backend: \"docs\"")

    private func table(_ commands: [Command]) -> BackendTable {
        var table = BackendTable()
        for (index, command) in zip(1..., commands) {
            _ = table.apply(Entry(index: UInt64(index), term: 1, request: nil, command: command))
        }
        return table
    }

    private var published: BackendTable {
        var list = ReleaseList()
        list.publish(Release(index: Content([Piece([1])].compactMap(\.self)), files: 1, bytes: 1, note: ""))
        let name = AgreedReleases.document(of: "docs")
        let pieces = DocumentPiece.pieces(of: list.bytes, name: name, upload: 1)
        return table(pieces.map(Command.stage) + [.publish(document: name, upload: 1, replacing: 0)])
    }

    private func plan(_ old: Example, _ new: Example, _ table: BackendTable, from backend: String) throws -> Plan {
        var request = SampledRequest(
            local: try #require(SocketAddress("10.0.0.1:80")), client: try #require(SocketAddress("203.0.113.7:1")))
        request.head = ["GET / HTTP/1.1", "Host: shop.example"]
        request.backend = backend
        var sample = TrafficSample()
        sample.entries = [SampleEntry(request, weight: 1, hits: 1, firstMs: 0, lastMs: 60_000)]
        return Plan(from: try old.load(), to: try new.load(), samples: [sample], table: table, replacedFiles: [])
    }

    @Test func movingClientsToFilesNeedsConsentUntilAPublish() throws {
        let early = try plan(Self.base, Self.routed, BackendTable(), from: "web")
        #expect(early.needsConsent && early.text.contains("503 until you run `triad publish docs"), "\(early.text)")
        let late = try plan(Self.base, Self.routed, published, from: "web")
        #expect(!late.needsConsent && late.text.contains("go to backend docs instead of backend web"), "\(late.text)")
    }

    @Test func clientsOfFilesAreProtectedLikeOthers() throws {
        let denied = Self.routed.with("/*docs*/", "rules: [{ path: '/', answer: 403 }]")
        let plan = try plan(Self.routed, denied, published, from: "docs")
        #expect(plan.needsConsent && plan.text.contains("get 403 instead of backend docs"), "\(plan.text)")
    }

    @Test func aWayPastAClientCertificateNeedsConsent() throws {
        let files = try SiteFiles()
        let guarded = Self.routed.with("/*http*/", "tls: { clientCA: 'blog.pem' }")
            .with(top: "certificates: [{ file: 'whole.pem' }]").placed(in: files.scratch)
        let opened = guarded.with("/*frontend*/", "{ name: 'open', port: 81, backend: 'docs' }")
        #expect(try plan(guarded, opened, published, from: "docs").text.contains("without their clientCA"))
    }

    @Test func filesNeedNoServerButTheirSuccessorDoes() throws {
        let id = ServerID(backend: "web", server: "10.0.0.21_80")
        func harms(_ old: Example, _ new: Example, _ health: Health) throws -> Int {
            let table = table([.verdict(id, health, reason: "", atMs: 0)])
            return ServerPreview(from: try old.load(), to: try new.load(), table).harms.count
        }
        #expect(try harms(Self.base, Self.routed, .up) == 0)
        #expect(try harms(Self.routed, Self.base, .down) == 1)
    }

    @Test func explainNamesTheFiles() throws {
        let explanation = try Explanation(url: "http://shop.example/a", method: nil, fields: [], client: nil)
        #expect(explanation.text(try Self.routed.load()).contains("result:   the files of backend docs"))
        let post = try Explanation(url: "http://shop.example/a", method: "POST", fields: [], client: nil)
        #expect(post.text(try Self.routed.load()).contains("405, because files are served only for GET and HEAD"))
    }

    @Test func aBypassOfAFrontendsGuardIsFound() throws {
        let guarded = Self.routed.with("/*http*/", "rules: [{ path: '/staff', notFrom: ['10.0.0.0/8'], answer: 403 }]")
        #expect(try guarded.load().warnings.isEmpty)
        let opened = try guarded.with("/*frontend*/", "{ name: 'open', port: 81, backend: 'docs' }").load()
        #expect(opened.warnings.contains { $0.text.contains(":81/staff") }, "\(opened.warnings)")
    }
}
