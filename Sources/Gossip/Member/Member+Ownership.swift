// Member+Ownership: orders to the fence (the process that adds and removes the VIP), and release notices to peers.
// Ownership.swift has the safety argument.
//
// Each lease renewal sends the fence `hold until T`. The fence drops the VIP at T without a further order. A deposed
// leader keeps the VIP until its lease ends or it hears the new leader, whichever comes first. So a planned move has no
// gap while votes are written and counted.

extension Member {
    /// The fence reports that the VIP is on this node.
    public var holdsAddress: Bool { fence.holdsAddress }

    /// The fence reports that the gate (nftables rules that expire with the lease) enforces its holds.
    public var hasGate: Bool { fence.hasGate }

    /// The end of the lease while this member leads; nil until a majority has acknowledged a heartbeat round.
    public var leaseEnd: Instant? {
        guard role == .leader else { return nil }
        let length = breaks(.leaseBeyondElection) ? timing.electionTimeoutMin * 2 : timing.lease + rest
        return lease.majorityAnswered(configuration.roster)?.advanced(by: length)
    }

    /// How long an earlier leader may have kept the VIP after this acknowledgement.
    private static func ownershipTail(_ answer: AnswerRecord.Answer, _ fencing: Fencing) -> Duration {
        // Trust the leader's own statement about its gate, because configurations differ during a change. The local
        // configuration decides only for acknowledgements that were forgotten in a restart.
        let isGated = answer.isGated || (answer.leader == nil && fencing == .gate)
        if isGated { return answer.leaseTerms.lease + answer.leaseTerms.gateTail }
        return answer.leaseTerms.lease + (fencing == .trust ? .zero : Timing.addressLifetime)
    }

    /// As leader: when all earlier owners have certainly lost the VIP; nil if there is none to wait for. This applies
    /// even without a VIP, because an earlier leader may know of one that this member hasn't learned of yet.
    var barrierEnd: Instant? {
        guard role == .leader else { return nil }
        let fencing = configuration.fencing
        return barrier.end(configuration.roster, released: released) { Self.ownershipTail($0, fencing) }
    }

    mutating func renewHold(now: Instant) {
        if let barrierEnd, now < barrierEnd, !breaks(.barrierIgnored) { return }
        // Clear an expired barrier even without a lease. Otherwise its end would remain the earliest deadline.
        barrier.lift()
        guard configuration.hasVIP, let leaseEnd, now < leaseEnd, leaseEnd != fence.heldUntil,
            leaseEnd != fence.refusedEnd, leaseEnd != survivor.tenure.outlastedLease
        else { return }
        if configuration.fencing == .gate, !hasGate { return }
        if configuration.isAside(me), fence.heldUntil == nil || successors(to: nil, now: now).isEmpty {
            return
        }
        if fence.heldUntil == nil, forcedPeer(now: now) != nil { return }
        endForcedOwnership()
        survivor.tenure = PairTenure()
        move.own(until: leaseEnd)
        emit(.hold(until: leaseEnd, term: term, order: fence.hold(until: leaseEnd)))
    }

    /// Gives up the VIP now, if this member has it. Existing connections are kept where possible.
    mutating func relinquish() {
        if let currentLeader, currentLeader != me, !isGatedNeighbour(currentLeader) { move.abandon() }
        guard fence.heldUntil != nil || move.isStranded, !fence.isRelinquishing else { return }
        let kept = yieldingTerm
        move.relinquish(keeping: kept)
        let order = fence.relinquish()
        emit(kept > 0 ? .yield(order: order) : .drop(order: order))
    }

    /// Removing the last VIP also ends any hold and any draining.
    mutating func vipsChanged(hasAny: Bool, now: Instant) {
        if hasAny, rest > .zero { nextHeartbeat = now }
        configuration.hasVIP = hasAny
        if hasAny { return }
        forcedHoldAt = nil
        move.abandon()
        relinquish()
        drained(now: now)
    }

    /// The cluster has a VIP, or the last one is still held or draining here.
    public var needsFence: Bool { configuration.hasVIP || !fence.isIdle || keepsFlows }

    /// How long a leader tries to add the VIP before it hands over.
    private var vipTimeout: Duration { max(.seconds(3), timing.lease.times(10)) }

    var vipGivenUpAt: Instant? { fence.missingSince?.advanced(by: vipTimeout) }

    /// Hands over if the fence can't add the VIP, because the interface is missing or `ip` fails or hangs.
    mutating func giveUpWithoutVIP(now: Instant) {
        // If no node takes over, or the successor fails too, the attempts repeat at the same interval.
        let isMoving = move.handover != nil
        guard fence.isAddressMissing(for: vipTimeout, isMoving: isMoving, now: now) else { return }
        logEvent(.vipFailed, "\(configuration.name(me)) hands over leadership: it can't get the VIP", about: .vip)
        wantHandover(to: nil, because: .missingVIP)
    }

    mutating func fenceReported(_ report: FenceReport, now: Instant) {
        switch report {
        case .held:
            if fence.held() { logEvent(.vipAcquired, "\(configuration.name(me)) has the VIP", about: .vip) }
        case .dropped(let order):
            if holdsAddress { logEvent(.vipReleased, "\(configuration.name(me)) released the VIP", about: .vip) }
            // Peers let no leader take the VIP until a summary withdraws the claim.
            if fence.isHeldByForce { nextSummary = now }
            if holdsAddress { holdLapsed() }
            guard fence.dropped(order: order, trustsStale: breaks(.oldDropReleases)) else { return }
            survivor.tenure = PairTenure()
            // A forced hold counts for the current term, in which a member must not lead once it has released it.
            if role == .candidate, lastLedTerm == term { becomeFollower(term: term, leader: nil, now: now) }
            if role != .leader, lastLedTerm > 0 { release() }
        case .failed(let reason):
            fence.failed()
            logEvent(.vipFailed, "\(configuration.name(me)): \(reason)", about: .vip)
        case .recovered: fence.recovered()
        case .gate(let isUsable): gateChanged(isUsable, now: now)
        case .link(let report): hear(report, now: now)
        }
    }

    private mutating func gateChanged(_ isUsable: Bool, now: Instant) {
        // Acknowledgements given to a gated leader don't cover an ungated one. Renew the lease without an election.
        guard fence.gate(isUsable: isUsable), role == .leader, !isUsable else { return }
        if !breaks(.lostGateTrusted) { lease.forget() }
        lease.giveGrace(until: now.advanced(by: timing.electionTimeoutMin))
    }

    /// Announces that this member has released the VIP for all terms in which it led.
    mutating func release() {
        _ = released.insert(me, upTo: lastLedTerm)
        broadcast(.released(term: lastLedTerm))
    }

    /// Records that a member released the VIP, which voids promises to it. If it was the leader, the election starts
    /// early.
    mutating func learnReleased(_ member: MemberID, upTo released: UInt64, now: Instant) {
        guard member != me, self.released.insert(member, upTo: released) else { return }
        guard role == .follower, released == term, currentLeader == member else { return }
        logEvent(.leaderLost, "\(configuration.name(member)) gave up leadership", about: .leader)
        termLeader = nil
        // Stagger the campaigns to avoid a split vote.
        let rank = configuration.peers.filter { $0 != member && $0 < me }.count
        electionTimer.end(at: now.advanced(by: timing.heartbeat * rank / 2))
    }

    /// Until this time the member has promised neither to vote nor to campaign (Ownership.swift, fact 2).
    var promisedUntil: Instant {
        // A member that has just started may have acknowledged a round right before it stopped.
        let countsForgotten = !breaks(.noPromiseAfterStart)
        return answers.promiseEnd(of: me, released: released, countsForgotten: countsForgotten)
            ?? Instant(nanoseconds: 0)
    }

    /// Records that this member acknowledges a leader's round, and the lease terms of that promise.
    mutating func recordAnswer(to leader: MemberID, isGated: Bool, leaseTerms: LeaseTerms, now: Instant) {
        answers.record(leader: leader, term: term, isGated: isGated, leaseTerms: leaseTerms, at: now)
        pruneAnswers(now: now)
    }

    mutating func pruneAnswers(now: Instant) { answers.prune(now: now, released: released) }

    /// A restart loses the promises in memory. So a member accepts no longer lease terms than its disk records.
    func mayPromise(_ leaseTerms: LeaseTerms) -> Bool {
        (log.durableRoster?.leaseTerms ?? startLeaseTerms).covers(leaseTerms)
    }

    /// The member that has the VIP, as far as this one knows.
    public func owner(now: Instant) -> MemberID? {
        if holdsAddress { return me }
        // A member that can't campaign remembers its last leader, even if another node has been forced since.
        let isSuperseded = forcedPeer(now: now) != nil && leaderInContact(now: now) == nil
        if let termLeader, !isSuperseded {
            return termLeader.member != me && termLeader.ownsVIP ? termLeader.member : nil
        }
        return reportedOwner(now: now)
    }

    /// The owner according to the summaries of the owner itself and of members that hear their leader. Other members
    /// only repeat each other, and would name a dead owner forever.
    func reportedOwner(now: Instant) -> MemberID? {
        for peer in configuration.peers where isFresh(peers[peer.index].summaryAt, now: now) {
            guard let summary = peers[peer.index].summary, let owner = summary.owner else { continue }
            if owner == peer || summary.leader != nil { return owner }
        }
        return nil
    }
}
