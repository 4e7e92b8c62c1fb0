// Adaptive: the evidence and the verdicts of adaptive balancing, on which the dispatchers act. See ADAPTIVE.md.

/// Owns the state that all workers of a node share.
final class AdaptiveTables: Sendable {
    private let ratings = RatingTable()
    private let writeRatings = RatingTable()
    private let paces = PaceTable()

    /// The handle that threads use; valid while the tables live.
    var handle: Adaptive { Adaptive(ratings: ratings.ratings, writeRatings: writeRatings.ratings, paces: paces.paces) }
}

/// A handle to `AdaptiveTables`, without reference counting. Servers and backends are named by slot. Thread-safe.
struct Adaptive {
    /// A response that takes longer may have done work, which must not be repeated.
    static var quickMs: UInt64 { 500 }

    let ratings: Ratings
    /// By the errors of requests other than GET and HEAD alone. Good reads would hide a server with a full disk.
    let writeRatings: Ratings
    let paces: Paces

    /// False if no server of the backend is avoided.
    @inline(__always) func mayRestrict(_ backend: Int, nowMs: UInt64) -> Bool {
        ratings.mayRestrict(backend, nowMs: nowMs) || writeRatings.mayRestrict(backend, nowMs: nowMs)
    }

    /// Whether the latest good response for a GET or HEAD request's URL was quick. A URL that has never been answered may
    /// work only once, as a login link does.
    func isQuick(_ url: UInt64?) -> Bool { url.map { paces.isQuick(url: $0) } ?? false }

    func isAvoided(_ server: Int, nowMs: UInt64) -> Bool { ratings.restriction(of: server).cause(nowMs: nowMs) != nil }

    func reportedAvoidance(of server: Int, nowMs: UInt64) -> Avoidance? {
        let verdicts = [ratings, writeRatings].compactMap { $0.restriction(of: server).reported(nowMs: nowMs) }
        return (verdicts + (paces.isSlow(server, nowMs: nowMs) ? [.slow] : [])).max()
    }

    /// Forgets a removed backend, which no worker may use any more.
    func reset(backend: Int) {
        ratings.reset(backend: backend)
        writeRatings.reset(backend: backend)
    }

    func resetRatings(of server: Int) {
        ratings.reset(server: server)
        writeRatings.reset(server: server)
    }
}
