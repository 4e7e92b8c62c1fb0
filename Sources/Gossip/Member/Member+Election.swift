// Member+Election: Raft's leader election with pre-vote, check-quorum and leader stickiness.
//
//              election timeout            majority of pre-votes          majority of votes, own vote durable
//   follower ─────────────────▶ pre-candidate ─────────────────▶ candidate ─────────────────▶ leader
//      ▲   ▲                        │                               │  ▲                        │
//      │   └── heartbeat of the term's leader, or a higher term ────┘  │ timeoutNow (transfer)  │
//      └────────── a higher term, or no majority responds for electionTimeoutMax ──────────────┘
//                  (unless no other member could be elected)
//
// A member that acknowledged a heartbeat round, or has just started, promises neither to vote nor to campaign for
// electionTimeoutMin, even if its term changes. The lease depends on this stickiness. The promise is void if the leader
// requested a transfer or is known to have released the VIP. No vote is sent before it is durable.
//
// A member that starts with an empty disk may have lost votes and acknowledged entries. It stays out of elections until
// a leader has synced it, unless all members are reachable and too few of them have any state (a new cluster).
// Member+Backoff.swift decides when a campaign is postponed.

extension Member {
    /// The leader of this term, if it is known.
    var currentLeader: MemberID? { termLeader?.member }

    var mayCampaign: Bool {
        !move.hasResigned && mayVote && configuration.roster.votes(me) && (!isRecovering || !someoneRemembers)
    }

    /// Doesn't require membership, because this member's log may be behind the candidate's.
    private var mayVote: Bool {
        storageFault == nil && !isMisplaced && (!isRecovering || knowsAll || breaks(.votesForgetful))
    }

    /// The nodes that must be reachable to bootstrap: the voters in the log, if any, and the nodes in the
    /// configuration.
    var founders: [MemberID] {
        configuration.roster.members.filter { member in
            configuration.roster.votes(member)
                || configuration.wanted.contains { $0.name == configuration.name(member) }
        }
    }

    /// Lets a recovering member vote once all members are reachable and too few have state to elect a leader. Together
    /// they then hold all remaining state. This bootstraps a new cluster, and revives one that lost most of its disks.
    /// All are required because an unreachable node may belong to an existing cluster that these nodes were added to. A
    /// vote on this member's disk proves that all were reachable in its previous run.
    mutating func countMemories(now: Instant) {
        let roster = configuration.roster
        guard isRecovering, !knowsAll, roster.votes(me), !roster.isMajority(remembers) else { return }
        let founders = founders
        let isHere = { (member: MemberID) in member == me || isFresh(peers[member.index].summaryAt, now: now) }
        let areAllHere = founders.allSatisfy(isHere) && (someoneRemembers || founders.allSatisfy(hasSameFile))
        let wereAllHere = vote.candidate != nil && someoneRemembers
        guard founders.count(where: remembers) * 2 <= founders.count,
            breaks(.foundsByMajority) ? roster.isMajority(isHere) : areAllHere || wereAllHere
        else { return }
        trustMemories()
    }

    /// Whether a member's configuration lists the same nodes. Two different lists might each bootstrap a cluster.
    func hasSameFile(_ member: MemberID) -> Bool {
        if member == me || configuration.wanted.isEmpty { return true }
        return peers[member.index].wanted.map { $0.nodes.map(\.name) == configuration.wanted.map(\.name) } ?? false
    }

    private mutating func trustMemories() {
        knowsAll = true
        let latest = configuration.roster.voters.compactMap { peers[$0.index].summary?.term }.max() ?? 0
        if latest > 1 { votesFromTerm = max(votesFromTerm, latest + 2) }
        adoptRoster()
    }

    /// The unreachable nodes that a new cluster needs before it bootstraps. Empty if it isn't waiting to bootstrap.
    public func awaitedFounders(now: Instant) -> [MemberID] {
        guard isRecovering, !knowsAll, !someoneRemembers, configuration.roster.votes(me) else { return [] }
        return founders.filter { $0 != me && !isFresh(peers[$0.index].summaryAt, now: now) }
    }

    /// Bootstraps without the missing nodes at an operator's request, and tells the reachable peers to do the same.
    mutating func begin() {
        begins = currentLeader == nil
        if !begins { return }
        if !knowsAll { trustMemories() }
        for peer in configuration.peers { send(.begin, to: peer) }
    }

    /// Some voter still has its state. A recovering member then doesn't campaign.
    private var someoneRemembers: Bool { configuration.roster.voters.contains { remembers($0) } }

    private func remembers(_ member: MemberID) -> Bool { peers[member.index].summary?.isRecovering == false }

    /// The candidate has its state and has received a summary from this run, so it knows that this member is recovering
    /// and counts the vote accordingly (`areEnough`).
    private func knowsBetter(_ candidate: MemberID, now: Instant) -> Bool {
        guard remembers(candidate), let echo = peers[candidate.index].summary?.echo else { return false }
        return echo > 0 && echo >= startedAt.nanoseconds / 1000 && echo <= now.nanoseconds / 1000
    }

    /// The next term in which this member may campaign. `votesFromTerm` also applies to its vote for itself.
    private var nextTerm: UInt64 { max(term + 1, votesFromTerm) }

    // MARK: Transitions

    /// - Parameter leader: the leader of that term, if its heartbeat caused this transition.
    mutating func becomeFollower(term newTerm: UInt64, leader: MemberID?, now: Instant) {
        let wasLeader = role == .leader
        role = .follower
        forgetOffers()
        if newTerm > term {
            term = newTerm
            vote.beginTerm()
            verifiedIndex = commitIndex
        }
        if wasLeader {
            verifiedIndex = commitIndex
            (commits, aloneSince) = (CommitWatch(), nil)
            endPresumptions()
        }
        move.cancelTransfer()
        preemption.end()
        setLeader(leader)
        electionTimer.restart(now: now)
        if wasLeader {
            logEvent(.leaderLost, "\(configuration.name(me)) is no longer the leader", about: .leader)
            if hasGate, fitness.hasLink { move.strand(for: Self.flowTimeout) }
            if fence.heldUntil == nil || breaks(.releaseWithoutDrop) { release() }
        }
    }

    private mutating func setLeader(_ leader: MemberID?) {
        guard leader != currentLeader else { return }
        termLeader = leader.map { TermLeader($0) }
        if let leader {
            peers[leader.index].flows.leads(in: term)
            logEvent(.leaderElected, "\(configuration.name(leader)) leads in term \(term)", about: .leader)
        }
    }

    private mutating func becomePreCandidate(now: Instant) {
        if let leader = currentLeader, role == .follower {
            logEvent(
                .leaderLost, "\(configuration.name(me)) receives no heartbeat from \(configuration.name(leader))",
                about: .leader)
        }
        role = .preCandidate
        termLeader = nil
        move.cancelTransfer()
        ballot = Ballot(me: me, now: now)
        electionTimer.restart(now: now)
        if isElected(now: now) { return becomeCandidate(now: now) }
        requestVotes(now: now)
    }

    mutating func becomeCandidate(now: Instant) {
        role = .candidate
        forgetOffers()
        termLeader = nil
        term = nextTerm
        verifiedIndex = commitIndex
        electionTimer.restart(now: now)
        vote.give(to: me)
        persistVote()
        ballot = Ballot(me: me, ownTicket: vote.ticket, now: now)
        logEvent(.termStarted, "\(configuration.name(me)) starts an election for term \(term)")
        // The requests may be sent before this member's own vote is durable, because that vote isn't counted until
        // then.
        requestVotes(now: now)
    }

    private mutating func becomeLeader(now: Instant) {
        role = .leader
        electionTimer.endDeferring()
        if isRecovering { join() }
        let transfer = move.elected()
        if let transfer { takeOverFlows(by: transfer) } else { expectFlows(now: now) }
        preemption.begin(holdDownUntil: transfer?.isAutomatic ?? false ? now.advanced(by: Self.holdDown) : now)
        setLeader(me)
        hadGrace = false
        fence.beganToLead()
        lastLedTerm = term
        lease = LeaderLease(me: me, now: now)
        barrier = OwnershipBarrier(ballot, own: answers.answers.filter { $0.leader != me }, of: me)
        for peer in configuration.peers { peers[peer.index].progress.reset(lastIndex: log.lastIndex) }
        dueVerdicts.insertAll()
        appendAsLeader(.establish, request: nil)
        sendAppends(now: now)
        adoptProposals(now: now)
    }

    // MARK: Campaigning

    private func isElected(now: Instant) -> Bool { areEnough(now: now, votes: ballot.has) }

    /// Whether these votes elect this member. A recovering voter can't check that the log has every entry that it
    /// helped to commit. If the majority depends on such votes, all live voters that have their state must agree too.
    func areEnough(now: Instant, votes: (MemberID) -> Bool) -> Bool {
        guard configuration.roster.isMajority(votes) else { return false }
        let hasForgotten = { (member: MemberID) in peers[member.index].summary?.isRecovering == true }
        return configuration.roster.isMajority { votes($0) && !hasForgotten($0) }
            || liveVoters(now: now).allSatisfy { votes($0) || hasForgotten($0) || failingDisks.contains($0) }
    }

    mutating func campaignElapsed(now: Instant) {
        // A voter whose vote was still needed may have become unreachable.
        countVotes(now: now)
        if role == .leader { return }
        let due = max(electionTimer.endsAt, promisedUntil)
        if now >= due {
            // A timer this late means that the process was frozen, possibly together with the leader. Wait for the next
            // heartbeat, but only once: otherwise a node that is always late would never campaign.
            if currentLeader != nil, !hadGrace, now >= due.advanced(by: timing.heartbeat) {
                hadGrace = true
                return electionTimer.end(at: now.advanced(by: timing.heartbeat * 2))
            }
            guard postponesCampaign(now: now) else { return becomePreCandidate(now: now) }
        }
        if role != .follower, now >= ballot.askAgainAt { requestVotes(now: now) }
    }

    /// Requests the votes that are still missing. Repeated every heartbeat interval, because datagrams get lost.
    private mutating func requestVotes(now: Instant) {
        ballot.askAgainAt = now.advanced(by: timing.heartbeat)
        // In a transfer the first request deposes the leader, so wait until this member's own vote is durable.
        if move.isTakingOver, isWritingVote { return }
        let isPreVote = role == .preCandidate
        let request = VoteRequest(
            term: isPreVote ? nextTerm : term, lastIndex: log.lastIndex, lastTerm: log.lastTerm,
            isPreVote: isPreVote, isTransfer: move.isTakingOver, released: releasedTerms)
        for peer in configuration.peers where !ballot.has(peer) { send(.voteRequest(request), to: peer) }
    }

    mutating func receive(_ request: VoteRequest, from candidate: MemberID, now: Instant) {
        guard request.released.count <= peers.count else { return }
        for (index, term) in request.released.enumerated() where index != me.index {
            learnReleased(MemberID(index), upTo: term, now: now)
        }
        let isCovered =
            log.isCovered(byLastIndex: request.lastIndex, term: request.lastTerm)
            && (!isRecovering || !someoneRemembers || knowsBetter(candidate, now: now)) || breaks(.ignoresLogAge)
        let isBound = !request.isTransfer && (now < promisedUntil || leadsWithQuorum(now: now))
        let isPromised = isBound && !breaks(request.isPreVote ? .preVoteUnsticky : .voteUnsticky)
        let isFree = mayVote && request.term >= votesFromTerm
        if request.isPreVote {
            let isWelcome = request.term > term && !isPromised && mayVote && !isEngaged(besides: candidate, now: now)
            let granted = isWelcome && isCovered && !goesFirst(before: candidate, now: now) && !leadsPairNext
            // Let the first candidate go first. Two simultaneous campaigns would split the vote.
            if granted { electionTimer.yieldToCandidate(until: now.advanced(by: timing.heartbeat * 2)) }
            if isWelcome, !isCovered, let offer = offer(for: request) { send(offer, to: candidate) }
            let reply = VoteReply(term: granted ? request.term : term, isPreVote: true, granted: granted, answers: [])
            return send(.voteReply(reply), to: candidate)
        }
        // A promise also keeps the term unchanged. Otherwise a returning node would depose the leader.
        if request.term > term, isPromised || !mayVote { return }
        if request.term > term, !isFree {
            // This member may already have voted in that term. Refuse, so that the candidate tries the next one at
            // once.
            let reply = VoteReply(term: request.term, isPreVote: false, granted: false, answers: [])
            return send(.voteReply(reply), to: candidate)
        }
        if request.term > term { becomeFollower(term: request.term, leader: nil, now: now) }
        let hasVote = vote.candidate == nil || vote.candidate == candidate || breaks(.voteTwice)
        let isUnbound = request.term == term && role == .follower && hasVote
        guard isUnbound, isCovered, isFree else {
            let reply = VoteReply(term: term, isPreVote: false, granted: false, answers: [])
            return send(.voteReply(reply), to: candidate)
        }
        // A former leader, or the target of a failed transfer, can be in this term while its promise still holds.
        if isPromised, !breaks(.voteUnstickyInTerm) { return }
        grantVote(to: candidate, now: now)
    }

    private mutating func grantVote(to candidate: MemberID, now: Instant) {
        if vote.candidate != candidate {
            vote.give(to: candidate)
            persistVote()
            // Only for the first request: a candidate that receives nothing keeps asking, and must not block its
            // voters' own campaigns.
            electionTimer.restart(now: now)
        } else {
            persistVoteIfDirty()
        }
        pruneAnswers(now: now)
        let recent = (breaks(.answersForgotten) ? [] : answers.answers).map {
            RecentAnswer(
                leader: $0.leader, term: $0.term, isGated: $0.isGated, age: $0.at.duration(to: now),
                leaseTerms: $0.leaseTerms)
        }
        let reply = Message.voteReply(VoteReply(term: term, isPreVote: false, granted: true, answers: recent))
        send(reply, to: candidate, after: breaks(.voteBeforeSync) ? 0 : vote.ticket)
    }

    mutating func receive(_ reply: VoteReply, from voter: MemberID, now: Instant) {
        // Late replies must not separate a follower from its leader.
        guard role != .follower else { return }
        let isPreGrant = reply.isPreVote && reply.granted
        if reply.term > term, !isPreGrant {
            return becomeFollower(term: reply.term, leader: nil, now: now)
        }
        guard reply.granted else { return refused(reply, by: voter, now: now) }
        if reply.isPreVote {
            guard role == .preCandidate, reply.term == nextTerm else { return }
            ballot.grant(voter)
            if isElected(now: now) { becomeCandidate(now: now) }
        } else {
            guard reply.term == term else { return }
            if role == .leader { return barrier.addVote(statement(reply, now: now), of: voter) }
            guard role == .candidate, !ballot.has(voter) else { return }
            ballot.grant(voter, statement(reply, now: now))
            countVotes(now: now)
        }
    }

    /// Handles a split vote. Members retry in the order of their indices.
    private mutating func refused(_ reply: VoteReply, by voter: MemberID, now: Instant) {
        if role == .preCandidate, reply.isPreVote { return ballot.refuse(voter) }
        guard role == .candidate, !reply.isPreVote, reply.term == term else { return }
        ballot.refuse(voter)
        guard !move.isTakingOver else { return }
        let again = now.advanced(by: timing.heartbeat * (1 + 2 * me.index))
        electionTimer.end(at: max(min(electionTimer.endsAt, again), promisedUntil))
    }

    private func statement(_ reply: VoteReply, now: Instant) -> [AnswerRecord.Answer] {
        reply.answers.filter { $0.leader != me }.map {
            // The age was measured when the vote was granted. Network delay makes the acknowledgement look later, which
            // is safe.
            AnswerRecord.Answer(
                leader: $0.leader, term: $0.term, isGated: $0.isGated, leaseTerms: $0.leaseTerms,
                at: now.advanced(by: .zero - $0.age))
        }
    }

    private mutating func countVotes(now: Instant) {
        guard role == .candidate, isElected(now: now), isDurable(ballot.ownTicket) else { return }
        becomeLeader(now: now)
    }

    /// Called when this member's term and vote have become durable.
    mutating func votePersisted(now: Instant) {
        if move.isTakingOver { requestVotes(now: now) }
        countVotes(now: now)
    }

    // MARK: Term and vote on disk

    private mutating func persistVote() {
        vote.writing(
            ticket: persist([.vote(term: term, votedFor: vote.candidate.map { configuration.name($0) })]))
    }

    /// Writes a changed term lazily. Losing a term in which no vote was granted is harmless.
    mutating func persistVoteIfDirty() {
        if vote.isDirty, storageFault == nil { persistVote() }
    }

    // MARK: Leading

    /// A majority has responded so recently that no other leader can exist (check-quorum).
    func leadsWithQuorum(now: Instant) -> Bool { role == .leader && now < quorumDeadline }

    /// When this leader steps down unless a majority responds.
    var quorumDeadline: Instant {
        lease.quorumDeadline(configuration.roster, timeout: timing.electionTimeoutMax)
    }

    mutating func leaderElapsed(now: Instant) {
        watchCommits(now: now)
        if now >= quorumDeadline, let end = firstLeaseAwaitedUntil, now < end { lease.giveGrace(until: end) }
        if now >= quorumDeadline, !breaks(.noCheckQuorum) {
            // The leader was frozen and couldn't receive replies. It sends one more round before it steps down.
            let wasFrozen = now >= nextHeartbeat.advanced(by: timing.heartbeat)
            if aloneSince == nil, !hadGrace, wasFrozen, !wasFrozenForARound(now: now) {
                hadGrace = true
                lease.giveGrace(until: now.advanced(by: timing.electionTimeoutMin))
            } else if !lacksDisks {
                return becomeFollower(term: term, leader: nil, now: now)
            }
        }
        let isAlone = !breaks(.noCheckQuorum) && standsAlone(now: now)
        handoverElapsed(now: now)
        if now >= nextHeartbeat {
            if isAlone {
                nextHeartbeat = now.advanced(by: timing.heartbeat)
            } else {
                sendAppends(now: now)
                pushHandover()
            }
        }
        giveUpWithoutVIP(now: now)
    }
}
