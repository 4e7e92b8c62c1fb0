// WaitingRequests: the exchanges that wait for a server, in one queue per backend, and which queues are to be served.
// The queues are doubly linked lists in one table, sorted by age, so any exchange can leave in constant time. Pure; owned
// by one worker.

/// All queues of a worker.
struct RequestQueues {
    /// The requests that wait for any server of their backend.
    var forAny = WaitingRequests()
    /// Those that wait for one server. This table has a queue per server, so its `backend` is a server's slot.
    var forOne = WaitingRequests()
    /// By backend slot: its requests in both tables.
    var totals: ContiguousArray<Int> = []

    @inline(__always) var hasRequests: Bool { forAny.count > 0 || forOne.count > 0 }
    @inline(__always) var isDue: Bool { forAny.dueCount > 0 || forOne.dueCount > 0 }

    mutating func addBackend() {
        forAny.addQueue()
        totals.append(0)
    }
}

struct WaitingRequests {
    private struct Entry: BitwiseCopyable {
        var next = ExchangeSlot.missing
        var previous = ExchangeSlot.missing
        var sinceUs: UInt64 = 0
    }

    private struct Queue: BitwiseCopyable {
        var first = ExchangeSlot.missing
        var last = ExchangeSlot.missing
        /// The latest exchange that was inserted before the end. When a whole queue moves here, the next one belongs near it.
        var moved = ExchangeSlot.missing
        var count = 0
        var isDue = false
        /// See `isHeldUp`.
        var holderSinceUs: UInt64 = 0
        var heldTicks = 0
    }

    /// By exchange slot. Grows to the highest slot that has ever waited.
    private var entries: ContiguousArray<Entry> = []
    /// By backend slot.
    private var queues: ContiguousArray<Queue> = []
    private var due = FIFO<Int32>()
    private var tickMs: UInt64 = 0
    /// The exchanges in all queues.
    private(set) var count = 0

    init() { due.reserveCapacity(ProxyLimits.backendsMax) }

    /// Adds the queue of the next backend slot.
    mutating func addQueue() { queues.append(Queue()) }

    // MARK: the queues

    /// Inserts the exchange behind all that have waited as long.
    mutating func insert(_ slot: ExchangeSlot, into backend: Int, sinceUs: UInt64) {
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

    private func firstNewer(than startUs: UInt64, in backend: Int) -> ExchangeSlot {
        guard sinceUs(queues[backend].last) > startUs else { return .missing }
        var slot = queues[backend].moved.isThere ? queues[backend].moved : queues[backend].first
        while sinceUs(previous(before: slot)) > startUs { slot = previous(before: slot) }
        while sinceUs(slot) <= startUs { slot = next(after: slot) }
        return slot
    }

    /// - Precondition: the exchange is in this backend's queue.
    mutating func remove(_ slot: ExchangeSlot, from backend: Int) {
        let next = entries[slot.index].next
        let previous = entries[slot.index].previous
        if previous.isThere { entries[previous.index].next = next } else { queues[backend].first = next }
        if next.isThere { entries[next.index].previous = previous } else { queues[backend].last = previous }
        if queues[backend].moved == slot { queues[backend].moved = .missing }
        queues[backend].count -= 1
        count -= 1
    }

    func count(of backend: Int) -> Int { queues[backend].count }

    func oldest(of backend: Int) -> ExchangeSlot { queues[backend].first }

    func newest(of backend: Int) -> ExchangeSlot { queues[backend].last }

    func end(of backend: Int, newest: Bool) -> ExchangeSlot { newest ? queues[backend].last : queues[backend].first }

    /// When the oldest and the newest exchange began to wait; 0 for an empty queue.
    func ages(in backend: Int) -> (oldestUs: UInt64, newestUs: UInt64) {
        (sinceUs(queues[backend].first), sinceUs(queues[backend].last))
    }

    func next(after slot: ExchangeSlot) -> ExchangeSlot { entries[slot.index].next }

    func previous(before slot: ExchangeSlot) -> ExchangeSlot { entries[slot.index].previous }

    /// When an exchange began to wait; 0 for a missing one.
    func sinceUs(_ slot: ExchangeSlot) -> UInt64 { slot.isThere ? entries[slot.index].sinceUs : 0 }

    // MARK: serving

    /// The number of queues that must be served at the end of this turn.
    var dueCount: Int { due.count }

    mutating func markDue(_ backend: Int) {
        guard !queues[backend].isDue else { return }
        queues[backend].isDue = true
        due.append(Int32(backend))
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

    /// Returns true once in each interval.
    mutating func takeTick(nowMs: UInt64, intervalMs: Int) -> Bool {
        guard nowMs >= tickMs else { return false }
        tickMs = nowMs + UInt64(intervalMs)
        return true
    }
}
