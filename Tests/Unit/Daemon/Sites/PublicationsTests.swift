// PublicationsTests: `triad publish` against whole nodes, wherever the node that has the request crashes.

import NodeAdminAPI
import Testing

@testable import NodeDaemon
@testable import NodeSites

/// A site of one page, and the command that publishes it.
struct PagePublisher {
    let id: UInt64
    let release: Release
    private let blocks: [[UInt8]]
    private var wanted: [Piece] = []

    init(_ text: String, id: UInt64) throws {
        self.id = id
        let page = Array(text.utf8)
        let file = ReleaseIndex.File(path: Array("/index.html".utf8), identity: Content([try #require(Piece(page))]))
        let index = ReleaseIndex([file]).bytes
        release = Release(index: Content([try #require(Piece(index))]), files: 1, bytes: page.count, note: text)
        blocks = [index, page]
    }

    var request: AdminRequest {
        let pieces = blocks.filter { Piece($0).map(wanted.contains) == true }
        return .publish(PublishRequest(backend: "docs", .change(id: id, .publish(release), pieces: pieces)).bytes)
    }

    /// Repeats the request until the change has ended.
    @discardableResult mutating func run(in cluster: SimulatedCluster, on id: String = "n1") throws -> StatusResponse {
        while true {
            let response = try cluster.request(request, on: id)
            if !proceed(after: response) { return response }
        }
    }

    mutating func proceed(after response: StatusResponse) -> Bool {
        guard case .progress(let pieces, _)? = PublishResponse(bytes: response.body) else { return false }
        wanted = pieces
        return true
    }
}

extension SimulatedCluster {
    static let published = """
        vip: {address: "10.0.0.100/24", interface: "eth0"},
        frontends: [{name: "http", port: 80, backend: "docs"}], backends: [{name: "docs", files: true}],
        """

    func publish(_ text: String, id: UInt64, on node: String = "n1") throws -> StatusResponse {
        var publisher = try PagePublisher(text, id: id)
        return try publisher.run(in: self, on: node)
    }
}

extension SimulatedNode {
    /// The note of the release that the data plane has.
    var servedNote: String? { dataPlane.sites["docs"] == nil ? nil : view.sites.reports["docs"]?.served?.note }
    var keptNotes: [String] { view.sites.agreed["docs"]?.list?.releases.map(\.note) ?? [] }
}

@Suite struct PublicationsTests {
    @Test func successMeansThatEveryNodeServesTheRelease() throws {
        let cluster = try SimulatedCluster.settled(SimulatedCluster.published)
        for (id, node) in [(UInt64(1), "n1"), (2, "n2"), (3, "n3")] {
            #expect(try cluster.publish("page \(id)", id: id, on: node).status == 200)
            #expect(cluster.running.map(\.servedNote) == Array(repeating: "page \(id)", count: 3))
        }
    }

    @Test(arguments: stride(from: 0, through: 300, by: 60).map(\.self))
    func anotherNodeCompletesTheChangeAfterTheLeaderCrashes(afterMs: Int) throws {
        let cluster = try SimulatedCluster.settled(SimulatedCluster.published)
        #expect(try cluster.publish("old", id: 1).status == 200)
        let leader = try cluster.settle()
        var publisher = try PagePublisher("new", id: 2)
        var call = leader.statusPort.post(publisher.request)
        let end = cluster.world.now.advanced(by: .milliseconds(afterMs))
        while cluster.world.now < end {
            try cluster.run(for: .milliseconds(2))
            guard let response = call.response, publisher.proceed(after: response) else { continue }
            call = leader.statusPort.post(publisher.request)
        }
        leader.kill(withFence: true)
        let successor = try cluster.settle()
        #expect(cluster.running.allSatisfy { ["old", "new"].contains($0.servedNote) })
        #expect(try publisher.run(in: cluster, on: successor.id).status == 200)
        #expect(cluster.running.allSatisfy { $0.servedNote == "new" && $0.keptNotes == ["new", "old"] })
    }

    @Test func withoutAQuorumNothingChanges() throws {
        let cluster = try SimulatedCluster.settled(SimulatedCluster.published)
        for id in ["n2", "n3"] { cluster[id].kill() }
        try cluster.run("the loss of the quorum") { !cluster["n1"].view.hasQuorum }
        let response = try cluster.publish("page", id: 1)
        #expect(response.status == 503 && response.bodyText.contains("nothing changed: n1 has no quorum"))
    }

    @Test func aBackendWithServersIsRefused() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1)
        let response = try cluster.request(.publish(PublishRequest(backend: "api", .list).bytes))
        #expect(response.status == 409 && response.bodyText.contains("`files: true`"))
    }
}
