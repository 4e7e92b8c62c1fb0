// FlakyServersTests: a server that fails all nodes' checks at random moves no VIP, and hides no real fault.

import Testing

@testable import CommonTestSupport
@testable import Gossip
@testable import NodeDaemon

@Suite struct FlakyServersTests {
    private func cluster(lossPercent: Int, seed: UInt64) throws -> SimulatedCluster {
        let site = SimulatedCluster.site.replacing(#", {id: "b", address: "10.0.0.22:8080"}"#, with: "")
        let cluster = try SimulatedCluster(SimulatedCluster.text(site), seed: seed)
        try cluster.settle()
        for node in cluster.nodes { node.scout.lossPercent = lossPercent }
        // The first results can't tell the loss from a fault of one node.
        try cluster.run(for: .seconds(15))
        return cluster
    }

    @Test(arguments: Seeds.requested ?? [1, 2]) func theVIPStays(seed: UInt64) throws {
        let cluster = try cluster(lossPercent: 50, seed: seed)
        let term = try #require(cluster.leader).view.core.term
        for _ in 0..<90 {
            try cluster.run(for: .seconds(1))
            try #require(!cluster.problems().mention("reaches"))
        }
        #expect(cluster.leader?.view.core.term == term)
    }

    @Test(arguments: [(0, 3), (5, 4), (30, 10)]) func aRealFaultMovesTheVIP(lossPercent: Int, seconds: Int) throws {
        let cluster = try cluster(lossPercent: lossPercent, seed: 1)
        let owner = try #require(cluster.owner)
        owner.scout.lossPercent = 100
        try cluster.run(within: .seconds(seconds), "the move") { cluster.owner != nil && !owner.ownsVIP }
    }
}
