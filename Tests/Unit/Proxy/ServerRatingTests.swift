// ServerRatingTests: which servers adaptive balancing avoids, and when they return, on a simulated clock.

import Testing

@testable import Proxy

@Suite struct ServerRatingTests {
    private func warmedUp(servers: Int = 3, seed: UInt64 = 1) -> SimulatedBackend {
        var backend = SimulatedBackend(servers: servers, seed: seed)
        backend.run(seconds: 3)
        return backend
    }

    @Test(arguments: [2, 3, 20], [Avoidance.errors, .silent])
    func aSickServerGetsOnlyProbesUntilItRecovers(servers: Int, cause: Avoidance) {
        var backend = warmedUp(servers: servers)
        #expect(backend.skipped == 0)
        backend.run(seconds: 20) { server, _ in server > 0 ? nil : cause == .errors ? .error : .never }
        #expect(backend.causes.compactMap(\.self) == [cause] && backend.restriction(of: 0).isReported)
        // Without the shifting of turns, a frozen server gets its share until three requests have stalled.
        let most = cause == .silent ? 45 : 25
        #expect(6...most ~= backend.requests[0])
        backend.run(seconds: 10)
        #expect(backend.causes[0] == nil)
    }

    @Test func aServerThatFailsSomeRequestsStaysAvoided() {
        var backend = warmedUp()
        backend.run(seconds: 20) { server, dice in server == 0 && dice < 30 ? .error : nil }
        #expect(backend.causes == [.errors, nil, nil] && backend.requests[0] < 100)
    }

    @Test func twoOfThreeServersCanBeAvoided() {
        var backend = warmedUp()
        backend.run(seconds: 5) { server, _ in server < 2 ? .error : nil }
        #expect(backend.causes == [.errors, .errors, nil])
    }

    @Test(arguments: [UInt64(3), 30, 100]) func aFaultThatAllServersShareCostsHardlyAnyTurns(percent: UInt64) {
        for response in [SimulatedBackend.Response.error, .after(ms: 3_000), .never] {
            var skipped = 0
            for seed in 1...UInt64(10) {
                var backend = warmedUp(seed: seed)
                backend.run(seconds: 10) { _, dice in dice < percent ? response : nil }
                skipped += backend.skipped
            }
            #expect(skipped < 100, "of 10,000 turns, with \(response)")
        }
    }

    @Test func anAvoidedServerReturnsOnceAllOthersFailToo() {
        var backend = warmedUp()
        backend.run(seconds: 1) { server, _ in server == 0 ? .error : nil }
        #expect(backend.causes == [.errors, nil, nil])
        backend.run(seconds: 10) { _, _ in .error }
        #expect(backend.causes == [nil, nil, nil])
    }

    @Test(arguments: [(1, nil), (20, Avoidance.errors)] as [(UInt32, Avoidance?)])
    func aPinnedClientsErrorsCountOnce(clients: UInt32, cause: Avoidance?) {
        var baseline = BackendBaseline()
        var healthy = ServerRating()
        var rated = ServerRating()
        var nowMs: UInt64 = 100_000
        for request in 0..<UInt32(20) {
            for _ in 0..<20 {
                nowMs += 10
                healthy.record(.succeeded(tookMs: 5), sentMs: nowMs - 5, nowMs: nowMs, &baseline)
            }
            rated.record(.failed(client: 1 + request % clients), sentMs: nowMs - 5, nowMs: nowMs, &baseline)
        }
        #expect(rated.restriction.cause(nowMs: nowMs) == cause)
    }

    @Test func aBrokenURLAndLongPollsHideNoFrozenServer() {
        func usual(_ dice: UInt64) -> SimulatedBackend.Response? {
            dice < 30 ? .error : dice < 40 ? .after(ms: 3_000) : nil
        }
        var backend = warmedUp()
        backend.run(seconds: 10) { _, dice in usual(dice) }
        backend.run(seconds: 60) { _, dice in usual(dice) }
        #expect(backend.skipped == 0)
        backend.freeze(0)
        backend.run(seconds: 3) { server, dice in server == 0 ? .never : usual(dice) }
        #expect(backend.causes == [.silent, nil, nil])
    }

    @Test func slownessIsNoVerdict() {
        var backend = warmedUp()
        backend.run(seconds: 20) { server, _ in server == 0 ? .after(ms: 300) : nil }
        #expect(backend.skipped == 0)
    }

    @Test(arguments: 1...UInt64(10)) func longPollsHardlyDelayTheVerdictOnAFrozenServer(seed: UInt64) {
        var backend = warmedUp(seed: seed)
        backend.run(seconds: 20) { _, dice in dice < 10 ? .after(ms: 3_000) : nil }
        backend.freeze(0)
        backend.run(seconds: 3) { server, dice in server == 0 ? .never : dice < 10 ? .after(ms: 3_000) : nil }
        #expect(backend.causes[0] == .silent)
    }

    @Test func avoidanceEndsWithoutTraffic() {
        var backend = warmedUp()
        backend.run(seconds: 1) { server, _ in server == 0 ? .error : nil }
        #expect(backend.causes[0] == .errors)
        backend.run(seconds: 31, rate: 0)
        #expect(backend.causes[0] == nil)
    }

    @Test func thePossibleCauseOfASilenceStaysAndPinnedRequestsLeaveOnlyAfterTheirTimeout() {
        var backend = warmedUp()
        for (seconds, isLong) in [(9, false), (2, true)] {
            backend.run(seconds: seconds) { server, _ in server == 0 ? .never : nil }
            let restriction = backend.restriction(of: 0)
            let firstMs = restriction.silentSinceMs
            #expect(restriction.releases(sentMs: firstMs + 1, nowMs: backend.nowMs))
            #expect(!restriction.releases(sentMs: firstMs, nowMs: backend.nowMs))
            #expect(restriction.admits(.init(pinnedForMs: 10_000), nowMs: backend.nowMs) != isLong)
        }
    }

    @Test func retriesThatDoNotHelpPause() {
        var yield = RetryYield()
        var retries = 0
        for nowMs in stride(from: UInt64(10_000), to: 19_000, by: 10) where yield.isWorthTrying(nowMs: nowMs) {
            yield.begin(nowMs: nowMs)
            yield.end(hasHelped: false)
            retries += 1
        }
        #expect(retries == 5)
        yield.end(hasHelped: true)
        #expect(yield.isWorthTrying(nowMs: 19_000))
    }
}
