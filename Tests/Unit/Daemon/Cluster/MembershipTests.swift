// MembershipTests: new keys and failed ports are applied to the sockets.

import Testing

@testable import Gossip
@testable import NodeDaemon
@testable import NodeFence

@Suite struct MembershipTests {
    @Test func aReloadedKeySignsTheGossip() throws {
        let cluster = try SimulatedCluster.settled()
        let node = cluster.followers[0]
        node.write("gossip.key", SimulatedWorld.gossipKey(1))
        try cluster.request(.reload, on: node.id)
        #expect(node.fence?.settings.keys == node.view.configuration.gossip.keys)
        try cluster.run { !node.view.hasQuorum }
    }

    @Test func aPortThatCannotBeBoundIsRetried() throws {
        let bench = try ComponentBench()
        bench.component = Membership(bench.node.start, bench.node.machine, bench.node.process, bench.outputs.addresses)
        bench.node.machine.statusErrors = ["the port is in use"]
        bench.step(.started)
        #expect(bench.problems.mention("the port is in use"))
        bench.node.machine.statusErrors = []
        bench.step(.secondElapsed)
        #expect(!bench.problems.mention("the port is in use"))
    }
}
