// HandoverRequestsTests: `triad handover` responds when the VIP has moved, or says why it cannot.

import Testing

@testable import Gossip
@testable import NodeDaemon

@Suite struct HandoverRequestsTests {
    @Test func theResponseFollowsTheMove() throws {
        let cluster = try SimulatedCluster.settled()
        let (target, other) = (cluster.followers[0], cluster.followers[1])
        #expect(try cluster.request(.handover(to: target.id), on: other.id).status == 200)
        #expect(target.ownsVIP)
        other.kill()
        try cluster.run(for: .seconds(3))
        for (id, reason) in [("n9", "there is no node"), (target.id, "already the leader"), (other.id, "unreachable")] {
            #expect(try cluster.request(.handover(to: id), on: target.id).bodyText.contains(reason))
        }
    }
}
