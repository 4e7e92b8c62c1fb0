// PlatformRoutingTests: when a node queries the cloud platform for a VIP's route, and when it reassigns the VIP to
// itself.

import Gossip
import Testing

@testable import NodePlatform

@Suite struct PlatformRoutingTests {
    /// Drives `PlatformRouting` with scripted responses.
    private struct Scenario {
        var routing = PlatformRouting()
        var now = Instant(nanoseconds: 1_000_000_000)
        /// `where`, `take`, each with the seconds that passed before it.
        var calls: [String] = []

        mutating func become(_ stage: PlatformRouting.Stage) { routing.enter(stage, now: now) }

        /// Returns the next call, waiting up to half an hour.
        @discardableResult mutating func next() -> PlatformRouting.Call? {
            for tenths in 0..<18_000 {
                if let (call, _) = routing.begin(now: now) {
                    calls.append(tenths < 10 ? call.rawValue : "\(tenths / 10) \(call.rawValue)")
                    return call
                }
                now = now.advanced(by: .milliseconds(100))
            }
            return nil
        }

        /// Responds to successive calls with `answers`.
        mutating func play(_ answers: PlatformRouting.Answer...) {
            for answer in answers {
                guard let call = next() else { return }
                routing.receive(answer, to: call, now: now)
            }
        }
    }

    private static let here = PlatformRouting.Answer.leads(.here, remark: "")
    private static let there = PlatformRouting.Answer.leads(.elsewhere("i-1"), remark: "")
    private static let busy = PlatformRouting.Answer.refused("RequestLimitExceeded")

    @Test func aNewLeaderAsksAtOnceAndTakesWhenItHasTheVIP() {
        var scenario = Scenario()
        scenario.become(.leads)
        scenario.play(Self.there)
        #expect(scenario.next() == nil, "it hasn't got the VIP yet")
        scenario.become(.owns)
        scenario.play(.accepted, Self.here)
        #expect(scenario.calls == ["where", "take", "where"])
        #expect(scenario.routing.destination == .here && scenario.routing.problem == nil)
        #expect(scenario.routing.drainEvents() == [.arrived(.zero)])
        #expect(scenario.routing.drainEvents() == [])
    }

    @Test func anOwnerThatIsElectedAgainTakesNothing() {
        var scenario = Scenario()
        scenario.become(.leads)
        scenario.play(Self.here)
        scenario.become(.owns)
        scenario.play(Self.here, Self.here)
        #expect(scenario.calls == ["where", "1 where", "2 where"])
        #expect(scenario.routing.drainEvents() == [])
    }

    @Test func aRefusedCallIsRetriedWithBackoff() {
        var scenario = Scenario()
        scenario.become(.owns)
        for _ in 0..<8 { scenario.play(Self.there, Self.busy) }
        #expect(scenario.routing.problem == "RequestLimitExceeded")
        scenario.play(Self.there, .accepted, Self.here)
        let pauses = ["", "1 ", "2 ", "4 ", "8 ", "16 ", "30 ", "30 ", "30 "]
        #expect(scenario.calls == pauses.flatMap { ["\($0)where", "take"] } + ["where"])
        #expect(scenario.routing.problem == nil)
    }

    /// Its `take` may work where `where` fails: rights differ.
    @Test func noAnswerKeepsNoNodeFromTaking() {
        var scenario = Scenario()
        scenario.become(.owns)
        scenario.play(Self.busy, .accepted, Self.busy, Self.busy, Self.busy, Self.busy, .accepted, Self.here)
        #expect(scenario.calls == ["where", "take", "where", "1 where", "2 where", "4 where", "take", "where"])
        #expect(scenario.routing.destination == .here)
    }

    @Test func theFirstAnswerIsAwaitedForAMomentOnly() {
        var routing = PlatformRouting()
        let now = Instant(nanoseconds: 0)
        routing.enter(.owns, now: now)
        #expect(routing.begin(now: now)?.timeout == PlatformRouting.Limit.firstCheck)
        routing.receive(Self.busy, to: .locate, now: now)
        #expect(routing.begin(now: now)?.timeout == PlatformRouting.Limit.call)
        routing.receive(.accepted, to: .take, now: now)
        #expect(routing.begin(now: now)?.timeout == PlatformRouting.Limit.call)
    }

    @Test func aLateCallOfAFormerOwnerIsTakenBack() {
        var scenario = Scenario()
        scenario.become(.owns)
        scenario.play(Self.there, .accepted, Self.here, Self.here, Self.here)
        _ = scenario.routing.drainEvents()
        scenario.play(Self.there, .accepted, Self.here, Self.here)
        #expect(
            scenario.calls == ["where", "take", "where", "1 where", "2 where", "4 where", "take", "where", "1 where"])
        #expect(scenario.routing.drainEvents() == [.strayed(.elsewhere("i-1")), .arrived(.zero)])
    }

    @Test func laterItLooksOnceAMinute() {
        var scenario = Scenario()
        scenario.become(.owns)
        for _ in 0..<9 { scenario.play(Self.here) }
        #expect(scenario.calls.suffix(3) == ["32 where", "60 where", "60 where"])
        // A failed query doesn't change the known route.
        scenario.play(Self.busy, Self.here)
        #expect(scenario.calls.suffix(2) == ["60 where", "60 where"])
        #expect(scenario.routing.destination == .here)
    }

    /// Hetzner Robot allows an account 100 queries and 50 moves an hour. Two standby nodes make 8 of the queries.
    @Test(arguments: [1, 2, 3], [true, false]) func anHourStaysWithinRateLimits(vipCount: Int, succeeds: Bool) {
        var scenario = Scenario()
        scenario.routing.vipCount = vipCount
        scenario.become(.owns)
        let end = scenario.now.advanced(by: .seconds(3_600))
        while scenario.now < end, let call = scenario.next() {
            scenario.routing.receive(
                succeeds ? Self.here : call == .take ? Self.busy : Self.there, to: call, now: scenario.now)
        }
        let (queries, moves) = (
            scenario.calls.count { $0.hasSuffix("where") }, scenario.calls.count { $0.hasSuffix("take") }
        )
        #expect(scenario.now >= end && queries * vipCount <= 92 && moves * vipCount <= 50, "\(queries), \(moves)")
    }

    @Test func losingTheVIPCancelsTheReassignment() {
        var scenario = Scenario()
        scenario.become(.owns)
        scenario.play(Self.there)
        #expect(scenario.next() == .take)
        let generation = scenario.routing.generation
        scenario.become(.standsBy)
        #expect(scenario.routing.generation != generation, "the call is ended, and its answer doesn't count")
        #expect(scenario.next() == .locate)
        #expect(scenario.calls.last == "900 where", "\(scenario.calls)")
    }

    @Test func aNodeThatStandsByLearnsWhatItCouldnt() {
        var scenario = Scenario()
        scenario.become(.standsBy)
        scenario.play(Self.busy)
        #expect(scenario.routing.problem == "RequestLimitExceeded")
        scenario.play(Self.there)
        #expect(scenario.routing.problem == nil)
        #expect(scenario.calls == ["where", "900 where"])
        scenario.become(.votes)
        #expect(scenario.next() == nil)
    }
}
