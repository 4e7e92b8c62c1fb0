// Member+Roster: who belongs to the cluster, and how that changes.
//
// Files only propose. A node says so as long as its file names others than the members, and goes on with what was agreed. Once a
// majority of the members names the same nodes, the leader gets there, with one entry of the log after the other (Roster):
//
//   nodes that come get a seat ──▶ all of them have the log ──▶ both sets of voters count ──▶ the new one does ──▶ who left has
//   heard it, or is silent: its seat is free
//
// So nothing changes before those who are to vote can, and a new node never keeps the others from deciding. A leader that is to go
// hands over when it votes no more, like any node that only votes. It begins nothing before it has committed an entry of its own term
// (dissertation, 4.1), nor while an earlier owner of the VIP may be left, whom the next majority might not have heard of.

extension Member {
    // MARK: What counts

    /// The last word in the log counts, committed or not (dissertation, 4.1). Who has forgotten what it stored, or hears none of those
    /// that it knows, may have an old one: it listens to the nodes of its file as well.
    mutating func takeRoster() {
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
            // Whoever has its seat now doesn't have its vote.
            if vote.candidate == member { votesFromTerm = max(votesFromTerm, term + 1) }
        }
        dueVerdicts.insertAll()
        fitness.reachChanged()
        emit(.membersChanged)
    }

    /// Who joins has counted the seats by its file, and so may one that was away while they were given to others.
    mutating func startAgainIfMisplaced() {
        if isMisplaced, log.rosterIndex <= log.durableIndex { emit(.startAgain) }
    }

    /// So long nobody of those that it knows has been heard, and they may all have been replaced meanwhile.
    private static var lostAfter: Duration { .seconds(5) }

    /// With each summary: whether this member knows anybody who is there.
    mutating func lookAround(now: Instant) {
        guard let roster = log.roster, roster.members.contains(where: { $0 != me }) else { return }
        let since = now.advanced(by: .zero - Self.lostAfter)
        let isAlone =
            role != .leader && startedAt < since
            && roster.members.allSatisfy { $0 == me || peers[$0.index].heardAt.map { $0 < since } ?? true }
        guard isAlone != isLost else { return }
        isLost = isAlone
        takeRoster()
    }

    /// Up to which term each member is known to have let go of the VIP.
    var releasedTerms: [UInt64] { Array(released.terms.prefix(configuration.roster.count)) }

    /// The log says who the members are.
    public var hasAgreedMembers: Bool { table.documents.bytes(ofUnfinished: Roster.document) != nil }

    // MARK: What files want

    mutating func fileChanged(_ nodes: [Roster.Node], now: Instant) {
        configuration.wanted = nodes
        // Also that it wants no other members any more.
        tell(wanted: nodes)
        // Who has nothing yet knows the members by its file alone, and numbers them for its process's life.
        let hasNothing = log.roster == nil && isRecovering && !knowsAll && term == 0
        if hasNothing, nodes != configuration.roster.nodes { return emit(.startAgain) }
        takeRoster()
    }

    /// What this node's file says goes to all as long as it isn't so, or nobody knows better.
    mutating func tellWanted(now: Instant) {
        if let nodes = wanted(by: me, now: now) ?? (isRecovering ? configuration.wanted : nil) { tell(wanted: nodes) }
    }

    private mutating func tell(wanted nodes: [Roster.Node]) {
        for peer in configuration.peers where speaksOfMembers(peer) { send(.wanted(nodes), to: peer) }
    }

    mutating func receive(wanted nodes: [Roster.Node], from peer: MemberID, now: Instant) {
        guard nodes.count % 2 == 1, nodes.count <= Limits.membersMax else { return }
        peers[peer.index].wanted = (nodes, now)
    }

    func speaksOfMembers(_ peer: MemberID) -> Bool {
        peers[peer.index].wireVersion ?? WireVersion.oldest >= WireVersion.members
    }

    /// The nodes that this member's file names, where they aren't the members; nil: they are, or nothing is known of it.
    public func wanted(by member: MemberID, now: Instant) -> [Roster.Node]? {
        let told = peers[member.index].wanted.flatMap { isFresh($0.at, now: now) ? $0.nodes : nil }
        let nodes = member == me ? configuration.wanted : told ?? []
        return nodes.isEmpty || nodes == configuration.roster.nodes ? nil : nodes
    }

    /// What the files of a majority name alike; nil: what there is already, or each something else.
    public func wantedByMajority(now: Instant) -> [Roster.Node]? {
        let wishes = configuration.roster.voters.compactMap { wanted(by: $0, now: now) }
        return wishes.first { wish in configuration.roster.isMajority { wanted(by: $0, now: now) == wish } }
    }

    /// Nodes that a majority wants to vote and for which the change waits. All that come need the log first. Of those that are to vote
    /// a majority has to be there and to want the same: else the next majority would change it back.
    public func awaitedNodes(now: Instant) -> [String] {
        guard let wanted = wantedByMajority(now: now) else { return [] }
        let roster = configuration.roster
        let members = wanted.map { ($0.name, roster.member(named: $0.name)) }
        let lacking = members.filter { _, member in
            member.map { !isReady($0, now: now) || self.wanted(by: $0, now: now) != wanted } ?? true
        }
        if lacking.count * 2 > wanted.count { return lacking.map(\.0) }
        return members.filter { _, member in
            member.map { !roster.votes($0) && !isReady($0, now: now) } ?? true
        }.map(\.0)
    }

    // MARK: The way there

    /// As leader, ten times a second and after each step: the next one, if there is any.
    mutating func tendRoster(now: Instant) {
        guard role == .leader, hasAppliedOwnTerm, log.rosterIndex <= appliedIndex, move.handover == nil,
            !commits.isStuck, wireVersion >= WireVersion.documents || replacesTheDead(now: now)
        else { return }
        let known = log.roster ?? configuration.roster
        var next = known
        next.bond = nextBond(after: known.bond, now: now)
        // The first entry says what there is, and so does one after a leader that can't read it has removed the last.
        let isThere = table.documents.roster != nil
        if isThere, barrierEnd.map({ now >= $0 }) ?? true { advance(&next, now: now) }
        guard next != known || !isThere, next.fits else { return }
        appendAsLeader(next.command, request: nil)
        sendAppends(now: now)
    }

    /// Nobody knows what a node speaks that hasn't been heard since this process began. It may be dead, and has to be replaceable then.
    /// Or only others hear it, because its file doesn't name this leader: it learns of the leader by the first entry.
    private func replacesTheDead(now: Instant) -> Bool {
        wantedByMajority(now: now) != nil
            && liveVoters(now: now).allSatisfy { $0 == me || speaksOfMembers($0) || !isHeard($0, now: now) }
    }

    private mutating func advance(_ roster: inout Roster, now: Instant) {
        if roster.isChanging { return roster.endChange() }
        // Of the members that are here each has to understand what follows.
        guard liveVoters(now: now).allSatisfy({ $0 == me || speaksOfMembers($0) }) else { return }
        let wanted = wantedByMajority(now: now)
        if let wanted {
            let before = roster
            roster.seat(wanted)
            if roster != before { return }
            if awaitedNodes(now: now).isEmpty, roster.nodes != wanted { return roster.beginChange(to: wanted) }
        }
        // By now a new leader has heard what files want.
        guard now >= lease.begunAt.advanced(by: timing.silence) else { return }
        let leaving = roster.members.first { member in
            member != me && !roster.votes(member) && isInformed(member, now: now)
                && wanted?.contains { $0.name == roster.name(member) } != true
        }
        if let leaving { roster.free(leaving) }
    }

    /// It has all there is, and would vote at once.
    private func isReady(_ member: MemberID, now: Instant) -> Bool {
        if member == me { return !isRecovering }
        let peer = peers[member.index]
        return isHeard(member, now: now) && speaksOfMembers(member) && peer.summary?.isRecovering == false
            && max(peer.progress.matchIndex, peer.summary?.applied ?? 0) >= log.rosterIndex
    }

    /// It knows that it is no member any more, and serves no connections that others pass on to it; or it isn't there.
    private func isInformed(_ member: MemberID, now: Instant) -> Bool {
        let peer = peers[member.index]
        return !isAlive(member, now: now)
            || peer.summary?.applied ?? 0 >= log.rosterIndex && peer.flows.drainedTerm == 0
    }

    /// Longer ones at once: this leader has no lease before a majority may promise as much. Shorter ones when nothing promised under
    /// the longer ones counts any more.
    private func nextBond(after known: LeaseTerms, now: Instant) -> LeaseTerms {
        let own = timing.bond
        if !known.covers(own) { return known.joined(with: own) }
        return now >= lease.begunAt.advanced(by: known.promise + known.lease) && barrierEnd == nil ? own : known
    }

    /// - Parameter former: what there was before.
    mutating func describe(_ roster: Roster, after former: Roster) {
        let names = { (members: [MemberID]) in members.map { roster.name($0) }.joined(separator: ", ") }
        let fresh = roster.members.filter { former.member(named: roster.name($0)) == nil }
        if !fresh.isEmpty { note(.members, "\(names(fresh)) \(fresh.count == 1 ? "is" : "are") syncing state before joining") }
        guard former.isChanging, !roster.isChanging else { return }
        let gone = roster.members.filter { !roster.votes($0) }
        note(
            .members,
            "the members are now \(names(roster.voters))"
                + (gone.isEmpty ? "" : "; \(names(gone)) left the cluster and can be switched off"))
    }
}
