// PlannedMove: this member's part in a leadership transfer, and the state of its VIP connections. Pure: Member reports
// each event with a call and acts on the result.
//
// Leadership, on the member that hands over and on the one that takes over:
//
//                  begin                             follow: the target was elected
//      ┌─────────┐ ─────────────▶ ┌──────────────┐ ─────────────────────────────────▶ settled
//      │ settled │                │ handing over │ ⟲ elapse: the target writes or campaigns, it gets more time
//      └─────────┘ ◀───────────── └──────────────┘
//           │        elapse: the target failed, this member leads on
//           │ takeOver (timeoutNow)
//           ▼
//      ┌─────────────┐  elected: it leads, and knows whose connections go on
//      │ taking over │ ──────────────────────────────────────────────────────▶ settled
//      └─────────────┘  follow: the campaign failed
//
// The VIP's connections, which survive a planned move and any other loss of leadership:
//
//             own           strand: it is deposed           relinquish: it hears a successor
//      none ───────▶ owned ────────────────────▶ stranded ─────────────────────▶ draining
//                                                    │                               │ drained: none is left
//                              too late, or the      │                               ▼
//                              successor can't       ▼     endDrain: drop the VIP
//                              forward packets      none ◀──────────────────────── ending ⟲ forwards to earlier owners
//                                                                                           until all peers know
//
// The two state machines are independent: a member may take over while it is still draining. A member that owns the VIP
// again owns all its connections. See "Planned moves between gates" and "Unplanned moves" in DESIGN.md.

struct PlannedMove: Sendable {
    /// A handover that this leader started.
    struct Handover: Sendable {
        let target: MemberID
        let startedAt: Instant
        /// This member keeps serving its existing connections.
        let keepsFlows: Bool
        /// The time that the target has to take over. It is extended while the target makes progress.
        let timeout: Duration
        fileprivate(set) var deadline: Instant
    }

    /// The contents of a leader's `timeoutNow`, as its successor received them.
    struct Transfer: Sendable {
        let from: MemberID
        let term: UInt64
        let keepsFlows: Bool
        let isAutomatic: Bool
        /// By member index: the term whose connections that member drains, as the leader knew it. Empty if not sent.
        let drained: [UInt64]

        /// The term whose connections a member drains. The old owner headed the forwarding chain, so its information
        /// may be newer than the last summaries.
        /// - Parameter known: the term from that member's own summary.
        func drainedTerm(of member: MemberID, known: UInt64) -> UInt64 {
            guard keepsFlows else { return known }
            if member == from { return term }
            return drained.indices.contains(member.index) ? max(known, drained[member.index]) : known
        }
    }

    private enum Lead: Sendable {
        case idle
        case handingOver(Handover)
        case takingOver(Transfer)
    }

    private enum Connections: Sendable {
        case none
        /// This member owns the VIP until its last lease ends.
        case owned(until: Instant)
        /// This member was deposed. Its connections are kept until the deadline, while clients retransmit.
        case stranded(until: Instant)
        case draining(term: UInt64)
        case ending(term: UInt64, at: Instant)
    }

    private var lead = Lead.idle
    private var connections = Connections.none
    /// The term in which this member last began a move that keeps its connections; 0: none.
    private var movedTerm: UInt64 = 0
    /// The leader itself, not an operator, initiated the requested or running handover.
    private(set) var isAutomatic = false
    /// The target of the last handover, if it failed.
    private(set) var failedTarget: MemberID?
    /// This member gave up leadership and the VIP permanently, because its process is stopping.
    private(set) var hasResigned = false

    // MARK: Handing over

    var handover: Handover? { if case .handingOver(let handover) = lead { handover } else { nil } }

    /// As leader: records that a handover was requested.
    mutating func want(isAutomatic: Bool) { self.isAutomatic = isAutomatic }

    /// The requested handover was refused.
    mutating func refuse() { isAutomatic = false }

    mutating func begin(to target: MemberID, term: UInt64, keepsFlows: Bool, timeout: Duration, now: Instant) {
        lead = .handingOver(
            Handover(
                target: target, startedAt: now, keepsFlows: keepsFlows, timeout: timeout,
                deadline: now.advanced(by: timeout)))
        movedTerm = keepsFlows ? term : 0
    }

    /// - Parameter isProgressing: the target is only waiting for disk writes.
    /// - Returns: the target, if it has failed to take over in time.
    mutating func tick(isProgressing: Bool, now: Instant) -> MemberID? {
        guard var handover, now >= handover.deadline else { return nil }
        if isProgressing {
            handover.deadline = now.advanced(by: handover.timeout)
            lead = .handingOver(handover)
            return nil
        }
        lead = .idle
        movedTerm = 0
        isAutomatic = false
        failedTarget = handover.target
        return handover.target
    }

    /// Ends any transfer, because this member became a follower or started its own campaign.
    mutating func cancelTransfer() {
        lead = .idle
        isAutomatic = false
    }

    /// Gives up leadership and the VIP without a successor, and keeps no connections.
    mutating func resign() {
        hasResigned = true
        movedTerm = 0
        abandon()
    }

    // MARK: Taking over

    /// The transfer for which this member is campaigning.
    var transfer: Transfer? { if case .takingOver(let transfer) = lead { transfer } else { nil } }

    var isTakingOver: Bool { transfer != nil }

    mutating func takeOver(_ transfer: Transfer) { lead = .takingOver(transfer) }

    /// This member won the election.
    /// - Returns: the transfer that the election completes, if any.
    mutating func elected() -> Transfer? {
        let transfer = transfer
        lead = .idle
        failedTarget = nil
        abandon()
        return transfer
    }

    // MARK: The connections

    /// This member serves or forwards connections while another member owns the VIP.
    var keepsFlows: Bool { servedTerm > 0 }

    /// The term whose connections this member still serves after giving up the VIP; 0 for none.
    var drainedTerm: UInt64 { if case .draining(let term) = connections { term } else { 0 } }

    /// Like `drainedTerm`, but stays set until the peers know that draining has ended and stop forwarding here.
    var servedTerm: UInt64 { if case .ending(let term, _) = connections { term } else { drainedTerm } }

    /// This member was deposed and has connections whose packets a successor can forward to it.
    var isStranded: Bool { if case .stranded = connections { true } else { false } }

    /// Whether this member will keep the connections of its last term as leader when it gives up the VIP.
    /// - Parameter isHolding: the fence hasn't yet reported that the VIP is gone.
    func keepsFlows(of lastLedTerm: UInt64, isHolding: Bool) -> Bool {
        isStranded || (isHolding && movedTerm == lastLedTerm)
    }

    /// This member holds the VIP under a lease. Connections kept from an earlier move become ordinary ones.
    mutating func own(until leaseEnd: Instant) { connections = .owned(until: leaseEnd) }

    /// This member was deposed and doesn't know its successor yet.
    /// - Parameter timeout: how long to keep the connections after the last lease.
    mutating func strand(for timeout: Duration) {
        guard !hasResigned, case .owned(let leaseEnd) = connections else { return }
        connections = .stranded(until: leaseEnd.advanced(by: timeout))
    }

    /// Gives up the connections of the latest ownership. Draining from an earlier move continues.
    mutating func abandon() {
        switch connections {
        case .owned, .stranded: connections = .none
        case .none, .draining, .ending: break
        }
    }

    /// - Parameter keptTerm: the term whose connections this member keeps serving; 0 drops them with the VIP.
    mutating func relinquish(keeping keptTerm: UInt64) {
        if keptTerm > 0 { connections = .draining(term: keptTerm) } else { abandon() }
    }

    /// The kept connections have ended.
    /// - Parameter end: the time by which all peers must have learned of that.
    /// - Returns: false if this member wasn't draining.
    mutating func drained(until end: Instant) -> Bool {
        guard case .draining(let term) = connections else { return false }
        connections = .ending(term: term, at: end)
        return true
    }

    /// Expires the `stranded` and `ending` states.
    /// - Returns: true once peers forward no more packets here, so that the VIP may be removed from the interface.
    mutating func endDrain(now: Instant) -> Bool {
        switch connections {
        case .stranded(let until) where now >= until:
            connections = .none
            return false
        case .ending(_, let end) where now >= end:
            connections = .none
            return true
        default: return false
        }
    }

    /// The next timeout. `stranded` needs no timer, because the summary timer fires more often.
    var deadline: Instant? {
        var end: Instant?
        if case .ending(_, let at) = connections { end = at }
        guard let handover else { return end }
        return min(handover.deadline, end ?? handover.deadline)
    }
}
