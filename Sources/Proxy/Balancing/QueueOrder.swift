// QueueOrder: decides whether a backend's queues serve their newest request first. Pure.
//
// Under overload, the oldest request in the queue is the next to be given up, and servers work for clients who have
// left. A long queue alone is no reason: if its clients wait, the reversed order would only make the oldest time out.

struct QueueOrder: BitwiseCopyable {
    /// A client that leaves after a shorter wait for its cookie's server has changed its mind, as a search field does
    /// with each key. That is no sign of overload.
    static var stickyWaitMinMs: UInt64 { 500 }
    /// The order returns to normal when no request has left the queue unserved for this long.
    private static var holdMs: UInt64 { 2_000 }

    private(set) var reversedUntilMs: UInt64 = 0
    /// The share of the last 32 responses to queued requests that found the client gone.
    private var vainShare: Float = 0

    mutating func noteResponse(isInVain: Bool, nowMs: UInt64) {
        vainShare += ((isInVain ? 1 : 1e-6) - vainShare) / 32
        if isInVain, vainShare >= 0.4 { reversedUntilMs = nowMs + Self.holdMs }
    }

    /// Notes a request that has timed out in the queue, or whose client has left it.
    mutating func noteUnserved(nowMs: UInt64) {
        if nowMs < reversedUntilMs { reversedUntilMs = nowMs + Self.holdMs }
    }
}
