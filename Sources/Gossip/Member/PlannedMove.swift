// PlannedMove: this member's part in a planned move of the lead, and what becomes of the VIP's connections. Pure: what
// happened goes in as a call, what follows from it comes back, and Member carries it out.
//
// The lead. The one that hands over and the one that takes over, each at itself:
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
//      └─────────────┘  follow: it campaigned in vain
//
// The VIP's connections. They outlive a planned move, and any other loss of the lead as well:
//
//             own           strand: it leads no longer      relinquish: it hears a successor
//      none ───────▶ owned ────────────────────▶ stranded ─────────────────────▶ draining
//                                                    │                               │ drained: none is left
//                              too late, or the      │                               ▼
//                              successor can't       ▼     endDrain: drop the VIP
//                              pass packets on      none ◀──────────────────────── ending ⟲ passes on what is an earlier
//                                                                                           owner's until all know of it
//
// The two are independent: a member may take over while it still drains what it had before. Who owns the VIP again simply
// owns all its connections. DESIGN.md ("Planned moves between gates", "Moves that nobody planned") says why.

struct PlannedMove: Sendable {
    /// What a leader began.
    struct Handover: Sendable {
        let target: MemberID
        let startedAt: Instant
        /// This member goes on serving the connections that it has.
        let keepsFlows: Bool
        /// How long the target gets, and gets again while it is on its way.
        let patience: Duration
        fileprivate(set) var deadline: Instant
    }

    /// What a leader told the one that takes over.
    struct Transfer: Sendable {
        let from: MemberID
        let term: UInt64
        let keepsFlows: Bool
        let isAutomatic: Bool
        /// Whose connections it knew of, by member: the term after which each drains. Empty when it said nothing of that.
        let drained: [UInt64]

        /// The term after which a member drains. The old owner was the head of the chain, and knows more of it than the
        /// last summaries have told.
        /// - Parameter known: by that member's own word.
        func drainedTerm(of member: MemberID, known: UInt64) -> UInt64 {
            guard keepsFlows else { return known }
            if member == from { return term }
            return drained.indices.contains(member.index) ? max(known, drained[member.index]) : known
        }
    }

    private enum Lead: Sendable {
        case settled
        case handingOver(Handover)
        case takingOver(Transfer)
    }

    private enum Connections: Sendable {
        case none
        /// Until the end of the last lease.
        case owned(until: Instant)
        /// Worth keeping until then, for clients that send again and again.
        case stranded(until: Instant)
        case draining(term: UInt64)
        case ending(term: UInt64, at: Instant)
    }

    private var lead = Lead.settled
    private var connections = Connections.none
    /// The term in which this member last began a move that keeps its connections; 0: none.
    private var movedTerm: UInt64 = 0
    /// The move that is wanted or under way is nobody's wish but the leader's own.
    private(set) var isAutomatic = false
    /// Whom the last hand-over was meant for, if it failed.
    private(set) var failedTarget: MemberID?
    /// This member gave up lead and VIP for good: its process ends.
    private(set) var hasResigned = false

    // MARK: The one that hands over

    var handover: Handover? { if case .handingOver(let handover) = lead { handover } else { nil } }

    /// As leader: somebody wants the lead to move, or this member itself does.
    mutating func want(isAutomatic: Bool) { self.isAutomatic = isAutomatic }

    /// What was wanted can't be: nobody is there to take over.
    mutating func refuse() { isAutomatic = false }

    mutating func begin(to target: MemberID, term: UInt64, keepsFlows: Bool, patience: Duration, now: Instant) {
        lead = .handingOver(
            Handover(
                target: target, startedAt: now, keepsFlows: keepsFlows, patience: patience,
                deadline: now.advanced(by: patience)))
        movedTerm = keepsFlows ? term : 0
    }

    /// - Parameter isOnItsWay: the target will lead as soon as disks have written.
    /// - Returns: the target, if it has failed to take over in time.
    mutating func elapse(isOnItsWay: Bool, now: Instant) -> MemberID? {
        guard var handover, now >= handover.deadline else { return nil }
        if isOnItsWay {
            handover.deadline = now.advanced(by: handover.patience)
            lead = .handingOver(handover)
            return nil
        }
        lead = .settled
        movedTerm = 0
        isAutomatic = false
        failedTarget = handover.target
        return handover.target
    }

    /// This member follows, or begins a campaign of its own: whatever move it had a part in is over.
    mutating func follow() {
        lead = .settled
        isAutomatic = false
    }

    /// It gives up lead and VIP although nobody takes over, and keeps nothing.
    mutating func resign() {
        hasResigned = true
        movedTerm = 0
        abandon()
    }

    // MARK: The one that takes over

    /// What the leader said that asked this candidate to take over.
    var transfer: Transfer? { if case .takingOver(let transfer) = lead { transfer } else { nil } }

    var isTakingOver: Bool { transfer != nil }

    mutating func takeOver(_ transfer: Transfer) { lead = .takingOver(transfer) }

    /// This member leads now.
    /// - Returns: what it was asked with, if this is the end of a planned move.
    mutating func elected() -> Transfer? {
        let transfer = transfer
        lead = .settled
        failedTarget = nil
        abandon()
        return transfer
    }

    // MARK: The connections

    /// Connections of the VIP reach this member that it serves or passes on, while another one owns the VIP.
    var keepsFlows: Bool { servedTerm > 0 }

    /// The term after which this member gave the VIP away and went on serving its connections; 0: it has none of those.
    var drainedTerm: UInt64 { if case .draining(let term) = connections { term } else { 0 } }

    /// The same until others have heard that they are over, and send no more packets here.
    var servedTerm: UInt64 { if case .ending(let term, _) = connections { term } else { drainedTerm } }

    /// It lost the lead with connections that a successor can pass on to it.
    var isStranded: Bool { if case .stranded = connections { true } else { false } }

    /// This member goes on serving what it had in the last term that it led, once it lets go of the VIP.
    /// - Parameter isHolding: its fence hasn't said yet that the VIP is gone.
    func keepsFlows(of lastLedTerm: UInt64, isHolding: Bool) -> Bool {
        isStranded || (isHolding && movedTerm == lastLedTerm)
    }

    /// It has the VIP with a lease: whatever was kept after an earlier move is simply this owner's now.
    mutating func own(until leaseEnd: Instant) { connections = .owned(until: leaseEnd) }

    /// It leads no longer, and nobody is known yet who does.
    /// - Parameter patience: how long connections are worth keeping after the last lease.
    mutating func strand(for patience: Duration) {
        guard !hasResigned, case .owned(let leaseEnd) = connections else { return }
        connections = .stranded(until: leaseEnd.advanced(by: patience))
    }

    /// What it had as the last owner isn't worth keeping. What it drains from an earlier move goes on.
    mutating func abandon() {
        switch connections {
        case .owned, .stranded: connections = .none
        case .none, .draining, .ending: break
        }
    }

    /// - Parameter keptTerm: the term whose connections go on here; 0: they end with the VIP.
    mutating func relinquish(keeping keptTerm: UInt64) {
        if keptTerm > 0 { connections = .draining(term: keptTerm) } else { abandon() }
    }

    /// The kept connections are over.
    /// - Parameter end: when all others must have heard it.
    /// - Returns: false when there were none.
    mutating func drained(until end: Instant) -> Bool {
        guard case .draining(let term) = connections else { return false }
        connections = .ending(term: term, at: end)
        return true
    }

    /// Gives up what is stranded too long.
    /// - Returns: true once nothing comes here any more, not even for earlier owners: the VIP may leave the interface.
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

    /// When something is due here. What is stranded needs no time of its own: summaries are sent more often than that.
    var deadline: Instant? {
        var end: Instant?
        if case .ending(_, let at) = connections { end = at }
        guard let handover else { return end }
        return min(handover.deadline, end ?? handover.deadline)
    }
}
