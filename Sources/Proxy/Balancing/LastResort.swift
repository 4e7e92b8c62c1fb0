// LastResort: decides whether a server that fails its health check gets a request while its backend fails open. Pure.
//
// It does while it responds. Otherwise it gets single requests, ever more rarely, and the other clients get 503 at once.

struct LastResort: BitwiseCopyable {
    /// A connection attempt that fails later has met a timeout, or a machine that is gone.
    static var promptUs: UInt64 { 500_000 }
    private static var pauseMsMax: UInt64 { 10_000 }

    /// When the server got its first request since its last response, and its latest; 0 if it owes no response.
    var firstSentMs: UInt64 = 0
    var lastSentMs: UInt64 = 0

    /// - Parameter silenceMs: the backend's `timeouts.server`. A server that is silent for less may only be busy.
    func admits(silenceMs: UInt64, nowMs: UInt64) -> Bool {
        guard firstSentMs != 0, nowMs >= firstSentMs + silenceMs else { return true }
        let pauseMs = min(lastSentMs - min(firstSentMs, lastSentMs), Self.pauseMsMax)
        return nowMs >= lastSentMs + pauseMs
    }
}
