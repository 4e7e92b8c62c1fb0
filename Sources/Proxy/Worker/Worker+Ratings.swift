// Worker+Ratings: connects a worker's exchanges to adaptive balancing (`Adaptive`, Balancing/ADAPTIVE.md). Without
// `adaptive`, the cost is a few flag tests.

extension Worker {
    // MARK: choosing

    /// Chooses a server of a backend in which some may lag or be avoided.
    @inline(never) mutating func chooseAdaptively(_ slot: ExchangeSlot, limits: ConcurrencyLimits?) -> Int? {
        let request = adaptiveRequest(slot, limits: limits)
        return adaptive.choose(for: request, &backends[request.backend].balancer, nowMs: nowMs)
    }

    mutating func adaptiveRequest(_ slot: ExchangeSlot, limits: ConcurrencyLimits?) -> Adaptive.Request {
        let backend = Int(exchanges[slot].backend)
        return Adaptive.Request(
            backend: backend, tried: exchanges[slot].attempts.tried, key: exchanges[slot].key,
            preferred: backends[backend].stickName.hasBuffer ? exchanges[slot].stick.server : -1, concurrency: limits,
            shunned: backends[backend].newPercent == 0 ? nil : shunnedCohort(slot), url: exchanges[slot].watch.url,
            mayRetry: retryPolicy(backend).retriesMax > 0, serverTimeoutMs: UInt64(backends[backend].timeouts.serverMs),
            failsOpen: backends[backend].failsOpen)
    }

    /// Decides which of a backend's servers are rated. A server that leaves service keeps its rating for the requests
    /// that it still has, and starts with a clean one when it returns.
    mutating func updateRated(_ backend: BackendSlots) {
        let balancer = backends[backend.slot].balancer
        let comparable = backend.servers.count { balancer.serves(Int32($0.slot)) && !$0.isCanary }
        for entry in backend.servers {
            let wasActive = servers[entry.slot].isActive
            servers[entry.slot].isActive = balancer.serves(Int32(entry.slot))
            guard servers[entry.slot].isActive else { continue }
            let isRated = backends[backend.slot].isAdaptive && comparable > 1 && !entry.isCanary
            if !wasActive, servers[entry.slot].isRated {
                adaptive.noteReturn(of: entry.slot, nowMs: nowMs)
            } else if isRated != servers[entry.slot].isRated {
                adaptive.resetRatings(of: entry.slot)
            }
            servers[entry.slot].isRated = isRated
            adaptive.paces.setCompared(isRated, entry.slot)
        }
    }

    /// Forgets all about the former server of a slot.
    mutating func forgetRatings(of server: Int) {
        adaptive.resetRatings(of: server)
        adaptive.paces.reset(server: server)
    }

    // MARK: attempts

    @inline(__always) mutating func beginWatch(_ slot: ExchangeSlot, _ server: Int) {
        // Only a pinned request has a cookie for this server, or a hash key.
        let client = Int(exchanges[slot].stick.server) == server ? exchanges[slot].stick.nonce : exchanges[slot].key
        exchanges[slot].watch.begin(
            server: server, backend: servers[server].backend, isRated: servers[server].isRated,
            client: UInt32(truncatingIfNeeded: client), nowMs: nowMs)
        exchanges[slot].watch.isLastResort = servers[server].failsCheck
    }

    /// The deadline for the timer of an exchange that times out at `timeoutAtMs`.
    @inline(__always) mutating func watchedDeadline(_ slot: ExchangeSlot, timeoutAtMs: UInt64) -> UInt64 {
        if exchanges[slot].watch.stage == .unwatched { return timeoutAtMs }
        let isRequestSent = exchanges[slot].requestDone
        return adaptive.deadline(
            &exchanges[slot].watch, isRequestSent: isRequestSent, timeoutAtMs: timeoutAtMs, nowMs: nowMs)
    }

    /// Handles a timer that `watchedDeadline` has set before the exchange's timeout.
    mutating func reviewAttempt(_ slot: ExchangeSlot) {
        var watch = exchanges[slot].watch
        adaptive.review(&watch, &servers[Int(watch.server)].pending, nowMs: nowMs)
        exchanges[slot].watch = watch
        if watch.stage == .stalled, leaveSilentServer(slot) { return }
        timers.set(slot.timer, deadlineMs: watch.deadlineMs)
    }

    /// Rates a connection that a TCP frontend has opened.
    mutating func rateConnection(_ slot: ExchangeSlot, _ server: Int) {
        guard servers[server].isRated else { return }
        let watch = exchanges[slot].watch
        adaptive.noteConnection(watch, &servers[server].pending, nowMs: nowMs)
    }

    /// Rates the head of a final response.
    @inline(__always) mutating func rateResponse(_ slot: ExchangeSlot, _ server: Int, _ head: ResponseHead) {
        guard exchanges[slot].watch.stage != .unwatched else { return }
        let call = links[exchanges[slot].link].channel.stream?.call
        let rated = Adaptive.Head(
            status: head.status, hasFailed: head.isServerFault || call == .failed,
            awaitsTrailers: call == .pending && !head.isServerFault)
        var watch = exchanges[slot].watch
        adaptive.note(rated, &watch, &servers[server].pending, nowMs: nowMs)
        exchanges[slot].watch = watch
    }

    /// - Precondition: the exchange still has its link.
    @inline(__always) mutating func endWatch(_ slot: ExchangeSlot, _ server: Int) {
        guard exchanges[slot].watch.stage != .unwatched else { return }
        var watch = exchanges[slot].watch
        // A call that its client has cancelled is still pending, and has no result.
        if watch.stage == .awaitingTrailers, let call = links[exchanges[slot].link].channel.stream?.call,
            call != .pending
        {
            adaptive.noteTrailers(hasFailed: call == .failed, &watch, &servers[server].pending, nowMs: nowMs)
        }
        adaptive.end(&watch, &servers[server].pending, nowMs: nowMs)
        exchanges[slot].watch = watch
    }
}
