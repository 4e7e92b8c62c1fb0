// LastNodeTests: the key reaches the core and the fence, and without it nothing is sent or stored.

import Testing

@testable import Gossip
@testable import NodeDaemon
@testable import NodeFence
@testable import NodeNetlink
@testable import NodeStatus
@testable import Proxy

@Suite struct LastNodeTests {
    @Test(arguments: [false, true]) func onlyTheKeyMakesStandbysTestTheLink(hasKey: Bool) throws {
        let key = hasKey ? "leadership: { withoutQuorum: 'serve' }, " : ""
        let cluster = try SimulatedCluster.settled(key + SimulatedCluster.site)
        try cluster.run(for: .seconds(3))
        for node in cluster.nodes where !node.ownsVIP {
            let fence = try #require(node.fence)
            #expect(fence.linkOrders.isEmpty == !hasKey)
            #expect(fence.settings.routers?.map(\.address.host) == (hasKey ? ["10.0.0.1"] : nil))
            #expect((node.journals.files["survivor"] != nil) == hasKey)
        }
    }

    /// The simulated fence answers no probe, so no test ends.
    @Test func lastingObstaclesAreReportedWhileTheClusterIsHealthy() throws {
        let cluster = try SimulatedCluster.settled("leadership: { withoutQuorum: 'serve' }, " + SimulatedCluster.site)
        let machine = try #require(cluster.nodes.first).machine
        let router = try #require(machine.router)
        machine.answersEcho = { host, _ in host != router }
        machine.routingTables.isResolved[router] = false
        try cluster.run(for: .seconds(15))
        #expect(try !cluster.problems().contains { $0.contains("serve alone") })
        try cluster.run(for: .seconds(40))
        let problems = try cluster.status().problems.map(\.text)
        #expect(problems.contains { $0.hasPrefix("no node will serve alone") && $0.contains("didn't test") })
        #expect(problems.contains { $0.hasPrefix("node n1 won't serve alone: its router doesn't answer") })
    }
}
