// Member+Replay: hides the steps of a replayed log from the runtime, which must act only on where the log ends.
//
//                    it has applied all that the leader has committed
//   catching up ─────────────────────────────────────────────────────▶ current
//     ▲    ▲                                                              │
//   start  └──────────────────────────────────────────────────────────────┘ `Timing.silence` without that certainty
//
// The member itself applies each entry as usual. While it is catching up, `tableInUse` stays as it was, and no effect
// reports an entry. Afterwards, one set of effects reports the difference.

struct Replay: Sendable {
    /// The table that the runtime keeps using, and the applied index that belongs to it; nil: the member is current.
    var held: (table: BackendTable, index: UInt64)?
    /// When the member last knew that it had applied all committed entries.
    var currentAt: Instant
    /// For each subject, the last replayed event that has a time of its own; in the order of the log.
    var events: [LogEvent] = []
    /// The last log index at the start. Entries up to it were reported as events in an earlier run.
    let reportedIndex: UInt64

    /// A member that starts doesn't know which stored entries are committed, and must be able to serve without a
    /// leader. So it uses them all, except for selections: an uncommitted one could make a second writer.
    init(snapshot: BackendTable, log: ReplicatedLog, now: Instant) {
        var table = snapshot
        for entry in log.entries {
            if case .select = entry.command { continue }
            _ = table.apply(entry)
        }
        held = (table, log.baseIndex)
        currentAt = now
        reportedIndex = log.lastIndex
    }
}

extension Member {
    /// This member may lack committed entries, because it has just started or has been out of contact.
    public var isCatchingUp: Bool { replay.held != nil }

    /// The table that the runtime acts on. Unlike `table`, it never shows a state that the member only passes through.
    public var tableInUse: BackendTable { replay.held?.table ?? table }

    /// `tableInUse` reflects the log at least up to this index.
    public var indexInUse: UInt64 { replay.held?.index ?? appliedIndex }

    var reportedIndex: UInt64 { replay.reportedIndex }

    // MARK: Transitions

    /// Called before each event.
    mutating func beginCatchingUpIfStale(now: Instant) {
        if !isCatchingUp, !isFresh(replay.currentAt, now: now) { replay.held = (table, appliedIndex) }
    }

    /// Called after each event, for the members that get no heartbeats.
    mutating func checkIfCurrent(now: Instant) {
        if role != .leader {
            if isLevelWithPeers(now: now) { reachedReportedEnd(now: now) }
        } else if !isCatchingUp || hasAppliedOwnTerm && hasQuorum(now: now) {
            becomeCurrent(now: now)
        }
    }

    /// This member has applied all that another one reports as committed.
    mutating func reachedReportedEnd(now: Instant) {
        if !isCatchingUp || isReadingFreshMessages(now: now) { becomeCurrent(now: now) }
    }

    private mutating func becomeCurrent(now: Instant) {
        replay.currentAt = now
        guard let (former, formerIndex) = replay.held else { return }
        replay.held = nil
        emit(.tableChanged(backends: former.backends(differingFrom: table)))
        emit(.documentsChanged)
        for event in replay.events { emit(.log(event)) }
        replay.events = []
        // Scripts keep the selected server, so they get the present one, however old it is. A switch reports its own end.
        for record in table.selections.records
        where record.server.isOpen && record.index > max(formerIndex, reportedIndex) {
            let id = ServerID(backend: record.backend, server: record.server.name)
            logEvent(.selection, record.server.text(backend: record.backend), about: .server(id))
        }
        emit(.caughtUp)
    }

    /// A member that was frozen first reads the messages that waited in its socket. Those can't echo a recent summary.
    private func isReadingFreshMessages(now: Instant) -> Bool {
        let stamp = now.nanoseconds / 1000
        let ageMax = UInt64(clamping: timing.silence.nanoseconds / 1000)
        return isFresh(startedAt, now: now)
            || freshSummaries(now: now).contains { $0.echo <= stamp && stamp - $0.echo < ageMax }
    }

    /// This member can't reach the leader, and has applied as much as the peers that can.
    private func isLevelWithPeers(now: Instant) -> Bool {
        guard leaderInContact(now: now) == nil, appliedIndex >= min(reportedIndex, log.lastIndex) else { return false }
        let summaries = freshSummaries(now: now)
        return summaries.allSatisfy { $0.applied <= appliedIndex }
            && summaries.contains { $0.leader != nil && !$0.isRecovering && $0.term == log.term(at: appliedIndex) }
    }

    // MARK: Effects

    /// Tells the runtime of a change of the table, unless it doesn't see that change yet.
    mutating func announce(_ change: Effect) { if !isCatchingUp { emit(change) } }

    /// Logs an event about the entry that has just been applied. A replayed entry without a time may be months old.
    mutating func announce(_ event: LogEvent) {
        let entry = log[appliedIndex]
        let isOwnProposal = entry?.request != nil && entry?.request == proposals.first?.request
        let isOwnEntry = role == .leader && entry?.term == term
        if event.atMs > 0 { replay.events.removeAll { $0.subject == event.subject } }
        if !isCatchingUp || isOwnProposal || isOwnEntry { return emit(.log(event)) }
        guard event.atMs > 0 else { return }
        if replay.events.count == Limits.logEntriesMax { replay.events.removeFirst() }
        replay.events.append(event)
    }
}
