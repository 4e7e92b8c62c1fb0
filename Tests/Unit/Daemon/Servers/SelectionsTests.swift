// SelectionsTests: a new server gets sessions only after the workers have closed the previous one's.

import Testing

@testable import Gossip
@testable import NodeDaemon

@Suite struct SelectionsTests {
    @Test func aSelectionWaitsForTheWorkers() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1, SimulatedCluster.site(backend: "balance: 'single'"))
        let node = cluster["n1"]
        try cluster.run { node.view.core.table.selections["api"]?.isOpen == true }
        let bench = try ComponentBench(SimulatedCluster.text(nodes: 1), like: node)
        let dataPlane = bench.node.dataPlane
        bench.component = Selections(dataPlane, bench.outputs.selectionNumber)
        bench.step(.tick)
        #expect(dataPlane.lease.number == 0, "the table isn't published yet")
        bench.outputs.servers.wrappedValue.isPublished = true
        #expect(bench.step(.tick, .tick).fed.isEmpty)
        dataPlane.acknowledgedLease = dataPlane.lease.number
        #expect(bench.step(.tick, .tick).fed.count == 1)
    }
}
