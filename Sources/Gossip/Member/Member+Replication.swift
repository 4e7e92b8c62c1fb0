// Member+Replication: the log from the leader to everyone, commit, apply.
//
// A follower answers a round at once with what is durable, and again when more became durable, so that a slow disk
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
        takeRoster()
    }

    /// One round to everyone: heartbeat, entries and commit index in one.
    mutating func sendAppends(now: Instant) {
        // A round went unanswered: the next ones come faster, since each may be the one that saves the lease.
        let answered = lease.majorityAnswered(configuration.roster)
        let isThin = answered.map { $0.duration(to: now) > timing.heartbeat * 3 / 2 } ?? false
        nextHeartbeat = now.advanced(by: isThin ? timing.heartbeat / 3 : timing.heartbeat)
        let round = lease.begin(now: now)
        noteAnswer(to: me, isGated: hasGate, bond: timing.bond, now: now)
        for peer in configuration.peers { sendAppend(to: peer, round: round, now: now) }
    }

    private mutating func sendAppend(to peer: MemberID, round: UInt64, now: Instant) {
        var next = peers[peer.index].progress.nextIndex
        if next <= log.baseIndex {
            continueSnapshot(to: peer)
            // The heartbeat still goes out, at a place the peer can't refuse for lack of entries.
            next = log.lastIndex + 1
        }
        let previous = next - 1
        guard let previousTerm = log.term(at: previous) else { return }
        let entries = readable(
            log.slice(from: next, upTo: log.lastIndex, bytesMax: Self.entriesBytesMax), by: peer)
        let append = Append(
            term: term, round: round, previousIndex: previous, previousTerm: previousTerm, commit: commitIndex,
            ownsVIP: holdsAddress, isGated: hasGate, entries: entries, bond: timing.bond)
        send(.append(append), to: peer)
        peers[peer.index].progress.sent(upTo: previous + UInt64(entries.count))
    }

    mutating func receive(_ reply: AppendReply, from peer: MemberID, now: Instant) {
        learnReleased(peer, upTo: reply.released, now: now)
        // A late answer to what it sent as a leader must not take a follower away from the leader it made a promise to.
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
            // Who lags gets the rest as fast as it can store it, not a datagram for each heartbeat.
            if hasMore, role == .leader, peers[peer.index].progress.nextIndex <= log.lastIndex {
                sendAppend(to: peer, round: 0, now: now)
            }
        } else {
            // What is committed there is in this log too, so the next append from there on can't be refused. What it held
            // beyond that it may have given up since for what another one offered (`Member+Offer`).
            peers[peer.index].progress.refused(match: min(reply.match, log.lastIndex))
        }
    }

    /// Commits what a majority has durable, if it is of this term (dissertation, 3.6.2).
    private mutating func advanceCommit(now: Instant) {
        guard role == .leader else { return }
        let own = breaks(.countsUnsynced) ? log.lastIndex : log.durableIndex
        let agreed = configuration.roster.agreed { $0 == me ? own : peers[$0.index].progress.matchIndex } ?? 0
        guard agreed > commitIndex, log.term(at: agreed) == term || breaks(.commitOldTerm) else { return }
        commitIndex = agreed
        commitProgressed()
        applyCommitted(now: now)
        // Two sets of voters have to agree for no longer than necessary.
        if configuration.roster.isChanging || !mayPromise(timing.bond) { tendRoster(now: now) }
        sendAppends(now: now)
    }

    // MARK: Follower

    mutating func receive(_ append: Append, from sender: MemberID, now: Instant) {
        if append.term < term {
            // The leader that asked this member to take over leads on until its vote is durable.
            if move.isTakingOver, isWritingVote { return }
            let reply = AppendReply(
                term: term, round: 0, accepted: false, match: 0, released: released.terms[me.index])
            return send(.appendReply(reply), to: sender)
        }
        guard append.term > term || role != .leader else { return }
        if append.term > term || role != .follower || currentLeader != sender {
            becomeFollower(term: append.term, leader: sender, now: now)
        }
        termLeader?.heard(ownsVIP: append.ownsVIP, now: now)
        hadGrace = false
        electionTimer.endDeferring()
        electionTimer.restart(now: now)
        // The new leader is there: whatever is left of an own lease ends.
        relinquish()
        let bond = breaks(.ownTimingBinds) ? timing.bond : append.bond ?? timing.bond
        noteAnswer(to: sender, isGated: append.isGated, bond: bond, now: now)
        let accepted = store(append)
        if accepted {
            commitIndex = max(commitIndex, min(append.commit, verifiedIndex))
            applyCommitted(now: now)
            // What the leader says is committed may be old news until it has committed something of its own term.
            let isCurrent = append.commit > 0 && log.term(at: append.commit) == append.term
            // As long as the log doesn't say who the members are, the leader has to mean the same ones.
            let isKnown = log.roster != nil || append.countsAlike
            if isRecovering, isKnown, isCurrent, min(verifiedIndex, log.durableIndex) >= append.commit { join() }
        }
        let reply = AppendReply(
            term: term, round: isAnswering(now: now) && mayPromise(bond) ? append.round : 0, accepted: accepted,
            match: accepted ? min(verifiedIndex, log.durableIndex) : commitIndex,
            released: released.terms[me.index])
        send(.appendReply(reply), to: sender)
    }

    /// All that was ever committed is on this disk again.
    mutating func join() {
        isRecovering = false
        // In the first term of a new cluster there is nothing to have forgotten, and its first failover should be quick.
        if term > 1, role != .leader { votesFromTerm = max(votesFromTerm, term + 2) }
        persist([.joined(votesFromTerm: votesFromTerm)])
        takeRoster()
        if role == .leader { return }
        note(.storage, "this node has synced the cluster state and takes part in elections")
    }

    /// A member that has forgotten whom it voted for must not renew the lease of a leader that its vote deposed: that one
    /// has stepped down by the end of `silence`, or stays silent (`standsAlone`).
    private func isAnswering(now: Instant) -> Bool {
        !isRecovering || knowsAll || now >= startedAt.advanced(by: timing.silence)
    }

    /// Takes over the leader's entries; false when the log doesn't match before them.
    private mutating func store(_ append: Append) -> Bool {
        // What is committed here is in every later leader's log, so it matches without looking.
        let isKnown = append.previousIndex <= commitIndex
        guard isKnown || log.term(at: append.previousIndex) == append.previousTerm else { return false }
        insert(append.entries.filter { $0.index > commitIndex })
        verifiedIndex = max(verifiedIndex, append.previousIndex + UInt64(append.entries.count))
        verifiedIndex = min(verifiedIndex, log.lastIndex)
        return true
    }

    /// Puts entries into the log where they are missing or differ, and has them written.
    mutating func insert(_ entries: [Entry]) {
        let fresh = entries.drop {
            log.term(at: $0.index) == $0.term || (breaks(.keepsConflicts) && $0.index <= log.lastIndex)
        }
        guard let first = fresh.first else { return }
        log.truncate(from: first.index)
        verifiedIndex = min(verifiedIndex, log.lastIndex)
        for entry in fresh { log.append(entry) }
        log.writing(ticket: persist([.append(Array(fresh))]))
        takeRoster()
    }

    /// More of the log is durable: as leader that may commit, as follower it is worth an answer.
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
        var hasNewSet = false
        let revisions = table.documents.revisions
        var hadLater = false
        while appliedIndex < commitIndex, let entry = log[appliedIndex + 1] {
            let before = table.digest
            let roster = entry.command.roster
            let former = roster == nil ? nil : table.documents.roster
            let outcome = applyToTable(entry)
            appliedIndex = entry.index
            if let roster, let former, entry.index > toldIndex { describe(roster, after: former) }
            if entry.command.wireVersion > WireVersion.oldest { hadLater = true }
            if table.digest != before {
                if let server = entry.command.changedServer {
                    changed.append(server)
                } else if !entry.command.isOfDocuments {
                    hasNewSet = true
                }
                if entry.index > toldIndex { describe(entry.command) }
            }
            applied(entry, outcome, now: now)
        }
        if hasNewSet { tableChanged() } else { for server in changed { serverChanged(server) } }
        if table.documents.revisions != revisions { emit(.documentsChanged) }
        // Once nothing of a later version is in the table, nothing of it stays on disk either: that is the way back.
        if hadLater, table.wireVersion == WireVersion.oldest { return takeSnapshot(trailing: 0) }
        if appliedIndex > log.baseIndex + UInt64(Limits.logEntriesMax) { takeSnapshot(trailing: Self.trailingEntries) }
    }

    private mutating func applyToTable(_ entry: Entry) -> Outcome {
        if breaks(.localApply), views[me.index].version % 8 == 7 { return .done }
        if breaks(.requestTwice) {
            return table.apply(Entry(index: entry.index, term: entry.term, request: nil, command: entry.command))
        }
        return table.apply(entry)
    }

    mutating func tableChanged() {
        servers = table.servers(configured: configuration.servers)
        for index in views.indices { views[index].keep(only: servers) }
        dueVerdicts.insertAll()
        fitness.reachChanged()
        emit(.tableChanged)
    }

    /// The same for one server, whose record isn't new: what comes of it doesn't grow with the number of servers.
    private mutating func serverChanged(_ server: ServerID) {
        dueVerdicts.insert(server)
        fitness.reachChanged()
        emit(.serverChanged(server))
    }

    private mutating func describe(_ command: Command) {
        switch command {
        case .establish, .stage, .publish, .discard: break
        case .setAdmin(let id, let state): note(.adminChange, "\(id) set to \(state.rawValue)")
        case .setWeight(let id, let weight): note(.adminChange, "\(id) has weight \(weight)")
        case .add(let id, let address): note(.adminChange, "\(id) added at \(address)")
        case .remove(let id): note(.adminChange, "\(id) removed")
        case .verdict(let id, let health, let reason, let atMs):
            note(health == .up ? .serverUp : .serverDown, "\(id) is \(health.rawValue): \(reason)", atMs: atMs)
        case .scale(let backend, let scaling?):
            note(.scaling, "\(backend) should have \(scaling.desired) servers: \(scaling.reason)")
        case .scale(let backend, nil):
            note(.scaling, "\(backend) is no longer autoscaled")
        case .locate(let id, let address?): note(.names, "\(id) is at \(address)")
        case .locate(let id, nil): note(.names, "no name leads to \(id) any more")
        }
    }
}
