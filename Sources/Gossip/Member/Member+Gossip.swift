// Member+Gossip: summaries, health views, peer liveness, agreed server health and suspected servers.
//
// Each peer gets a summary about every 100 ms (less often with slow heartbeats). The summary lists the version of each view
// (one member's health check results), the time since each member was last alive, and the applied log index. A peer
// that has newer data sends it. A member pushes changes of its own view at once; summaries repair lost datagrams and
// route around broken links.

extension Member {
    // MARK: Liveness

    mutating func recordContact(from peer: MemberID, boot: UInt64, now: Instant) {
        // A peer that returns must hear a lone owner's claim before it can be elected.
        if servesAlone, !hasRecentContact(peer, now: now) { nextSummary = now }
        peers[peer.index].lastContactAt = now
        if boot > peers[peer.index].boot {
            // The peer restarted before it was reported unreachable.
            if peers[peer.index].wasAlive { recordLoss(of: peer, now: now) }
            // The peer may have lost entries, if its disk was replaced or its damaged data directory was moved away.
            peers[peer.index].progress.reset(lastIndex: log.lastIndex)
            peers[peer.index].wireVersion = nil
        }
        peers[peer.index].boot = boot
        recordAlive(peer, at: now)
        if boot > views[peer.index].boot {
            // Discard the view from before the restart. The peer has no say in server health until it checks again.
            views[peer.index] = View(boot: boot)
            dueVerdicts.insertAll()
            fitness.reachChanged()
        }
    }

    /// Enters recovery because peers remember a run of this node that its disk doesn't. The disk was replaced or
    /// restored, or a clone ran elsewhere. That run's votes and acknowledgements are lost, as with an empty disk.
    mutating func forget(boot: UInt64, now: Instant) {
        self.boot = max(self.boot, boot)
        views[me.index].boot = self.boot
        if role != .follower { becomeFollower(term: term, leader: nil, now: now) }
        startedAt = now
        answers = AnswerRecord(start: now, leaseTerms: configuration.roster.leaseTerms.joined(with: timing.leaseTerms))
        (isRecovering, knowsAll) = (true, false)
        if vote.candidate != nil { votesFromTerm = max(votesFromTerm, term + 1) }
        vote.forget()
        persist([.forgotten])
    }

    private mutating func recordAlive(_ peer: MemberID, at: Instant) {
        if at > peers[peer.index].aliveAt ?? Instant(nanoseconds: 0) { peers[peer.index].aliveAt = at }
    }

    /// False for an unoccupied slot, which a message may name. True for nil.
    func isMember(_ member: MemberID?) -> Bool { member.map { configuration.roster.members.contains($0) } ?? true }

    /// The members whose views count toward agreed health.
    func liveVoters(now: Instant) -> [MemberID] { configuration.roster.voters.filter { isAlive($0, now: now) } }

    /// A message came directly from the member recently.
    func hasRecentContact(_ member: MemberID, now: Instant) -> Bool {
        member == me || isFresh(peers[member.index].lastContactAt, now: now)
    }

    /// The member was heard recently, directly or through a peer.
    public func isAlive(_ member: MemberID, now: Instant) -> Bool {
        member == me || isFresh(peers[member.index].aliveAt, now: now)
    }

    func isFresh(_ instant: Instant?, now: Instant) -> Bool {
        instant.map { $0.duration(to: now) < timing.silence } ?? false
    }

    func freshSummaries(now: Instant) -> [Summary] {
        peers.compactMap { isFresh($0.summaryAt, now: now) ? $0.summary : nil }
    }

    /// The leader whose heartbeats this member receives directly.
    func leaderInContact(now: Instant) -> MemberID? {
        if role == .leader { return me }
        guard role == .follower, let termLeader, let lastContactAt = termLeader.lastContactAt else { return nil }
        return lastContactAt.duration(to: now) < timing.electionTimeoutMax ? termLeader.member : nil
    }

    private mutating func updateLiveness(now: Instant) {
        for peer in configuration.peers {
            let isAlive = isAlive(peer, now: now)
            guard isAlive != peers[peer.index].wasAlive else { continue }
            peers[peer.index].wasAlive = isAlive
            // A peer that returns may have served alone meanwhile.
            if isAlive { survivor.owesAnnouncement = true } else { recordLoss(of: peer, now: now) }
            dueVerdicts.insertAll()
            fitness.reachChanged()
            logEvent(
                isAlive ? .peerUp : isEvacuated(peer) ? .evacuation : .peerDown,
                "\(configuration.name(peer)) is \(isAlive ? "reachable" : "unreachable")",
                about: .node(configuration.name(peer)))
        }
    }

    /// Counts each outage once. Delayed gossip from other peers can make the peer look alive again for a moment.
    private mutating func recordLoss(of peer: MemberID, now: Instant) {
        guard peers[peer.index].losses.count(within: timing.silence * 2, now: now) == 0 else { return }
        peers[peer.index].losses.record(now: now)
    }

    // MARK: Summaries

    /// Lets summaries that are nearly due follow a heartbeat or its reply, so that they wake neither side again.
    mutating func alignSummaries(now: Instant) {
        let reach = rest > .zero ? timing.heartbeat + rest : timing.heartbeat / 2
        if now.duration(to: nextSummary) < reach { nextSummary = now }
    }

    mutating func sendSummaries(now: Instant) {
        nextSummary = now.advanced(by: timing.summary)
        updateLiveness(now: now)
        recordStanding(now: now)
        discountStall(now: now)
        surveyReach(now: now)
        settleDispute(now: now)
        countMoves(now: now)
        if role == .leader {
            moveOn(now: now)
            tendRoster(now: now)
            makeRoom()
        }
        checkIsolation(now: now)
        advertiseWanted(now: now)
        notifyForgotten(now: now)
        if begins { begin() }
        let known = views.indices.prefix(configuration.roster.count).map { index in
            Summary.Known(
                boot: views[index].boot, version: views[index].version,
                age: index == me.index ? .zero : peers[index].aliveAt?.duration(to: now))
        }
        for peer in configuration.peers {
            let last = peers[peer.index]
            let summary = Summary(
                term: term, role: role, leader: leaderInContact(now: now), owner: advertisedOwner(to: peer, now: now),
                applied: appliedIndex,
                configuration: configuration.digest, sections: configuration.sections, condition: advertisedCondition,
                isRecovering: isRecovering,
                drainedTerm: role == .leader ? 0 : max(move.drainedTerm, yieldingTerm),
                released: released.terms[me.index],
                stamp: now.nanoseconds / 1000, echo: last.summary?.stamp ?? 0,
                echoAge: last.summaryAt?.duration(to: now) ?? .zero, known: known)
            send(.summary(summary), to: peer)
        }
    }

    mutating func receive(_ summary: Summary, from peer: MemberID, now: Instant) {
        guard summary.known.count <= peers.count, isMember(summary.leader), isMember(summary.owner) else { return }
        // A node whose checks flap must not preempt any sooner than one that keeps restarting.
        if summary.condition.failsChecks, peers[peer.index].summary?.condition.failsChecks == false,
            isFresh(peers[peer.index].summaryAt, now: now)
        {
            recordLoss(of: peer, now: now)
        }
        peers[peer.index].summary = summary
        peers[peer.index].summaryAt = now
        recordForcedClaim(in: summary, from: peer, now: now)
        countMemories(now: now)
        if summary.echo > 0 {
            let roundTrip =
                Int64(bitPattern: now.nanoseconds / 1000 &- summary.echo) - summary.echoAge.nanoseconds / 1000
            peers[peer.index].roundTrip = .microseconds(max(0, roundTrip))
        }
        learnReleased(peer, upTo: summary.released, now: now)
        peers[peer.index].flows.learn(summary)
        for (index, known) in summary.known.enumerated() {
            if let age = known.age, index != me.index {
                recordAlive(MemberID(index), at: now.advanced(by: .zero - age))
            }
            sendMissing(of: MemberID(index), known: known, to: peer)
        }
        if summary.leader == nil, role != .leader { catchUp(peer, from: summary.applied) }
    }

    // MARK: Views

    private static var viewBytesMax: Int { Limits.datagramBytesMax - 160 }

    private mutating func sendMissing(of origin: MemberID, known: Summary.Known, to peer: MemberID) {
        let view = views[origin.index]
        guard origin != peer, view.boot > 0, known.boot <= view.boot else { return }
        let after = known.boot == view.boot ? known.version : 0
        guard after < view.version else { return }
        // Send a few at a time. The next summary triggers more.
        let (entries, upTo) = view.changes(after: after, count: 512)
        let deltas = view.deltas(of: entries, origin: origin, after: after, upTo: upTo, bytesMax: Self.viewBytesMax)
        for delta in deltas.prefix(16) { send(.views(delta), to: peer) }
    }

    mutating func observe(_ observations: [Observation], now: Instant) {
        let before = views[me.index].version
        let entries = observations.compactMap { views[me.index].observe($0) }
        for entry in entries { viewChanged(of: entry.server) }
        let view = views[me.index]
        for delta in view.deltas(
            of: entries, origin: me, after: before, upTo: view.version, bytesMax: Self.viewBytesMax)
        {
            broadcast(.views(delta))
        }
    }

    mutating func receive(_ delta: ViewDelta, now: Instant) {
        guard delta.origin != me, views.indices.contains(delta.origin.index) else { return }
        let boot = views[delta.origin.index].boot
        guard views[delta.origin.index].merge(delta) else { return }
        if delta.boot != boot { dueVerdicts.insertAll() }
        for entry in delta.entries { viewChanged(of: entry.server) }
    }

    private mutating func viewChanged(of server: ServerID) {
        dueVerdicts.insert(server)
        fitness.reachChanged()
    }

    /// A member's latest known health check result for a server.
    public func view(of server: ServerID, by member: MemberID) -> ViewEntry? { views[member.index][server] }

    // MARK: Agreed health

    mutating func reconfigure(servers: [ServerID], _ leadership: LeadershipRules) {
        if servers == configuration.servers, leadership == configuration.leadership { return }
        configuration.servers = servers.sorted()
        configuration.leadership = leadership
        recountServers()
        dueVerdicts.insertAll()
    }

    /// As leader: appends a `verdict` entry for each server whose agreed health differs from the majority view.
    mutating func decideVerdicts(now: Instant) {
        guard role == .leader else { return dueVerdicts.removeAll() }
        if let end = dueVerdicts.pausedUntil, now < end { return }
        dueVerdicts.pausedUntil = nil
        if commits.isStuck { return presumeVerdicts(now: now) }
        guard mayDecide else { return }
        let live = liveVoters(now: now)
        let pending = pendingVerdicts
        var proposed = 0
        for _ in 0..<DueVerdicts.perStepMax {
            guard proposed < DueVerdicts.batchMax, let server = dueVerdicts.next(of: servers) else { break }
            guard let (health, reason) = majorityView(of: server, live: live), table.hasRoom(for: server),
                pending.health(of: server) ?? table.agreed(server)?.health ?? .unknown != health
            else { continue }
            appendAsLeader(.verdict(server, health, reason: reason, atMs: wallClockMs), request: nil)
            proposed += 1
        }
        if proposed == DueVerdicts.batchMax { dueVerdicts.pausedUntil = now.advanced(by: DueVerdicts.batchInterval) }
        if proposed > 0 { sendAppends(now: now) }
    }

    /// The latest health of each server that is in the log but not yet applied, sorted by server.
    private var pendingVerdicts: [(server: ServerID, health: Health)] {
        var pending: [(server: ServerID, health: Health)] = []
        for verdict in unapplied.compactMap(\.command.verdict) {
            let position = pending.partitioningIndex { $0.server < verdict.server }
            if position < pending.count, pending[position].server == verdict.server {
                pending[position] = verdict
            } else {
                pending.insert(verdict, at: position)
            }
        }
        return pending
    }

    var unapplied: ArraySlice<Entry> { log.entries.suffix(Int(log.lastIndex - appliedIndex)) }

    /// As leader: new decisions may be appended. They wait until all earlier leaders' entries are applied, during a
    /// handover, and while followers can't write the existing entries.
    var mayDecide: Bool {
        log.term(at: appliedIndex) == term && move.handover == nil && !commits.isStuck
            && Int(log.lastIndex - appliedIndex) < Limits.uncommittedMax
    }

    /// The health (up, down or drain) that a majority of the live members reports, with its reason. For a server with
    /// no agreed health, only members that have checked it count. After that, a member that hasn't checked yet (it has
    /// just started) counts as disagreeing. A witness may have no route to the server, so it abstains unless its check
    /// passes. So does the standby of a pair when its check fails, or it would outvote the owner.
    func majorityView(of server: ServerID, live: [MemberID]) -> (Health, String)? {
        let record = table[server]
        if record?.admin == .maint { return nil }
        let live = live.filter { member in
            let health = views[member.index][server]?.health
            if isPair, member != me, health == .down { return false }
            return !configuration.leadership.votesOnly(member) || health?.answers == true
        }
        let seen = live.compactMap { member -> ViewEntry? in
            guard let entry = views[member.index][server], entry.health != .unknown else { return nil }
            return entry
        }
        let voters = (record?.health ?? .unknown) == .unknown ? seen.count : live.count
        for health in [Health.up, .down, .drain] {
            let agreeing = seen.filter { $0.health == health }
            let isMajority = agreeing.count * 2 > voters || breaks(.verdictOfOne)
            if isMajority, let first = agreeing.first { return (health, first.reason) }
        }
        return nil
    }

    // MARK: Scaling

    /// Appends an autoscaling decision if it differs from the last one.
    mutating func scale(_ backend: String, _ scaling: Scaling?, now: Instant) {
        guard role == .leader, hasQuorum(now: now), mayDecide, Limits.isName(backend) else { return }
        let pending = unapplied.compactMap(\.command.scaling)
        let last = pending.last { $0.backend == backend }?.scaling ?? table.scaling(of: backend)
        guard last?.desired != scaling?.desired else { return }
        appendAsLeader(.scale(backend: backend, scaling), request: nil)
        sendAppends(now: now)
    }

    // MARK: DNS results

    /// Appends servers' changed addresses.
    mutating func locate(_ results: [LocatedServer], now: Instant) {
        guard role == .leader, hasQuorum(now: now), mayDecide else { return }
        let pending = unapplied.compactMap(\.command.located).sorted { $0.server < $1.server }
        var isNew = false
        for result in results where table.isChanged(result) {
            let same = pending[pending.partitioningIndex { $0.server < result.server }...]
                .prefix { $0.server == result.server }
            if same.contains(result) { continue }
            guard Int(log.lastIndex - appliedIndex) < Limits.uncommittedMax else { break }
            appendAsLeader(.locate(result.server, address: result.address), request: nil)
            isNew = true
        }
        if isNew { sendAppends(now: now) }
    }

    // MARK: Suspicion

    mutating func suspect(_ server: ServerID, isOwn: Bool, now: Instant) {
        guard suspicions.insert(server, now: now) else { return }
        emit(.probeNow(server))
        if isOwn { broadcast(.suspect(server)) }
    }
}

extension [(server: ServerID, health: Health)] {
    /// Binary search. The array must be sorted by server.
    fileprivate func health(of server: ServerID) -> Health? {
        let position = partitioningIndex { $0.server < server }
        return position < count && self[position].server == server ? self[position].health : nil
    }
}

extension Command {
    fileprivate var scaling: (backend: String, scaling: Scaling?)? {
        if case .scale(let backend, let scaling) = self { return (backend, scaling) }
        return nil
    }

    fileprivate var located: LocatedServer? {
        if case .locate(let server, let address) = self { return LocatedServer(server, address: address) }
        return nil
    }

    var verdict: (server: ServerID, health: Health)? {
        if case .verdict(let server, let health, _, _) = self { return (server, health) }
        return nil
    }

    /// The single existing server that the command changes. nil if it adds or removes one, or isn't about a server.
    var changedServer: ServerID? {
        switch self {
        case .setAdmin(let server, _), .setWeight(let server, _), .verdict(let server, _, _, _): server
        case .establish, .add, .remove, .scale, .locate, .stage, .publish, .discard, .enlarge, .select, .bans, .deploy,
            .endOverride,
            .evacuation:
            nil
        }
    }

    /// The backend whose records, deploy or selection the command changes.
    var backend: String? {
        switch self {
        case .setAdmin(let id, _), .setWeight(let id, _), .verdict(let id, _, _, _), .add(let id, _), .remove(let id),
            .locate(let id, _), .endOverride(let id, _):
            id.backend
        case .deploy(let change): change.backend
        case .select(let backend, _): backend
        case .establish, .scale, .stage, .publish, .discard, .enlarge, .bans, .evacuation: nil
        }
    }

    /// The command changes only documents.
    var isOfDocuments: Bool {
        switch self {
        case .stage, .publish, .discard: true
        default: false
        }
    }
}
