// Member+CatchUp: syncs a member that is behind the start of the log or can't reach the leader.
//
// Committed entries are identical everywhere, so any peer that is further ahead may send them. If the entries were
// compacted, the peer sends a snapshot of the table instead, one acknowledged chunk at a time.

extension Member {
    /// Keeps this member's term at least as high as its log's. Otherwise it would append a deposed leader's entries
    /// after the ones that replaced them, and report a match. A candidate also steps down on seeing entries of its own
    /// term: that term has had a leader, and the candidate's votes might form a majority of the roster in those
    /// entries.
    mutating func learn(entriesTerm: UInt64, now: Instant) {
        guard entriesTerm > term || entriesTerm == term && role == .candidate else { return }
        becomeFollower(term: entriesTerm, leader: nil, now: now)
    }

    // MARK: Snapshots

    /// - Parameter trailing: how many applied entries stay in the log.
    mutating func takeSnapshot(trailing: UInt64) {
        guard let snapshot = currentSnapshot() else { return }
        persist([.snapshot(snapshot, discardsLog: false)])
        log.compact(to: appliedIndex - trailing)
    }

    private func currentSnapshot() -> Snapshot? {
        guard let term = log.term(at: appliedIndex) else { return nil }
        return Snapshot(lastIndex: appliedIndex, lastTerm: term, bytes: table.encode())
    }

    /// Sends the next snapshot chunk to a peer whose next entry was compacted. Followers do this too.
    mutating func continueSnapshot(to peer: MemberID) {
        if let version = peers[peer.index].wireVersion, version < table.wireVersion { return }
        if peers[peer.index].progress.snapshot == nil, let snapshot = currentSnapshot() {
            peers[peer.index].progress.begin(snapshot)
        }
        guard let snapshot = peers[peer.index].progress.snapshot else { return }
        send(.snapshot(snapshot.nextChunk(term: term)), to: peer)
    }

    mutating func receive(_ chunk: SnapshotChunk, from sender: MemberID, now: Instant) {
        guard chunk.lastIndex > commitIndex else {
            let reply = Message.snapshotReply(term: term, lastIndex: chunk.lastIndex, received: chunk.total)
            return send(reply, to: sender)
        }
        if peers[sender.index].incoming?.isContinued(by: chunk) != true {
            peers[sender.index].incoming = IncomingSnapshot(of: chunk)
        }
        peers[sender.index].incoming?.append(chunk)
        let bytes = peers[sender.index].incoming?.bytes ?? []
        if bytes.count == chunk.total {
            for index in peers.indices { peers[index].incoming = nil }
            install(Snapshot(lastIndex: chunk.lastIndex, lastTerm: chunk.lastTerm, bytes: bytes), now: now)
        }
        send(.snapshotReply(term: term, lastIndex: chunk.lastIndex, received: bytes.count), to: sender)
    }

    private mutating func install(_ snapshot: Snapshot, now: Instant) {
        guard let restored = BackendTable.decode(snapshot.bytes) else { return }
        learn(entriesTerm: snapshot.lastTerm, now: now)
        let keepsLog = log.term(at: snapshot.lastIndex) == snapshot.lastTerm
        if keepsLog {
            log.compact(to: snapshot.lastIndex)
            log.writing(ticket: persist([.snapshot(snapshot, discardsLog: false)]))
        } else {
            log.reset(to: snapshot, restored.documents.roster)
            verifiedIndex = snapshot.lastIndex
            log.writing(ticket: persist([.snapshot(snapshot, discardsLog: true)]))
        }
        let changed = table.backends(differingFrom: restored)
        table = restored
        commitIndex = snapshot.lastIndex
        appliedIndex = snapshot.lastIndex
        verifiedIndex = max(verifiedIndex, commitIndex)
        adoptRoster()
        backendsChanged(changed)
        announce(.documentsChanged)
        snapshotApplied(now: now)
    }

    mutating func receiveSnapshotReply(lastIndex: UInt64, received: Int, from peer: MemberID) {
        if peers[peer.index].progress.received(received, ofSnapshot: lastIndex) { continueSnapshot(to: peer) }
    }

    // MARK: Without the leader

    /// Sends committed entries to a lagging peer that can't reach the leader.
    mutating func catchUp(_ peer: MemberID, from applied: UInt64) {
        guard applied < appliedIndex else { return }
        if applied < log.baseIndex { return continueSnapshot(to: peer) }
        peers[peer.index].progress.endSnapshot()
        let entries = readable(
            log.slice(from: applied + 1, upTo: commitIndex, bytesMax: Self.entriesBytesMax), by: peer)
        if !entries.isEmpty { send(.committed(Committed(entries: entries)), to: peer) }
    }

    mutating func receive(_ committed: Committed, now: Instant) {
        // Accept only entries that directly follow the commit index. A leader doesn't need them.
        let fresh = committed.entries.filter { $0.index > commitIndex }
        guard role != .leader, let first = fresh.first, first.index == commitIndex + 1 else { return }
        for (offset, entry) in fresh.enumerated() where entry.index != first.index + UInt64(offset) { return }
        learn(entriesTerm: fresh.map(\.term).max() ?? 0, now: now)
        insert(fresh)
        commitIndex = first.index + UInt64(fresh.count) - 1
        verifiedIndex = max(verifiedIndex, commitIndex)
        applyCommitted(now: now)
        // Each summary fetches one datagram of entries, so send the next one at once while still behind.
        if freshSummaries(now: now).contains(where: { $0.applied > appliedIndex }) { nextSummary = now }
    }
}
