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
        let elapsed = Int(min(nowMs - min(paidUntilMs, nowMs), 60_000))
        hundredths = min(hundredths + elapsed * perSecond / 1_000, Self.most)
        paidUntilMs = nowMs
        guard hundredths >= 100 else { return false }
        hundredths -= 100
        return true
    }
}
