// GatewayTests: the probe follows the configuration, and its result is the node's fitness.

import Testing

@testable import Gossip
@testable import NodeDaemon

@Suite struct GatewayTests {
    @Test func anUnreachableGatewayMakesTheNodeUnfit() throws {
        let cluster = try SimulatedCluster.settled(
            nodes: 1, SimulatedCluster.site + "leadership: {gateway: '10.0.0.1'}")
        let node = cluster["n1"]
        #expect(node.machine.gateway?.host == "10.0.0.1" && node.view.reachesGateway)
        node.machine.reachesGateway = false
        try cluster.run { !node.view.core.condition.reachesGateway }
        try cluster.reload(SimulatedCluster.site)
        #expect(node.machine.gateway == nil)
    }
}
