// Restriction: which requests an avoided server still gets, and which are taken away from it. Pure.

/// Why adaptive balancing avoids a server, in order of severity. Nodes exchange the raw values.
public enum Avoidance: UInt8, CaseIterable, Comparable, Sendable, BitwiseCopyable {
    /// The server's last probe has succeeded.
    case recovering = 1
    case slow
    case errors
    case silent

    public static func < (left: Self, right: Self) -> Bool { left.rawValue < right.rawValue }
}

/// The result of a `ServerRating`, which all workers act on.
struct Restriction: BitwiseCopyable, Equatable {
    /// What a request accepts from its server.
    struct Demand {
        /// The request belongs to this server: by a cookie, a hash, the servers' order or an authenticated connection.
        var isPinned = false
        /// The request may be used to find out whether the server has recovered.
        var mayProbe = false
        var acceptsSlow = false
    }

    /// A silence shorter than this may be one slow request on a server with a single thread.
    private static var longSilenceMs: UInt64 { 4_000 }

    var cause: Avoidance?
    var untilMs: UInt64 = 0
    /// When the next probe is due; 0 on probation, when every request that may probe is admitted.
    var probeAtMs: UInt64 = 0
    var silentSinceMs: UInt64 = 0
    /// Requests that were sent well after the silence began are unanswered too, so one client's burst isn't the cause.
    var ignoresLaterRequests = false
    /// The status shows the avoidance. It omits a server that has recovered at the first try.
    var isReported = false

    var isOnProbation: Bool { probeAtMs == 0 }

    mutating func beginProbation() { probeAtMs = 0 }

    func cause(nowMs: UInt64) -> Avoidance? { nowMs < untilMs ? cause : nil }

    /// What the status shows.
    func reported(nowMs: UInt64) -> Avoidance? {
        guard isReported, let cause = cause(nowMs: nowMs) else { return nil }
        return isOnProbation ? .recovering : cause
    }

    func admits(_ demand: Demand, nowMs: UInt64) -> Bool {
        guard let cause = cause(nowMs: nowMs) else { return true }
        if demand.isPinned, !releasesPinned(nowMs: nowMs) { return true }
        if demand.acceptsSlow, cause == .slow { return true }
        return demand.mayProbe && nowMs >= probeAtMs
    }

    /// Whether a stalled request should go to another server.
    func releases(sentMs: UInt64, isPinned: Bool, nowMs: UInt64) -> Bool {
        guard cause(nowMs: nowMs) == .silent else { return false }
        if isPinned { return releasesPinned(nowMs: nowMs) }
        return !mayBeCausedByRequest(sentMs: sentMs) || nowMs >= silentSinceMs + Self.longSilenceMs
    }

    /// Whether the request may be what keeps the server silent. It would then block the next server too.
    func mayBeCausedByRequest(sentMs: UInt64) -> Bool { sentMs <= silentSinceMs }

    private func releasesPinned(nowMs: UInt64) -> Bool {
        cause == .silent && ignoresLaterRequests && nowMs >= silentSinceMs + Self.longSilenceMs
    }
}
