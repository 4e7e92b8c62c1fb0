// Balancer+Ratings: chooses among the servers that adaptive balancing doesn't avoid, by the backend's usual method.

extension Balancer {
    /// Tells which servers admit one request.
    struct RatingFilter {
        let ratings: Ratings
        let nowMs: UInt64
        var demand = Restriction.Demand()
        /// For a request other than GET and HEAD: the ratings by such requests alone.
        var writeRatings: Ratings?
        var admitsWriteProbes = true
        /// Set if all servers fail their health check: the length of the silence after which a server admits no requests.
        var lastResortSilenceMs: UInt64?

        func admitsLastResort(_ server: Int) -> Bool {
            lastResortSilenceMs.map { ratings.lastResort(server).admits(silenceMs: $0, nowMs: nowMs) } ?? true
        }

        func admits(_ server: Int) -> Bool { ratings.restriction(of: server).admits(demand, nowMs: nowMs) }

        func admitsWrite(_ server: Int) -> Bool {
            let write = Restriction.Demand(
                pinnedForMs: demand.pinnedForMs, mayProbeErrors: admitsWriteProbes, acceptsErrors: demand.acceptsErrors)
            return writeRatings?.restriction(of: server).admits(write, nowMs: nowMs) ?? true
        }
    }

    /// Whether the method ties a request with this key to one server.
    /// WHY `mutating`: for a method that only reads, the compiler copies the whole backend and retains its arrays.
    mutating func pins(key: UInt64) -> Bool { balance == .first || balance == .hash && key != 0 }

    /// Like `choose`, but uses a server that the filter rejects only if no other is left.
    /// - Parameter pinnedForMs: the length of a silence after which a server loses its pinned requests.
    mutating func choose(by rated: Closed, key: UInt64, preferred: Int32, pinnedForMs: UInt64, nowMs: UInt64) -> Int? {
        advance(to: nowMs)
        isFull = false
        var closed = rated
        closed.filter?.demand.pinnedForMs = pinnedForMs
        if preferred >= 0, keeps(preferred, closed, nowMs: nowMs) { return Int(preferred) }
        closed.isPinned = pins(key: key)
        if !closed.isPinned { closed.filter?.demand.pinnedForMs = nil }
        if let found = choose(key, closed) { return Int(candidates[found].slot) }
        // The queue is better than a failing server.
        isFull = closed.concurrency != nil && hasFull(closed)
        if isFull { return nil }
        closed.avoids = false
        closed.cohort = nil
        if let found = choose(key, closed) { return Int(candidates[found].slot) }
        return choose(
            nowMs: nowMs, tried: rated.tried, key: key, preferred: preferred, concurrency: rated.concurrency,
            shunned: rated.cohort)
    }

    /// Whether at least `count` active servers are eligible. No turn is used up.
    mutating func hasServers(_ count: Int, outside closed: Closed, nowMs: UInt64) -> Bool {
        advance(to: nowMs)
        var found = 0
        for index in candidates.indices where isInUse(index) && isOpen(index, closed) {
            found += 1
            if found == count { return true }
        }
        return false
    }
}
