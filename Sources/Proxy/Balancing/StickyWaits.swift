// StickyWaits: notices that clients keep giving up while they wait for their cookie's server. Pure.
//
// Such clients never reach half of `timeouts.queue`, so they would keep failing beside an idle server. A short blockage
// moves nobody, and neither does a browser that cancels all requests of a page.

struct StickyWaits: BitwiseCopyable {
    /// A client that leaves after a shorter wait has changed its mind, as a search field does with each key.
    static var patienceMinMs: UInt64 { 500 }
    /// How long clients must keep giving up, and how long that evidence then holds.
    private static var lastingMs: UInt64 { 2_000 }
    /// The pause that ends a series of waits in vain. It is shorter if a wait has succeeded meanwhile.
    private var pauseMs: UInt64 { wasLastInVain ? 10_000 : 1_000 }

    /// Until this time, a request leaves the full server as soon as another has room.
    private(set) var futileUntilMs: UInt64 = 0
    /// The share of the last 16 waits that were in vain.
    private var vainShare: Float = 0
    private var firstVainMs: UInt64 = 0
    private var lastVainMs: UInt64 = 0
    private var wasLastInVain = false

    /// - Parameter isInVain: the client didn't get the server's response.
    mutating func noteWait(isInVain: Bool, nowMs: UInt64) {
        defer { wasLastInVain = isInVain }
        vainShare += ((isInVain ? 1 : 1e-6) - vainShare) / 16
        guard isInVain else { return }
        if nowMs >= lastVainMs + pauseMs { firstVainMs = nowMs }
        lastVainMs = nowMs
        if vainShare >= 0.4, nowMs >= firstVainMs + Self.lastingMs { futileUntilMs = nowMs + Self.lastingMs }
    }
}
