// ReloadTests: an operator gets the result of the latest file.

import Testing

@testable import Gossip
@testable import NodeDaemon

@Suite struct ReloadTests {
    @Test func anInvalidFileIsAProblemUntilItIsFixed() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1)
        let node = cluster["n1"]
        #expect(try cluster.reload("typo: 1").status == 409)
        #expect(try cluster.problems().mention("was rejected"))
        #expect(
            try cluster.reload(SimulatedCluster.site + "workers: 7").bodyText.contains("only after a restart: workers"))
        #expect(node.view.reload.problem == nil)
    }

    @Test func aRequestDuringAReadGetsANewRead() throws {
        let bench = try ComponentBench()
        bench.component = Reload(bench.node.start, bench.node.drivers, bench.outputs.reload)
        bench.node.write("triad.json5", SimulatedCluster.text("earlier: 1"))
        bench.step(.reloadFile, .tick)
        let end = bench.world.now.advanced(by: .milliseconds(200))
        while bench.world.runNext(until: end) {}
        bench.node.write("triad.json5", SimulatedCluster.text("later: 1"))
        bench.step(.reloadFile)
        #expect(bench.run(for: .seconds(1)).recorded.map { $0.contains("later") } == [true])
    }
}
