// Member+Roster: cluster membership and its changes.
//
// A configuration file only proposes members. A node advertises its file's node list while that differs from the
// members, and keeps using the agreed roster. Once a majority of the members lists the same nodes, the leader applies
// the change, one log entry per step (Roster):
//
//   1. New nodes get a slot (a member index) and sync the log without voting.
//   2. The old and the new voters both count (joint consensus).
//   3. Only the new voters count.
//   4. A removed node's slot is freed once the node has learned of its removal or is unreachable.
//
// So the voters don't change before the new ones are ready, and a new node never blocks a quorum. A leader that is
// being removed hands over once it no longer votes, as a witness does. A leader starts no change before it has
// committed an entry of its own term (dissertation, 4.1), nor while an earlier VIP owner may remain, because the next
// majority might not know of that owner.

extension Member {
    // MARK: The roster in effect

    /// Adopts the last roster in the log, committed or not (dissertation, 4.1). A member that is recovering or lost
    /// may have a stale roster, so it also listens to the nodes in its configuration.
    mutating func adoptRoster() {
        guard !isMisplaced, let latest = log.roster, !breaks(.fileDecides) else { return }
        let before = configuration.roster
        let guests = isRecovering && !knowsAll || isLost ? configuration.wanted : []
        guard let roster = latest.with(before.name(me), at: me, guests: guests), !roster.moves(from: before) else {
            isMisplaced = true
            return startAgainIfMisplaced()
        }
        guard roster != before else { return }
        configuration.roster = roster
        for index in peers.indices where index != me.index {
            let member = MemberID(index)
            guard roster.name(member) != before.name(member) else { continue }
            peers[index] = Peer()
            peers[index].progress.reset(lastIndex: log.lastIndex)
            views[index] = View(boot: 0)
            lease.forget(member)
            // The vote was not for the node that now has this slot.
            if vote.candidate == member { votesFromTerm = max(votesFromTerm, term + 1) }
        }
        dueVerdicts.insertAll()
        fitness.reachChanged()
        emit(.membersChanged)
    }

    /// Requests a restart once the roster that renumbers the members is durable. This happens to a joining node, which
    /// numbered them from its configuration, and to a node that was away while slots were reassigned.
    mutating func startAgainIfMisplaced() {
        if isMisplaced, log.rosterIndex <= log.durableIndex { emit(.startAgain) }
    }

    /// After this long without contact with any known member, assume that all of them may have been replaced.
    private static var lostAfter: Duration { .seconds(5) }

    /// Updates `isLost`. Called with each round of summaries.
    mutating func checkIsolation(now: Instant) {
        guard let roster = log.roster, roster.members.contains(where: { $0 != me }) else { return }
        let since = now.advanced(by: .zero - Self.lostAfter)
        // Removed nodes may still hear each other, so only a leader shows them that their roster is current.
        let contacts = roster.members.filter { roster.votes(me) || peers[$0.index].summary?.role == .leader }
        let isAlone =
            role != .leader && startedAt < since
            && contacts.allSatisfy { $0 == me || peers[$0.index].lastContactAt.map { $0 < since } ?? true }
        guard isAlone != isLost else { return }
        isLost = isAlone
        adoptRoster()
    }

    /// For each member, the term up to which it is known to have released the VIP.
    var releasedTerms: [UInt64] { Array(released.terms.prefix(configuration.roster.count)) }

    /// A roster has been committed and applied.
    public var hasAgreedMembers: Bool { table.documents.bytes(ofUnfinished: Roster.document) != nil }

    // MARK: Proposed members

    mutating func fileChanged(_ nodes: [Roster.Node], now: Instant) {
        configuration.wanted = nodes
        // Sent even if the list equals the members, to withdraw an earlier proposal.
        advertise(wanted: nodes)
        // A node without state numbers the members from its configuration, and the numbers are fixed until a restart.
        let hasNothing = log.roster == nil && isRecovering && !knowsAll && term == 0
        if hasNothing, nodes != configuration.roster.nodes { return emit(.startAgain) }
        adoptRoster()
    }

    /// Advertises the configured node list while it differs from the members or this member is recovering.
    mutating func advertiseWanted(now: Instant) {
        if let nodes = wanted(by: me, now: now) ?? (isRecovering ? configuration.wanted : nil) {
            advertise(wanted: nodes)
        }
    }

    private mutating func advertise(wanted nodes: [Roster.Node]) {
        for peer in configuration.peers { send(.wanted(nodes), to: peer) }
    }

    mutating func receive(wanted nodes: [Roster.Node], from peer: MemberID, now: Instant) {
        guard Limits.isClusterSize(nodes.count) else { return }
        peers[peer.index].wanted = (nodes, now)
    }

    /// The nodes that a member's configuration lists. nil if they equal the members or are unknown.
    public func wanted(by member: MemberID, now: Instant) -> [Roster.Node]? {
        let advertised = peers[member.index].wanted.flatMap { isFresh($0.at, now: now) ? $0.nodes : nil }
        let nodes = member == me ? configuration.wanted : advertised ?? []
        return nodes.isEmpty || nodes == configuration.roster.nodes ? nil : nodes
    }

    /// The node list that a majority proposes. nil if no list that differs from the members has a majority.
    public func wantedByMajority(now: Instant) -> [Roster.Node]? {
        let lists = configuration.roster.voters.compactMap { wanted(by: $0, now: now) }
        return lists.first { list in configuration.roster.isMajority { wanted(by: $0, now: now) == list } }
    }

    /// The nodes for which a proposed membership change is waiting. Every new node must sync the log first. A majority
    /// of the future voters must also be ready and propose the same list, or they would revert the change.
    public func awaitedNodes(now: Instant) -> [String] {
        guard let wanted = wantedByMajority(now: now) else { return [] }
        let roster = configuration.roster
        let members = wanted.map { ($0.name, roster.member(named: $0.name)) }
        let lacking = members.filter { _, member in
            member.map { !isReady($0, now: now) || isEvacuated($0) || self.wanted(by: $0, now: now) != wanted } ?? true
        }
        if lacking.count * 2 >= wanted.count { return lacking.map(\.0) }
        return members.filter { _, member in
            member.map { !roster.votes($0) && !isReady($0, now: now) } ?? true
        }.map(\.0)
    }

    // MARK: Applying a change

    /// As leader: appends the next step of a membership change, if any. Called with each round of summaries and after
    /// each committed step.
    mutating func tendRoster(now: Instant) {
        guard role == .leader, hasAppliedOwnTerm, log.rosterIndex <= appliedIndex, move.handover == nil,
            !commits.isStuck
        else { return }
        let known = log.roster ?? configuration.roster
        var next = known
        next.leaseTerms = nextLeaseTerms(after: known.leaseTerms, now: now)
        // The first entry records the existing members unchanged.
        let isThere = hasAgreedMembers && log.roster != nil
        if isThere, barrierEnd.map({ now >= $0 }) ?? true { advance(&next, now: now) }
        guard next != known || !isThere, next.fits else { return }
        appendAsLeader(next.command, request: nil)
        sendAppends(now: now)
    }

    private mutating func advance(_ roster: inout Roster, now: Instant) {
        if roster.isChanging { return roster.endChange() }
        let wanted = wantedByMajority(now: now)
        if let wanted {
            let before = roster
            if let node = roster.forgotten, mayReturn(node, now: now),
                wanted.contains(where: { $0.name == roster.name(node) })
            {
                roster.readmit(node)
            }
            roster.addLearners(wanted)
            if roster != before { return }
            if awaitedNodes(now: now).isEmpty, roster.nodes != wanted { return roster.beginChange(to: wanted) }
        }
        // Give a new leader time to receive its peers' proposals.
        guard now >= lease.begunAt.advanced(by: timing.silence) else { return }
        let leaving = roster.members.first { member in
            member != me && !roster.votes(member) && isInformed(member, now: now)
                && !mayHaveSessions(member, now: now)
                && wanted?.contains { $0.name == roster.name(member) } != true
        }
        if let leaving { roster.free(leaving) }
    }

    /// The member has synced the log up to the current roster and could vote at once.
    private func isReady(_ member: MemberID, now: Instant) -> Bool {
        if member == me { return !isRecovering }
        let peer = peers[member.index]
        return hasRecentContact(member, now: now) && peer.summary?.isRecovering == false
            && max(peer.progress.matchIndex, peer.summary?.applied ?? 0) >= log.rosterIndex
    }

    /// The removed member is unreachable, or it knows of its removal and no longer drains forwarded connections.
    private func isInformed(_ member: MemberID, now: Instant) -> Bool {
        let peer = peers[member.index]
        return !isAlive(member, now: now)
            || peer.summary?.applied ?? 0 >= log.rosterIndex && peer.flows.drainedTerm == 0
    }

    /// The lease terms for the next roster. Longer terms apply at once, because this leader has no lease until a
    /// majority may promise that long. Shorter terms apply once all promises under the longer ones have expired.
    private func nextLeaseTerms(after known: LeaseTerms, now: Instant) -> LeaseTerms {
        let own = timing.leaseTerms
        if !known.covers(own) { return known.joined(with: own) }
        return now >= lease.begunAt.advanced(by: known.promise + known.lease) && barrierEnd == nil ? own : known
    }

    /// Reports the difference between two rosters as events.
    mutating func describe(_ roster: Roster, after former: Roster) {
        let names = { (members: [MemberID]) in members.map { roster.name($0) }.joined(separator: ", ") }
        let fresh = roster.members.filter { former.member(named: roster.name($0)) == nil }
        if !fresh.isEmpty {
            logEntry(.members, "\(names(fresh)) \(fresh.count == 1 ? "is" : "are") syncing state before joining")
        }
        if let node = roster.forgotten, former.votes(node) {
            logEntry(.members, "\(names(roster.voters)) continues alone: \(roster.name(node)) was forgotten")
        }
        guard former.isChanging, !roster.isChanging else { return }
        let gone = roster.members.filter { !roster.votes($0) }
        logEntry(
            .members,
            "the members are now \(names(roster.voters))"
                + (gone.isEmpty ? "" : "; \(names(gone)) left the cluster and can be switched off"))
    }
}
