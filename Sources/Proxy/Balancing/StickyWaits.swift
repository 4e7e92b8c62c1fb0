// StickyWaits: notices that clients give up while they wait for their cookie's server. Pure.
//
// Such clients never reach half of `timeouts.queue`, so they would keep failing beside an idle server.

struct StickyWaits: BitwiseCopyable {
    /// A client that leaves after a shorter wait has changed its mind, as a search field does with each key.
    private static var patienceMinMs: UInt64 { 500 }
    /// Requests that end within this time count once, because a browser cancels all requests of a page together.
    private static var togetherMs: UInt64 { 100 }
    private static var holdMs: UInt64 { 2_000 }

    /// Until this time, a request leaves the full server as soon as another has room.
    private(set) var futileUntilMs: UInt64 = 0
    /// The share of the last 16 waits that were in vain.
    private var vainShare: Float = 0
    private var lastVainMs: UInt64 = 0

    /// - Parameter isInVain: the client didn't get the server's response.
    mutating func noteWait(ofMs waitMs: UInt64, isInVain: Bool, nowMs: UInt64) {
        if isInVain {
            guard waitMs >= Self.patienceMinMs, nowMs >= lastVainMs + Self.togetherMs else { return }
            lastVainMs = nowMs
        }
        vainShare += ((isInVain ? 1 : 1e-6) - vainShare) / 16
        if isInVain, vainShare >= 0.4 { futileUntilMs = nowMs + Self.holdMs }
    }
}
