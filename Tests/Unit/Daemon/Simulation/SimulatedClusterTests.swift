// SimulatedClusterTests: the control loop starts, serves and stops on the simulated drivers.

import Testing

@testable import NodeAdminAPI
@testable import NodeDaemon
@testable import Proxy

@Suite struct SimulatedClusterTests {
    @Test(arguments: [1, 3]) func aClusterServesAndStops(count: Int) throws {
        let cluster = try SimulatedCluster(SimulatedCluster.text(nodes: count))
        let leader = try cluster.settle()
        #expect(leader.dataPlane.servers(of: "api").map(\.usable) == [true, true])
        #expect(try cluster.problems() == [])
        #expect(try cluster.request(.reload).status == 200)
        leader.send(.stopSignal)
        try cluster.run { !leader.isRunning }
        #expect((cluster.owner != nil) == (count == 3))
    }

    @Test func aBenchStepsOneComponent() throws {
        let bench = try ComponentBench()
        bench.component = Workers(bench.node.dataPlane, bench.outputs.workers)
        bench.outputs.move.wrappedValue.isDraining = true
        bench.node.dataPlane.logProblem = "the disk is full"
        #expect(bench.run(for: .seconds(1)).recorded == ["lines are lost: the disk is full"])
        #expect(bench.node.dataPlane.isDraining)
    }
}
