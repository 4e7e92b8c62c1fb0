// Member+Ownership: what the fence is told, and what the others are told about it. See Ownership.swift for why.
//
// The fence is told `hold until T` with every renewed lease and needs no word to stop: it drops at T by itself.
// A member that no longer leads keeps the VIP until its lease ends or it hears the new leader, whichever is first:
// so a planned move has no gap while votes are counted and written.

extension Member {
    /// The fence says that the address is on this node.
    public var holdsAddress: Bool { fence.holdsAddress }

    /// The fence has said that the kernel's gate enforces its holds.
    public var hasGate: Bool { fence.hasGate }

    /// The end of the lease while this member leads; nil before a majority has answered a round.
    public var leaseEnd: Instant? {
        guard role == .leader else { return nil }
        let length = breaks(.leaseBeyondElection) ? timing.electionTimeoutMin * 2 : timing.lease
        return lease.majorityAnswered(configuration.roster)?.advanced(by: length)
    }

    /// How long an earlier owner may have gone on after a member's last answer to it.
    private func ownershipTail(_ answer: AnswerRecord.Answer) -> Duration {
        // Its leader has said whether there is a gate, whatever the file here says: files differ while they are being
        // changed. Only what a restart has forgotten is what the file makes of it.
        let isGated = answer.isGated || (answer.leader == nil && configuration.fencing == .gate)
        if isGated { return answer.bond.lease + answer.bond.gateTail }
        return answer.bond.lease + (configuration.fencing == .trust ? .zero : Timing.addressLifetime)
    }

    /// As leader: when the VIP is no earlier owner's any more; nil when there is nobody to wait for. Also without a VIP:
    /// an earlier leader may know of one that this member is about to hear of.
    var barrierEnd: Instant? {
        guard role == .leader else { return nil }
        return barrier.end(configuration.roster, released: released) { ownershipTail($0) }
    }

    mutating func renewHold(now: Instant) {
        if let barrierEnd, now < barrierEnd, !breaks(.barrierIgnored) { return }
        // Forgotten as soon as it is over, lease or not: else its end would stay the earliest deadline.
        barrier.lift()
        guard configuration.hasVIP, let leaseEnd, now < leaseEnd, leaseEnd != fence.heldUntil,
            leaseEnd != fence.refusedEnd
        else { return }
        if configuration.fencing == .gate, !hasGate { return }
        if configuration.isAside(me), fence.heldUntil == nil || successors(to: nil, now: now).isEmpty {
            return
        }
        forcedHoldAt = nil
        move.own(until: leaseEnd)
        emit(.hold(until: leaseEnd, term: term, order: fence.hold(until: leaseEnd)))
    }

    /// The VIP goes now, if it is here; its connections stay, if they may.
    mutating func relinquish() {
        if let currentLeader, currentLeader != me, !isGatedNeighbour(currentLeader) { move.abandon() }
        guard fence.heldUntil != nil || move.isStranded, !fence.isRelinquishing else { return }
        let kept = yieldingTerm
        move.relinquish(keeping: kept)
        let order = fence.relinquish()
        emit(kept > 0 ? .yield(order: order) : .drop(order: order))
    }

    /// With the last VIP all that this member holds or keeps ends.
    mutating func vipsChanged(hasAny: Bool, now: Instant) {
        configuration.hasVIP = hasAny
        if hasAny { return }
        forcedHoldAt = nil
        move.abandon()
        relinquish()
        drained(now: now)
    }

    /// There is a VIP, or something is left of the last one.
    public var needsFence: Bool { configuration.hasVIP || !fence.isIdle || keepsFlows }

    /// How long a leader that may own the VIP tries to get it before it asks another node to.
    private var vipPatience: Duration { max(.seconds(3), timing.lease * 10) }

    var vipGivenUpAt: Instant? { fence.missingSince?.advanced(by: vipPatience) }

    /// A leader whose fence can't put the address on (no such interface, `ip` fails or hangs) is of no use to clients.
    mutating func giveUpWithoutVIP(now: Instant) {
        // If nobody takes over, or the next one can't either, it goes on from there at the same pace.
        let isMoving = move.handover != nil
        guard fence.isAddressMissing(for: vipPatience, isMoving: isMoving, now: now) else { return }
        note(.vipFailed, "\(configuration.name(me)) hands over leadership: it can't get the VIP")
        wantHandover(to: nil, isAutomatic: true)
    }

    mutating func fenceReported(_ report: FenceReport, now: Instant) {
        switch report {
        case .held:
            if fence.held() { note(.vipAcquired, "\(configuration.name(me)) has the VIP") }
        case .dropped(let order):
            if holdsAddress { note(.vipReleased, "\(configuration.name(me)) released the VIP") }
            guard fence.dropped(order: order, trustsStale: breaks(.oldDropReleases)) else { return }
            if role != .leader, lastLedTerm > 0 { release() }
        case .failed(let reason):
            fence.failed()
            note(.vipFailed, "\(configuration.name(me)): \(reason)")
        case .recovered: fence.recovered()
        case .gate(let isUsable): gateChanged(isUsable, now: now)
        }
    }

    private mutating func gateChanged(_ isUsable: Bool, now: Instant) {
        // What was answered to a leader behind a gate doesn't cover one without. It needs new answers, not a new leader.
        guard fence.gate(isUsable: isUsable), role == .leader, !isUsable else { return }
        if !breaks(.lostGateTrusted) { lease.forget() }
        lease.giveGrace(until: now.advanced(by: timing.electionTimeoutMin))
    }

    /// Tells everyone that this member owns nothing any more in the terms it led.
    mutating func release() {
        _ = released.insert(me, upTo: lastLedTerm)
        broadcast(.released(term: lastLedTerm))
    }

    /// A member let go: promises to it are void. If it was the leader, nobody has to wait for it.
    mutating func learnReleased(_ member: MemberID, upTo released: UInt64, now: Instant) {
        guard member != me, self.released.insert(member, upTo: released) else { return }
        guard role == .follower, released == term, currentLeader == member else { return }
        note(.leaderLost, "\(configuration.name(member)) gave up leadership")
        termLeader = nil
        // One after the other, so that they don't split the votes.
        let rank = configuration.peers.filter { $0 != member && $0 < me }.count
        electionTimer.end(at: now.advanced(by: timing.heartbeat * rank / 2))
    }

    /// This member keeps its promise neither to vote nor to campaign until then (Ownership.swift, 2).
    var promisedUntil: Instant {
        // A member that has just started may have answered a round right before it stopped.
        let countsForgotten = !breaks(.noPromiseAfterStart)
        return answers.promiseEnd(of: me, released: released, countsForgotten: countsForgotten)
            ?? Instant(nanoseconds: 0)
    }

    /// This member answers a round: it promises, and remembers whom and for how long.
    mutating func noteAnswer(to leader: MemberID, isGated: Bool, bond: LeaseTerms, now: Instant) {
        answers.note(leader: leader, term: term, isGated: isGated, bond: bond, at: now)
        pruneAnswers(now: now)
    }

    mutating func pruneAnswers(now: Instant) { answers.prune(now: now, released: released) }

    /// After a start this member doesn't know what it promised. So it promises no more than what its disk says that it may have.
    func mayPromise(_ bond: LeaseTerms) -> Bool { (log.durableRoster?.bond ?? startBond).covers(bond) }

    // MARK: Forced ownership

    /// An operator made this member own the VIP without a majority.
    public var isForced: Bool { forcedHoldAt != nil }

    /// Why an operator may not make this member own the VIP without a majority; nil when he may.
    public func forceProblem(now: Instant) -> String? {
        if isBegunByForce(now: now) { return nil }
        if !configuration.hasVIP { return "this cluster has no VIP" }
        if isForced { return "\(configuration.name(me)) is already forced to own the VIP" }
        if configuration.isAside(me) { return whyAside(me) }
        if hasMajority(now: now) || hasQuorum(now: now) {
            return
                "the cluster has a quorum and elects a leader by itself; use `triad handover` to move leadership"
        }
        if let owner = owner(now: now), owner != me {
            return "\(configuration.name(owner)) reports that it has the VIP"
        }
        if configuration.fencing == .gate, !hasGate { return "fencing is \"gate\", and this node has no gate" }
        return move.hasResigned ? "\(configuration.name(me)) is stopping" : nil
    }

    /// So many members are alive that they could elect a leader.
    public func hasMajority(now: Instant) -> Bool {
        configuration.roster.isMajority { isAlive($0, now: now) }
    }

    /// A new cluster waits for some of its nodes, and the others are enough.
    private func isBegunByForce(now: Instant) -> Bool { !awaitedFounders(now: now).isEmpty && hasMajority(now: now) }

    mutating func forceLeader(now: Instant) {
        guard forceProblem(now: now) == nil else { return }
        if isBegunByForce(now: now) { return begin() }
        forcedHoldAt = now
        note(
            .forced,
            "\(configuration.name(me)) was forced to own the VIP without a quorum: if other nodes are running, "
                + "there may be two owners (split brain)")
    }

    /// A forced owner needs no lease. Its holds are as short as if it had one, so that the fence does its work as always.
    mutating func renewForcedHold(now: Instant) {
        guard let dueAt = forcedHoldAt else { return }
        if hasMajority(now: now) || hasQuorum(now: now) {
            forcedHoldAt = nil
            note(.forced, "\(configuration.name(me)) is no longer forced to own the VIP: the cluster has a quorum again")
            // As leader it goes on with a lease, if it has one.
            if leaseEnd.map({ now < $0 }) != true { relinquish() }
            return
        }
        guard now >= dueAt else { return }
        forcedHoldAt = now.advanced(by: timing.heartbeat)
        // Whoever gets this member's vote waits until its fence has let go.
        lastLedTerm = max(lastLedTerm, term)
        answers.note(leader: me, term: term, isGated: hasGate, bond: timing.bond, at: now)
        let end = now.advanced(by: timing.lease)
        emit(.hold(until: end, term: term, order: fence.hold(until: end)))
    }

    /// The member that has the VIP, as far as this one knows.
    public func owner(now: Instant) -> MemberID? {
        if holdsAddress { return me }
        if let termLeader { return termLeader.member != me && termLeader.ownsVIP ? termLeader.member : nil }
        return freshSummaries(now: now).compactMap(\.owner).first
    }
}
