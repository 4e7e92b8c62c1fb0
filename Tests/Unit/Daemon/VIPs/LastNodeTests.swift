// LastNodeTests: the key reaches the core and the fence, and without it nothing is sent or stored.

import Testing

@testable import Gossip
@testable import NodeDaemon
@testable import NodeFence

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
}
