// Adaptive: the decisions of adaptive balancing about requests: which server gets one, and when it moves to another.
// Adaptive+Attempts gathers the evidence, and ADAPTIVE.md explains the rules.
//
// It has no clock and no socket, so workers and the simulation of sites run the same code.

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
    /// A request that needs a server. Most properties are arguments of `Balancer.choose`.
    struct Request {
        let backend: Int
        var tried = TriedServers()
        var key: UInt64 = 0
        var preferred: Int32 = -1
        var concurrency: ConcurrencyLimits?
        var shunned: Cohort?
        /// As in `AttemptWatch`.
        var url: UInt64?
        /// The backend allows retries.
        var mayRetry = true
        var serverTimeoutMs: UInt64
        /// All servers fail their health check.
        var failsOpen = false
    }

    /// A response that takes longer may have done work, which must not be repeated.
    static var quickMs: UInt64 { 500 }

    let ratings: Ratings
    /// By the errors of requests other than GET and HEAD alone. Good reads would hide a server with a full disk.
    let writeRatings: Ratings
    let paces: Paces

    // MARK: choosing

    /// False if `choose` would do the same as `Balancer.choose`, unless the backend fails open.
    @inline(__always) func mayIntervene(_ backend: Int, nowMs: UInt64) -> Bool {
        paces.hasLagging(backend: backend) || mayRestrict(backend, nowMs: nowMs)
    }

    @inline(__always) private func mayRestrict(_ backend: Int, nowMs: UInt64) -> Bool {
        ratings.mayRestrict(backend, nowMs: nowMs) || writeRatings.mayRestrict(backend, nowMs: nowMs)
    }

    func choose(for request: Request, _ balancer: inout Balancer, nowMs: UInt64) -> Int? {
        let chosen =
            request.failsOpen || mayRestrict(request.backend, nowMs: nowMs)
            ? chooseByRating(request, &balancer, nowMs: nowMs)
            : balancer.choose(
                nowMs: nowMs, tried: request.tried, key: request.key, preferred: request.preferred,
                concurrency: request.concurrency, shunned: request.shunned)
        guard let chosen else { return nil }
        let isPinned = chosen == request.preferred || balancer.pins(key: request.key)
        if isPinned { return chosen }
        var filter = filter(for: request, nowMs: nowMs)
        filter.admitsWriteProbes = false
        let closed = Balancer.Closed(
            tried: request.tried, avoids: true, concurrency: request.concurrency, cohort: request.shunned,
            filter: filter)
        return balancer.taker(ofTurn: chosen, closed: closed, paces, nowMs: nowMs) ?? chosen
    }

    /// Whether a backend that fails open has a server for the request.
    func hasLastResort(for request: Request, _ balancer: inout Balancer, nowMs: UInt64) -> Bool {
        var filter = filter(for: request, nowMs: nowMs)
        filter.demand.pinnedForMs = .max
        let closed = Balancer.Closed(tried: request.tried, avoids: true, filter: filter)
        return balancer.hasServers(1, outside: closed, nowMs: nowMs)
    }

    private func chooseByRating(_ request: Request, _ balancer: inout Balancer, nowMs: UInt64) -> Int? {
        let backend = request.backend
        let isRepeatable = request.url != nil && request.mayRetry
        if isRepeatable { ratings.noteRepeatable(backend, nowMs: nowMs) }
        var filter = filter(for: request, nowMs: nowMs)
        if request.tried.isEmpty {
            let hasBetterProbes = ratings.getsRepeatable(backend, nowMs: nowMs)
            filter.demand.mayProbeErrors = isRepeatable || !hasBetterProbes
            filter.demand.mayProbeSilence = isRepeatable && isQuick(request.url) || !hasBetterProbes
            filter.demand.acceptsErrors = balancer.needsFailingServers(
                ratings, paces, isRepeatable: isRepeatable, nowMs: nowMs)
        }
        let chosen = balancer.choose(
            by: filter, tried: request.tried, key: request.key, preferred: request.preferred,
            pinnedForMs: request.serverTimeoutMs, concurrency: request.concurrency, shunned: request.shunned)
        guard let chosen else { return nil }
        ratings.claimProbe(server: chosen, backend: backend, isRepeatable: isRepeatable, nowMs: nowMs)
        filter.writeRatings?.claimProbe(server: chosen, backend: backend, isRepeatable: false, nowMs: nowMs)
        return chosen
    }

    private func filter(for request: Request, nowMs: UInt64) -> Balancer.RatingFilter {
        Balancer.RatingFilter(
            ratings: ratings, nowMs: nowMs, writeRatings: request.url == nil ? writeRatings : nil,
            lastResortSilenceMs: request.failsOpen ? request.serverTimeoutMs : nil)
    }

    /// Whether the latest good response for a GET or HEAD request's URL was quick. A URL that has never been answered may
    /// work only once, as a login link does.
    func isQuick(_ url: UInt64?) -> Bool { url.map { paces.isQuick(url: $0) } ?? false }

    // MARK: moving

    /// Whether an unpinned request should get another attempt instead of this 5xx response.
    /// - Parameter asksForPause: the response has `Retry-After`. The server sheds load, which a retry would defeat.
    func retriesError(of watch: AttemptWatch, asksForPause: Bool, backend: Int, nowMs: UInt64) -> Bool {
        guard watch.url != nil else { return false }
        let wasQuick = nowMs < watch.sentMs + Self.quickMs
        if isAvoided(Int(watch.server), nowMs: nowMs) { return wasQuick || isQuick(watch.url) }
        return wasQuick && !asksForPause && ratings.retryYield(of: backend).isWorthTrying(nowMs: nowMs)
    }

    /// Whether an unpinned request that has stalled should leave its server.
    func leavesSilentServer(_ watch: AttemptWatch, nowMs: UInt64) -> Bool {
        isQuick(watch.url) && ratings.restriction(of: Int(watch.server)).releases(sentMs: watch.sentMs, nowMs: nowMs)
    }

    /// Whether at least `count` servers are neither in `tried` nor avoided.
    /// - Parameter concurrency: if given, the servers must be able to take a request at once.
    func hasWorkingServers(
        _ count: Int, besides tried: TriedServers, within concurrency: ConcurrencyLimits? = nil,
        _ balancer: inout Balancer, nowMs: UInt64
    ) -> Bool {
        let filter = Balancer.RatingFilter(ratings: ratings, nowMs: nowMs)
        let closed = Balancer.Closed(tried: tried, avoids: concurrency != nil, concurrency: concurrency, filter: filter)
        return balancer.hasServers(count, outside: closed, nowMs: nowMs)
    }

    // MARK: the status

    func isAvoided(_ server: Int, nowMs: UInt64) -> Bool { ratings.restriction(of: server).cause(nowMs: nowMs) != nil }

    func reportedAvoidance(of server: Int, nowMs: UInt64) -> Avoidance? {
        let verdicts = [ratings, writeRatings].compactMap { $0.restriction(of: server).reported(nowMs: nowMs) }
        return (verdicts + (paces.isSlow(server, nowMs: nowMs) ? [.slow] : [])).max()
    }

    // MARK: the servers' lives

    /// Notes a server that gets requests again. It was down or drained, so it has probably restarted.
    func noteReturn(of server: Int, nowMs: UInt64) {
        resetRatings(of: server)
        paces.noteRestart(server, nowMs: nowMs)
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
