// Worker+Causes: records why a request failed, whether or not requests are logged.
//
// `answer`, `abort` and `cut` need an `ErrorCause`. A failed attempt's cause becomes the request's only if no further
// attempt follows. The node's log learns of the cause at once, and the metric when the request ends.

extension Worker {
    /// Keeps the first cause that ended the request: a client that leaves during its error page didn't cause the error.
    mutating func recordCause(_ slot: ExchangeSlot, _ cause: ErrorCause, phase: LogPhase? = nil) {
        if let known = exchanges[slot].cause, known.termination != .none { return }
        exchanges[slot].cause = cause
        guard cause.termination != .none else { return }
        let phase = phase ?? cause.phase ?? currentPhase(slot)
        log.update(exchanges[slot].logEntry) {
            $0.cause = cause.termination
            $0.phase = phase
        }
        guard cause.noticeKind != nil else { return }
        let link = exchanges[slot].link
        let failed = dispatcher.attempts(of: exchanges[slot].dispatched).lastFailure.server
        let server = link.isThere ? links[link].server : failed
        notice(slot, .error(cause), server: Int(server))
    }

    private mutating func currentPhase(_ slot: ExchangeSlot) -> LogPhase {
        switch exchanges[slot].state {
        case .head, .collecting: .request
        case .queued: .queue
        case .connecting: .connect
        case .exchanging where !exchanges[slot].hasResponseHead: .head
        default: .data
        }
    }

    /// Records an attempt after which the request may go to another server.
    mutating func recordFailedAttempt(_ slot: ExchangeSlot, on server: Int, _ cause: ErrorCause) {
        let attempt = FailedAttempt(server: Int32(server), cause: cause)
        dispatcher.record(attempt, exchanges[slot].dispatched)
        log.update(exchanges[slot].logEntry) { $0.endAttempt(attempt, nowMs: nowMs) }
    }

    /// Records a connection or an HTTP/2 stream that is refused before it has an exchange.
    mutating func recordRefusal(of client: SocketAddress, at frontend: Int, _ cause: ErrorCause) {
        counters.add(cause: cause)
        if cause.noticeKind != nil, noticed.insert(.error(cause)) {
            notices.post(
                RawNotice(
                    cause: .error(cause), request: [], client: client, frontend: frontend, backend: -1, server: -1))
        }
        let entry = log.begin(refusal(of: client, at: frontend, cause))
        remember(entry, sampleWeight: 0)
        log.end(entry)
    }

    /// Adds a failed TLS handshake to the history. Port scans and TCP health checks, which name no host, don't count.
    mutating func recordFailedHandshake(_ slot: ConnectionSlot, _ failure: TLSFailure) {
        guard let session = connections[slot].channel.session,
            failure.isOfTLS || session.withServerName({ !$0.isEmpty })
        else { return }
        counters.add(cause: .clientHandshake)
        var record = refusal(of: connections[slot].peer, at: Int(connections[slot].frontend), .clientHandshake)
        record.handshakeFault = HandshakeFault(failure)
        let entry = log.begin(record)
        log.keepName(entry) { session.copyServerName(into: $0) }
        remember(entry, sampleWeight: 0)
        log.discard(entry)
    }

    private mutating func refusal(of client: SocketAddress, at frontend: Int, _ cause: ErrorCause) -> LogRecord {
        var record = LogRecord(
            startMs: nowMs, client: client, frontend: Int32(frontend), backend: -1, isConnection: true)
        record.totalMs = 0
        record.error = cause
        record.cause = cause.termination
        record.phase = .request
        return record
    }
}
