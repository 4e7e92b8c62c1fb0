// Persistence: what the core asks its shell to keep on disk, and what it gets back at start.
//
// The contract: operations are carried out in the order asked; after all operations of a `persist` effect are
// durable (fsynced), the shell steps the core with `.persisted(ticket:)`. The core holds back every message that
// speaks of them until then. A failed write is `.storageFailed`: the shell keeps what it was asked, tries again by itself, and
// says `.persisted` when all of it is durable.

/// One thing to make durable.
public enum StorageOperation: Equatable, Sendable {
    /// The current term and who got this node's vote in it (a node's id from the configuration).
    case vote(term: UInt64, votedFor: String?)
    /// Entries in index order. The first may replace one already stored: everything from its index on goes first.
    case append([Entry])
    /// The table as of `lastIndex`; stored entries up to and including it may go. When `discardsLog` is set, the
    /// stored entries after it go too (a snapshot that a leader sent).
    case snapshot(Snapshot, discardsLog: Bool)
    /// All that the cluster ever agreed on is on this disk: the node takes part in elections, from that term on.
    case joined(votesFromTerm: UInt64)
    /// That is no longer certain: the node takes no part in elections until it has joined anew.
    case forgotten
}

/// The backend table at one log index.
public struct Snapshot: Equatable, Sendable {
    public let lastIndex: UInt64
    public let lastTerm: UInt64
    /// BackendTable's encoding; at most `Limits.snapshotBytesMax`.
    public let bytes: [UInt8]

    public init(lastIndex: UInt64, lastTerm: UInt64, bytes: [UInt8]) {
        self.lastIndex = lastIndex
        self.lastTerm = lastTerm
        self.bytes = bytes
    }
}

/// What storage held when the process started.
public struct RecoveredState: Equatable, Sendable {
    public var term: UInt64
    public var votedFor: String?
    public var snapshot: Snapshot?
    /// Contiguous, the first one right after the snapshot (or index 1).
    public var entries: [Entry]
    /// From which term on this node votes; nil: it began with an empty disk and hasn't been brought up to date.
    public var votesFromTerm: UInt64?
    /// By whom the node went in its last life. That counts as long as the log doesn't say who the members are: else a file would that
    /// was changed meanwhile.
    public var lastRoster: Roster?

    public init(
        term: UInt64 = 0, votedFor: String? = nil, snapshot: Snapshot? = nil, entries: [Entry] = [],
        votesFromTerm: UInt64? = nil
    ) {
        self.term = term
        self.votedFor = votedFor
        self.snapshot = snapshot
        self.entries = entries
        self.votesFromTerm = votesFromTerm
    }

    /// The last vote goes, too: beside a disk that isn't up to date it would say that it was given since.
    public mutating func forget() { (votesFromTerm, votedFor) = (nil, nil) }
}
