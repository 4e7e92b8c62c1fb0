// FitnessTests: an owner that cannot serve clients gives up the VIP.

import Testing

@testable import Gossip
@testable import NodeDaemon

@Suite struct FitnessTests {
    @Test func theVIPLeavesWorkersThatHang() throws {
        let cluster = try SimulatedCluster.settled()
        let owner = try #require(cluster.owner)
        owner.dataPlane.hangs = true
        try cluster.run { cluster.owner != nil && !owner.ownsVIP }
        #expect(try cluster.status().nodes.first { $0.id == owner.id }?.unfit == ["clients"])
    }
}
