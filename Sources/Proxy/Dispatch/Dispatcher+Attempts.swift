// Dispatcher+Attempts: follows an attempt from its connection to its response, and decides when the request leaves a
// server whose connection still works. Without `adaptive` and `outlier`, the cost is a few flag tests.

/// What the shell knows about a request that is on a server.
struct AttemptProgress {
    var isConnecting = false
    /// The server has yet to send the head of a final response.
    var isWaiting = true
    /// The client has got, or is about to get, an interim or a final response.
    var hasResponse = false
    /// The whole request is still in its buffer.
    var isKept = true
    var hasClientLeft = false
    /// The connection is bound to this client, and has carried an earlier request.
    var isBound = false

    var canResend: Bool { !hasResponse && isKept && !hasClientLeft }
}

extension Dispatcher {
    /// How long a new connection must stay silent, to see whether the server closes it anyway.
    @inline(__always) func silenceMs(for server: Int) -> UInt8 { balancing.silenceMs(for: server, nowMs: nowMs) }

    /// The server has accepted a connection. This does not end the backoff of an outlier.
    @inline(__always) mutating func noteConnected(_ server: Int) {
        let errors = backends[Int(servers[server].backend)].outlierErrors
        if errors == 0 || concurrency.failures(server: server) < errors { balancing.endBackoff(server) }
    }

    /// Resets the server's count of consecutive errors.
    @inline(__always) mutating func noteSuccess(_ server: Int) {
        let backend = Int(servers[server].backend)
        guard backends[backend].outlierErrors > 0, concurrency.failures(server: server) > 0 else { return }
        concurrency.succeeded(server: server)
        balancing.endBackoff(server)
    }

    /// The head of a final response has arrived.
    /// - Parameter keepsAlive: whether the server keeps the connection open; nil unless this is its first response.
    @inline(__always) mutating func noteResponse(
        _ slot: RequestSlot, _ head: ResponseVerdict, keepsAlive: Bool?, hasClientClosed: Bool
    ) -> Suspicion? {
        let server = requests[slot].server
        let isError = head.status >= 500 && backends[requests[slot].backend].countsStatus
        if !isError { noteSuccess(server) }
        let suspicion = isError ? countOutlierError(server) : nil
        balancing.forgetCloses(by: server, nowMs: nowMs)
        rateResponse(slot, head)
        if requests[slot].wasQueued { endQueuedRequest(slot, isInVain: hasClientClosed) }
        if let keepsAlive { adaptive.ratings.note(keepsAlive: keepsAlive, requests[slot].backend) }
        if servers[server].isLastResort {
            adaptive.ratings.noteLastResortResponse(server, hasServed: head.status < 500, nowMs: nowMs)
        }
        return suspicion
    }

    // MARK: silence and error responses

    /// For a request that has stalled.
    mutating func leavesSilentServer(_ slot: RequestSlot, _ progress: AttemptProgress) -> Bool {
        let watch = requests[slot].watch
        let restriction = adaptive.ratings.restriction(of: Int(watch.server))
        return restriction.releases(sentMs: watch.sentMs, nowMs: nowMs) && adaptive.isQuick(watch.url)
            && !isPinned(slot, progress) && progress.canResend && hasAlternative(slot, hasResponse: false)
    }

    /// Counts the final response of a request that has moved. Returns whether the request may still move.
    @inline(__always) mutating func mayReplaceResponse(_ slot: RequestSlot, isServerFault: Bool) -> Bool {
        guard requests[slot].attempts.hasMoved else { return isServerFault }
        adaptive.ratings.updateRetryYield(of: requests[slot].backend) { $0.end(hasHelped: !isServerFault) }
        return false
    }

    /// Whether the shell must discard the error response, and end the attempt as `moved`.
    /// - Parameter asksForPause: the response has `Retry-After`. The server sheds load, which a retry would defeat.
    mutating func retriesError(_ slot: RequestSlot, _ progress: AttemptProgress, asksForPause: Bool) -> Bool {
        let backend = requests[slot].backend
        let server = requests[slot].server
        guard backends[backend].isAdaptive, let url = requests[slot].watch.url, progress.canResend else { return false }
        // A canary is judged by the responses that its clients get.
        if isPinned(slot, progress) || servers[server].isCanary { return false }
        let wasQuick = nowMs < requests[slot].watch.sentMs + Adaptive.quickMs
        let mayHelp =
            adaptive.isAvoided(server, nowMs: nowMs)
            ? wasQuick || adaptive.isQuick(url)
            : wasQuick && !asksForPause && adaptive.ratings.retryYield(of: backend).isWorthTrying(nowMs: nowMs)
        guard mayHelp, hasAlternative(slot, hasResponse: true) else { return false }
        adaptive.ratings.updateRetryYield(of: backend) { [nowMs] in $0.begin(nowMs: nowMs) }
        counters.add(.retried5, slot: server)
        return true
    }

    // MARK: servers that are found down

    /// The time that the workers get to install a change of health and report their requests.
    private static var reportingMs: UInt64 { 250 }

    /// Tells all workers of an unanswered request, if its server is down. If so, `withdrawReport` must follow.
    mutating func reportIfDown(_ slot: RequestSlot) -> Bool {
        guard isOnDownServer(slot) else { return false }
        balancing.reportWaiting(on: requests[slot].server, sinceUs: requests[slot].chosenUs)
        return true
    }

    func withdrawReport(_ slot: RequestSlot) {
        balancing.withdrawWaiting(on: requests[slot].server, sinceUs: requests[slot].chosenUs)
    }

    /// For each unanswered request after a change of health, once all of them are reported; nil if it stays.
    /// - Parameter isRepeat: the other workers have had time to report their requests, which may be older.
    mutating func reviewHealth(_ slot: RequestSlot, _ progress: AttemptProgress, isRepeat: Bool) -> DispatchStep? {
        guard isOnDownServer(slot) else { return nil }
        if progress.isConnecting { return hasAlternative(slot, hasResponse: false) ? .move(.serverDown) : nil }
        let server = requests[slot].server
        let mayBeTheCause =
            servers[server].mayBeBusy && balancing.isOldestWaiting(on: server, sinceUs: requests[slot].chosenUs)
        guard mayBeTheCause, couldBlockLastServer(slot) else { return leaveDownServer(slot, progress) }
        if !isRepeat { healthReviewMs = nowMs + Self.reportingMs }
        return nil
    }

    /// nil if the request stays. A write does, because the server could still execute it after newer ones.
    mutating func leaveDownServer(_ slot: RequestSlot, _ progress: AttemptProgress) -> DispatchStep? {
        // A failed check is no news about a last resort, which may well be working on the request.
        let mayBeAtWork = requests[slot].watch.isLastResort && !adaptive.isQuick(requests[slot].watch.url)
        let leaves =
            !mayBeAtWork && progress.isWaiting && isOnDownServer(slot) && requests[slot].method.isSafe
            && progress.canResend && hasAlternative(slot, hasResponse: false)
        return leaves ? .move(.serverDown) : nil
    }

    private mutating func isOnDownServer(_ slot: RequestSlot) -> Bool {
        let server = requests[slot].server
        return servers[server].failsCheck && !backends[Int(servers[server].backend)].failsOpen
    }

    /// Whether a request that blocks its server would take the whole backend down by moving. A server without keep-alive
    /// usually works on one request at a time, as gunicorn does by default.
    private mutating func couldBlockLastServer(_ slot: RequestSlot) -> Bool {
        !adaptive.ratings.isKnownToKeepAlive(requests[slot].backend)
            && !hasPeers(2, slot, besides: TriedServers(), atOnce: false)
    }

    /// Whether the client may have a session on its server that no other server knows.
    private mutating func isPinned(_ slot: RequestSlot, _ progress: AttemptProgress) -> Bool {
        progress.isBound || isPinned(slot, to: requests[slot].server)
    }

    /// Whether a retry is allowed, and would find a working server.
    /// - Parameter hasResponse: the client can get an error response now, which is better than a wait in the queue.
    private mutating func hasAlternative(_ slot: RequestSlot, hasResponse: Bool) -> Bool {
        let backend = requests[slot].backend
        let policy = retryPolicy(slot)
        let attempts = requests[slot].attempts
        return attempts.mayMove(hasResponse: hasResponse, policy, &backends[backend].budget, nowMs: nowMs)
            && hasPeers(1, slot, besides: attempts.tried, atOnce: hasResponse)
    }

    /// Whether this many servers besides the request's own aren't avoided.
    private mutating func hasPeers(_ count: Int, _ slot: RequestSlot, besides: TriedServers, atOnce: Bool) -> Bool {
        var tried = besides
        tried.insert(requests[slot].watch.server)
        let filter = Balancer.RatingFilter(ratings: adaptive.ratings, nowMs: nowMs)
        let closed = Closed(tried: tried, avoids: atOnce, concurrency: atOnce ? concurrency : nil, filter: filter)
        return backends[requests[slot].backend].balancer.hasServers(count, outside: closed, nowMs: nowMs)
    }
}
