// Worker+Protection: connection and rate limits per source address, the minimum rate for slow clients, and their
// metrics.
//
// For a frontend without limits per source, the cost is one flag test per connection and request. `MinimumRate` costs a
// little arithmetic per wait. Neither reads a clock.

extension Worker {
    // MARK: limits per source

    /// Whether a source may open another connection to this frontend. Sets `counted` if the connection was counted.
    mutating func admitConnection(
        _ frontend: Int, _ peer: SocketAddress, _ counted: inout SourceCounts.Connection?
    ) -> Bool {
        guard frontends[frontend].limitsSources, !isExempt(peer, from: frontend) else { return true }
        let (maximum, rate) = (sourceLimits[frontend].connections, sourceLimits[frontend].connectionRate)
        // A trusted proxy's connections carry many clients, whose requests `admitRequest` counts.
        guard maximum != nil || rate != nil, !isTrusted(peer, by: frontend) else { return true }
        let source = source(frontend, peer)
        // Check the connection limit first, so that a refused connection does not use up the source's rate allowance.
        if let maximum {
            switch sourceCounts.open(source, max: maximum, nowNs: nowMs * 1_000_000) {
            case .refused:
                counters.add(.sourceConnections)
                recordRefusal(of: peer, at: frontend, .connectionLimited)
                return false
            case .counted(let connection): counted = connection
            case .uncounted: break
            }
        }
        if let rate, sourceCounts.charge(source, .connections, rate, nowNs: nowMs * 1_000_000) != nil {
            if let connection = counted { sourceCounts.close(connection) }
            counted = nil
            counters.add(.sourceConnectionRate)
            recordRefusal(of: peer, at: frontend, .connectionLimited)
            return false
        }
        return true
    }

    /// Request phase: applies the client's request rate limit on this frontend.
    @inline(__always) mutating func admitRequest(_ slot: ExchangeSlot, _ request: inout IncomingRequest) -> Bool {
        let (frontend, client) = (Int(exchanges[slot].frontend), exchanges[slot].client)
        guard frontends[frontend].limitsSources, let rate = sourceLimits[frontend].requestRate,
            !isExempt(client, from: frontend),
            // A request that has waited at a rule's checkpoint was counted before.
            !exchanges[slot].rules.hasWaited
        else { return true }
        let name = source(frontend, client)
        guard sourceCounts.charge(name, .requests, rate, nowNs: nowMs * 1_000_000) != nil else { return true }
        counters.add(.sourceRequestRate)
        answer(slot, .error(.tooManyRequests, .rateLimited), request)
        return false
    }

    private mutating func isExempt(_ address: SocketAddress, from frontend: Int) -> Bool {
        let state = frontends[frontend]
        let first = Int(state.firstNetwork + state.networkCount + state.proxyCount)
        for index in first..<first + Int(state.exemptCount) where tables.networks[index].contains(address) {
            return true
        }
        return false
    }

    /// Removes a closed connection from its source's count.
    @inline(__always) func forgetSource(_ slot: ConnectionSlot) {
        if let connection = connections[slot].counted { sourceCounts.close(connection) }
    }

    private mutating func source(_ frontend: Int, _ address: SocketAddress) -> UInt64 {
        sourceHash.source(address, prefixV6: sourceLimits[frontend].prefixV6, realm: UInt64(frontend))
    }

    // MARK: slow clients

    @inline(__always) private func rateLimit(_ slot: ExchangeSlot) -> MinimumRate.Limit {
        frontends[Int(exchanges[slot].frontend)].minimumRate
    }

    /// The initial minimum-rate state of a new request.
    @inline(__always) func initialMinimumRate(_ slot: ExchangeSlot) -> MinimumRate {
        MinimumRate(spanMs: rateLimit(slot).spanMs)
    }

    /// Credits the client for sending body bytes or reading response bytes.
    @inline(__always) func clientMoved(_ slot: ExchangeSlot, _ bytes: Int) {
        guard exchanges[slot].minimumRate.isWaiting else { return }
        let limit = rateLimit(slot)
        guard limit.rate > 0 else { return }
        exchanges[slot].minimumRate.moved(bytes, rate: limit.rate, spanMs: limit.spanMs, nowMs: nowMs)
    }

    /// Starts the inactivity timeout for the client or the server, whichever the exchange is waiting for.
    @inline(__always) mutating func startInactivityTimeout(_ slot: ExchangeSlot) {
        var span = backends[Int(exchanges[slot].backend)].timeouts.serverMs
        var appliesRate = false
        if exchanges[slot].waitsForClient {
            let isStream = exchanges[slot].isIdleStream
            span = isStream ? max(span, clientTimeouts(slot).clientMs) : clientTimeouts(slot).clientMs
            appliesRate = !isStream && rateLimit(slot).rate > 0
        }
        if appliesRate {
            exchanges[slot].minimumRate.wait(nowMs: nowMs)
            span = min(span, Int(exchanges[slot].minimumRate.leftMs))
        } else {
            exchanges[slot].minimumRate.rest(nowMs: nowMs)
        }
        let deadlineMs = dispatcher.deadline(
            exchanges[slot].dispatched, isSent: exchanges[slot].requestDone, timeoutAtMs: nowMs + UInt64(span))
        timers.set(slot.timer, deadlineMs: deadlineMs)
    }

    /// Records the size of the kernel's send queue when a write to the client blocks.
    @inline(__always) func recordBlocked(_ slot: ExchangeSlot) {
        exchanges[slot].unsent = connections[exchanges[slot].connection].channel.unsentBytes
    }

    /// Extends an expired client timeout, and returns true, if the client has read enough in the meantime. The kernel
    /// reports a socket as writable only when much of its buffer is free, which can take a slow client longer than the
    /// timeout.
    mutating func extendTimeoutIfReading(_ slot: ExchangeSlot) -> Bool {
        guard exchanges[slot].waitsForReader else { return false }
        let unsent = connections[exchanges[slot].connection].channel.unsentBytes
        let moved = exchanges[slot].unsent - unsent
        guard moved > 0 else { return false }
        exchanges[slot].unsent = unsent
        clientMoved(slot, Int(moved))
        guard exchanges[slot].minimumRate.leftMs > 0 else { return false }
        startInactivityTimeout(slot)
        return true
    }

    /// Reports the limit that ends an exchange which has waited too long for its client.
    mutating func reportClientTimeout(_ slot: ExchangeSlot) {
        if exchanges[slot].isIdleStream { return notice(slot, .timeout(.stream)) }
        counters.add(exchanges[slot].waitsForReader ? .slowReaders : .slowBodies)
        exchanges[slot].minimumRate.rest(nowMs: nowMs)
        notice(slot, .timeout(exchanges[slot].minimumRate.leftMs == 0 ? .rate : .client))
    }

    // MARK: accepting

    /// The reason why the worker briefly stops accepting connections.
    enum PauseReason {
        /// The system is out of file descriptors or memory.
        case system
        /// The worker has reached its connection limit.
        case full
    }

    func countPause(_ reason: PauseReason) {
        counters.set(.acceptPaused, 1)
        counters.add(reason == .system ? .acceptPausesSystem : .acceptPausesFull)
    }
}
