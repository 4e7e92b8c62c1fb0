// ElectionsTests: `triad force-leader` works only on the last surviving node.

import Testing

@testable import Gossip
@testable import NodeDaemon

@Suite struct ElectionsTests {
    @Test func onlyASurvivorCanBeForced() throws {
        let cluster = try SimulatedCluster.settled()
        #expect(try cluster.request(.forceLeader(node: "n1")).status == 409)
        for id in ["n2", "n3"] { cluster[id].kill(withFence: true) }
        try cluster.run(for: .seconds(10))
        #expect(try cluster.request(.forceLeader(node: "n9")).status == 404)
        #expect(try cluster.request(.forceLeader(node: "n2")).bodyText.contains("send the command to n2"))
        #expect(try cluster.request(.forceLeader(node: "n1")).status == 200)
        try cluster.run { cluster["n1"].ownsVIP }
    }

    @Test func anElectionCountsOnce() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1)
        let node = cluster["n1"]
        let bench = try ComponentBench(SimulatedCluster.text(nodes: 1), like: node)
        bench.component = Elections()
        bench.step(.tick, .tick)
        #expect(bench.status.elections.won == 1)
    }
}
