// WaitTable: exchanges that wait for a server below its connection limit, in order of arrival. Each backend has a
// doubly linked list in one shared table, so any exchange can be removed in constant time. Pure; owned by one worker.

/// A backend's waiting exchanges.
struct WaitQueue: BitwiseCopyable {
    /// Exchange slots; -1 if the queue is empty.
    fileprivate(set) var first: Int32 = -1
    fileprivate(set) var last: Int32 = -1
    fileprivate(set) var count = 0
}

struct WaitTable {
    private struct Entry: BitwiseCopyable {
        var next: Int32 = -1
        var previous: Int32 = -1
        var sinceUs: UInt64 = 0
    }

    /// Indexed by exchange slot. Grows to the highest slot that has ever waited.
    private var entries: ContiguousArray<Entry> = []
    /// Exchanges that wait, in all queues.
    private(set) var count = 0

    mutating func append(_ slot: Int, to queue: inout WaitQueue, nowUs: UInt64) {
        while entries.count <= slot { entries.append(Entry()) }
        entries[slot] = Entry(previous: queue.last, sinceUs: nowUs)
        if queue.last >= 0 { entries[Int(queue.last)].next = Int32(slot) } else { queue.first = Int32(slot) }
        queue.last = Int32(slot)
        queue.count += 1
        count += 1
    }

    /// - Precondition: the exchange is in this queue.
    mutating func remove(_ slot: Int, from queue: inout WaitQueue) {
        let entry = entries[slot]
        if entry.previous >= 0 { entries[Int(entry.previous)].next = entry.next } else { queue.first = entry.next }
        if entry.next >= 0 { entries[Int(entry.next)].previous = entry.previous } else { queue.last = entry.previous }
        queue.count -= 1
        count -= 1
    }

    /// The exchange that follows `slot` in its queue; -1 for the last.
    func next(after slot: Int) -> Int { Int(entries[slot].next) }

    /// The exchange before `slot` in its queue; -1 for the first.
    func previous(before slot: Int) -> Int { Int(entries[slot].previous) }

    /// The time at which the queue's last exchange was enqueued, in microseconds; 0 if the queue is empty.
    func newest(_ queue: WaitQueue) -> UInt64 { queue.last < 0 ? 0 : entries[Int(queue.last)].sinceUs }

    /// The time at which a waiting exchange was enqueued, in microseconds.
    func since(slot: Int) -> UInt64 { entries[slot].sinceUs }

    /// The time at which the queue's first exchange was enqueued, in microseconds; 0 if the queue is empty.
    func since(_ queue: WaitQueue) -> UInt64 { queue.first < 0 ? 0 : entries[Int(queue.first)].sinceUs }
}
