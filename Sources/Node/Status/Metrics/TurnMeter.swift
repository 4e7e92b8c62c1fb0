// TurnMeter: measures the longest iterations (turns) of the control loop, which delay heartbeats. Pure. Control thread.
//
// A turn is long because it computes, or because the machine stalls. The thread's CPU time distinguishes the two.
// Reading it costs a system call, so it is read only after a long turn and once a second; short turns count as all CPU
// time.

import Glibc
package import Gossip

package struct TurnMeter: Sendable {
    package init() {}

    /// Times are in nanoseconds.
    package struct Turn: Sendable, Equatable {
        /// Elapsed time from the turn's first event until the thread waits again.
        package var span: UInt64 = 0
        /// The CPU time within `span`.
        package var computed: UInt64 = 0
    }

    /// A maximum is reported for one to two windows.
    static let window: UInt64 = 60_000_000_000
    static let longSpan: UInt64 = 5_000_000
    private static let readingInterval: UInt64 = 1_000_000_000

    private var begunAt: UInt64?
    private var windowBegunAt: UInt64 = 0
    private var present = Turn()
    private var before = Turn()
    /// The last reading of the CPU time, and the total of the short turns since.
    private var reading: (at: UInt64, processor: UInt64, since: UInt64)?

    /// Starts a turn, unless one is in progress.
    package mutating func begin(at now: Instant) { if begunAt == nil { begunAt = now.nanoseconds } }

    /// Ends the turn, when the thread has nothing left to do. The first one is not counted: it sets the node up, and
    /// no peer waits for a heartbeat yet.
    /// - Parameter processorTime: reads this thread's total CPU time.
    /// - Returns: the turn, if it was a long one.
    package mutating func end(at now: Instant, processorTime: () -> UInt64 = Self.processorTime) -> Turn? {
        guard let begunAt else { return nil }
        self.begunAt = nil
        let now = now.nanoseconds
        guard let last = reading else {
            reading = (now, processorTime(), 0)
            tick(now)
            return nil
        }
        var turn = Turn(span: now - min(now, begunAt))
        turn.computed = turn.span
        let isLong = turn.span >= Self.longSpan
        if isLong || now >= last.at + Self.readingInterval {
            let processor = processorTime()
            if isLong {
                let computed = processor - min(processor, last.processor + last.since)
                turn.computed = min(turn.span, computed)
            }
            reading = (now, processor, 0)
        } else {
            reading?.since += turn.span
        }
        tick(now)
        present = Self.longer(present, turn)
        return isLong ? turn : nil
    }

    /// The longest elapsed time and the longest CPU time in the last one to two minutes.
    package var longest: Turn { Self.longer(present, before) }

    private mutating func tick(_ now: UInt64) {
        let age = now - min(now, windowBegunAt)
        guard age >= Self.window else { return }
        before = age >= 2 * Self.window ? Turn() : present
        present = Turn()
        windowBegunAt = now
    }

    private static func longer(_ left: Turn, _ right: Turn) -> Turn {
        Turn(span: max(left.span, right.span), computed: max(left.computed, right.computed))
    }

    /// The calling thread's CPU time in nanoseconds.
    static func processorTime() -> UInt64 {
        var time = timespec()
        clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
        return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
    }
}
