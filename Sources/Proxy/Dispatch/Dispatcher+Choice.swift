// Dispatcher+Choice: chooses a request's server, or its queue. `choose` has the rules in the order in which they apply.

extension Dispatcher {
    typealias Closed = Balancer.Closed

    enum Choice {
        /// The request now has its permit.
        case server(Int)
        /// The request waits in the backend's queue.
        case mustWait
        /// The request can't use every server, and waits for this full one.
        case awaits(Int)
        case none
    }

    @inline(__always) mutating func choose(_ slot: RequestSlot) -> Choice {
        let backend = requests[slot].backend
        let limits = backends[backend].isLimited ? permits(for: slot) : nil
        if limits != nil, nowMs < backends[backend].reconnectAtMs { return .mustWait }
        if backends[backend].failsOpen, let choice = choiceWithoutLastResort(slot, backend) { return choice }
        requests[slot].isInBurst = false
        if let limits, let choice = choiceByCookie(slot, backend, limits) { return choice }
        while true {
            if let chosen = askBalancer(slot, backend, limits: limits) {
                // Another worker may have filled the server in the meantime.
                if acquirePermit(slot, chosen) { return .server(chosen) }
            } else if backends[backend].balancer.isFull {
                let tried = requests[slot].attempts.tried
                guard !tried.isEmpty, mayAwaitOneServer(slot) else { return .mustWait }
                let closed = Closed(tried: tried, avoids: true, concurrency: limits)
                return backends[backend].balancer.firstFull(closed).map { .awaits($0) } ?? .mustWait
            } else if backends[backend].isSingle, backends[backend].balancer.candidates.isEmpty {
                return .mustWait
            } else {
                switch nextRound(slot) {
                case .again: continue
                case .later: return .mustWait
                case .over: return lastChoice(slot, backend)
                }
            }
        }
    }

    /// New requests don't overtake queued ones. Retries do, because they have already waited.
    @inline(__always) mutating func queuesBehindOthers(_ slot: RequestSlot) -> Bool {
        let backend = requests[slot].backend
        return backends[backend].isLimited && requests[slot].attempts.tried.isEmpty
            && concurrency.isAwaited(.backend(backend))
    }

    /// Whether the request may use its client's bound connection to this server.
    mutating func mayReturn(_ slot: RequestSlot, to server: Int) -> Bool {
        servers[server].backend == requests[slot].backend && servers[server].isUsable
            && !requests[slot].attempts.tried.contains(Int32(server))
    }

    /// For a request for which no server is left.
    mutating func giveUp(_ slot: RequestSlot) -> DispatchStep {
        let attempts = requests[slot].attempts
        let foundNone = attempts.tried.isEmpty
        if foundNone { counters.add(.unserved, backend: requests[slot].backend) }
        let areAllDown = backends[requests[slot].backend].failsOpen && !attempts.hasReachedServer
        if areAllDown, !requests[slot].isTCP { return .fail(.noServer, .noServer) }
        if attempts.hasTimedOut { return .fail(.gatewayTimeout, attempts.lastFailure.cause) }
        return foundNone ? .fail(.noServer, .noServer) : .fail(.badGateway, attempts.lastFailure.cause)
    }

    private mutating func nextRound(_ slot: RequestSlot) -> Attempts.Round {
        let policy = retryPolicy(slot)
        return requests[slot].attempts.nextRound(policy, nowMs: nowMs)
    }

    /// For a request that has found no server, and gets no further round. Any backup that is left must be full.
    private mutating func lastChoice(_ slot: RequestSlot, _ backend: Int) -> Choice {
        let tried = requests[slot].attempts.tried
        guard let backup = backends[backend].balancer.firstReserve(after: tried) else {
            return (isStarting || backends[backend].awaitsChecks) && tried.isEmpty ? .mustWait : .none
        }
        return mayAwaitOneServer(slot) ? .awaits(backup) : .mustWait
    }

    // MARK: failing open

    /// nil if the request may try a server that fails its health check.
    @inline(never) private mutating func choiceWithoutLastResort(_ slot: RequestSlot, _ backend: Int) -> Choice? {
        if triesLastResort(slot, backend) { return nil }
        guard backends[backend].rules.serverWaitMs > 0 else { return isStarting ? .mustWait : Choice.none }
        return nextRound(slot) == .again && triesLastResort(slot, backend) ? nil : .mustWait
    }

    private mutating func triesLastResort(_ slot: RequestSlot, _ backend: Int) -> Bool {
        // The time for a restart ends a little before the wait of the first request does.
        let restartMs = UInt64(backends[backend].rules.serverWaitMs) -| UInt64(5 * limits.queueTickMs)
        let mayBeRestarting = backends[backend].failingSinceMs.map { nowMs < $0 + restartMs } ?? false
        if requests[slot].isTCP || isStarting || mayBeRestarting { return false }
        var closed = exclusions(slot, backend, limits: nil)
        closed.cohort = nil
        closed.filter?.demand.pinnedForMs = .max
        return backends[backend].balancer.hasServers(1, outside: closed, nowMs: nowMs)
    }

    // MARK: the balancer

    @inline(__always)
    mutating func askBalancer(_ slot: RequestSlot, _ backend: Int, limits: ConcurrencyLimits?) -> Int? {
        let isAdaptive = backends[backend].isAdaptive
        let isRestricted = backends[backend].failsOpen || isAdaptive && adaptive.mayRestrict(backend, nowMs: nowMs)
        let chosen =
            isRestricted
            ? chooseByRating(slot, backend, limits: limits)
            : backends[backend].balancer.choose(
                nowMs: nowMs, tried: requests[slot].attempts.tried, key: requests[slot].key,
                preferred: cookieServer(slot, backend), concurrency: limits, shunned: shunnedCohort(slot, backend))
        let mayShift = isRestricted || isAdaptive && adaptive.paces.hasLagging(backend: backend)
        guard let chosen, mayShift else { return chosen }
        return taker(of: chosen, slot, limits: limits)
    }

    /// A server on which requests pile up loses its turn to a peer.
    @inline(never) private mutating func taker(of chosen: Int, _ slot: RequestSlot, limits: ConcurrencyLimits?) -> Int {
        if isPinned(slot, to: chosen) { return chosen }
        let backend = requests[slot].backend
        var closed = exclusions(slot, backend, limits: limits)
        closed.filter?.admitsWriteProbes = false
        return backends[backend].balancer.taker(ofTurn: chosen, closed: closed, adaptive.paces, nowMs: nowMs) ?? chosen
    }

    @inline(never)
    private mutating func chooseByRating(_ slot: RequestSlot, _ backend: Int, limits: ConcurrencyLimits?) -> Int? {
        let ratings = adaptive.ratings
        let url = requests[slot].watch.url
        let isRepeatable = url != nil && retryPolicy(slot).retriesMax > 0
        if isRepeatable { ratings.noteRepeatable(backend, nowMs: nowMs) }
        var closed = exclusions(slot, backend, limits: limits)
        if closed.tried.isEmpty {
            let hasBetterProbes = ratings.getsRepeatable(backend, nowMs: nowMs)
            closed.filter?.demand.mayProbeErrors = isRepeatable || !hasBetterProbes
            closed.filter?.demand.mayProbeSilence = isRepeatable && adaptive.isQuick(url) || !hasBetterProbes
            closed.filter?.demand.acceptsErrors = backends[backend].balancer.needsFailingServers(
                ratings, adaptive.paces, isRepeatable: isRepeatable, nowMs: nowMs)
        }
        let chosen = backends[backend].balancer.choose(
            by: closed, key: requests[slot].key, preferred: cookieServer(slot, backend),
            pinnedForMs: UInt64(backends[backend].timeouts.serverMs), nowMs: nowMs)
        guard let chosen else { return nil }
        ratings.claimProbe(server: chosen, backend: backend, isRepeatable: isRepeatable, nowMs: nowMs)
        closed.filter?.writeRatings?.claimProbe(server: chosen, backend: backend, isRepeatable: false, nowMs: nowMs)
        return chosen
    }

    /// Excludes each server that has any `Balancer.Obstacle` for the request.
    private mutating func exclusions(_ slot: RequestSlot, _ backend: Int, limits: ConcurrencyLimits?) -> Closed {
        var filter = Balancer.RatingFilter(ratings: adaptive.ratings, nowMs: nowMs)
        if requests[slot].watch.url == nil { filter.writeRatings = adaptive.writeRatings }
        if backends[backend].failsOpen { filter.lastResortSilenceMs = UInt64(backends[backend].timeouts.serverMs) }
        return Closed(
            tried: requests[slot].attempts.tried, avoids: true, concurrency: limits,
            cohort: shunnedCohort(slot, backend), filter: filter)
    }

    /// During a deploy: the cohort that this request uses only if no other server works. A client's rank comes from its
    /// address and is equal on all nodes, so a growing share moves clients one way only.
    @inline(__always) mutating func shunnedCohort(_ slot: RequestSlot, _ backend: Int) -> Cohort? {
        if backends[backend].newPercent == 0 { return nil }
        // A bad version fails on all its servers, and would use up the retries.
        guard requests[slot].attempts.tried.isEmpty else { return .new }
        let stuck = Int(cookieServer(slot, backend))
        if stuck >= 0, servers[stuck].cohort == .new { return .old }
        return StableHash.of(requests[slot].client) % 100 < UInt64(backends[backend].newPercent) ? .old : .new
    }
}
