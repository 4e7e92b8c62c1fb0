// MemberPartsTests: the small values that a member consists of, each by itself. The move has tests of its own.

import Testing

@testable import Gossip

private func at(_ milliseconds: Int) -> Instant {
    Instant(nanoseconds: 1_000_000_000).advanced(by: .milliseconds(milliseconds))
}

private let (n1, n2) = (MemberID(1), MemberID(2))

@Suite("Parts of a member") struct MemberPartsTests {
    // MARK: Outbox

    private func effects(_ outbox: inout Outbox) -> [Effect] {
        var taken: [Effect] = []
        while let effect = outbox.next() { taken.append(effect) }
        return taken
    }

    @Test("a message waits until its write is durable, and only the latest per member is sent") func withholds() {
        var outbox = Outbox()
        let first = outbox.persist([.vote(term: 2, votedFor: "n1")])
        outbox.send(.released(term: 1), to: n1, after: first)
        let second = outbox.persist([.vote(term: 3, votedFor: "n2")])
        outbox.send(.released(term: 2), to: n2, after: second)
        outbox.send(.released(term: 3), to: n1, after: second)
        #expect(effects(&outbox).count == 2, "the writes alone")
        outbox.persisted(ticket: first)
        #expect(effects(&outbox).isEmpty)
        outbox.persisted(ticket: second)
        #expect(effects(&outbox) == [.send(.released(term: 2), to: n2), .send(.released(term: 3), to: n1)])
        outbox.send(.released(term: 4), to: n2, after: first)
        #expect(effects(&outbox) == [.send(.released(term: 4), to: n2)])
    }

    @Test("a message that waits for a failed write is never sent") func failedDisk() {
        var outbox = Outbox()
        let ticket = outbox.persist([.vote(term: 2, votedFor: "n1")])
        outbox.send(.released(term: 1), to: n1, after: ticket)
        outbox.storageFailed()
        outbox.persisted(ticket: ticket)
        #expect(effects(&outbox) == [.persist([.vote(term: 2, votedFor: "n1")], ticket: ticket)])
    }

    // MARK: FenceOrders

    @Test("only a report that acknowledges the last order ends a hold") func staleReport() {
        var fence = FenceOrders()
        let first = fence.hold(until: at(150))
        #expect(fence.held() == true)
        #expect(fence.held() == false, "news once")
        let last = fence.hold(until: at(180))
        #expect(fence.dropped(order: first, trustsStale: false) == false)
        #expect(fence.heldUntil == at(180) && !fence.holdsAddress && !fence.isIdle)
        #expect(fence.dropped(order: last, trustsStale: false) == true)
        #expect(fence.isIdle)
    }

    @Test("a refused hold isn't requested again, and its address is still reported missing") func refused() {
        var fence = FenceOrders()
        for turn in 0..<40 {
            let end = at(150 + turn * 100)
            #expect(fence.refusedEnd != end)
            let order = fence.hold(until: end)
            #expect(fence.dropped(order: order, trustsStale: false) == true)
            #expect(fence.isIdle && fence.refusedEnd == end)
            let isMissing = fence.isAddressMissing(for: .seconds(3), isMoving: false, now: at(turn * 100))
            #expect(isMissing == (turn == 30), "turn \(turn)")
        }
        let order = fence.relinquish()
        #expect(fence.dropped(order: order, trustsStale: false) == true)
        #expect(fence.refusedEnd == nil)
    }

    @Test("a missing address is reported at a fixed interval, except during a handover") func missing() {
        var fence = FenceOrders()
        func isMissing(_ now: Int, isMoving: Bool = false) -> Bool {
            fence.isAddressMissing(for: .seconds(3), isMoving: isMoving, now: at(now))
        }
        #expect(!isMissing(0) && !isMissing(9000), "nobody asked for it")
        _ = fence.hold(until: at(9150))
        #expect(!isMissing(9100) && !isMissing(12_099) && isMissing(12_100))
        #expect(!isMissing(15_099) && isMissing(15_100))
        #expect(!isMissing(20_000, isMoving: true) && !isMissing(20_100) && isMissing(23_100))
        _ = fence.held()
        #expect(!isMissing(30_000) && fence.missingSince == nil)
    }

    // MARK: Preemption

    private let holdTimes = Preemption.HoldTimes(
        fitness: .milliseconds(1500), priority: .seconds(10), hasHoldDown: true)

    @Test("preemption needs a follower to be continuously fitter, or preferred for longer") func preempts() {
        var preemption = Preemption()
        func step(_ now: Int, fitter: Bool = false, preferred: Bool = false) -> Preemption.Reason? {
            preemption.step(hasFitter: fitter, hasPreferred: preferred, holdTimes: holdTimes, now: at(now))
        }
        #expect(step(0, fitter: true) == nil && step(1400, fitter: true) == nil)
        #expect(step(1450) == nil, "it was back to normal")
        #expect(step(1500, fitter: true) == nil && step(2999, fitter: true) == nil)
        #expect(step(3000, fitter: true) == .fitness)
        #expect(step(3100, fitter: true) == nil, "nobody took over: it comes again as late")
        #expect(step(4600, fitter: true) == .fitness)
        #expect(step(5000, preferred: true) == nil && step(14_999, preferred: true) == nil)
        #expect(step(15_000, preferred: true) == .priority)
    }

    @Test("a leader elected for its fitness stays for the hold-down, unless it can't serve clients") func holdsDown() {
        var preemption = Preemption()
        preemption.begin(holdDownUntil: at(10_000))
        var useless = holdTimes
        useless.hasHoldDown = false
        _ = preemption.step(hasFitter: true, hasPreferred: false, holdTimes: holdTimes, now: at(0))
        #expect(preemption.step(hasFitter: true, hasPreferred: false, holdTimes: holdTimes, now: at(9999)) == nil)
        var other = preemption
        #expect(other.step(hasFitter: true, hasPreferred: false, holdTimes: useless, now: at(9999)) == .fitness)
        #expect(
            preemption.step(hasFitter: true, hasPreferred: false, holdTimes: holdTimes, now: at(10_000)) == .fitness)
    }

    // MARK: ElectionTimer

    @Test("the election timer yields to another candidate once, and yielding never shortens it") func makesWay() {
        var timer = ElectionTimer(seed: 1, timing: .standard, now: at(0))
        #expect(timer.endsAt >= at(200) && timer.endsAt < at(300))
        let drawn = timer.endsAt
        timer.yieldToCandidate(until: at(60))
        #expect(timer.endsAt == drawn)
        timer.yieldToCandidate(until: at(500))
        #expect(timer.endsAt == drawn, "that was its chance")
        timer.restart(now: at(1000))
        timer.yieldToCandidate(until: at(1500))
        #expect(timer.endsAt == at(1500))
    }

    @Test("deferring to better members starts at the first query, and restarts after each leader") func defers() {
        var timer = ElectionTimer(seed: 1, timing: .standard, now: at(0))
        func isDeferring(_ now: Int) -> Bool { timer.isDeferring(for: .seconds(2), now: at(now)) }
        #expect(isDeferring(0) && isDeferring(1999))
        #expect(!isDeferring(2000))
        timer.endDeferring()
        #expect(isDeferring(2001))
    }

    // MARK: PeerFlows

    @Test("a lost leader is assumed to have connections until it has had time to report them") func expects() {
        var flows = PeerFlows()
        flows.leads(in: 5)
        #expect(flows.mayHaveMore(than: 4) && !flows.mayHaveMore(than: 5), "this member has led since")
        flows.expect(until: at(300))
        #expect(flows.drainedTerm == 5 && flows.isExpected)
        flows.tick(now: at(299))
        #expect(flows.drainedTerm == 5)
        flows.tick(now: at(300))
        #expect(flows.drainedTerm == 0 && !flows.isExpected)
        flows.end()
        #expect(!flows.mayHaveMore(than: 4), "its fence says that it is gone")
    }
}
