// CanaryRunTests: a canary delays a change only where it could run.

import Gossip
import Testing

@testable import NodeRollout

@Suite struct CanaryRunTests {
    @Test(arguments: [true, false]) func onlyAClusterWithAVIPWaitsForAnOwner(hasVIP: Bool) {
        var run = CanaryRun(CanarySession(id: 1))
        var view = ChangeView()
        view.hasVIP = hasVIP
        run.step(.tick, view, now: Instant(nanoseconds: 1))
        #expect(run.result?.name == (hasVIP ? nil : "skipped"))
    }
}
