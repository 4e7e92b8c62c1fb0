// Worker+Dispatch: the worker as its dispatcher's shell. It reports what has happened on links, and carries out steps.

extension Worker: DispatchShell {
    /// Hands the exchange's request to the dispatcher.
    @inline(__always) mutating func requestServer(_ slot: ExchangeSlot) {
        let request = dispatcher.open(
            RequestRecord(
                owner: Int32(truncatingIfNeeded: slot.index), backend: Int(exchanges[slot].backend),
                client: exchanges[slot].client, method: exchanges[slot].method, isTCP: exchanges[slot].isTCP,
                key: exchanges[slot].key, stick: exchanges[slot].stick, watch: AttemptWatch(url: exchanges[slot].url)))
        exchanges[slot].dispatched = request
        findServer(request)
    }

    @inline(__always) mutating func carryOut(_ step: DispatchStep, for request: RequestSlot) {
        let slot = exchange(of: request)
        if exchanges[slot].state == .queued { exchanges[slot].state = .connecting }
        if case .send(let server) = step { send(slot, to: server) } else { carryOut(step, for: slot) }
    }

    mutating func carryOut(_ step: DispatchStep, for slot: ExchangeSlot) {
        switch step {
        case .send(let server): send(slot, to: server)
        case .reconnect(let server): if !connect(slot, server) { endAttempt(slot, on: server, .notReopened) }
        case .wait(let untilMs):
            exchanges[slot].state = .queued
            timers.set(slot.timer, deadlineMs: untilMs)
            awaitClient(exchanges[slot].connection)
        case .stay(let untilMs): timers.set(slot.timer, deadlineMs: untilMs)
        case .move(let cause) where exchanges[slot].state == .connecting: connectFailed(exchanges[slot].link, cause)
        case .move(let cause): abandonLink(slot, cause)
        case .fail(_, let cause) where exchanges[slot].isTCP: refuseStream(slot, cause)
        case .fail(let response, let cause): answer(slot, .error(response, cause), keepingAlive: true)
        case .abort: abort(slot, .clientClosed)
        }
    }

    mutating func report(_ suspicion: Suspicion) { suspicions.post(suspicion.server, isOutlier: suspicion.isOutlier) }

    mutating func wake(worker: Int) { System.signal(wakes[worker]) }

    // MARK: facts

    @inline(__always) private mutating func exchange(of request: RequestSlot) -> ExchangeSlot {
        ExchangeSlot(dispatcher.owner(of: request))
    }

    @inline(__always) mutating func boundServer(of request: RequestSlot) -> Int? {
        let link = connections[exchanges[exchange(of: request)].connection].own
        guard link.isThere, servers[Int(links[link].server)].epoch == links[link].epoch else { return nil }
        return Int(links[link].server)
    }

    @inline(__always) mutating func findDescriptor(for request: RequestSlot) -> Bool {
        guard lacksDescriptor, !canEvict else { return true }
        // A request to an HTTP/2 server needs no descriptor of its own.
        return backends[Int(exchanges[exchange(of: request)].backend)].rules.speaksHTTP2 || closeIdleClient()
    }

    mutating func hasClientClosed(_ request: RequestSlot) -> Bool {
        connections[exchanges[exchange(of: request)].connection].channel.peerClosed
    }

    /// - Precondition: the exchange has a link.
    mutating func progress(_ slot: ExchangeSlot) -> AttemptProgress {
        let link = exchanges[slot].link
        return AttemptProgress(
            isConnecting: exchanges[slot].state == .connecting, isWaiting: links[link].isWaiting,
            hasResponse: exchanges[slot].hasResponseHead || exchanges[slot].interims > 0,
            isKept: exchanges[slot].request.hasBuffer, hasClientLeft: hasClientLeft(slot),
            isBound: links[link].isBound && links[link].isReused)
    }

    // MARK: attempts that end without a response

    mutating func endAttempt(_ slot: ExchangeSlot, on server: Int, _ end: AttemptEnd) {
        exchanges[slot].requestSent = 0
        endAttempt(exchanges[slot].dispatched, on: server, end)
    }

    /// The connection was refused, is unreachable or has timed out.
    mutating func connectFailed(_ link: LinkSlot, _ cause: ErrorCause) {
        failAttempt(links[link].exchange, cause, .notConnected(cause))
    }

    /// The server closed or reset the connection before a byte of its response.
    mutating func linkBroke(_ slot: ExchangeSlot, _ cause: ErrorCause, isReset: Bool = false) {
        let link = exchanges[slot].link
        let sinceChosenMs = (nowUs -| dispatcher.chosenUs(of: exchanges[slot].dispatched)) / 1_000
        let close = ServerClose(
            kind: kindOfClose(link, isReset: isReset),
            mayHaveArrived: exchanges[slot].requestSent > 0 && !links[link].channel.isUntouched,
            isCut: cause == .serverDown, afterMs: sinceChosenMs -| UInt64(links[carrier(of: link)].opening.silenceMs))
        failAttempt(slot, cause, .closed(close, progress(slot)))
    }

    private mutating func kindOfClose(_ link: LinkSlot, isReset: Bool) -> ServerClose.Kind {
        // An HTTP/2 server that keeps its connection has failed this one request.
        let isClosed = !links[link].parent.isThere || links[links[link].parent].isRetired
        if links[link].isReused, isClosed || links[link].channel.isUntouched { return .stale }
        return isClosed && (isReset || links[link].channel.unsentBytes > 0) ? .unread : .other
    }

    private mutating func abandonLink(_ slot: ExchangeSlot, _ cause: ErrorCause) {
        let link = exchanges[slot].link
        retireParent(of: link)
        // A reset discards what the kernel hasn't delivered, which could otherwise reach the server much later.
        if !links[link].parent.isThere { links[link].channel.resetOnClose() }
        buffers.release(&exchanges[slot].response)
        failAttempt(slot, cause, .moved(cause))
    }

    private mutating func failAttempt(_ slot: ExchangeSlot, _ cause: ErrorCause, _ end: AttemptEnd) {
        let server = Int(links[exchanges[slot].link].server)
        recordFailedAttempt(slot, on: server, cause)
        dropLink(slot, keepingPermit: true)
        endAttempt(slot, on: server, end)
    }

    /// Response phase: returns false if an attempt on another server replaces the response.
    @inline(__always) mutating func acceptResponse(_ slot: ExchangeSlot, _ response: inout IncomingResponse) -> Bool {
        let request = exchanges[slot].dispatched
        guard dispatcher.mayReplaceResponse(request, isServerFault: response.head.isServerFault) else { return true }
        let asksForPause = Rewrite.hasField("retry-after", fields, buffers, response.from)
        guard dispatcher.retriesError(request, progress(slot), asksForPause: asksForPause) else { return true }
        let server = Int(links[exchanges[slot].link].server)
        discardResponse(slot, response)
        recordFailedAttempt(slot, on: server, .serverError)
        endAttempt(slot, on: server, .moved(.serverError))
        return false
    }

    /// Shows the dispatcher every unanswered request after a change of health.
    mutating func reviewHealth(isRepeat: Bool) {
        dispatcher.healthReviewMs = .max
        for link in links.slots where links.isOccupied(link) && links[link].isWaiting {
            if dispatcher.reportIfDown(exchanges[links[link].exchange].dispatched) { links[link].isReported = true }
        }
        for link in links.slots where links.isOccupied(link) && links[link].isWaiting {
            let slot = links[link].exchange
            let step = dispatcher.reviewHealth(exchanges[slot].dispatched, progress(slot), isRepeat: isRepeat)
            if let step { carryOut(step, for: slot) }
        }
    }
}
