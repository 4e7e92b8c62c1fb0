// Persistence: the state that the core asks the runtime to store, and gets back at start.
//
// The runtime carries out operations in order. Once all operations of a `persist` effect are durable (fsynced), it
// steps the core with `.persisted(ticket:)`. Until then the core withholds every message that depends on them. After a
// failed write the runtime steps `.storageFailed`, keeps the operations, retries, and steps `.persisted` when all are
// durable.

/// One thing to make durable.
public enum StorageOperation: Equatable, Sendable {
    /// The current term, and the id of the node that got this node's vote in it.
    case vote(term: UInt64, votedFor: String?)
    /// Entries in index order. Stored entries from the first one's index on are deleted first.
    case append([Entry])
    /// The table as of `lastIndex`. Stored entries up to and including that index may be deleted. With `discardsLog` (a
    /// snapshot from a peer), the later entries are deleted too.
    case snapshot(Snapshot, discardsLog: Bool)
    /// This disk holds every committed entry, so the node takes part in elections from `votesFromTerm` on.
    case joined(votesFromTerm: UInt64)
    /// The disk may have lost state, so the node stays out of elections until the next `joined`.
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

/// The contents of storage when the process started.
public struct RecoveredState: Equatable, Sendable {
    public var term: UInt64
    public var votedFor: String?
    public var snapshot: Snapshot?
    /// Contiguous, the first one right after the snapshot (or index 1).
    public var entries: [Entry]
    /// The first term in which this node may vote. nil if it started with an empty disk and hasn't been synced.
    public var votesFromTerm: UInt64?
    /// The roster that the node used in its previous run. Until the log has a roster, this overrides the configuration,
    /// which may have changed since.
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

    /// Marks the state as incomplete. The vote is cleared too, or it would look like a vote cast during recovery.
    public mutating func forget() { (votesFromTerm, votedFor) = (nil, nil) }
}
