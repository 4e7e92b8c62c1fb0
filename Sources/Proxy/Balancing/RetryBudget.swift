// RetryBudget: limits retries to a share of the requests, to prevent a retry storm on failing servers. Pure.
//
// A token bucket in hundredths of a retry. By default each request adds a fifth of a retry and each second adds three;
// each retry removes one. The capacity covers all requests in flight on a server that dies under full load. The bucket
// starts with ten seconds' worth.

struct RetryBudget: BitwiseCopyable {
    private static let most = 100_000

    /// In hundredths of a retry.
    private var perRequest: Int
    private var perSecond: Int
    private var hundredths: Int
    private var paidUntilMs: UInt64

    init(_ settings: RetrySettings = RetrySettings(), nowMs: UInt64) {
        perRequest = settings.budgetPercent
        perSecond = 100 * settings.perSecondMin
        hundredths = 10 * perSecond
        paidUntilMs = nowMs
    }

    /// Applies new settings, and keeps the current balance.
    mutating func adopt(_ settings: RetrySettings) {
        perRequest = settings.budgetPercent
        perSecond = 100 * settings.perSecondMin
    }

    @inline(__always) mutating func request() { hundredths = min(hundredths + perRequest, Self.most) }

    /// Spends one retry; false if the budget is exhausted.
    mutating func spend(nowMs: UInt64) -> Bool {
        guard allowsRetry(nowMs: nowMs) else { return false }
        hundredths -= 100
        return true
    }

    /// - Parameter keepingReserve: leave five seconds' worth for requests that have no response at all.
    mutating func allowsRetry(nowMs: UInt64, keepingReserve: Bool = false) -> Bool {
        let elapsed = Int(min(nowMs - min(paidUntilMs, nowMs), 60_000))
        hundredths = min(hundredths + elapsed * perSecond / 1_000, Self.most)
        // Frequent calls must not round the income down to nothing.
        if elapsed * perSecond >= 1_000 { paidUntilMs = nowMs }
        return hundredths >= 100 + (keepingReserve ? 5 * perSecond : 0)
    }
}

/// Whether retrying error responses helps. It doesn't if a URL fails on every server, and would only add load.
struct RetryYield: BitwiseCopyable {
    private static var futileMax: Int { 4 }
    /// The time between retries while they don't help.
    private static var pauseMs: UInt64 { 5_000 }

    /// Grows with each retry that fails too, and is halved by one that succeeds.
    var futile = 0
    var triedMs: UInt64 = 0

    func isWorthTrying(nowMs: UInt64) -> Bool { futile < Self.futileMax || nowMs >= triedMs + Self.pauseMs }

    mutating func begin(nowMs: UInt64) { triedMs = nowMs }

    mutating func end(hasHelped: Bool) { futile = hasHelped ? futile / 2 : min(futile + 1, Self.futileMax) }
}
