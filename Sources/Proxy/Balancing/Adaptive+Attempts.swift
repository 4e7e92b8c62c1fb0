// Adaptive+Attempts: follows each attempt on a rated server, and reports what it shows about that server.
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
    var url: UInt64?
    /// The server was already failing its health check when it got the request.
    var isLastResort = false
    fileprivate(set) var stage = Stage.unwatched
    fileprivate var lag = Lag.untimed
    /// The response is a redirect or an error.
    fileprivate var isOdd = false
    fileprivate(set) var server: Int32 = -1
    fileprivate var backend: Int32 = -1
    /// As in `RecentClients`.
    private(set) var client: UInt32 = 0

    /// When the exchange's timer must expire next.
    var deadlineMs: UInt64 { min(timeoutAtMs, reviewAtMs) }

    /// Whether the timer was set for `Adaptive.review`, rather than for the exchange's timeout.
    var isDueForReview: Bool { stage != .unwatched && reviewAtMs < timeoutAtMs }

    @inline(__always) mutating func begin(server: Int, backend: Int32, isRated: Bool, client: UInt32, nowMs: UInt64) {
        self.server = Int32(truncatingIfNeeded: server)
        self.backend = backend
        self.client = client
        stage = isRated ? .sending : .unwatched
        isOdd = false
        sentMs = nowMs
        reviewAtMs = .max
    }
}

/// What a worker has yet to report about one server. Busy workers would otherwise compete for the shared tables.
struct PendingReports: BitwiseCopyable {
    fileprivate var ratedMs: UInt64 = 0
    fileprivate var writeRatedMs: UInt64 = 0
    fileprivate var successes: UInt32 = 0
    fileprivate var durationsDueMs: UInt64 = 0
    fileprivate var durations = Durations()
}

extension Adaptive {
    /// What the head of a final response says.
    struct Head {
        let status: Int
        /// The status, or that of a gRPC call, blames the server.
        let hasFailed: Bool
        var awaitsTrailers = false
    }

    // MARK: waiting

    /// Starts the clocks once the request is complete, and returns the deadline for the exchange's timer.
    @inline(__always)
    func deadline(_ watch: inout AttemptWatch, isRequestSent: Bool, timeoutAtMs: UInt64, nowMs: UInt64) -> UInt64 {
        if watch.stage == .sending, isRequestSent {
            watch.stage = .awaiting
            watch.lag = .young
            watch.sentMs = nowMs
            watch.reviewAtMs = nowMs + ServerLag.fromMs
            if paces.lagsAtOnce(Int(watch.server), nowMs: nowMs) { beginLagging(&watch, nowMs: nowMs) }
        }
        watch.timeoutAtMs = timeoutAtMs
        return watch.deadlineMs
    }

    /// Reports an attempt that lags or stalls, and plans its next review.
    func review(_ watch: inout AttemptWatch, _ pending: inout PendingReports, nowMs: UInt64) {
        let lagEndMs = watch.sentMs + ServerLag.untilMs
        if watch.lag == .young { beginLagging(&watch, nowMs: nowMs) }
        if nowMs >= lagEndMs { stopClock(&watch, &pending, nowMs: nowMs) }
        watch.reviewAtMs = watch.lag == .lagging ? lagEndMs : .max
        if watch.stage == .awaiting {
            let stallAtMs = watch.sentMs + BackendBaseline.stallMs(medianMs: ratings.medianMs(of: Int(watch.backend)))
            if nowMs >= stallAtMs {
                watch.stage = .stalled
                rate(.stalled, watch, &pending, nowMs: nowMs)
            } else {
                watch.reviewAtMs = min(watch.reviewAtMs, stallAtMs)
            }
        }
        if watch.stage == .stalled, watch.url != nil {
            // The server may yet be found silent. The interval grows, because a worker may hold thousands of long polls.
            watch.reviewAtMs = min(watch.reviewAtMs, nowMs + (nowMs - watch.sentMs) / 8)
        }
    }

    // MARK: results

    @inline(__always)
    func note(_ head: Head, _ watch: inout AttemptWatch, _ pending: inout PendingReports, nowMs: UInt64) {
        let tookMs = nowMs - watch.sentMs
        // A broken server that refuses everything at once must not set the pace.
        let isTypical = watch.stage != .sending && head.status < 400 && !head.hasFailed
        if isTypical, let url = watch.url { paces.note(url: url, isQuick: tookMs < Self.quickMs) }
        watch.isOdd = head.hasFailed || head.status >= 300 && head.status != 304
        watch.stage = head.awaitsTrailers ? .awaitingTrailers : .responding
        if head.awaitsTrailers {
            rate(.responded(tookMs: isTypical ? tookMs : nil), watch, &pending, nowMs: nowMs)
        } else {
            rateResult(hasFailed: head.hasFailed, tookMs: isTypical ? tookMs : nil, watch, &pending, nowMs: nowMs)
        }
    }

    /// - Precondition: the stage is `awaitingTrailers`.
    func noteTrailers(hasFailed: Bool, _ watch: inout AttemptWatch, _ pending: inout PendingReports, nowMs: UInt64) {
        if hasFailed { watch.isOdd = true }
        watch.stage = .responding
        rateResult(hasFailed: hasFailed, tookMs: nil, watch, &pending, nowMs: nowMs)
    }

    /// Ends the watch, however the attempt has ended.
    @inline(__always) func end(_ watch: inout AttemptWatch, _ pending: inout PendingReports, nowMs: UInt64) {
        stopClock(&watch, &pending, nowMs: nowMs)
        watch.stage = .unwatched
    }

    /// Rates a connection that a TCP frontend has opened.
    func noteConnection(_ watch: AttemptWatch, _ pending: inout PendingReports, nowMs: UInt64) {
        // A frozen HTTP server still accepts connections, which must not clear it.
        guard ratings.medianMs(of: Int(watch.backend)) == 0 else { return }
        rateSuccess(tookMs: nil, watch, &pending, nowMs: nowMs)
    }

    /// Rates a failed connection, a timeout or an invalid response.
    func noteFault(of server: Int, backend: Int, client: UInt32, _ pending: inout PendingReports, nowMs: UInt64) {
        rate(.broke(client: client), server: server, backend: backend, sentMs: nowMs, &pending, nowMs: nowMs)
    }

    // MARK: ratings

    @inline(__always) private func rateResult(
        hasFailed: Bool, tookMs: UInt64?, _ watch: AttemptWatch, _ pending: inout PendingReports, nowMs: UInt64
    ) {
        if watch.url == nil { rateWrite(hasFailed: hasFailed, watch, &pending, nowMs: nowMs) }
        if hasFailed {
            rate(.failed(client: watch.client), watch, &pending, nowMs: nowMs)
        } else {
            rateSuccess(tookMs: tookMs, watch, &pending, nowMs: nowMs)
        }
    }

    /// Reports at most once a millisecond.
    @inline(__always)
    private func rateSuccess(tookMs: UInt64?, _ watch: AttemptWatch, _ pending: inout PendingReports, nowMs: UInt64) {
        guard pending.ratedMs == nowMs else { return rate(.succeeded(tookMs: tookMs), watch, &pending, nowMs: nowMs) }
        pending.successes &+= 1
    }

    private func rateWrite(hasFailed: Bool, _ watch: AttemptWatch, _ pending: inout PendingReports, nowMs: UInt64) {
        guard hasFailed || pending.writeRatedMs != nowMs else { return }
        pending.writeRatedMs = nowMs
        let outcome: AttemptOutcome = hasFailed ? .failed(client: watch.client) : .succeeded(tookMs: nil)
        writeRatings.update(server: Int(watch.server), backend: Int(watch.backend)) { rating, baseline in
            rating.record(outcome, sentMs: watch.sentMs, nowMs: nowMs, &baseline)
        }
    }

    @inline(__always)
    private func rate(_ outcome: AttemptOutcome, _ watch: AttemptWatch, _ pending: inout PendingReports, nowMs: UInt64)
    {
        rate(
            outcome, server: Int(watch.server), backend: Int(watch.backend), sentMs: watch.sentMs, &pending,
            nowMs: nowMs)
    }

    @inline(never) private func rate(
        _ outcome: AttemptOutcome, server: Int, backend: Int, sentMs: UInt64, _ pending: inout PendingReports,
        nowMs: UInt64
    ) {
        let successes = pending.successes
        pending.successes = 0
        pending.ratedMs = nowMs
        ratings.update(server: server, backend: backend) { rating, baseline in
            rating.record(outcome, sentMs: sentMs, nowMs: nowMs, after: successes, &baseline)
        }
    }

    // MARK: pace

    @inline(never) private func beginLagging(_ watch: inout AttemptWatch, nowMs: UInt64) {
        watch.lag = .lagging
        addLagging(1, watch, nowMs: nowMs)
    }

    @inline(never) private func addLagging(_ change: Int32, _ watch: AttemptWatch, nowMs: UInt64) {
        let server = Int(watch.server)
        paces.addLagging(
            change, server: server, backend: Int(watch.backend), isAvoided: isAvoided(server, nowMs: nowMs),
            nowMs: nowMs)
    }

    /// Records the attempt's duration. Quick ones are reported together, at most every 20 ms.
    @inline(__always) private func stopClock(
        _ watch: inout AttemptWatch, _ pending: inout PendingReports, nowMs: UInt64
    ) {
        if watch.lag == .untimed { return }
        if watch.lag == .lagging { addLagging(-1, watch, nowMs: nowMs) }
        watch.lag = .untimed
        let tookMs = nowMs - watch.sentMs
        guard tookMs < ServerLag.fromMs else {
            return paces.record(
                tookMs: tookMs, isOdd: watch.isOdd, client: watch.client, server: Int(watch.server),
                backend: Int(watch.backend), nowMs: nowMs)
        }
        pending.durations.count(tookMs: tookMs, isOdd: watch.isOdd)
        guard nowMs >= pending.durationsDueMs else { return }
        paces.record(pending.durations, server: Int(watch.server), backend: Int(watch.backend), nowMs: nowMs)
        pending.durations = Durations()
        pending.durationsDueMs = nowMs + 20
    }
}
