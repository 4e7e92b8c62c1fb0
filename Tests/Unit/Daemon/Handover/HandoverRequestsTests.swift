// HandoverRequestsTests: `triad handover` responds when the VIP has moved, or says why it cannot.

import Testing

@testable import Gossip
@testable import NodeDaemon
@testable import NodeStatus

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

    @Test func aNodeThatReportsThatItCannotForwardIsRefused() throws {
        let cluster = try SimulatedCluster.settled()
        let (leader, target) = (try #require(cluster.owner), cluster.followers[0])
        let problems = Bulletin.problems(
            [Problem(.warning, .cannotForward, node: Problem.thisNode, "a firewall")], part: 0, count: 1)
        leader.process.handle(.bulletin(problems, from: target.view.me, boot: target.view.boot))
        #expect(try cluster.request(.handover(to: target.id), on: leader.id).bodyText.contains("can't forward"))
    }
}
