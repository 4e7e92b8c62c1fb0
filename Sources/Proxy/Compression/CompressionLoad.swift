// CompressionLoad: decides when a worker is too short of CPU time to compress another response. Pure.
//
// The signs are amounts of work and not durations, so a machine that stalls for a moment changes nothing.

struct CompressionLoad: BitwiseCopyable {
    /// The content compressed in one turn of the event loop at which all other clients wait for tens of milliseconds.
    static let turnBytesMax = 8 << 20
    /// The consecutive turns with a full batch of events that show a backlog.
    static let fullTurnsMax = 4
    /// The share of time that workers may sleep because of a CPU quota, in percent.
    static let restPercentMax = 25

    private var turnBytes = 0
    private var lastTurnBytes = 0
    private var fullTurns = 0
    private var isThrottled = false
    private var restedNs = 0
    private var restedAtMs: UInt64 = 0

    var isShortOfCPU: Bool {
        max(turnBytes, lastTurnBytes) >= Self.turnBytesMax || fullTurns >= Self.fullTurnsMax || isThrottled
    }

    /// - Parameter isFull: the reactor returned as many events as it can.
    @inline(__always) mutating func beginTurn(isFull: Bool) {
        (lastTurnBytes, turnBytes) = (turnBytes, 0)
        fullTurns = isFull ? fullTurns &+ 1 : 0
    }

    mutating func compressed(_ count: Int) { turnBytes += count }

    /// Judges the time since the last call.
    /// - Parameter totalNs: `ProcessorShare.restedNanoseconds`.
    mutating func recordIdleTime(totalNs: Int, nowMs: UInt64) {
        isThrottled = (totalNs - restedNs) / 1_000_000 * 100 > Int(nowMs &- restedAtMs) * Self.restPercentMax
        (restedNs, restedAtMs) = (totalNs, nowMs)
    }
}
