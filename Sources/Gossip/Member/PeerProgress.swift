// PeerProgress: how much of the log a peer has, and the snapshot being sent to it. Pure. These are Raft's nextIndex and
// matchIndex (dissertation, 3.5).

struct PeerProgress: Sendable {
    /// The next entry to send.
    private(set) var nextIndex: UInt64 = 1
    /// The peer's disk holds this member's log up to this index.
    private(set) var matchIndex: UInt64 = 0
    /// The snapshot that the peer is receiving instead of compacted entries.
    private(set) var snapshot: OutgoingSnapshot?

    /// Forgets the peer's progress, because this member became the leader or the peer restarted.
    mutating func reset(lastIndex: UInt64) {
        nextIndex = lastIndex + 1
        matchIndex = 0
        snapshot = nil
    }

    /// Entries up to `last` have been sent.
    mutating func sent(upTo last: UInt64) { if snapshot == nil { nextIndex = last + 1 } }

    /// - Returns: whether `matchIndex` advanced.
    mutating func stored(upTo match: UInt64) -> Bool {
        guard match > matchIndex else { return false }
        matchIndex = match
        return true
    }

    mutating func proceed(after index: UInt64) { nextIndex = max(nextIndex, index + 1) }

    /// The peer rejected an append. Its log is known to match up to `match`.
    mutating func refused(match: UInt64) { if snapshot == nil { nextIndex = match + 1 } }

    mutating func begin(_ snapshot: Snapshot) { self.snapshot = OutgoingSnapshot(snapshot) }

    mutating func endSnapshot() { snapshot = nil }

    /// Records how many snapshot bytes the peer has. After a restart it may have fewer, and the next round resumes
    /// there.
    /// - Returns: whether to send more at once.
    mutating func received(_ bytes: Int, ofSnapshot lastIndex: UInt64) -> Bool {
        guard let current = snapshot, current.snapshot.lastIndex == lastIndex else { return false }
        if bytes >= current.snapshot.bytes.count {
            snapshot = nil
            proceed(after: lastIndex)
            return false
        }
        snapshot?.received = bytes
        return bytes > current.received
    }
}

/// A snapshot that is sent in chunks.
struct OutgoingSnapshot: Sendable {
    private static let chunkBytes = 1000

    let snapshot: Snapshot
    fileprivate(set) var received = 0

    fileprivate init(_ snapshot: Snapshot) { self.snapshot = snapshot }

    func nextChunk(term: UInt64) -> SnapshotChunk {
        let end = min(snapshot.bytes.count, received + Self.chunkBytes)
        return SnapshotChunk(
            term: term, lastIndex: snapshot.lastIndex, lastTerm: snapshot.lastTerm, offset: received,
            total: snapshot.bytes.count, bytes: Array(snapshot.bytes[received..<end]))
    }
}

/// A snapshot that is received in chunks.
struct IncomingSnapshot: Sendable {
    private let lastIndex: UInt64
    private let total: Int
    private(set) var bytes: [UInt8] = []

    init(of chunk: SnapshotChunk) { (lastIndex, total) = (chunk.lastIndex, chunk.total) }

    func isContinued(by chunk: SnapshotChunk) -> Bool { lastIndex == chunk.lastIndex && total == chunk.total }

    /// Appends the chunk if it is the next one. Other chunks are ignored, and the sender repeats them.
    mutating func append(_ chunk: SnapshotChunk) { if bytes.count == chunk.offset { bytes += chunk.bytes } }
}
