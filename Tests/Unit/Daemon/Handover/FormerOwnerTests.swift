// FormerOwnerTests: connections outlast a move, unless the node cannot serve them.

import Testing

@testable import Gossip
@testable import NodeDaemon

@Suite struct FormerOwnerTests {
    @Test(arguments: [false, true]) func connectionsOutlastTheDrainTimeout(thenFails: Bool) throws {
        let cluster = try SimulatedCluster.settled(SimulatedCluster.site + "timeouts: {drain: '1s'}")
        let owner = try #require(cluster.owner)
        owner.dataPlane.connections = 1
        try cluster.request(.handover(to: nil))
        try cluster.run(for: .seconds(3))
        #expect(owner.fence?.hasAddresses == true && owner.machine.routing.leadsToOwner)
        if thenFails { owner.dataPlane.hangs = true } else { owner.dataPlane.connections = 0 }
        try cluster.run { owner.fence?.hasAddresses == false }
        #expect(owner.dataPlane.calls.contains("abandon") == thenFails)
        #expect(!owner.dataPlane.isDraining)
    }
}
