// DivergenceTests: three nodes are restored from backups of different ages, and the newest starts last.

import Testing

@testable import Gossip
@testable import NodeAdminAPI
@testable import NodeDaemon

@Suite struct DivergenceTests {
    private static let warning = "state differs from the cluster's"

    private let cluster: SimulatedCluster

    init() throws {
        cluster = try SimulatedCluster(files: ["office": ""])
        try cluster.settle()
    }

    private func setWeights(of server: String, times: Int) throws {
        for weight in 0..<times {
            try cluster.request(.setWeight(ServerID(backend: "api", server: server), weight + 2))
        }
    }

    /// - Parameter laterChanges: how many entries n1 and n2 commit before n3 starts.
    private func restore(laterChanges: Int) throws {
        let backups = try ["n1", "n2"].map { ($0, try SimulatedBackup(of: cluster[$0])) }
        try setWeights(of: "a", times: 5)
        // An evacuation writes a snapshot, so n3 knows at its start that these entries were committed.
        try cluster.evacuate("10.0.0.22")
        try cluster.run(for: .seconds(1))
        for node in cluster.nodes { node.kill(withFence: true) }
        for (id, backup) in backups { try backup.restore(cluster[id], withFiles: true) }
        cluster.heal(except: ["n3"])
        try cluster.settle()
        try setWeights(of: "b", times: laterChanges)
        cluster.heal()
    }

    @Test(arguments: [0, 20]) func theNodeWarnsAndGetsNoVIPUntilItIsEmptied(laterChanges: Int) throws {
        try restore(laterChanges: laterChanges)
        try cluster.run(for: .seconds(7))
        #expect(cluster["n3"].view.core.table.digest != cluster["n1"].view.core.table.digest)
        #expect(try cluster.problems(of: "n3").mention("this node's \(Self.warning)"))
        let warnings = try cluster.problems(of: "n1").filter { $0.contains(Self.warning) }
        #expect(warnings.map { $0.prefix(7) } == ["node n3"])
        #expect(try cluster.request(.handover(to: "n3")).status == 409)

        try #require(cluster.leader).kill(withFence: true)
        try cluster.run(for: .seconds(6))
        #expect(try #require(cluster.owner).id != "n3")

        cluster.heal()
        try cluster.settle()
        try cluster["n3"].loseDisk()
        cluster.heal()
        try cluster.run(for: .seconds(8))
        #expect(try cluster.problems(of: "n3") == [])
        #expect(try cluster.request(.handover(to: "n3")).status == 200)
    }

    @Test func theNodeWarnsWhileTheStateKeepsChanging() throws {
        try restore(laterChanges: 20)
        for _ in 0..<60 {
            try setWeights(of: "b", times: 2)
            try cluster.run(for: .milliseconds(100))
        }
        #expect(cluster.nodes.map(\.view.hasDiverged) == [false, false, true])
    }
}
