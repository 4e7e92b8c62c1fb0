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

    @Test func probesThatFailedWhileTheOwnerStalledBlockNothing() throws {
        let timing = "heartbeat: '100ms', lease: '4s', electionTimeout: ['5500ms', '6s']"
        let cluster = try SimulatedCluster(SimulatedCluster.text(gossip: timing))
        let owner = try cluster.settle()
        try cluster.run(for: .seconds(3))
        owner.process.isFrozen = true
        owner.machine.blockedPorts = [80]
        try cluster.run(for: .milliseconds(2_800))
        owner.process.isFrozen = false
        try cluster.run(for: .milliseconds(500))
        #expect(owner.view.ports.areReachable)
        try cluster.run("a lasting fault to count") { !owner.view.ports.areReachable }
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
