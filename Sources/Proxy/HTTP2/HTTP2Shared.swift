// HTTP2Shared: the state that one thread's HTTP/2 connections share: memory, the HPACK tables, and the list of sessions
// with pending output. Its creator frees it, after its last session.
// Unsafe code is allowed in this file (see TidyTests).

struct HTTP2Shared: BitwiseCopyable {
    struct State {
        let tables = HPACKTables.shared
        let store = BlockStore()
        /// The fields of the header block that is being decoded.
        var list: HeaderList
        /// The size limit of a head in HTTP/1.1 form. At four times this size the connection is terminated.
        var headBytesMax: Int
        var firstUnsent: HTTP2Session?
        /// Makes WebSocket keys repeatable, for tests; nil: they are random.
        let nonce: UInt64?
    }

    let state: UnsafeMutablePointer<State>

    init(headBytesMax: Int, nonce: UInt64? = nil) {
        state = .allocate(capacity: 1)
        state.initialize(
            to: State(
                list: HeaderList(capacity: 4 * headBytesMax), headBytesMax: headBytesMax,
                nonce: nonce))
    }

    /// Changes the size limit of heads for all sessions. Call it between events, when no block is being decoded.
    func limitHeads(to bytes: Int) {
        guard bytes != state.pointee.headBytesMax else { return }
        state.pointee.list.free()
        state.pointee.list = HeaderList(capacity: 4 * bytes)
        state.pointee.headBytesMax = bytes
    }

    func free() {
        state.pointee.list.free()
        state.pointee.store.free()
        state.deallocate()
    }

    var store: BlockStore { state.pointee.store }

    /// The size limit of a header block, both encoded and decoded.
    var blockBytesMax: Int { state.pointee.list.capacity }

    var hasUnsent: Bool { state.pointee.firstUnsent != nil }

    /// Whether the session that most recently got pending output has several requests in flight.
    var expectsMore: Bool { (state.pointee.firstUnsent?.usedCount ?? 0) >= HTTP2Limits.gatheringStreams }

    /// Removes and returns the next session with pending output.
    func popUnsent() -> HTTP2Session? {
        guard let first = state.pointee.firstUnsent else { return nil }
        state.pointee.firstUnsent = first.state.pointee.nextUnsent
        first.state.pointee.nextUnsent = nil
        first.state.pointee.isListed = false
        return first
    }

    /// Adds a session to the list of those with pending output.
    @inline(__always) func list(_ session: HTTP2Session) {
        guard !session.state.pointee.isListed else { return }
        session.state.pointee.isListed = true
        session.state.pointee.nextUnsent = state.pointee.firstUnsent
        state.pointee.firstUnsent = session
    }

    func unlist(_ session: HTTP2Session) {
        guard session.state.pointee.isListed else { return }
        var cursor = state.pointee.firstUnsent
        if cursor == session {
            state.pointee.firstUnsent = session.state.pointee.nextUnsent
            return
        }
        while let next = cursor?.state.pointee.nextUnsent, next != session { cursor = next }
        cursor?.state.pointee.nextUnsent = session.state.pointee.nextUnsent
    }
}
