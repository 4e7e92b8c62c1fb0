// LeadershipChecksTests: a failed check moves the VIP, and the peers learn why.

import Testing

@testable import Gossip
@testable import NodeDaemon

@Suite struct LeadershipChecksTests {
    @Test func theVIPLeavesANodeThatFailsACheck() throws {
        let cluster = try SimulatedCluster.settled(
            SimulatedCluster.site + "leadership: {checks: [{name: 'db', command: ['/bin/true']}]}")
        let owner = try #require(cluster.owner)
        owner.scout.failing = Set(owner.scout.machine.ids)
        try cluster.run { cluster.owner != nil && !owner.ownsVIP }
        #expect(cluster.owner?.view.failedCheck(of: owner.view.me)?.name == "db")
        owner.scout.failing = []
        try cluster.run { owner.events(.checkPassed).count == 1 }
        #expect(owner.events(.checkFailed).count == 1)
    }
}
