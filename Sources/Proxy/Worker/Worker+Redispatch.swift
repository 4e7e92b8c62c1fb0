// Worker+Redispatch: takes a request away from a server whose connection still works, and sends it to another.
//
//   the server                           the requests that move
//   is found down                        unanswered idempotent ones, and those that are still connecting
//   is silent (adaptive)                 GET and HEAD
//   responds with an error (adaptive)    GET and HEAD, unless they are pinned to it
//
// A request moves once, because it may be the cause of the fault. It moves only within the retry budget and if another
// server can take it. Otherwise it keeps waiting, or the client gets the server's own response.

extension Worker {
    /// Response phase: replaces an error response with an attempt on another server. Returns true if the response goes
    /// on to the client.
    @inline(__always) mutating func acceptResponse(_ slot: ExchangeSlot, _ response: IncomingResponse) -> Bool {
        guard exchanges[slot].isRedispatched else { return !(response.head.isServerFault && retry(slot, response)) }
        backends[Int(exchanges[slot].backend)].retryYield.end(hasHelped: !response.head.isServerFault)
        return true
    }

    @inline(never) private mutating func retry(_ slot: ExchangeSlot, _ response: IncomingResponse) -> Bool {
        let backend = Int(exchanges[slot].backend)
        let server = Int(links[exchanges[slot].link].server)
        guard backends[backend].isAdaptive, exchanges[slot].isSafe, canResend(slot) else { return false }
        // A canary is judged by the responses that its clients get.
        if isPinned(slot) || servers[server].isCanary { return false }
        let isKnownToFail = ratings.restriction(of: server).cause(nowMs: nowMs) != nil
        let mayHelp = backends[backend].retryYield.isWorthTrying(nowMs: nowMs) && !hasRetryAfter(response)
        guard isKnownToFail || mayHelp, hasAlternative(slot, hasResponse: true) else { return false }
        backends[backend].retryYield.begin(nowMs: nowMs)
        counters.add(.retried5, slot: server)
        discardResponse(slot, response)
        redispatch(slot, from: server)
        return true
    }

    /// A server that sheds load asks for a pause, which an immediate retry would defeat.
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
        let restriction = ratings.restriction(of: Int(links[exchanges[slot].link].server))
        let isReleased = restriction.releases(
            sentMs: exchanges[slot].wait.sentMs, isPinned: isPinned(slot), nowMs: nowMs)
        return isReleased && exchanges[slot].isSafe && moveUnanswered(slot)
    }

    /// Moves the requests that wait for servers that fail their health check.
    mutating func leaveDownServers() {
        for link in links.slots where links.isOccupied(link) && servers[Int(links[link].server)].failsCheck {
            let slot = links[link].exchange
            guard slot.isThere, !backends[Int(exchanges[slot].backend)].failsOpen else { continue }
            if exchanges[slot].state == .connecting {
                if hasAlternative(slot, hasResponse: false) { connectFailed(link, isLocal: false) }
            } else if exchanges[slot].state == .exchanging, exchanges[slot].isIdempotent {
                _ = moveUnanswered(slot)
            }
        }
    }

    private mutating func moveUnanswered(_ slot: ExchangeSlot) -> Bool {
        guard canResend(slot), hasAlternative(slot, hasResponse: false) else { return false }
        let link = exchanges[slot].link
        let server = Int(links[link].server)
        counters.add(.errors, slot: server)
        suspect(server)
        retireParent(of: link)
        // A reset discards what the kernel hasn't delivered, which could otherwise reach the server much later.
        if !links[link].parent.isThere { links[link].channel.resetOnClose() }
        dropLink(slot)
        buffers.release(&exchanges[slot].response)
        redispatch(slot, from: server)
        return true
    }

    /// Whether the request is still in its buffer, hasn't moved yet, and the client has got nothing from its server.
    private mutating func canResend(_ slot: ExchangeSlot) -> Bool {
        let isUnanswered = !exchanges[slot].hasResponseHead && exchanges[slot].interims == 0
        return isUnanswered && exchanges[slot].request.hasBuffer && !exchanges[slot].isRedispatched
    }

    /// Whether the client may have a session on its server that no other server knows.
    private mutating func isPinned(_ slot: ExchangeSlot) -> Bool {
        let backend = Int(exchanges[slot].backend)
        let link = exchanges[slot].link
        let byCookie = backends[backend].stickName.hasBuffer && exchanges[slot].stuck == links[link].server
        let byConnection = links[link].isBound && links[link].isReused
        return byCookie || byConnection || backends[backend].balancer.pins(key: exchanges[slot].key)
    }

    /// Whether a retry is allowed, and would find a working server.
    /// - Parameter hasResponse: the client can get an error response now, which is better than a wait in the queue.
    private mutating func hasAlternative(_ slot: ExchangeSlot, hasResponse: Bool) -> Bool {
        let backend = Int(exchanges[slot].backend)
        var tried = exchanges[slot].tried
        let hasRetryLeft =
            Int(exchanges[slot].retries) < retriesMax(of: backend) && tried.count + 1 < ProxyLimits.attemptsMax
        guard hasRetryLeft, !backends[backend].isSingle,
            backends[backend].budget.allowsRetry(nowMs: nowMs, keepingReserve: hasResponse)
        else { return false }
        tried.insert(links[exchanges[slot].link].server)
        let closed = Balancer.Closed(
            tried: tried, avoids: hasResponse, concurrency: hasResponse ? concurrency : nil,
            filter: Balancer.RatingFilter(ratings: ratings, nowMs: nowMs, demand: .init(acceptsSlow: true)))
        return backends[backend].balancer.hasServer(outside: closed, nowMs: nowMs)
    }

    private mutating func redispatch(_ slot: ExchangeSlot, from server: Int) {
        logCause(slot, .server, .head)
        exchanges[slot].isRedispatched = true
        exchanges[slot].hasReachedServer = true
        exchanges[slot].timedOut = false
        exchanges[slot].requestSent = 0
        exchanges[slot].tried.insert(Int32(server))
        if spendRetry(slot, server) { findServer(slot) } else { giveUp(slot) }
    }
}
