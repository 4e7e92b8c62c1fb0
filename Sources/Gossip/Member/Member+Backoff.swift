// Member+Backoff: when a campaign that is due waits.
//
// For disks. No vote counts before it is durable, and a busy or distant disk takes longer for that than an election
// timeout. Who gives up in the meantime asks for a vote in the next term, which has to be written as well, and so on for
// ever. So nobody begins a campaign while its own vote is being written; a candidate stays in its term for as long as votes
// that may still elect it are; and its voters wait with it, as long as it hears them, and welcome no other campaign. That needs no
// message of its own: a voter that is in the candidate's term, knows no leader there and hasn't refused is writing its vote,
// whatever its version. A disk that hangs ends the wait: storage says so after some seconds, and such a voter refuses.
//
// For better owners. Who can't serve clients (its fence or its interface fails, it isn't on the VIP's link, it only votes)
// lets members go first that can, and campaigns only when none of them has come to lead within `deference`.

extension Member {
    /// How long members that can serve clients get to be elected before one that can't tries.
    static var deference: Duration { .seconds(2) }

    /// How long a candidate waits for others' disks at most: as long as storage does (`Storage.silenceMax` in Node).
    static var writingMax: Duration { .seconds(5) }

    /// The own term and vote aren't durable yet.
    var isWritingVote: Bool { !isDurable(vote.ticket) }

    /// Whether a campaign that is due has to wait. It is due again soon.
    mutating func postponesCampaign(now: Instant) -> Bool {
        if awaitsDisks(now: now) {
            electionTimer.restart(now: now)
            return true
        }
        guard role != .candidate, hasBetterOwner(now: now), electionTimer.isDeferring(for: Self.deference, now: now)
        else { return false }
        electionTimer.end(at: now.advanced(by: timing.heartbeat))
        return true
    }

    private func awaitsDisks(now: Instant) -> Bool {
        if isWritingVote { return true }
        guard role == .candidate else { return candidateAwaited(now: now) != nil }
        let writing = votersWriting(now: now)
        let isOpen = areEnough(now: now) { ballot.has($0) || writing.contains($0) }
        return isOpen && now < ballot.openedAt.advanced(by: Self.writingMax)
    }

    /// As candidate: who is writing its vote, perhaps for this member.
    private func votersWriting(now: Instant) -> [MemberID] {
        configuration.peers.filter { peer in
            guard role == .candidate, ballot.isOpen(peer), let summary = present(peer, now: now) else { return false }
            return summary.term == term && summary.role == .follower && summary.leader == nil
                && summary.condition.canWrite
        }
    }

    /// Whose disks an election waits for now, this member's own included.
    public func disksAwaited(now: Instant) -> [MemberID] {
        guard role != .leader, currentLeader == nil else { return [] }
        return votersWriting(now: now) + (isWritingVote ? [me] : [])
    }

    /// Who has this member's vote, and still waits for its own disk or for other voters'.
    public func candidateAwaited(now: Instant) -> MemberID? {
        guard role != .leader, currentLeader == nil, let candidate = vote.candidate, candidate != me else {
            return nil
        }
        return isCampaigning(candidate, in: term, now: now) && isHearing(candidate) ? candidate : nil
    }

    /// That member hears this one, by its last summary: otherwise no vote reaches it.
    func isHearing(_ peer: MemberID) -> Bool {
        guard let summary = peers[peer.index].summary else { return false }
        return summary.echo > 0 && summary.echoAge < timing.summary * 3
    }

    /// Another one's campaign has this member's vote, or will have it once that is written: a third one would only end it.
    func isEngaged(besides candidate: MemberID, now: Instant) -> Bool {
        guard role == .follower, currentLeader == nil, vote.candidate.map({ $0 != candidate }) ?? false else {
            return false
        }
        return isWritingVote || candidateAwaited(now: now) != nil
    }

    /// As leader: the successor writes the end of the log, or its own vote, or waits for others'.
    func isOnItsWay(_ handover: PlannedMove.Handover, now: Instant) -> Bool {
        let target = peers[handover.target.index]
        guard isHeard(handover.target, now: now), let summary = target.summary else { return false }
        if summary.role == .candidate, summary.term > term {
            return now < handover.startedAt.advanced(by: Self.writingMax)
        }
        // Operators' changes wait meanwhile, so not for a disk that may never answer.
        return target.progress.matchIndex < log.lastIndex && now < handover.startedAt.advanced(by: .seconds(2))
    }

    /// That member counts votes in that term, as it said last.
    func isCampaigning(_ candidate: MemberID, in term: UInt64, now: Instant) -> Bool {
        guard let summary = present(candidate, now: now) else { return false }
        return summary.role == .candidate && summary.term == term
    }

    /// What that member says now. Three summaries' time: one may be lost, and who has died or was cut off since must not be waited for.
    private func present(_ member: MemberID, now: Instant) -> Summary? {
        let peer = peers[member.index]
        return peer.summaryAt.map { $0.duration(to: now) < timing.summary * 3 } == true ? peer.summary : nil
    }

    /// This member can't serve clients as the owner of the VIP, and one that is there can.
    private func hasBetterOwner(now: Instant) -> Bool {
        configuration.hasVIP && !toldCondition.canOwn
            && successors(to: nil, now: now).contains {
                guard let summary = peers[$0.index].summary else { return false }
                // Who led until a moment ago is gone, or says soon what it is now.
                return summary.role != .leader && summary.condition.canOwn && !summary.isRecovering
            }
    }
}

extension Summary.Condition {
    /// Clients find the VIP there, and are answered.
    fileprivate var canOwn: Bool { answersClients && !isOffLink }
}
