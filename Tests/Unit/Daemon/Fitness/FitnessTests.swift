// FitnessTests: an owner that cannot serve clients gives up the VIP.

import Testing

@testable import Gossip
@testable import NodeDaemon

@Suite struct FitnessTests {
    @Test func checkResultsOverruleAnOutdatedCondition() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1)
        var view: NodeView { cluster["n1"].view }
        let condition = Summary.Condition(answersClients: true, reachesGateway: false, reach: 0, hasGate: true)
        #expect(view.unfitReasons(of: view.me, condition) == ["gateway"])
        cluster.world.failingServers = ["10.0.0.21:8080", "10.0.0.22:8080"]
        try cluster.run { view.unfitReasons(of: view.me, condition) == ["gateway", "servers"] }
    }

    @Test func aNodeIsNotBlamedForServersThatItHasYetToCheck() throws {
        let cluster = try SimulatedCluster.settled()
        let leader = try #require(cluster.leader)
        let id = cluster.followers[0].id
        func isBlamed() throws -> Bool { try cluster.problems(of: leader.id).contains { $0.contains("reaches none") } }
        cluster[id].kill()
        try cluster.run(for: .seconds(6))
        try cluster.start(id).scout.isAutomatic = false
        try cluster.run(for: .seconds(3))
        #expect(try !isBlamed())
        try cluster.run("checks that never end to count", until: isBlamed)
    }

    @Test func theVIPLeavesWorkersThatHang() throws {
        let cluster = try SimulatedCluster.settled()
        let owner = try #require(cluster.owner)
        owner.dataPlane.hangs = true
        try cluster.run { cluster.owner != nil && !owner.ownsVIP }
        #expect(try cluster.status().nodes.first { $0.id == owner.id }?.unfit == ["clients"])
    }
}
