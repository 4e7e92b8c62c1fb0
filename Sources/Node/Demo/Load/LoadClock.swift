// LoadClock: the load client's timing, which keeps a client that lacks CPU time from blaming the server. Pure.
//
// Timeouts count only the time in which the client ran, because a stalled client can neither send nor read. After a stall,
// the client catches up at twice its rate: all overdue requests at once would overload the server and the client itself.

struct LoadClock {
    /// While requests are open, the client reads the clock at least this often.
    static let pollNs: UInt64 = 10_000_000
    /// Any longer time between two readings is a stall.
    private static let gapNsMax: UInt64 = 25_000_000

    private let begin: UInt64
    private let intervalNs: Double
    private var lastReading: UInt64
    private var runningNs: UInt64 = 0
    private var earliestStart: UInt64
    /// How many requests have started.
    private(set) var started = 0

    init(begin: UInt64, intervalNs: Double) {
        self.begin = begin
        self.intervalNs = intervalNs
        lastReading = begin
        earliestStart = begin
    }

    /// When the next request would start if the client had never stalled.
    var scheduledStart: UInt64 { begin + UInt64(Double(started) * intervalNs) }

    var nextStart: UInt64 { max(scheduledStart, earliestStart) }

    /// The time that counts for timeouts.
    mutating func runningTime(now: UInt64) -> UInt64 {
        runningNs += min(now - lastReading, Self.gapNsMax)
        lastReading = now
        return runningNs
    }

    mutating func countStart(now: UInt64) {
        started += 1
        earliestStart = max(earliestStart, now - min(now, Self.gapNsMax)) + UInt64(intervalNs / 2)
    }
}
