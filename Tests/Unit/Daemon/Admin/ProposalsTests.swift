// ProposalsTests: an operator gets the cluster's decision.

import Testing

@testable import Gossip
@testable import NodeDaemon

@Suite struct ProposalsTests {
    @Test func aChangeSucceedsOnlyWithAMajority() throws {
        let cluster = try SimulatedCluster.settled()
        let (follower, server) = (cluster.followers[0], ServerID(backend: "api", server: "a"))
        #expect(try cluster.request(.setWeight(server, 7), on: follower.id).status == 200)
        try cluster.run { cluster.nodes.allSatisfy { $0.dataPlane.servers(of: "api")[0].weight == 7 } }
        cluster.world.isolate(follower.id)
        #expect(try cluster.request(.setWeight(server, 8), on: follower.id).status == 503)
    }

    @Test func anUnknownBackendIsRejected() throws {
        let bench = try ComponentBench()
        bench.component = Proposals()
        let effects = bench.request(.add(ServerID(backend: "other", server: "a"), .nowhere))
        #expect(effects.responses.first?.status == 404)
        #expect(effects.fed.isEmpty)
    }
}
