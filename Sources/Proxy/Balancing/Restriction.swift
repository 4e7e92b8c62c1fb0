// Restriction: which requests an avoided server still gets, and which are taken away from it. Pure.

/// Why the status reports a server as avoided, in order of severity. Nodes exchange the raw values.
public enum Avoidance: UInt8, CaseIterable, Comparable, Sendable, BitwiseCopyable {
    /// The server's last probe has succeeded.
    case recovering = 1
    /// Only reported (`Slowness`), and never the cause of a restriction.
    case slow
    case errors
    case silent

    public static func < (left: Self, right: Self) -> Bool { left.rawValue < right.rawValue }
}

/// The result of a `ServerRating`, which all workers act on.
struct Restriction: BitwiseCopyable, Equatable {
    /// What a request accepts from its server.
    struct Demand {
        /// For a request that belongs to this server, by a cookie, a hash or the servers' order: the length of a silence
        /// that it still accepts.
        var pinnedForMs: UInt64?
        /// The request may be used to find out whether a failing server, or a silent one, has recovered.
        var mayProbeErrors = false
        var mayProbeSilence = false
        /// The other servers would serve the request no better than a failing one.
        var acceptsErrors = false
    }

    /// How long the probe of a silent server waits for a request that can move. On some sites, no URL ever recurs.
    private static var probeWaitMs: UInt64 { 10_000 }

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
        if let pinnedForMs = demand.pinnedForMs {
            let isFrozen = cause == .silent && ignoresLaterRequests && nowMs -| silentSinceMs >= pinnedForMs
            if !isFrozen { return true }
        }
        if cause == .errors, demand.acceptsErrors { return true }
        guard cause == .silent else { return demand.mayProbeErrors && nowMs >= probeAtMs }
        if demand.mayProbeSilence { return nowMs >= probeAtMs }
        return demand.mayProbeErrors && nowMs >= probeAtMs + Self.probeWaitMs
    }

    /// Whether the server is silent, and was so before it got this request. An earlier one may be what keeps it busy.
    func releases(sentMs: UInt64, nowMs: UInt64) -> Bool { cause(nowMs: nowMs) == .silent && sentMs > silentSinceMs }
}
