// SeenTime: the time up to which a worker has handled all events. Pure.
//
// A worker can stall: it is descheduled, its process is stopped, or its VM is migrated. When it resumes, the clock is
// past the deadlines of clients and servers that met them, because their bytes are waiting in the kernel. The wait from
// which it returns may report none of these events (it was interrupted, or ended just before they arrived) or only
// some. So a deadline expires only after all sockets have been polled at a later time. This costs one extra poll.

struct SeenTime: BitwiseCopyable {
    /// All events up to this time have been read from the reactor. In milliseconds.
    private(set) var ms: UInt64
    /// During a series of waits that each return a full batch: the start of the first wait, and the events so far.
    private var sinceMs: UInt64 = 0
    private var eventCount = 0

    init(nowMs: UInt64) { ms = nowMs }

    /// Records that a wait returned `count` events and that they have been handled.
    /// - Parameters:
    ///   - askedMs: a time before the wait.
    ///   - isAll: no events were left for the next wait.
    ///   - most: the number of registered descriptors. The kernel reports ready descriptors round-robin, so this many
    ///     events include all that were ready before the first wait.
    @inline(__always) mutating func took(_ count: Int, askedMs: UInt64, isAll: Bool, most: Int) {
        if isAll {
            ms = askedMs
            eventCount = 0
            return
        }
        if eventCount == 0 { sinceMs = askedMs }
        eventCount += count
        guard eventCount >= most else { return }
        ms = sinceMs
        eventCount = 0
    }
}
