// FlowSharingTests: the next owner tickles a crashed owner's clients.

import Testing

@testable import Gossip
@testable import NodeDaemon

@Suite struct FlowSharingTests {
    @Test func clientsAreTickledOnlyAfterACrash() throws {
        let cluster = try SimulatedCluster.settled()
        let owner = try #require(cluster.owner)
        let end = FlowRecord.Endpoint(high: 0, low: 1, port: 80)
        owner.connections.records = [FlowRecord(client: end, vip: end, isIPv6: false)]
        owner.dataPlane.connections = 1
        try cluster.run(for: .seconds(6))
        #expect(cluster.nodes.allSatisfy { $0.connections.tickled.isEmpty })
        owner.kill(withFence: true)
        try cluster.run { cluster.owner?.connections.tickled.isEmpty == false }
    }
}
