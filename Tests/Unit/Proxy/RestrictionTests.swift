// RestrictionTests: which requests test an avoided server.

import Testing

@testable import Proxy

@Suite struct RestrictionTests {
    private let silent = Restriction(cause: .silent, untilMs: 31_000, probeAtMs: 2_000)

    @Test func aSilentServerIsTestedWithARequestThatCanMove() {
        let demand = Restriction.Demand(mayProbeErrors: true, mayProbeSilence: true)
        #expect(!silent.admits(demand, nowMs: 1_999) && silent.admits(demand, nowMs: 2_000))
    }

    @Test func anyGETTestsItIfNoSuchRequestHasComeForTenSeconds() {
        let demand = Restriction.Demand(mayProbeErrors: true)
        #expect(!silent.admits(demand, nowMs: 11_999) && silent.admits(demand, nowMs: 12_000))
        #expect(!silent.admits(Restriction.Demand(), nowMs: 30_000), "a write")
    }
}
