// Worker+Ratings: reports the outcomes of attempts to the servers' ratings, and avoids the servers that these restrict
// (Balancing/ADAPTIVE.md).
//
// A server that hangs causes no event, so the exchange's timer also expires when an attempt becomes late, when it
// stalls, and from then on whenever it is time to see whether the request should move. Without `adaptive`, the cost is
// a few flag tests.

/// An attempt's wait for the head of its response.
struct ResponseWait: BitwiseCopyable {
    enum Stage: UInt8 {
        /// The server isn't rated, or has responded.
        case unwatched
        /// The request is incomplete. A slow upload says nothing about the server.
        case sending
        case onTime, late, stalled
    }

    var stage = Stage.unwatched
    var sentMs: UInt64 = 0
    var reviewAtMs: UInt64 = 0
    /// The end of `timeouts.server`.
    var timeoutAtMs: UInt64 = 0

    var isTimed: Bool { stage != .unwatched && stage != .sending }
}

extension Worker {
    // MARK: choosing

    /// Chooses a server of a backend in which some may be avoided.
    @inline(never) mutating func chooseByRating(_ slot: ExchangeSlot, limits: ConcurrencyLimits?) -> Int? {
        let backend = Int(exchanges[slot].backend)
        let isRepeatable = exchanges[slot].isSafe && retryPolicy(backend).retriesMax > 0
        if isRepeatable { ratings.noteRepeatable(backend, nowMs: nowMs) }
        let isBestProbe = isRepeatable || !ratings.getsRepeatable(backend, nowMs: nowMs)
        let demand = Restriction.Demand(mayProbe: isBestProbe && exchanges[slot].attempts.tried.isEmpty)
        let filter = Balancer.RatingFilter(
            ratings: ratings, nowMs: nowMs, demand: demand, writeRatings: exchanges[slot].isSafe ? nil : writeRatings)
        let chosen = backends[backend].balancer.choose(
            by: filter, tried: exchanges[slot].attempts.tried,
            key: exchanges[slot].key, preferred: backends[backend].stickName.hasBuffer ? exchanges[slot].stuck : -1,
            concurrency: limits, shunned: backends[backend].newPercent == 0 ? nil : shunnedCohort(slot))
        guard let chosen else { return nil }
        ratings.claimProbe(server: chosen, backend: backend, isRepeatable: isRepeatable, nowMs: nowMs)
        filter.writeRatings?.claimProbe(server: chosen, backend: backend, isRepeatable: false, nowMs: nowMs)
        return chosen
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
            if !wasActive || isRated != servers[entry.slot].isRated { resetRatings(of: entry.slot) }
            servers[entry.slot].isRated = isRated
        }
    }

    mutating func resetRatings(of server: Int) {
        ratings.reset(server: server)
        writeRatings.reset(server: server)
    }

    // MARK: outcomes

    @inline(never) mutating func rate(_ server: Int, _ outcome: AttemptOutcome, sentMs: UInt64) {
        guard servers[server].isRated else { return }
        let successes = servers[server].unratedSuccesses
        servers[server].unratedSuccesses = 0
        servers[server].ratedMs = nowMs
        ratings.update(server: server, backend: Int(servers[server].backend)) { [nowMs] rating, baseline in
            rating.record(outcome, sentMs: sentMs, nowMs: nowMs, after: successes, &baseline)
        }
    }

    /// Reports at most once a millisecond, so that busy workers don't compete for the shared table.
    @inline(__always) private mutating func rateSuccess(_ server: Int, tookMs: UInt64?, sentMs: UInt64) {
        guard servers[server].ratedMs == nowMs else { return rate(server, .succeeded(tookMs: tookMs), sentMs: sentMs) }
        servers[server].unratedSuccesses &+= 1
    }

    private mutating func rateWrite(_ server: Int, hasFailed: Bool, sentMs: UInt64) {
        guard servers[server].isRated, hasFailed || servers[server].writeRatedMs != nowMs else { return }
        servers[server].writeRatedMs = nowMs
        writeRatings.update(server: server, backend: Int(servers[server].backend)) { [nowMs] rating, baseline in
            rating.record(hasFailed ? .failed : .succeeded(tookMs: nil), sentMs: sentMs, nowMs: nowMs, &baseline)
        }
    }

    /// Rates a connection that a TCP frontend has opened.
    mutating func rateConnection(_ slot: ExchangeSlot, _ server: Int) {
        // A frozen HTTP server still accepts connections, which must not clear it.
        guard servers[server].isRated, ratings.medianMs(of: Int(exchanges[slot].backend)) == 0 else { return }
        rateSuccess(server, tookMs: nil, sentMs: exchanges[slot].chosenUs / 1_000)
    }

    /// Rates the head of a final response.
    @inline(__always) mutating func rateResponse(_ slot: ExchangeSlot, _ server: Int, _ response: IncomingResponse) {
        let wait = exchanges[slot].wait
        guard wait.stage != .unwatched else { return }
        exchanges[slot].wait.stage = .unwatched
        let isStream = links[exchanges[slot].link].parent.isThere
        let hasFailed = response.head.isServerFault || isStream && isGRPCFault(response)
        if !exchanges[slot].isSafe { rateWrite(server, hasFailed: hasFailed, sentMs: wait.sentMs) }
        if wait.stage == .late || wait.stage == .stalled {
            rate(server, .answeredLate, sentMs: wait.sentMs)
        } else if hasFailed {
            rate(server, .failed, sentMs: wait.sentMs)
        } else {
            // A broken server that refuses everything at once must not make the working ones look slow.
            let isTypical = wait.stage == .onTime && response.head.status < 400
            rateSuccess(server, tookMs: isTypical ? nowMs - wait.sentMs : nil, sentMs: wait.sentMs)
        }
    }

    /// Whether a call has ended without a message, as UNKNOWN, INTERNAL, UNAVAILABLE or DATA_LOSS. Its status is 200.
    @inline(never) private func isGRPCFault(_ response: IncomingResponse) -> Bool {
        buffers.bytes(response.from) { bytes in
            for index in 0..<fields.count where Bytes.equal(bytes, fields[index].nameRange, "grpc-status") {
                let code = fields[index].value
                return Bytes.equal(bytes, code, "2") || Bytes.equal(bytes, code, "13") || Bytes.equal(bytes, code, "14")
                    || Bytes.equal(bytes, code, "15")
            }
            return false
        }
    }

    // MARK: waiting

    /// The deadline for the timer of an exchange that times out at `timeoutAtMs`.
    @inline(__always) mutating func watchResponse(_ slot: ExchangeSlot, timeoutAtMs: UInt64) -> UInt64 {
        if exchanges[slot].wait.stage == .unwatched { return timeoutAtMs }
        if exchanges[slot].wait.stage == .sending {
            guard exchanges[slot].requestDone else { return timeoutAtMs }
            let medianMs = ratings.medianMs(of: Int(exchanges[slot].backend))
            exchanges[slot].wait.stage = .onTime
            exchanges[slot].wait.sentMs = nowMs
            exchanges[slot].wait.reviewAtMs = nowMs + BackendBaseline.lateMs(medianMs: medianMs)
        }
        exchanges[slot].wait.timeoutAtMs = timeoutAtMs
        return min(timeoutAtMs, exchanges[slot].wait.reviewAtMs)
    }

    /// Handles the timer of an attempt that `watchResponse` watches. Returns false if the exchange has timed out.
    mutating func reviewWait(_ slot: ExchangeSlot) -> Bool {
        var wait = exchanges[slot].wait
        let server = Int(links[exchanges[slot].link].server)
        if wait.timeoutAtMs <= wait.reviewAtMs {
            rate(server, .timedOut, sentMs: wait.sentMs)
            return leaveSilentServer(slot, hasTimedOut: true)
        }
        if wait.stage == .onTime {
            rate(server, .late, sentMs: wait.sentMs)
            let medianMs = ratings.medianMs(of: Int(exchanges[slot].backend))
            wait.stage = .late
            wait.reviewAtMs = max(wait.sentMs + BackendBaseline.stallMs(medianMs: medianMs), nowMs + 1)
        } else {
            if wait.stage == .late { rate(server, .stalled, sentMs: wait.sentMs) }
            if leaveSilentServer(slot, hasTimedOut: false) { return true }
            wait.stage = .stalled
            // The interval grows, because a worker may hold thousands of long polls.
            wait.reviewAtMs = exchanges[slot].isSafe ? nowMs + (nowMs - wait.sentMs) / 8 : .max
        }
        exchanges[slot].wait = wait
        timers.set(slot.timer, deadlineMs: min(wait.timeoutAtMs, wait.reviewAtMs))
        return true
    }
}
