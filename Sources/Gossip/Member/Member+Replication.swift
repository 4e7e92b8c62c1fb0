// Member+Replication: replicates the leader's log, and commits and applies entries.
//
// A follower replies to each append at once with its durable index, and again when that index advances. So a slow disk
// delays commits but never heartbeats.

extension Member {
    /// Bytes of entries in one datagram, with room for the message around them.
    static var entriesBytesMax: Int { Limits.datagramBytesMax - 160 }
    /// Entries kept behind the last snapshot for followers that lag a little.
    private static var trailingEntries: UInt64 { 64 }

    // MARK: Leader

    mutating func appendAsLeader(_ command: Command, request: RequestID?) {
        let entry = Entry(index: log.lastIndex + 1, term: term, request: request, command: command)
        log.append(entry)
        log.writing(ticket: persist([.append([entry])]))
        adoptRoster()
    }

    /// How much longer the rounds and the lease of a member without peers and VIPs are. It wakes only for its summaries.
    var rest: Duration {
        guard !configuration.hasVIP, configuration.peers.isEmpty else { return .zero }
        return max(.zero, min(timing.summary, timing.lease) - timing.heartbeat)
    }

    /// Sends one heartbeat round, with entries and the commit index, to all peers.
    mutating func sendAppends(now: Instant) {
        // After an unacknowledged round, send faster so that the lease doesn't expire.
        let answered = lease.majorityAnswered(configuration.roster)
        let isThin = answered.map { ($0.duration(to: now) - rest).times(2) > timing.heartbeat.times(3) } ?? false
        nextHeartbeat = now.advanced(by: isThin ? timing.heartbeat / 3 : timing.heartbeat + rest)
        let round = lease.begin(now: now)
        recordAnswer(to: me, isGated: hasGate, leaseTerms: timing.leaseTerms, now: now)
        for peer in configuration.peers { sendAppend(to: peer, round: round, now: now) }
        alignSummaries(now: now)
    }

    private mutating func sendAppend(to peer: MemberID, round: UInt64, now: Instant) {
        var next = peers[peer.index].progress.nextIndex
        if next <= log.baseIndex {
            continueSnapshot(to: peer)
            // Still send the heartbeat, at the end of the log and without entries.
            next = log.lastIndex + 1
        }
        let previous = next - 1
        guard let previousTerm = log.term(at: previous) else { return }
        let entries = readable(
            log.slice(from: next, upTo: log.lastIndex, bytesMax: Self.entriesBytesMax), by: peer)
        let append = Append(
            term: term, round: round, previousIndex: previous, previousTerm: previousTerm, commit: commitIndex,
            ownsVIP: holdsAddress, isGated: hasGate, entries: entries, leaseTerms: timing.leaseTerms)
        send(.append(append), to: peer)
        peers[peer.index].progress.sent(upTo: previous + UInt64(entries.count))
    }

    mutating func receive(_ reply: AppendReply, from peer: MemberID, now: Instant) {
        learnReleased(peer, upTo: reply.released, now: now)
        // A late reply to a former leader must not separate it from the leader to which it has since made a promise.
        if reply.term > term, role != .follower { return becomeFollower(term: reply.term, leader: nil, now: now) }
        guard role == .leader, reply.term == term else { return }
        if reply.round > 0 {
            let before = lease.majorityAnswered(configuration.roster)
            lease.answer(round: reply.round, from: peer)
            if lease.majorityAnswered(configuration.roster) != before { hadGrace = false }
        }
        if reply.accepted {
            // A peer can't hold more of this term's log than there is.
            let match = min(reply.match, log.lastIndex)
            let hasMore = peers[peer.index].progress.stored(upTo: match)
            if hasMore {
                advanceCommit(now: now)
                if move.handover?.target == peer { pushHandover() }
            }
            peers[peer.index].progress.proceed(after: match)
            // Send a lagging peer the rest as fast as it stores entries, instead of one datagram per heartbeat.
            if hasMore, role == .leader, peers[peer.index].progress.nextIndex <= log.lastIndex {
                sendAppend(to: peer, round: 0, now: now)
            }
        } else {
            // Resume after the peer's commit index, where the logs must match. The peer may have replaced later entries
            // with offered ones (`Member+Offer`).
            peers[peer.index].progress.refused(match: min(reply.match, log.lastIndex))
        }
    }

    /// Commits the entries that are durable on a majority, if the last of them is from this term (dissertation, 3.6.2).
    private mutating func advanceCommit(now: Instant) {
        guard role == .leader else { return }
        let own = breaks(.countsUnsynced) ? log.lastIndex : log.durableIndex
        let agreed = configuration.roster.agreed { $0 == me ? own : peers[$0.index].progress.matchIndex } ?? 0
        guard agreed > commitIndex, log.term(at: agreed) == term || breaks(.commitOldTerm) else { return }
        commitIndex = agreed
        commitProgressed()
        applyCommitted(now: now)
        // Keep joint consensus as short as possible.
        if configuration.roster.isChanging || !mayPromise(timing.leaseTerms) { tendRoster(now: now) }
        sendAppends(now: now)
    }

    // MARK: Follower

    mutating func receive(_ append: Append, from sender: MemberID, now: Instant) {
        if append.term < term {
            // During a transfer the old leader continues until this member's own vote is durable.
            if move.isTakingOver, isWritingVote { return }
            let reply = AppendReply(
                term: term, round: 0, accepted: false, match: 0, released: released.terms[me.index])
            return send(.appendReply(reply), to: sender)
        }
        guard append.term > term || role != .leader else { return }
        // The sender's release has overtaken its last heartbeat. Following it would delay the election by a timeout.
        let hasSteppedDown = released.terms[sender.index] == append.term
        if hasSteppedDown { return }
        if append.term > term || role != .follower || currentLeader != sender {
            becomeFollower(term: append.term, leader: sender, now: now)
        }
        termLeader?.recordContact(ownsVIP: append.ownsVIP, now: now)
        let hasCommittedOwnTerm = append.previousTerm == append.term && append.commit >= append.previousIndex
        let isBehind = hasCommittedOwnTerm && append.commit < commitIndex
        termLeader?.isBehind = isBehind
        hadGrace = false
        electionTimer.endDeferring()
        electionTimer.restart(now: now)
        // Another member leads, so give up the rest of this member's lease. `renewForcedHold` ends a forced hold.
        if !isForced { relinquish() }
        let leaseTerms = breaks(.ownTimingBinds) ? timing.leaseTerms : append.leaseTerms
        recordAnswer(to: sender, isGated: append.isGated, leaseTerms: leaseTerms, now: now)
        let accepted = store(append)
        if accepted {
            commitIndex = max(commitIndex, min(append.commit, verifiedIndex))
            applyCommitted(now: now)
            // The leader's commit index may be stale until it has committed an entry of its own term.
            let isCurrent = append.commit > 0 && log.term(at: append.commit) == append.term
            if isCurrent, appliedIndex >= append.commit { reachedReportedEnd(now: now) }
            // Until the log has a roster, the leader must number the members as this member does.
            let isKnown = log.roster != nil || append.countsAlike
            if isRecovering, isKnown, isCurrent, min(verifiedIndex, log.durableIndex) >= append.commit { join() }
        }
        let renewsLease =
            isAnswering(now: now) && mayPromise(leaseTerms) && !protectsForcedOwner(from: append, of: sender, now: now)
        let reply = AppendReply(
            term: term, round: renewsLease ? append.round : 0, accepted: accepted,
            match: accepted ? min(verifiedIndex, log.durableIndex) : commitIndex,
            released: released.terms[me.index])
        send(.appendReply(reply), to: sender)
        alignSummaries(now: now)
    }

    /// Ends recovery: every committed entry is on this disk again.
    mutating func join() {
        isRecovering = false
        // In a new cluster's first term no vote can have been lost, and skipping a term would slow the first failover.
        if term > 1, role != .leader { votesFromTerm = max(votesFromTerm, term + 2) }
        persist([.joined(votesFromTerm: votesFromTerm)])
        adoptRoster()
        if role == .leader { return }
        logEvent(.storage, "this node has synced the cluster state and takes part in elections")
    }

    /// Whether this member may acknowledge rounds. A recovering member must not renew the lease of a leader that its
    /// forgotten vote deposed. After `silence`, that leader has stepped down or suspended heartbeats (`standsAlone`).
    private func isAnswering(now: Instant) -> Bool {
        !isRecovering || knowsAll || now >= startedAt.advanced(by: timing.silence)
    }

    /// Stores the leader's entries. Returns false if the log doesn't match at the preceding index.
    private mutating func store(_ append: Append) -> Bool {
        // Committed entries are in every later leader's log, so they need no comparison.
        let isKnown = append.previousIndex <= commitIndex
        guard isKnown || log.term(at: append.previousIndex) == append.previousTerm else { return false }
        insert(append.entries.filter { $0.index > commitIndex })
        verifiedIndex = max(verifiedIndex, append.previousIndex + UInt64(append.entries.count))
        verifiedIndex = min(verifiedIndex, log.lastIndex)
        return true
    }

    /// Adds missing entries, replaces conflicting ones, and requests the write.
    mutating func insert(_ entries: [Entry]) {
        let fresh = entries.drop {
            log.term(at: $0.index) == $0.term || (breaks(.keepsConflicts) && $0.index <= log.lastIndex)
        }
        guard let first = fresh.first else { return }
        log.truncate(from: first.index)
        verifiedIndex = min(verifiedIndex, log.lastIndex)
        for entry in fresh { log.append(entry) }
        log.writing(ticket: persist([.append(Array(fresh))]))
        adoptRoster()
    }

    /// The durable index advanced. A leader tries to commit, and a follower reports the index.
    mutating func durableIndexMoved(now: Instant) {
        if role == .leader { return advanceCommit(now: now) }
        guard role == .follower, let currentLeader else { return }
        let match = min(verifiedIndex, log.durableIndex)
        guard match > commitIndex else { return }
        let reply = AppendReply(
            term: term, round: 0, accepted: true, match: match, released: released.terms[me.index])
        send(.appendReply(reply), to: currentLeader)
    }

    // MARK: Apply

    mutating func applyCommitted(now: Instant) {
        var changed: [ServerID] = []
        var backends: [String] = []
        var hasNewSet = false
        let (revisions, withheld) = (table.documents.revisions, (table.deploys.digest, table.evacuations.digest))
        let capacity = table.capacity
        var hasLifted = false
        let wasFull = table.records.count >= table.capacity.records
        while appliedIndex < commitIndex, let entry = log[appliedIndex + 1] {
            let before = table.digest
            let roster = entry.command.roster
            let former = roster == nil ? nil : table.documents.roster
            let isUnreported = entry.index > reportedIndex && !isCleanup(entry.command)
            let outcome = applyToTable(entry)
            appliedIndex = entry.index
            if let roster, let former, entry.index > reportedIndex { describe(roster, after: former) }
            if table.digest != before {
                if let server = entry.command.changedServer {
                    changed.append(server)
                } else if !entry.command.isOfDocuments, !entry.command.isOfBans {
                    hasNewSet = true
                }
                if let backend = entry.command.backend { backends.append(backend) }
                if isUnreported { describe(entry.command) }
            }
            if case .select(_, nil) = entry.command { hasLifted = true }
            appliedBans(entry, outcome, now: now)
            applied(entry, outcome, now: now)
        }
        if hasNewSet { backendsChanged(backends) } else { for server in changed { serverChanged(server) } }
        // Verdicts may have been waiting for room.
        if hasNewSet, wasFull || table.capacity != capacity { dueVerdicts.insertAll() }
        if table.documents.revisions != revisions { announce(.documentsChanged) }
        // A member that starts takes the selections from its snapshot alone (`Replay`).
        if hasLifted || appliedIndex > log.baseIndex + UInt64(Limits.logEntriesMax)
            || (table.deploys.digest, table.evacuations.digest) != withheld
        {
            takeSnapshot(trailing: min(Self.trailingEntries, appliedIndex - log.baseIndex))
        }
    }

    private mutating func applyToTable(_ entry: Entry) -> Outcome {
        if breaks(.localApply), views[me.index].version % 8 == 7 { return .done }
        if breaks(.requestTwice) {
            return table.apply(Entry(index: entry.index, term: entry.term, request: nil, command: entry.command))
        }
        return table.apply(entry)
    }

    /// Servers may have been added to these backends, or removed from them.
    mutating func backendsChanged(_ backends: [String]) {
        recountServers()
        // A pass that is under way could miss the servers that have moved in the list.
        if !dueVerdicts.isEmpty { dueVerdicts.insertAll() }
        for backend in backends {
            let later = servers.dropFirst(servers.partitioningIndex { $0.backend < backend })
            for server in later.prefix(while: { $0.backend == backend }) { dueVerdicts.insert(server) }
        }
        announce(.tableChanged(backends: backends))
    }

    mutating func recountServers() {
        servers = table.servers(configured: configuration.servers)
        for index in views.indices { views[index].keep(only: servers) }
        fitness.reachChanged()
    }

    /// `backendsChanged` for one existing server, at a cost that doesn't depend on the number of servers.
    private mutating func serverChanged(_ server: ServerID) {
        dueVerdicts.insert(server)
        fitness.reachChanged()
        announce(.serverChanged(server))
    }

    private mutating func describe(_ command: Command) {
        switch command {
        case .establish, .stage, .publish, .discard, .enlarge, .bans: break
        case .deploy(let change):
            guard let deploy = table.deploys[change.backend], deploy.revision == appliedIndex else { break }
            logEntry(
                deploy.progress.failure.isEmpty ? .deploy : .deployFailed, deploy.text, about: .backend(change.backend),
                atMs: deploy.progress.atMs)
        case .setAdmin(let id, let state):
            logEntry(.adminChange, "\(id) set to \(state.rawValue)", about: .setting(.state, of: id))
        case .setWeight(let id, let weight):
            logEntry(.adminChange, "\(id) has weight \(weight)", about: .setting(.weight, of: id))
        case .add(let id, let address):
            logEntry(.adminChange, "\(id) added at \(address)", about: .setting(.presence, of: id))
        case .endOverride(let id, let override):
            let isWeight = if case .weight = override { true } else { false }
            logEntry(
                .adminChange, "\(id) follows the file instead of its run-time \(override.noun)",
                about: .setting(isWeight ? .weight : .presence, of: id))
        case .remove(let id): logEntry(.adminChange, "\(id) removed", about: .setting(.presence, of: id))
        case .verdict(let id, let health, let reason, let atMs):
            let loss: LogEvent.Kind = fitness.evacuatedServers.hasSorted(id) ? .evacuation : .serverDown
            logEntry(
                health == .up ? .serverUp : loss, "\(id) is \(health.rawValue): \(reason)", about: .server(id),
                atMs: atMs)
        case .scale(let backend, let scaling?):
            logEntry(
                .scaling, "\(backend) should have \(scaling.desired) servers: \(scaling.reason)",
                about: .backend(backend))
        case .scale(let backend, nil):
            logEntry(.scaling, "\(backend) is no longer autoscaled", about: .backend(backend))
        case .select(let backend, let server): describe(server, of: backend)
        case .evacuation(let change): logEntry(.evacuation, change.text, about: change.subject)
        case .locate(let id, let address?): logEntry(.names, "\(id) is at \(address)", about: .server(id))
        case .locate(let id, nil): logEntry(.names, "no name resolves to \(id) any more", about: .server(id))
        }
    }
}
