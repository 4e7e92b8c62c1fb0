// DrainTests: when a drain closes idle connections, resets the remaining ones, and finishes.

import Gossip
import Testing

@testable import NodeDaemon

@Suite struct DrainTests {
    private struct Timeline: Equatable {
        var closesIdleFromMs: Int?
        var endsStreamsAtMs: [Int] = []
        var resetsAtMs: [Int] = []
        var finishesAtMs: Int?
    }

    private func at(_ milliseconds: Int) -> Instant { Instant(nanoseconds: UInt64(milliseconds) * 1_000_000) }

    /// Steps a drain every 10 ms for a minute.
    private func run(
        _ kind: Drain.Kind, limitMs: Int?, requestLimitMs: Int? = nil, servedAtMs: Int = .max, expiresAtMs: Int = .max
    ) -> Timeline {
        var drain = Drain(kind, startedAt: at(0), deadline: limitMs.map(at), requestDeadline: requestLimitMs.map(at))
        var timeline = Timeline()
        for now in stride(from: 0, to: 60_000, by: 10) {
            if now >= expiresAtMs { drain.limit(to: at(now)) }
            drain.step(isServed: now >= servedAtMs, now: at(now))
            while let effect = drain.nextEffect() {
                switch effect {
                case .closeIdle: timeline.closesIdleFromMs = timeline.closesIdleFromMs ?? now
                case .endStreams: timeline.endsStreamsAtMs.append(now)
                case .reset: timeline.resetsAtMs.append(now)
                }
            }
            if drain.isFinished { timeline.finishesAtMs = timeline.finishesAtMs ?? now }
        }
        return timeline
    }

    @Test func aMoveWaitsForTheDrainNoLongerThanNecessary() {
        #expect(run(.beforeMove, limitMs: 5000, servedAtMs: 0) == Timeline(resetsAtMs: [0], finishesAtMs: 0))
        #expect(run(.beforeMove, limitMs: 0) == Timeline(resetsAtMs: [0], finishesAtMs: 0))
        #expect(
            run(.beforeMove, limitMs: 5000) == Timeline(closesIdleFromMs: 500, resetsAtMs: [5000], finishesAtMs: 5000))
    }

    @Test func aDrainWaitsForConnectionsThatAreStillArriving() {
        #expect(run(.afterMove, limitMs: 5000, servedAtMs: 0) == Timeline(finishesAtMs: 1000))
        #expect(run(.afterCanary, limitMs: nil, servedAtMs: 0) == Timeline(finishesAtMs: 3000))
    }

    @Test(arguments: [Drain.Kind.afterMove, .afterCanary]) func resetsLeaveBeforeTheVIPGoes(_ kind: Drain.Kind) {
        #expect(run(kind, limitMs: 5000) == Timeline(closesIdleFromMs: 4500, resetsAtMs: [5000], finishesAtMs: 5050))
        #expect(run(kind, limitMs: 200) == Timeline(closesIdleFromMs: 0, resetsAtMs: [200], finishesAtMs: 250))
    }

    @Test(arguments: [Drain.Kind.afterMove, .afterCanary]) func noTimeLimitClosesNoConnection(_ kind: Drain.Kind) {
        #expect(run(kind, limitMs: nil) == Timeline())
        #expect(run(kind, limitMs: nil, servedAtMs: 50_000) == Timeline(finishesAtMs: 50_000))
    }

    @Test func requestsOutlastStreams() {
        let whole = Timeline(
            closesIdleFromMs: 4500, endsStreamsAtMs: [5000], resetsAtMs: [25_000], finishesAtMs: 25_050)
        #expect(run(.afterMove, limitMs: 5000, requestLimitMs: 25_000) == whole)
        #expect(run(.afterMove, limitMs: 5000, requestLimitMs: 25_000, servedAtMs: 12_000).finishesAtMs == 12_000)
        #expect(run(.afterMove, limitMs: 5000, requestLimitMs: 25_000, expiresAtMs: 2000).resetsAtMs == [2000])
        #expect(run(.afterMove, limitMs: 5000, requestLimitMs: 4900) == run(.afterMove, limitMs: 5000))
    }

    @Test func anExpiredDrainResetsOnce() {
        #expect(
            run(.afterCanary, limitMs: nil, expiresAtMs: 9000)
                == Timeline(closesIdleFromMs: 9000, resetsAtMs: [9000], finishesAtMs: 9050))
    }
}
