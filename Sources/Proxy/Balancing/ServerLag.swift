// ServerLag: decides from the requests that pile up on a server whether it loses its turn. Pure. ADAPTIVE.md explains
// the rule.

/// A server's lagging requests now, and what they are compared with.
struct ServerLag {
    /// A request lags between these ages, until its response ends. An older one is a long poll or a download.
    static var fromMs: UInt64 { 100 }
    static var untilMs: UInt64 { 5_000 }
    /// How long a restarted server is watched more strictly.
    static var coldMs: UInt64 { 15_000 }

    var count: Float
    var usual: Float
    /// The recent share of its responses that are redirects or errors.
    var oddShare: Float
    var lostTurnMs: UInt64
    var coldUntilMs: UInt64

    /// Whether the server loses its turn.
    /// - Parameter expected: the count that a peer of the same weight has on average.
    func exceeds(_ expected: Float, nowMs: UInt64) -> Bool {
        let isSuspected = nowMs < lostTurnMs + 1_000 || nowMs < coldUntilMs
        return count > 2 * max(expected, usual) + (isSuspected ? 0 : 3)
    }

    /// Whether `other` may take this server's turns. A server that redirects or refuses everything is fast, too.
    func hasPeer(in other: ServerLag) -> Bool { other.oddShare <= oddShare + 0.05 }

    /// The end of the time that says nothing about the server's usual count.
    var unusualUntilMs: UInt64 { max(lostTurnMs == 0 ? 0 : lostTurnMs + 10_000, coldUntilMs) }
}

/// A server's average number of lagging requests over the last minute.
struct UsualLag: BitwiseCopyable {
    private static var windowMs: Float { 60_000 }

    private(set) var count: Float = 0
    /// The time that the average covers. It starts with two idle seconds, so that a new leader finds a slow server.
    private var coveredMs: Float = 2_000
    private var sampledMs: UInt64

    init(nowMs: UInt64) { sampledMs = nowMs }

    /// Adds the time since the last call, during which the server had `current` lagging requests.
    mutating func advance(to nowMs: UInt64, current: Float, skippingUntil skippedMs: UInt64) {
        let elapsedMs = Float(nowMs - min(max(sampledMs, skippedMs), nowMs))
        count = (coveredMs * count + elapsedMs * current) / (coveredMs + elapsedMs)
        coveredMs = min(coveredMs + elapsedMs, Self.windowMs)
        sampledMs = max(sampledMs, nowMs)
    }
}
