// PortProbingTests: the standbys' probes find a blocked port.

import Testing

@testable import Gossip
@testable import NodeDaemon

@Suite struct PortProbingTests {
    @Test func theVIPLeavesABlockedPort() throws {
        let cluster = try SimulatedCluster.settled()
        let owner = try #require(cluster.owner)
        try cluster.run(for: .seconds(3))
        owner.machine.blockedPorts = [80]
        try cluster.run { !owner.view.ports.areReachable }
        try cluster.run { cluster.owner != nil && !owner.ownsVIP }
        owner.machine.blockedPorts = []
        try cluster.run { owner.view.ports.areReachable }
    }

    @Test func anAnswerOutlastsAChangeOfTheOwnerUntilTheNextProbe() throws {
        let cluster = try SimulatedCluster.settled()
        let bench = try ComponentBench(like: cluster.followers[0])
        bench.component = PortProbing(bench.node.drivers, bench.outputs.ports)
        bench.outputs.ports.wrappedValue.isVIPAnswering = true
        bench.step(.tick)
        #expect(bench.view.ports.isVIPAnswering)
        bench.run(for: .seconds(1))
        #expect(!bench.view.ports.isVIPAnswering)
    }
}
