// ScoutingTests: the scout gets all components' checks, and its results reach the core.

import Testing

@testable import Gossip
@testable import NodeDaemon
@testable import NodeScout
@testable import Proxy

@Suite struct ScoutingTests {
    @Test func aRequesterReplacesOnlyItsOwnChecks() throws {
        let bench = try ComponentBench()
        bench.component = Scouting(bench.node.scout)
        for (id, requester) in [("a", ScoutRequester.servers), ("b", .statusPorts), ("c", .servers)] {
            let target = ProbeTarget(id: id, address: .nowhere, settings: ProbeSettings())
            bench.step(.check([target], MachineChecks(), for: requester))
        }
        #expect(bench.node.scout.targets.map { $0.id } == ["c", "b"])
    }

    @Test func resultsAndCrashesAreReported() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1)
        let node = cluster["n1"]
        cluster.world.failingServers = ["10.0.0.21"]
        node.scout.ends = ["it crashed"]
        try cluster.run { node.events(.serverDown).mention("api/a") }
        #expect(node.events(.scoutDied) == ["it crashed"])
    }
}
