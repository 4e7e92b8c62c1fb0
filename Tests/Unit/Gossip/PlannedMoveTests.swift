// PlannedMoveTests: one member's part in a planned move, and what becomes of its connections, state by state.

import Testing

@testable import Gossip

private func at(_ milliseconds: Int) -> Instant {
    Instant(nanoseconds: 1_000_000_000).advanced(by: .milliseconds(milliseconds))
}

private let (n0, n1, n2) = (MemberID(0), MemberID(1), MemberID(2))

@Suite("A planned move") struct PlannedMoveTests {
    private func leading(term: UInt64 = 4, keepsFlows: Bool = true) -> PlannedMove {
        var move = PlannedMove()
        move.own(until: at(150))
        move.begin(to: n1, term: term, keepsFlows: keepsFlows, timeout: .milliseconds(300), now: at(0))
        return move
    }

    private func transfer(keepsFlows: Bool = true, drained: [UInt64] = []) -> PlannedMove.Transfer {
        PlannedMove.Transfer(from: n0, term: 4, keepsFlows: keepsFlows, isAutomatic: true, drained: drained)
    }

    // MARK: Handing over

    @Test("a move fails if the target doesn't take over in time, and the leader stays") func fails() {
        var move = leading()
        move.want(isAutomatic: true)
        #expect(move.deadline == at(300))
        #expect(move.tick(isProgressing: false, now: at(299)) == nil)
        #expect(move.tick(isProgressing: false, now: at(300)) == n1)
        #expect(move.handover == nil && move.failedTarget == n1 && !move.isAutomatic)
        #expect(!move.keepsFlows(of: 4, isHolding: true), "its connections are simply the owner's")
        #expect(move.tick(isProgressing: false, now: at(900)) == nil, "it fails once")
    }

    @Test("the deadline is extended for as long as the target's disk makes progress") func waits() {
        var move = leading()
        #expect(move.tick(isProgressing: true, now: at(300)) == nil)
        #expect(move.handover?.target == n1 && move.deadline == at(600))
        #expect(move.tick(isProgressing: true, now: at(600)) == nil)
        #expect(move.tick(isProgressing: false, now: at(900)) == n1)
    }

    @Test("a new election clears the failed target") func forgets() {
        var move = leading()
        _ = move.tick(isProgressing: false, now: at(300))
        #expect(move.elected() == nil)
        #expect(move.failedTarget == nil)
    }

    @Test("a deposed leader keeps its connections only if the move was to keep them", arguments: [true, false])
    func keeps(keepsFlows: Bool) {
        var move = leading(keepsFlows: keepsFlows)
        move.cancelTransfer()
        #expect(move.handover == nil)
        #expect(move.keepsFlows(of: 4, isHolding: true) == keepsFlows)
        #expect(!move.keepsFlows(of: 4, isHolding: false), "the VIP is gone, and the connections with it")
        #expect(!move.keepsFlows(of: 6, isHolding: true), "it was another term's move")
    }

    @Test("a leader that resigns keeps no connections") func resigns() {
        var move = leading()
        move.resign()
        move.cancelTransfer()
        move.strand(for: .seconds(3))
        #expect(move.hasResigned && !move.isStranded && !move.keepsFlows(of: 4, isHolding: true))
    }

    // MARK: Taking over

    @Test("the old owner's transfer applies on election, and is dropped if the campaign fails") func takesOver() {
        var move = PlannedMove()
        move.takeOver(transfer())
        #expect(move.isTakingOver)
        #expect(move.elected()?.isAutomatic == true)
        #expect(!move.isTakingOver)
        #expect(move.elected() == nil)

        move.takeOver(transfer())
        move.cancelTransfer()
        #expect(move.elected() == nil, "it campaigned in vain, and was elected later")
    }

    @Test("the old owner's list of draining nodes supplements the last summaries") func knowsWhoDrains() {
        let reported = transfer(drained: [0, 0, 3])
        #expect(reported.drainedTerm(of: n0, known: 0) == 4, "the old owner itself")
        #expect(reported.drainedTerm(of: n2, known: 0) == 3)
        #expect(reported.drainedTerm(of: n2, known: 5) == 5)
        #expect(transfer().drainedTerm(of: n2, known: 2) == 2, "an earlier version says nothing of it")
        #expect(transfer(keepsFlows: false, drained: [0, 0, 3]).drainedTerm(of: n0, known: 0) == 0)
    }

    // MARK: Connections

    @Test("kept connections drain, then packets are forwarded until all nodes know, then the VIP is removed")
    func drains() {
        var move = leading()
        move.cancelTransfer()
        move.strand(for: .seconds(3))
        move.relinquish(keeping: 4)
        #expect(move.drainedTerm == 4 && move.keepsFlows && move.deadline == nil)
        #expect(move.endDrain(now: at(60_000)) == false, "the shell says when they are over")

        #expect(move.drained(until: at(1300)) == true)
        #expect(move.drainedTerm == 0 && move.servedTerm == 4 && move.keepsFlows && move.deadline == at(1300))
        #expect(move.drained(until: at(1900)) == false, "there are none left to be over")
        #expect(move.endDrain(now: at(1299)) == false)
        #expect(move.endDrain(now: at(1300)) == true)
        #expect(!move.keepsFlows)
        #expect(move.endDrain(now: at(1400)) == false)
    }

    @Test("draining ends when the node owns the VIP again, not when it is elected") func ownsAgain() {
        var move = leading()
        move.cancelTransfer()
        move.relinquish(keeping: 4)
        move.takeOver(transfer())
        _ = move.elected()
        #expect(move.drainedTerm == 4)
        move.own(until: at(900))
        #expect(!move.keepsFlows)
    }

    @Test("a leader deposed without a handover is stranded for a while after its last lease") func strands() {
        var move = PlannedMove()
        move.strand(for: .seconds(3))
        #expect(!move.isStranded, "it never had the VIP")
        move.own(until: at(150))
        move.strand(for: .seconds(3))
        #expect(move.isStranded && move.keepsFlows(of: 4, isHolding: false) && !move.keepsFlows)
        #expect(move.endDrain(now: at(3149)) == false)
        #expect(move.isStranded)
        #expect(move.endDrain(now: at(3150)) == false)
        #expect(!move.isStranded)
    }

    @Test("a successor that can't forward packets ends stranded connections, but not draining ones") func abandons() {
        var move = PlannedMove()
        move.own(until: at(150))
        move.strand(for: .seconds(3))
        move.abandon()
        #expect(!move.isStranded)
        move.relinquish(keeping: 4)
        move.abandon()
        #expect(move.drainedTerm == 4)
    }
}
