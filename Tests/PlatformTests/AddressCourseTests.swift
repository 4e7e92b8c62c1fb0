// AddressCourseTests: when a platform is asked where it leads a VIP, and when it is told to lead it here, told as stories.

import Gossip
import Testing

@testable import NodePlatform

@Suite struct AddressCourseTests {
    /// A platform's answers, and what the course makes of them.
    private struct Story {
        var course = AddressCourse()
        var now = Instant(nanoseconds: 1_000_000_000)
        /// `where`, `take`, each with the seconds that passed before it.
        var calls: [String] = []

        mutating func become(_ stage: AddressCourse.Stage) { course.enter(stage, now: now) }

        /// Waits for the next call, for half an hour at most; what it was.
        @discardableResult mutating func next() -> AddressCourse.Call? {
            for tenths in 0..<18_000 {
                if let (call, _) = course.begin(now: now) {
                    calls.append(tenths < 10 ? call.rawValue : "\(tenths / 10) \(call.rawValue)")
                    return call
                }
                now = now.advanced(by: .milliseconds(100))
            }
            return nil
        }

        /// Answers as `answers` has it for each call, until there is none any more.
        mutating func play(_ answers: AddressCourse.Answer...) {
            for answer in answers {
                guard let call = next() else { return }
                course.hear(answer, to: call, now: now)
            }
        }
    }

    private static let here = AddressCourse.Answer.leads(.here, remark: "")
    private static let there = AddressCourse.Answer.leads(.elsewhere("i-1"), remark: "")
    private static let busy = AddressCourse.Answer.refused("RequestLimitExceeded")

    @Test func aNewLeaderAsksAtOnceAndTakesWhenItHasTheVIP() {
        var story = Story()
        story.become(.leads)
        story.play(Self.there)
        #expect(story.next() == nil, "it hasn't got the VIP yet")
        story.become(.owns)
        story.play(.accepted, Self.here)
        #expect(story.calls == ["where", "take", "where"])
        #expect(story.course.place == .here && story.course.problem == nil)
        #expect(story.course.takeNews() == [.arrived(.zero)])
        #expect(story.course.takeNews() == [])
    }

    @Test func anOwnerThatIsElectedAgainTakesNothing() {
        var story = Story()
        story.become(.leads)
        story.play(Self.here)
        story.become(.owns)
        story.play(Self.here, Self.here)
        #expect(story.calls == ["where", "1 where", "2 where"])
        #expect(story.course.takeNews() == [])
    }

    @Test func whatIsRefusedIsRepeatedWithGrowingPauses() {
        var story = Story()
        story.become(.owns)
        for _ in 0..<8 { story.play(Self.there, Self.busy) }
        #expect(story.course.problem == "RequestLimitExceeded")
        story.play(Self.there, .accepted, Self.here)
        let pauses = ["", "1 ", "2 ", "4 ", "8 ", "16 ", "30 ", "30 ", "30 "]
        #expect(story.calls == pauses.flatMap { ["\($0)where", "take"] } + ["where"])
        #expect(story.course.problem == nil)
    }

    /// Its `take` may work where `where` fails: rights differ.
    @Test func noAnswerKeepsNoNodeFromTaking() {
        var story = Story()
        story.become(.owns)
        story.play(Self.busy, .accepted, Self.busy, Self.busy, Self.busy, Self.busy, .accepted, Self.here)
        #expect(story.calls == ["where", "take", "where", "1 where", "2 where", "4 where", "take", "where"])
        #expect(story.course.place == .here)
    }

    @Test func theFirstAnswerIsAwaitedForAMomentOnly() {
        var course = AddressCourse()
        let now = Instant(nanoseconds: 0)
        course.enter(.owns, now: now)
        #expect(course.begin(now: now)?.timeout == AddressCourse.Limit.firstLook)
        course.hear(Self.busy, to: .look, now: now)
        #expect(course.begin(now: now)?.timeout == AddressCourse.Limit.call)
        course.hear(.accepted, to: .take, now: now)
        #expect(course.begin(now: now)?.timeout == AddressCourse.Limit.call)
    }

    @Test func aLateCallOfAFormerOwnerIsTakenBack() {
        var story = Story()
        story.become(.owns)
        story.play(Self.there, .accepted, Self.here, Self.here, Self.here)
        _ = story.course.takeNews()
        story.play(Self.there, .accepted, Self.here, Self.here)
        #expect(
            story.calls == ["where", "take", "where", "1 where", "2 where", "4 where", "take", "where", "1 where"])
        #expect(story.course.takeNews() == [.strayed(.elsewhere("i-1")), .arrived(.zero)])
    }

    @Test func laterItLooksOnceAMinute() {
        var story = Story()
        story.become(.owns)
        for _ in 0..<9 { story.play(Self.here) }
        #expect(story.calls.suffix(3) == ["32 where", "60 where", "60 where"])
        // A look that fails says nothing of where the address leads.
        story.play(Self.busy, Self.here)
        #expect(story.calls.suffix(2) == ["60 where", "60 where"])
        #expect(story.course.place == .here)
    }

    /// Hetzner Robot allows an account 100 queries and 50 moves an hour. Two standby nodes make 8 of the queries.
    @Test(arguments: [1, 2, 3], [true, false]) func anHourStaysWithinRateLimits(vipCount: Int, succeeds: Bool) {
        var story = Story()
        story.course.vipCount = vipCount
        story.become(.owns)
        let end = story.now.advanced(by: .seconds(3_600))
        while story.now < end, let call = story.next() {
            story.course.hear(succeeds ? Self.here : call == .take ? Self.busy : Self.there, to: call, now: story.now)
        }
        let (queries, moves) = (story.calls.count { $0.hasSuffix("where") }, story.calls.count { $0.hasSuffix("take") })
        #expect(story.now >= end && queries * vipCount <= 92 && moves * vipCount <= 50, "\(queries), \(moves)")
    }

    @Test func whoLosesTheVIPAsksNoMore() {
        var story = Story()
        story.become(.owns)
        story.play(Self.there)
        #expect(story.next() == .take)
        let tenure = story.course.tenure
        story.become(.standsBy)
        #expect(story.course.tenure != tenure, "the call is ended, and its answer doesn't count")
        #expect(story.next() == .look)
        #expect(story.calls.last == "900 where", "\(story.calls)")
    }

    @Test func aNodeThatStandsByLearnsWhatItCouldnt() {
        var story = Story()
        story.become(.standsBy)
        story.play(Self.busy)
        #expect(story.course.problem == "RequestLimitExceeded")
        story.play(Self.there)
        #expect(story.course.problem == nil)
        #expect(story.calls == ["where", "900 where"])
        story.become(.votes)
        #expect(story.next() == nil)
    }
}
