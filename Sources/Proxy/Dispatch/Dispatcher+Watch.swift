// Dispatcher+Watch: follows each attempt on a rated server, and reports what it shows about that server.
//
// A server that hangs causes no event, so the exchange's timer also expires at `AttemptWatch.reviewAtMs`.
//
//   sending ─▶ awaiting ─▶ stalled        the wait for the response's head, for the server's rating
//      └──────────┴───────────┴─▶ responding, or awaitingTrailers ─▶ unwatched
//
//   untimed ─▶ young ─▶ lagging ─▶ untimed        the time until the response ends, for the server's pace

/// One attempt as adaptive balancing sees it.
struct AttemptWatch: BitwiseCopyable {
    enum Stage: UInt8 {
        /// The server isn't rated, or the attempt has ended.
        case unwatched
        /// The request is incomplete. A slow upload says nothing about the server.
        case sending
        case awaiting, stalled
        case responding
        /// The trailers will say whether the gRPC call has failed.
        case awaitingTrailers
    }

    fileprivate enum Lag: UInt8 {
        case untimed, young, lagging
    }

    /// When the server had the whole request, or else when the attempt began.
    fileprivate(set) var sentMs: UInt64 = 0
    fileprivate var reviewAtMs = UInt64.max
    /// The end of the exchange's own timeout.
    fileprivate var timeoutAtMs: UInt64 = 0
    /// The hash of the backend, the host, the path and the query. Only GET and HEAD requests have one.
    let url: UInt64?
    /// The server was already failing its health check when it got the request.
    fileprivate(set) var isLastResort = false
    fileprivate(set) var stage = Stage.unwatched
    fileprivate var lag = Lag.untimed
    /// The response is a redirect or an error.
    fileprivate var isOdd = false
    fileprivate(set) var server: Int32 = -1
    /// As in `RecentClients`.
    fileprivate(set) var client: UInt32 = 0

    @inline(__always) init(url: UInt64?) { self.url = url }

    /// When the exchange's timer must expire next.
    var deadlineMs: UInt64 { min(timeoutAtMs, reviewAtMs) }
}

/// What a worker has yet to report about one server. Busy workers would otherwise compete for the shared tables.
struct PendingReports: BitwiseCopyable {
    fileprivate var ratedMs: UInt64 = 0
    fileprivate var writeRatedMs: UInt64 = 0
    fileprivate var successes: UInt32 = 0
    fileprivate var durationsDueMs: UInt64 = 0
    fileprivate var durations = Durations()
}

/// What the head of a final response says.
struct ResponseVerdict {
    let status: Int
    /// The status, or that of a gRPC call, blames the server.
    let hasFailed: Bool
    var awaitsTrailers = false
}

extension Dispatcher {
    @inline(__always) mutating func beginAttempt(_ slot: RequestSlot, on server: Int) {
        // Only a pinned request has a cookie for this server, or a hash key.
        let client = requests[slot].stick.server == server ? requests[slot].stick.nonce : requests[slot].key
        var watch = AttemptWatch(url: requests[slot].watch.url)
        watch.server = Int32(truncatingIfNeeded: server)
        watch.client = UInt32(truncatingIfNeeded: client)
        watch.stage = servers[server].isRated ? .sending : .unwatched
        watch.sentMs = nowMs
        watch.isLastResort = servers[server].failsCheck
        requests[slot].watch = watch
        requests[slot].chosenUs = nowUs
        if servers[server].isLastResort { adaptive.ratings.noteLastResortRequest(server, nowMs: nowMs) }
    }

    // MARK: waiting

    /// Starts the clocks once the request is sent, and returns when its timer must expire.
    @inline(__always) mutating func deadline(_ slot: RequestSlot, isSent: Bool, timeoutAtMs: UInt64) -> UInt64 {
        if !slot.isThere || requests[slot].watch.stage == .unwatched { return timeoutAtMs }
        if requests[slot].watch.stage == .sending, isSent {
            requests[slot].watch.stage = .awaiting
            requests[slot].watch.lag = .young
            requests[slot].watch.sentMs = nowMs
            requests[slot].watch.reviewAtMs = nowMs + ServerLag.fromMs
            if adaptive.paces.lagsAtOnce(requests[slot].server, nowMs: nowMs) { addLagging(1, slot) }
        }
        requests[slot].watch.timeoutAtMs = timeoutAtMs
        return requests[slot].watch.deadlineMs
    }

    /// The timer has expired. Reports an attempt that lags or stalls; returns nil if the request has timed out.
    mutating func review(_ slot: RequestSlot, _ progress: AttemptProgress) -> DispatchStep? {
        let watch = requests[slot].watch
        guard watch.stage != .unwatched, watch.reviewAtMs < watch.timeoutAtMs else { return nil }
        let lagEndMs = watch.sentMs + ServerLag.untilMs
        if watch.lag == .young { addLagging(1, slot) }
        if nowMs >= lagEndMs { stopClock(slot) }
        var nextMs = requests[slot].watch.lag == .lagging ? lagEndMs : .max
        let medianMs = adaptive.ratings.medianMs(of: requests[slot].backend)
        let stallAtMs = watch.sentMs + BackendBaseline.stallMs(medianMs: medianMs)
        if watch.stage == .awaiting, nowMs < stallAtMs {
            nextMs = min(nextMs, stallAtMs)
        } else if watch.stage == .awaiting {
            requests[slot].watch.stage = .stalled
            rate(.stalled, slot)
        }
        let isStalled = requests[slot].watch.stage == .stalled
        // The server may yet be found silent. The interval grows, because a worker may hold thousands of long polls.
        if isStalled, watch.url != nil { nextMs = min(nextMs, nowMs + (nowMs - watch.sentMs) / 8) }
        requests[slot].watch.reviewAtMs = nextMs
        if isStalled, leavesSilentServer(slot, progress) { return .move(.serverTimeout) }
        return .stay(untilMs: requests[slot].watch.deadlineMs)
    }

    // MARK: results

    @inline(__always) mutating func rateResponse(_ slot: RequestSlot, _ head: ResponseVerdict) {
        guard requests[slot].watch.stage != .unwatched else { return }
        let tookMs = nowMs - requests[slot].watch.sentMs
        // A broken server that refuses everything at once must not set the pace.
        let isTypical = requests[slot].watch.stage != .sending && head.status < 400 && !head.hasFailed
        let isQuick = tookMs < Adaptive.quickMs
        if isTypical, let url = requests[slot].watch.url { adaptive.paces.note(url: url, isQuick: isQuick) }
        requests[slot].watch.isOdd = head.hasFailed || head.status >= 300 && head.status != 304
        requests[slot].watch.stage = head.awaitsTrailers ? .awaitingTrailers : .responding
        if head.awaitsTrailers { return rate(.responded(tookMs: isTypical ? tookMs : nil), slot) }
        rateResult(slot, hasFailed: head.hasFailed, tookMs: isTypical ? tookMs : nil)
    }

    /// The attempt has ended in any way, or has become a tunnel.
    /// - Parameter call: for gRPC. One that its client has cancelled is still pending, and has no result.
    @inline(__always) mutating func endWatch(_ slot: RequestSlot, call: HTTP2Stream.Call?) {
        if requests[slot].watch.stage == .awaitingTrailers, let call, call != .pending {
            if call == .failed { requests[slot].watch.isOdd = true }
            rateResult(slot, hasFailed: call == .failed, tookMs: nil)
        }
        stopClock(slot)
        requests[slot].watch.stage = .unwatched
    }

    /// Rates a connection that a TCP frontend has opened. A frozen HTTP server accepts them too, which must not clear it.
    mutating func noteTunnel(_ slot: RequestSlot) {
        let isOnlyTCP = adaptive.ratings.medianMs(of: requests[slot].backend) == 0
        if servers[requests[slot].server].isRated, isOnlyTCP { rateSuccess(slot, tookMs: nil) }
    }

    // MARK: ratings

    @inline(__always) private mutating func rateResult(_ slot: RequestSlot, hasFailed: Bool, tookMs: UInt64?) {
        if requests[slot].watch.url == nil { rateWrite(slot, hasFailed: hasFailed) }
        if hasFailed { return rate(.failed(client: requests[slot].watch.client), slot) }
        rateSuccess(slot, tookMs: tookMs)
    }

    /// Reports at most once a millisecond.
    @inline(__always) private mutating func rateSuccess(_ slot: RequestSlot, tookMs: UInt64?) {
        let server = requests[slot].server
        guard servers[server].pending.ratedMs == nowMs else { return rate(.succeeded(tookMs: tookMs), slot) }
        servers[server].pending.successes &+= 1
    }

    private mutating func rateWrite(_ slot: RequestSlot, hasFailed: Bool) {
        let watch = requests[slot].watch
        guard hasFailed || servers[Int(watch.server)].pending.writeRatedMs != nowMs else { return }
        servers[Int(watch.server)].pending.writeRatedMs = nowMs
        let outcome: AttemptOutcome = hasFailed ? .failed(client: watch.client) : .succeeded(tookMs: nil)
        adaptive.writeRatings.update(server: Int(watch.server), backend: requests[slot].backend) { [nowMs] in
            $0.record(outcome, sentMs: watch.sentMs, nowMs: nowMs, &$1)
        }
    }

    @inline(never) private mutating func rate(_ outcome: AttemptOutcome, _ slot: RequestSlot) {
        rate(outcome, server: requests[slot].server, sentMs: requests[slot].watch.sentMs)
    }

    mutating func rate(_ outcome: AttemptOutcome, server: Int, sentMs: UInt64) {
        let successes = servers[server].pending.successes
        servers[server].pending.successes = 0
        servers[server].pending.ratedMs = nowMs
        adaptive.ratings.update(server: server, backend: Int(servers[server].backend)) { [nowMs] rating, baseline in
            rating.record(outcome, sentMs: sentMs, nowMs: nowMs, after: successes, &baseline)
        }
    }

    // MARK: pace

    @inline(never) private mutating func addLagging(_ change: Int32, _ slot: RequestSlot) {
        let server = requests[slot].server
        requests[slot].watch.lag = change > 0 ? .lagging : .untimed
        adaptive.paces.addLagging(
            change, server: server, backend: requests[slot].backend,
            isAvoided: adaptive.isAvoided(server, nowMs: nowMs), nowMs: nowMs)
    }

    /// Records the attempt's duration. Quick ones are reported together, at most every 20 ms.
    @inline(__always) private mutating func stopClock(_ slot: RequestSlot) {
        if requests[slot].watch.lag == .untimed { return }
        if requests[slot].watch.lag == .lagging { addLagging(-1, slot) }
        requests[slot].watch.lag = .untimed
        let watch = requests[slot].watch
        let server = requests[slot].server
        let backend = requests[slot].backend
        let tookMs = nowMs - watch.sentMs
        guard tookMs < ServerLag.fromMs else {
            return adaptive.paces.record(
                tookMs: tookMs, isOdd: watch.isOdd, client: watch.client, server: server, backend: backend, nowMs: nowMs
            )
        }
        servers[server].pending.durations.count(tookMs: tookMs, isOdd: watch.isOdd)
        guard nowMs >= servers[server].pending.durationsDueMs else { return }
        adaptive.paces.record(servers[server].pending.durations, server: server, backend: backend, nowMs: nowMs)
        servers[server].pending.durations = Durations()
        servers[server].pending.durationsDueMs = nowMs + 20
    }
}
