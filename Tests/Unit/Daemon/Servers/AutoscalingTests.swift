// AutoscalingTests: the desired number of servers is agreed for as long as a backend asks for it.

import Testing

@testable import Gossip
@testable import NodeDaemon

@Suite struct AutoscalingTests {
    @Test func theDesiredNumberComesAndGoesWithItsRules() throws {
        let cluster = try SimulatedCluster.settled(
            nodes: 1, SimulatedCluster.site(backend: "autoscale: {min: 3, max: 5, requestsPerServer: 5, window: '6s'}"))
        let node = cluster["n1"]
        try cluster.run { node.view.core.table.scaling(of: "api")?.desired == 3 }
        try cluster.reload(SimulatedCluster.site)
        try cluster.run { node.view.core.table.scalings.isEmpty }
    }
}
