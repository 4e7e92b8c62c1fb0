// CanaryRoutingTests: the owner diverts clients only while the canary node accepts them.

import Testing

@testable import Gossip
@testable import NodeDaemon
@testable import NodeFence
@testable import NodeRollout

@Suite struct CanaryRoutingTests {
    @Test func theSplitFollowsTheCanaryNode() throws {
        let cluster = try SimulatedCluster.settled()
        let owner = try #require(cluster.owner)
        let canary = cluster.followers[0]
        var demand = CanaryDemand()
        (demand.session, demand.split) = (CanarySession(id: 1), (canary.id, [80]))
        owner.send(.canary(demand) { _ in [] })
        try cluster.run(for: .seconds(1))
        #expect(owner.fence?.splitOrder.selection == nil)
        (demand.accepts, demand.split) = (true, nil)
        canary.send(.canary(demand) { _ in [] })
        try cluster.run { owner.view.canaryPath.splitting == .on }
        #expect(owner.fence?.splitOrder.selection?.target == canary.view.me)
        canary.send(.canary(CanaryDemand()) { _ in [] })
        try cluster.run { owner.fence?.splitOrder.targets.isEmpty == true }
        #expect(canary.fence?.hasAddresses == false)
    }
}
