// StickyWaits: notices that a backend's clients give up while they wait for their cookie's server. Pure.
//
// Such clients never reach half of `timeouts.queue`, so they would keep failing beside an idle server. One client counts
// once, because a browser cancels all requests of a page that its user leaves.

struct StickyWaits: BitwiseCopyable {
    private static var holdMs: UInt64 { 2_000 }

    /// Until this time, a request leaves its full server as soon as another has room.
    private(set) var futileUntilMs: UInt64 = 0
    /// The share of the last 16 waits that were in vain.
    private var vainShare: Float = 0
    private var clients = RecentClients()

    /// - Parameter isInVain: the client didn't get its server's response.
    mutating func noteWait(of client: UInt32, isInVain: Bool, nowMs: UInt64) {
        if isInVain, !clients.insert(client) { return }
        vainShare += ((isInVain ? 1 : 1e-6) - vainShare) / 16
        if isInVain, vainShare >= 0.4 { futileUntilMs = nowMs + Self.holdMs }
    }
}
