// WaitingRequests: one queue for each backend, or for each server, and which queues are to be served. The queues are
// doubly linked lists in one table, sorted by age, so any request can leave in constant time. Pure.

struct WaitingRequests {
    private struct Entry: BitwiseCopyable {
        var next = RequestSlot.missing
        var previous = RequestSlot.missing
        var sinceUs: UInt64 = 0
    }

    private struct Queue: BitwiseCopyable {
        var first = RequestSlot.missing
        var last = RequestSlot.missing
        /// The latest request that was inserted before the end. When a whole queue moves here, the next one belongs near it.
        var moved = RequestSlot.missing
        var count = 0
        var isDue = false
        var relayedForUs: UInt64 = 0
        /// See `isHeldUp`.
        var holderSinceUs: UInt64 = 0
        var heldTicks = 0
    }

    /// By request slot. Grows to the highest slot that has ever waited.
    private var entries: ContiguousArray<Entry> = []
    /// By backend slot.
    private var queues: ContiguousArray<Queue> = []
    private var due = FIFO<Int32>()
    /// The requests in all queues.
    private(set) var count = 0

    init() { due.reserveCapacity(ProxyLimits.backendsMax) }

    mutating func addQueue() { queues.append(Queue()) }

    // MARK: the queues

    /// Inserts the request behind all that have waited as long.
    mutating func insert(_ slot: RequestSlot, into backend: Int, sinceUs: UInt64) {
        while entries.count <= slot.index { entries.append(Entry()) }
        let next = firstNewer(than: sinceUs, in: backend)
        let previous = next.isThere ? entries[next.index].previous : queues[backend].last
        entries[slot.index] = Entry(next: next, previous: previous, sinceUs: sinceUs)
        if previous.isThere { entries[previous.index].next = slot } else { queues[backend].first = slot }
        if next.isThere { entries[next.index].previous = slot } else { queues[backend].last = slot }
        if next.isThere { queues[backend].moved = slot }
        queues[backend].count += 1
        count += 1
    }

    private func firstNewer(than startUs: UInt64, in backend: Int) -> RequestSlot {
        guard sinceUs(queues[backend].last) > startUs else { return .missing }
        var slot = queues[backend].moved.isThere ? queues[backend].moved : queues[backend].first
        while sinceUs(previous(before: slot)) > startUs { slot = previous(before: slot) }
        while sinceUs(slot) <= startUs { slot = next(after: slot) }
        return slot
    }

    /// - Precondition: the request is in this backend's queue.
    mutating func remove(_ slot: RequestSlot, from backend: Int) {
        let next = entries[slot.index].next
        let previous = entries[slot.index].previous
        if previous.isThere { entries[previous.index].next = next } else { queues[backend].first = next }
        if next.isThere { entries[next.index].previous = previous } else { queues[backend].last = previous }
        if queues[backend].moved == slot { queues[backend].moved = .missing }
        queues[backend].count -= 1
        count -= 1
    }

    func count(of backend: Int) -> Int { queues[backend].count }

    func end(of backend: Int, newest: Bool) -> RequestSlot { newest ? queues[backend].last : queues[backend].first }

    /// When the oldest and the newest request began to wait; 0 for an empty queue.
    func ages(in backend: Int) -> (oldestUs: UInt64, newestUs: UInt64) {
        (sinceUs(queues[backend].first), sinceUs(queues[backend].last))
    }

    func next(after slot: RequestSlot) -> RequestSlot { entries[slot.index].next }

    func previous(before slot: RequestSlot) -> RequestSlot { entries[slot.index].previous }

    /// When a request began to wait; 0 for a missing one.
    func sinceUs(_ slot: RequestSlot) -> UInt64 { slot.isThere ? entries[slot.index].sinceUs : 0 }

    // MARK: serving

    /// The number of queues that must be served at the end of this turn.
    var dueCount: Int { due.count }

    mutating func markDue(_ backend: Int) {
        guard !queues[backend].isDue else { return }
        queues[backend].isDue = true
        due.append(Int32(backend))
    }

    /// Passes a wake-up on only once for another worker's request. Two workers would otherwise wake each other forever.
    mutating func markDue(_ backend: Int, onceFor waiterUs: UInt64?) {
        if waiterUs == nil || waiterUs != queues[backend].relayedForUs { markDue(backend) }
        queues[backend].relayedForUs = waiterUs ?? 0
    }

    /// The backend whose queue has been due for the longest time.
    mutating func takeDue() -> Int? {
        guard let backend = due.popFirst().map(Int.init) else { return nil }
        queues[backend].isDue = false
        return backend
    }

    /// Called at each tick. Returns whether one request has held up the backend's queues for several ticks.
    /// - Parameter sinceUs: when the node's oldest request entered its queue, if a server has room; otherwise nil.
    mutating func isHeldUp(_ backend: Int, byRequestSince sinceUs: UInt64?) -> Bool {
        let isSame = sinceUs == queues[backend].holderSinceUs
        queues[backend].heldTicks = isSame ? queues[backend].heldTicks + 1 : 0
        queues[backend].holderSinceUs = sinceUs ?? 0
        return queues[backend].heldTicks >= Self.heldTicksMax
    }

    private static var heldTicksMax: Int { 4 }
}
