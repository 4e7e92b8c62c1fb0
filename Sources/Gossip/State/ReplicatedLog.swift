// ReplicatedLog: Raft's log in memory, and how much of it is durable.
//
// Indices begin at 1. Everything up to `baseIndex` has been replaced by a snapshot. `durableIndex` follows the
// disk: entries count towards a majority only once they are durable here (dissertation, 10.2.1 allows the leader
// to send them earlier, which we do).

package struct ReplicatedLog: Sendable {
    package private(set) var baseIndex: UInt64
    private(set) var baseTerm: UInt64
    /// `entries[0]` has index `baseIndex + 1`.
    private(set) var entries: [Entry]
    package private(set) var durableIndex: UInt64
    /// Writes in progress: each ticket, and the last index that it makes durable.
    private var writes: [(ticket: UInt64, upTo: UInt64)] = []
    /// The rosters in the snapshot and the later entries, in log order.
    private var rosters: [(index: UInt64, roster: Roster)] = []

    /// - Parameter roster: the roster in the snapshot.
    init(recovered: RecoveredState, roster: Roster? = nil) {
        baseIndex = recovered.snapshot?.lastIndex ?? 0
        baseTerm = recovered.snapshot?.lastTerm ?? 0
        entries = []
        durableIndex = baseIndex + UInt64(recovered.entries.count)
        rosters = roster.map { [(baseIndex, $0)] } ?? []
        precondition(recovered.entries.first.map { $0.index == baseIndex + 1 } ?? true)
        for entry in recovered.entries { append(entry) }
    }

    /// The latest roster, committed or not; nil if the log has none.
    var roster: Roster? { rosters.last?.roster }
    var rosterIndex: UInt64 { rosters.last?.index ?? 0 }
    /// The latest roster that is on disk.
    var durableRoster: Roster? { rosters.last { $0.index <= durableIndex }?.roster }

    package var lastIndex: UInt64 { baseIndex + UInt64(entries.count) }
    package var lastTerm: UInt64 { entries.last?.term ?? baseTerm }

    /// The term of the entry at `index`; nil when it isn't there (any more).
    package func term(at index: UInt64) -> UInt64? {
        if index == baseIndex { return baseTerm }
        return self[index]?.term
    }

    package subscript(index: UInt64) -> Entry? {
        guard index > baseIndex, index <= lastIndex else { return nil }
        return entries[Int(index - baseIndex - 1)]
    }

    /// The candidate's log is at least as up to date as this one (dissertation, 3.6.1).
    func isCovered(byLastIndex index: UInt64, term: UInt64) -> Bool {
        (term, index) >= (lastTerm, lastIndex)
    }

    /// Entries from `index` on whose bytes fit a datagram; at least one if there is any.
    func slice(from index: UInt64, upTo last: UInt64, bytesMax: Int) -> [Entry] {
        var slice: [Entry] = []
        var bytes = 0
        var next = index
        while next <= last, let entry = self[next] {
            bytes += entry.encode().count
            if bytes > bytesMax, !slice.isEmpty { break }
            slice.append(entry)
            next += 1
        }
        return slice
    }

    /// Adds an entry at the end.
    mutating func append(_ entry: Entry) {
        precondition(entry.index == lastIndex + 1)
        entries.append(entry)
        if let roster = entry.command.roster { rosters.append((entry.index, roster)) }
    }

    /// Drops the entries from `index` on.
    mutating func truncate(from index: UInt64) {
        precondition(index > baseIndex)
        guard index <= lastIndex else { return }
        entries.removeSubrange(Int(index - baseIndex - 1)...)
        rosters.removeAll { $0.index >= index }
        durableIndex = min(durableIndex, index - 1)
        for position in writes.indices { writes[position].upTo = min(writes[position].upTo, index - 1) }
    }

    /// Notes that everything up to the end is being written under this ticket.
    mutating func writing(ticket: UInt64) { writes.append((ticket, lastIndex)) }

    /// All writes up to this ticket are durable.
    mutating func persisted(ticket: UInt64) {
        while let first = writes.first, first.ticket <= ticket {
            durableIndex = max(durableIndex, first.upTo)
            writes.removeFirst()
        }
    }

    /// Forgets entries up to `index`, whose effects a snapshot holds.
    mutating func compact(to index: UInt64) {
        guard index > baseIndex, let term = term(at: index) else { return }
        entries.removeFirst(Int(index - baseIndex))
        if let last = rosters.lastIndex(where: { $0.index <= index }) { rosters.removeFirst(last) }
        baseIndex = index
        baseTerm = term
        // A snapshot is written before the entries it replaces are dropped on disk.
        durableIndex = max(durableIndex, baseIndex)
    }

    /// Starts over after a snapshot that a peer sent.
    /// - Parameter roster: the roster in the snapshot.
    mutating func reset(to snapshot: Snapshot, _ roster: Roster?) {
        entries = []
        writes = []
        rosters = roster.map { [(snapshot.lastIndex, $0)] } ?? []
        baseIndex = snapshot.lastIndex
        baseTerm = snapshot.lastTerm
        durableIndex = min(durableIndex, baseIndex)
    }
}
