// Member+Forced: owning the VIP without a quorum, after `triad force-leader` or by the rules of Member+Survivor. See
// "Forced ownership" in DESIGN.md.
//
//              forceLeader              this member is elected and gets a lease: the VIP stays
//   standby ───────────────▶ forced ────────────────────────────────────────────────────────────▶ leader
//      ▲                       │
//      └───────────────────────┘ another member is elected: this one releases the VIP, and then the leader takes it
//
// The forced owner's summaries claim the VIP although it doesn't lead. No other member gets a lease with the help of a
// member that hears this claim. So a second owner needs a majority that has no contact with the forced one.

extension Member {
    /// This member owns the VIP without a majority.
    public var isForced: Bool { forcedHoldAt != nil }

    /// Why `triad force-leader` is refused on this member; nil if it is allowed.
    public func forceProblem(now: Instant) -> String? {
        if isBegunByForce(now: now) { return nil }
        if isForced, !servesAlone { return "\(configuration.name(me)) is already forced to own the VIP" }
        return takeoverProblem(now: now) ?? forcedPeer(now: now).map(ownerProblem)
    }

    func ownerProblem(_ owner: MemberID) -> String {
        "\(configuration.name(owner)) reports that it has the VIP"
    }

    /// Why this member may not take the VIP without a quorum, apart from a forced peer's hold that has yet to expire.
    func takeoverProblem(now: Instant) -> String? {
        if !configuration.hasVIP { return "this cluster has no VIP" }
        if configuration.isAside(me) { return whyAside(me) }
        if canElect(now: now) || hasCurrentQuorum(now: now) {
            return
                "the cluster has a quorum and elects a leader by itself; use `triad handover` to move leadership"
        }
        if let owner = reportedOwner(now: now), owner != me { return ownerProblem(owner) }
        if configuration.fencing == .gate, !hasGate { return "fencing is \"gate\", and this node has no gate" }
        return move.hasResigned ? "\(configuration.name(me)) is stopping" : nil
    }

    /// This member isn't stopping, and has the gate if it needs one.
    var canHoldVIP: Bool { !move.hasResigned && (hasGate || configuration.fencing != .gate) }

    /// A majority of the members is alive, whether or not they can vote.
    public func hasMajority(now: Instant) -> Bool {
        configuration.roster.isMajority { isAlive($0, now: now) }
    }

    /// Enough members can vote, and are in direct contact with this one, to elect a leader.
    public func canElect(now: Instant) -> Bool {
        let unable = membersWithoutVote(now: now)
        return configuration.roster.isMajority { hasRecentContact($0, now: now) && !unable.contains($0) }
    }

    /// The reachable members that can't vote, because their disk fails or was empty at their start (`countMemories`).
    public func membersWithoutVote(now: Instant) -> [MemberID] {
        let reachable = configuration.roster.voters.filter { hasRecentContact($0, now: now) }
        let areAllHere = reachable.count == configuration.roster.voters.count
        let failing = failingDisks
        let withState = reachable.filter { !isRecovering($0) }
        // While some member has state, those without it don't campaign.
        let hasCandidate = withState.isEmpty || !withState.allSatisfy(failing.contains)
        let emptyDisksVote = areAllHere && hasCandidate && !configuration.roster.isMajority(withState.contains)
        return reachable.filter { failing.contains($0) || isRecovering($0) && !emptyDisksVote }
    }

    /// A new cluster is waiting for missing nodes but has a majority, so forcing only bootstraps it.
    private func isBegunByForce(now: Instant) -> Bool { !awaitedFounders(now: now).isEmpty && hasMajority(now: now) }

    /// Unlike `hasQuorum`, this ignores the last leader of a member that can't campaign, and so never forgets it.
    private func hasCurrentQuorum(now: Instant) -> Bool {
        role == .leader ? hasQuorum(now: now) : otherLeader(now: now) != nil
    }

    /// Another member that leads now, as this member or a peer hears from its heartbeats.
    private func otherLeader(now: Instant) -> MemberID? {
        // In a pair, the last summary of a dead leader would be all the evidence.
        let reported = isPair ? [] : freshSummaries(now: now).filter { $0.term >= term }.map(\.leader)
        return ([leaderInContact(now: now)] + reported).compactMap(\.self).first { $0 != me }
    }

    // MARK: The forced owner

    mutating func forceLeader(now: Instant) {
        guard forceProblem(now: now) == nil else { return }
        if isBegunByForce(now: now) { return begin() }
        survivor.beganForcedMode = false
        beginForcedOwnership(
            "\(configuration.name(me)) was forced to own the VIP without a quorum: if other nodes are running, "
                + "there may be two owners (split brain)", now: now)
    }

    mutating func beginForcedOwnership(_ event: String, now: Instant) {
        forcedHoldAt = now
        logEvent(.forced, event, about: .thisNode)
    }

    /// A forced owner needs no lease. Its holds are still one lease long, so that the fence works as usual.
    mutating func renewForcedHold(now: Instant) {
        guard let dueAt = forcedHoldAt else { return }
        // A former leader that resumes after a freeze sends heartbeats too, but has no majority.
        if hasMajority(now: now), otherLeader(now: now) != nil || breaks(.forceEndsAtMajority) {
            endForcedOwnership()
            return relinquish()
        }
        guard now >= dueAt else { return }
        forcedHoldAt = now.advanced(by: timing.heartbeat)
        // A node that starts must hear the claim before it may vote, even if some datagrams are lost.
        nextSummary = now
        holdByForce(now: now)
    }

    /// A candidate that has this member's vote waits for the release, as for a leader's.
    mutating func holdByForce(now: Instant) {
        // An owner that carries on keeps the term by which its successor finds its connections.
        if !survivor.tenure.carriesOn { lastLedTerm = max(lastLedTerm, term) }
        answers.record(leader: me, term: lastLedTerm, isGated: hasGate, leaseTerms: timing.leaseTerms, at: now)
        let end = now.advanced(by: timing.lease)
        emit(.hold(until: end, term: term, order: fence.hold(until: end, isForced: true)))
    }

    /// Called once the cluster has a leader.
    mutating func endForcedOwnership() {
        guard isForced else { return }
        let end = servesAlone ? "no longer serves alone" : "is no longer forced to own the VIP"
        // Since its last announcement, a lone owner may have rejoined a link on which another node had the VIP.
        if servesAlone { survivor.owesAnnouncement = true }
        forcedHoldAt = nil
        logEvent(.forced, "\(configuration.name(me)) \(end): the cluster has a quorum again", about: .thisNode)
    }

    private var claimsVIPByForce: Bool { isForced || fence.isHeldByForce }

    /// The owner that this member's summaries name. Peers take a member that names itself and doesn't lead for a forced
    /// owner, so a deposed leader doesn't name itself for the rest of its lease. A lone owner that can send but not
    /// receive would keep a majority from its lease for good, so it makes its claim only to the peers that it hears.
    func advertisedOwner(to peer: MemberID, now: Instant) -> MemberID? {
        let isAutomatic = survivor.beganForcedMode || !isForced && carriesOn
        if claimsVIPByForce { return isAutomatic && !hasRecentContact(peer, now: now) ? nil : me }
        let owner = owner(now: now)
        return owner == me && role != .leader ? nil : owner
    }

    // MARK: The other members

    mutating func recordForcedClaim(in summary: Summary, from peer: MemberID, now: Instant) {
        if summary.owner != peer {
            peers[peer.index].forcedAt = nil
        } else if summary.role != .leader, !breaks(.forcedOwnerIgnored) {
            peers[peer.index].forcedAt = now
            if isPair, servesAlone { meetRival(ownerProblem(peer), now: now) }
        }
    }

    /// A peer that may still have the VIP by force.
    func forcedPeer(now: Instant) -> MemberID? {
        configuration.peers.first { peer in
            guard let claimedAt = peers[peer.index].forcedAt else { return false }
            return now < claimedAt.advanced(by: timing.summary + timing.lease + Timing.addressLifetime)
        }
    }

    /// Whether acknowledging this round could make its sender a second owner beside a forced one. A leader that already
    /// has the VIP keeps its lease, and the forced owner gives way.
    func protectsForcedOwner(from append: Append, of leader: MemberID, now: Instant) -> Bool {
        if claimsVIPByForce { return !breaks(.forcedOwnerIgnored) }
        return !append.ownsVIP && forcedPeer(now: now).map { $0 != leader } ?? false
    }

    /// Lets a forced owner campaign first, so that the VIP need not move. Its head start begins when an election can
    /// succeed.
    mutating func defersToForcedOwner(now: Instant) -> Bool {
        guard role != .candidate, forcedPeer(now: now) != nil || hasMetOwner else { return false }
        if !canElect(now: now) { electionTimer.endDeferring() }
        guard electionTimer.isDeferring(for: Self.deference, now: now) else { return false }
        role = .follower
        electionTimer.end(at: now.advanced(by: timing.heartbeat))
        return true
    }
}
