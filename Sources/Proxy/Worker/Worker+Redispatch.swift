// Worker+Redispatch: takes a request away from a server whose connection still works, and sends it to another.
//
//   the server                           the requests that move
//   is found down                        unanswered ones that change nothing, and those that are still connecting
//   is silent (adaptive)                 unpinned ones for which `Adaptive.leavesSilentServer` holds
//   responds with an error (adaptive)    unpinned ones for which `Adaptive.retriesError` holds
//
// A request moves once, because it may be the cause of the fault. It moves only within the retry budget and if another
// server can take it. Otherwise it keeps waiting, or the client gets the server's own response.

extension Worker {
    /// Response phase: replaces an error response with an attempt on another server. Returns true if the response goes
    /// on to the client.
    @inline(__always) mutating func acceptResponse(_ slot: ExchangeSlot, _ response: inout IncomingResponse) -> Bool {
        guard exchanges[slot].attempts.hasMoved else { return !(response.head.isServerFault && retry(slot, response)) }
        let hasHelped = !response.head.isServerFault
        adaptive.ratings.updateRetryYield(of: Int(exchanges[slot].backend)) { $0.end(hasHelped: hasHelped) }
        return true
    }

    @inline(never) private mutating func retry(_ slot: ExchangeSlot, _ response: IncomingResponse) -> Bool {
        let backend = Int(exchanges[slot].backend)
        let server = Int(links[exchanges[slot].link].server)
        guard backends[backend].isAdaptive, canResend(slot) else { return false }
        // A canary is judged by the responses that its clients get.
        if isPinned(slot) || servers[server].isCanary { return false }
        let mayHelp = adaptive.retriesError(
            of: exchanges[slot].watch, asksForPause: hasRetryAfter(response), backend: backend, nowMs: nowMs)
        guard mayHelp, hasAlternative(slot, hasResponse: true) else { return false }
        adaptive.ratings.updateRetryYield(of: backend) { [nowMs] in $0.begin(nowMs: nowMs) }
        counters.add(.retried5, slot: server)
        discardResponse(slot, response)
        redispatch(slot, from: server, .serverError)
        return true
    }

    @inline(never) private func hasRetryAfter(_ response: IncomingResponse) -> Bool {
        buffers.bytes(response.from) { bytes in
            for index in 0..<fields.count where Bytes.equal(bytes, fields[index].nameRange, "retry-after") {
                return true
            }
            return false
        }
    }

    /// Moves a stalled request if its server is silent. Returns whether it has moved.
    mutating func leaveSilentServer(_ slot: ExchangeSlot) -> Bool {
        adaptive.leavesSilentServer(exchanges[slot].watch, nowMs: nowMs) && !isPinned(slot)
            && moveUnanswered(slot, .serverTimeout)
    }

    /// Moves the requests that wait for servers that fail their health check.
    /// - Parameter isReview: the other workers have had time to report their requests, which may be older.
    mutating func leaveDownServers(isReview: Bool = false) {
        reviewBlockersMs = .max
        for link in links.slots where waitsForDownServer(link) {
            links[link].isReported = true
            balancing.reportWaiting(on: Int(links[link].server), sinceUs: exchanges[links[link].exchange].chosenUs)
        }
        for link in links.slots where waitsForDownServer(link) {
            let slot = links[link].exchange
            let server = Int(links[link].server)
            let mayBeTheCause =
                servers[server].mayBeBusy && balancing.isOldestWaiting(on: server, sinceUs: exchanges[slot].chosenUs)
            if exchanges[slot].state == .connecting {
                if hasAlternative(slot, hasResponse: false) { connectFailed(link, .serverDown) }
            } else if !(mayBeTheCause && couldBlockLastServer(slot)) {
                _ = leaveDownServer(slot)
            } else if !isReview {
                reviewBlockersMs = nowMs + Self.reportingMs
            }
        }
    }

    /// The time that the workers get to install a change of health and report their requests.
    private static var reportingMs: UInt64 { 250 }

    /// Moves an unanswered request if its server fails its health check. Returns whether it has moved. A write stays,
    /// because the server could still execute it after newer ones.
    mutating func leaveDownServer(_ slot: ExchangeSlot) -> Bool {
        // A failed check is no news about a last resort, which may well be working on the request.
        let mayBeAtWork = exchanges[slot].watch.isLastResort && !adaptive.isQuick(exchanges[slot].watch.url)
        return !mayBeAtWork && waitsForDownServer(exchanges[slot].link) && exchanges[slot].method.isSafe
            && moveUnanswered(slot, .serverDown)
    }

    private mutating func waitsForDownServer(_ link: LinkSlot) -> Bool {
        guard links.isOccupied(link), links[link].isWaiting else { return false }
        let server = Int(links[link].server)
        return servers[server].failsCheck && !backends[Int(servers[server].backend)].failsOpen
    }

    /// Whether a request that blocks its server would take the whole backend down by moving. A server without keep-alive
    /// usually works on one request at a time, as gunicorn does by default.
    private mutating func couldBlockLastServer(_ slot: ExchangeSlot) -> Bool {
        let backend = Int(exchanges[slot].backend)
        if adaptive.ratings.isKnownToKeepAlive(backend) { return false }
        var own = TriedServers()
        own.insert(links[exchanges[slot].link].server)
        return !adaptive.hasWorkingServers(2, besides: own, &backends[backend].balancer, nowMs: nowMs)
    }

    private mutating func moveUnanswered(_ slot: ExchangeSlot, _ cause: ErrorCause) -> Bool {
        guard canResend(slot), hasAlternative(slot, hasResponse: false) else { return false }
        let link = exchanges[slot].link
        let server = Int(links[link].server)
        blame(server, for: .unanswered, slot)
        retireParent(of: link)
        // A reset discards what the kernel hasn't delivered, which could otherwise reach the server much later.
        if !links[link].parent.isThere { links[link].channel.resetOnClose() }
        dropLink(slot)
        buffers.release(&exchanges[slot].response)
        redispatch(slot, from: server, cause)
        return true
    }

    /// Whether the request is still in its buffer, and its client is waiting and has got nothing from the server.
    private mutating func canResend(_ slot: ExchangeSlot) -> Bool {
        let isUnanswered = !exchanges[slot].hasResponseHead && exchanges[slot].interims == 0
        return isUnanswered && exchanges[slot].request.hasBuffer && !hasClientLeft(slot)
    }

    /// Whether the client may have a session on its server that no other server knows.
    private mutating func isPinned(_ slot: ExchangeSlot) -> Bool {
        let link = exchanges[slot].link
        return links[link].isBound && links[link].isReused || isPinned(slot, to: Int(links[link].server))
    }

    /// Whether a retry is allowed, and would find a working server.
    /// - Parameter hasResponse: the client can get an error response now, which is better than a wait in the queue.
    private mutating func hasAlternative(_ slot: ExchangeSlot, hasResponse: Bool) -> Bool {
        let backend = Int(exchanges[slot].backend)
        let policy = retryPolicy(backend)
        let attempts = exchanges[slot].attempts
        guard attempts.mayMove(hasResponse: hasResponse, policy, &backends[backend].budget, nowMs: nowMs) else {
            return false
        }
        var tried = attempts.tried
        tried.insert(links[exchanges[slot].link].server)
        return adaptive.hasWorkingServers(
            1, besides: tried, within: hasResponse ? concurrency : nil, &backends[backend].balancer, nowMs: nowMs)
    }

    private mutating func redispatch(_ slot: ExchangeSlot, from server: Int, _ cause: ErrorCause) {
        recordFailedAttempt(slot, on: server, cause)
        proceed(slot, after: .moved, on: server)
    }
}
