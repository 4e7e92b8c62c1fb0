// Worker+Failures: ends a failed attempt. `blame` says what the failure costs the server, and `proceed` carries out
// the request's next step, which `Attempts` decides.

/// How a server has failed an attempt.
enum ServerFault {
    /// The connection attempt was refused or has timed out, or the server closed a connection that carried no request.
    case notConnected
    /// The server closed the connection before its response, this long after the request.
    case closed(afterMs: UInt64)
    /// A response timed out or was cut off, or a tunnel broke.
    case interrupted
    case invalidResponse
    /// The server is silent or down, and the request has moved to another.
    case unanswered
    /// This node lacks descriptors, ports or memory, which says nothing about the server.
    case localShortage
}

extension Worker {
    // MARK: the server

    /// Counts a server's fault, and draws the consequences: an error for its rating and for `outlier`, a backoff in the
    /// balancer, an immediate health check.
    mutating func blame(_ server: Int, for fault: ServerFault, _ slot: ExchangeSlot) {
        counters.add(.errors, slot: server)
        switch fault {
        case .notConnected:
            // No request can be the cause, and the server may be restarting.
            if servers[server].isRated { adaptive.paces.noteRestart(server, nowMs: nowMs) }
            noteRefusalOfLastResort(server, slot)
            backOff(server)
            recordError(server, client: 0)
            suspect(server)
        case .closed(let afterMs):
            backOff(afterCloseBy: server, afterMs: afterMs, slot)
            recordError(server, client: exchanges[slot].watch.client)
            suspect(server)
        case .interrupted:
            recordError(server, client: exchanges[slot].watch.client)
            suspect(server)
        case .invalidResponse: recordError(server, client: exchanges[slot].watch.client)
        case .unanswered: suspect(server)
        case .localShortage: break
        }
    }

    mutating func backOff(_ server: Int) {
        let backend = Int(servers[server].backend)
        if backend >= 0 { backends[backend].balancer.failed(server, nowMs: nowMs) }
    }

    /// Requests an immediate health check of this server, at most ten times a second.
    mutating func suspect(_ server: Int) {
        guard nowMs >= servers[server].suspectedMs + 100 else { return }
        servers[server].suspectedMs = nowMs
        suspicions.post(server)
    }

    // MARK: the request

    /// Handles a failed connect (refused, unreachable, timed out). Nothing was sent, so any request can be retried.
    mutating func connectFailed(_ link: LinkSlot, _ cause: ErrorCause) {
        let slot = links[link].exchange
        let server = Int(links[link].server)
        recordFailedAttempt(slot, on: server, cause)
        dropLink(slot)
        blame(server, for: cause == .outOfResources ? .localShortage : .notConnected, slot)
        proceed(slot, after: .notConnected(hasTimedOut: cause == .connectTimeout), on: server)
    }

    /// The server closed or reset the connection before a byte of its response.
    mutating func linkBroke(_ slot: ExchangeSlot, _ cause: ErrorCause, isReset: Bool = false) {
        let link = exchanges[slot].link
        let server = Int(links[link].server)
        let isUntouched = links[link].channel.isUntouched
        // An HTTP/2 server that keeps its connection has failed this one request.
        let isClosed = !links[link].parent.isThere || links[links[link].parent].isRetired
        let isStale = links[link].isReused && (isClosed || isUntouched)
        // A published port of Docker closes connections unread until its application listens. A server that has read
        // the request may have crashed because of it, and must not get it again and again.
        let isStartingUp =
            backends[Int(exchanges[slot].backend)].rules.serverWaitMs > 0 && isClosed && !isStale
            && (isReset || links[link].channel.unsentBytes > 0)
        let afterMs = msSinceRequest(link, slot)
        recordFailedAttempt(slot, on: server, cause)
        // Keep the exchange counted against the server's limit, in case it reconnects to the same server.
        let permitServer = exchanges[slot].permitServer
        exchanges[slot].permitServer = -1
        dropLink(slot)
        exchanges[slot].permitServer = permitServer
        let isRepeatable =
            exchanges[slot].request.hasBuffer
            && (exchanges[slot].requestSent == 0 || isUntouched || isRepeated(slot, after: cause))
        var failure: Attempts.Failure =
            isStale ? .staleConnection(isRepeatable: isRepeatable) : .closed(isRepeatable: isRepeatable)
        if isStartingUp, isRepeatable { failure = .notConnected(hasTimedOut: false) }
        let step = nextStep(slot, after: failure, on: server)
        if step != .sameServer { blame(server, for: .closed(afterMs: afterMs), slot) }
        take(step, slot, from: server)
    }

    /// Whether a request that may have reached its server is sent again.
    private mutating func isRepeated(_ slot: ExchangeSlot, after cause: ErrorCause) -> Bool {
        let method = exchanges[slot].method
        if method.isSafe { return !hasClientLeft(slot) }
        // With `serverDown` this node has cut the connection, so the server may still execute the request.
        guard method.isIdempotent, cause != .serverDown else { return false }
        let policy = retryPolicy(Int(exchanges[slot].backend))
        return exchanges[slot].attempts.repeatWrite(policy)
    }

    /// Continues a request whose attempt has failed, and whose link is gone.
    mutating func proceed(_ slot: ExchangeSlot, after failure: Attempts.Failure, on server: Int) {
        let step = nextStep(slot, after: failure, on: server)
        take(step, slot, from: server)
    }

    private mutating func nextStep(_ slot: ExchangeSlot, after failure: Attempts.Failure, on server: Int)
        -> Attempts.Step
    {
        let backend = Int(exchanges[slot].backend)
        let policy = retryPolicy(backend)
        var attempts = exchanges[slot].attempts
        let step = attempts.next(after: failure, on: Int32(server), policy, &backends[backend].budget, nowMs: nowMs)
        exchanges[slot].attempts = attempts
        return step
    }

    private mutating func take(_ step: Attempts.Step, _ slot: ExchangeSlot, from server: Int) {
        exchanges[slot].requestSent = 0
        if step != .sameServer { releasePermit(slot) }
        switch step {
        case .sameServer:
            counters.add(.retries, slot: server)
            if servers[server].isUsable, connect(slot, server) { return }
            proceed(slot, after: .closed(isRepeatable: true), on: server)
        case .otherServer(let isFree):
            if !isFree {
                counters.add(.retries)
                counters.add(.retries, slot: server)
            }
            findServer(slot)
        case .wait:
            backends[Int(exchanges[slot].backend)].reconnectAtMs = nowMs + Attempts.reconnectMs
            enqueue(slot)
        case .giveUp(let isOverBudget):
            if isOverBudget { counters.add(.retriesDenied) }
            giveUp(slot)
        }
    }

    /// Responds to a request for which no server is left.
    mutating func giveUp(_ slot: ExchangeSlot) {
        let attempts = exchanges[slot].attempts
        let foundNone = attempts.tried.isEmpty
        if foundNone { counters.add(.unserved, backend: Int(exchanges[slot].backend)) }
        let cause = foundNone && !attempts.hasTimedOut ? .noServer : attempts.lastFailure.cause
        if exchanges[slot].isTCP { return refuseStream(slot, cause) }
        let areAllDown = backends[Int(exchanges[slot].backend)].failsOpen && !attempts.hasReachedServer
        if areAllDown { return self.answer(slot, .error(.noServer, .noServer), keepingAlive: true) }
        let answer: LocalAnswer = attempts.hasTimedOut ? .gatewayTimeout : foundNone ? .noServer : .badGateway
        self.answer(slot, .error(answer, cause), keepingAlive: true)
    }

    mutating func retryPolicy(_ backend: Int) -> Attempts.Policy {
        let serverWaitMs = UInt64(backends[backend].rules.serverWaitMs)
        return Attempts.Policy(
            retriesMax: min(backends[backend].rules.retries.max ?? limits.retriesMax, ProxyLimits.attemptsMax - 1),
            queueMs: UInt64(backends[backend].timeouts.queueMs),
            waitsForServers: backends[backend].rules.waitsForServers || serverWaitMs > 0,
            isSingle: backends[backend].isSingle, serverWaitMs: serverWaitMs,
            hasServer: backends[backend].hasHealthyServer)
    }
}
