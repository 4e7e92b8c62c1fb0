// Worker+Log: fills in a request's access log record as the request proceeds. Log/ formats and writes the records.
//
// These functions do nothing for an exchange without a record. No exchange gets a record while the log is off.

extension Worker {
    /// Starts a record at a request's first byte, or when a TCP connection opens.
    @inline(__always) mutating func beginLog(_ slot: ExchangeSlot, isConnection: Bool = false) {
        let connection = exchanges[slot].connection
        guard log.isOn else { return }
        let record = LogRecord(
            startMs: nowMs, client: connections[connection].peer, frontend: exchanges[slot].frontend,
            backend: exchanges[slot].backend, isConnection: isConnection)
        exchanges[slot].logEntry = log.begin(record)
        if isConnection { logSession(slot) }
    }

    /// Records the parsed request head.
    @inline(__always) func logHead(_ slot: ExchangeSlot, _ head: RequestHead, _ from: BufferRange) {
        let entry = exchanges[slot].logEntry
        guard entry.isThere else { return }
        log.keepText(entry, buffers, from, methodEnd: head.methodEnd, targetEnd: head.targetEnd)
        log.update(entry) {
            // After forward authentication the head is read again.
            if $0.headMs < 0 { $0.headMs = $0.lap(nowMs) }
            $0.isVersion10 = head.minorVersion == 0
            $0.isVersion2 = connections[exchanges[slot].connection].parent.isThere
            $0.bytesIn = UInt64(from.count)
            $0.backend = exchanges[slot].backend
            $0.client = exchanges[slot].client
        }
        logSession(slot)
        log.keepNames(entry, exchanges[slot].id, buffers, from.part(head.trace))
    }

    private func logSession(_ slot: ExchangeSlot) {
        guard let session = connections[exchanges[slot].connection].channel.session else { return }
        log.keepSession(exchanges[slot].logEntry, session)
    }

    /// Records the rule that responds or refuses.
    /// - Parameter rule: an index into the rules of the frontend or backend.
    @inline(__always) func logRule(_ slot: ExchangeSlot, _ rule: Int, of stage: RuleStage) {
        log.update(exchanges[slot].logEntry) {
            ($0.rule, $0.isBackendRule) = (UInt16(clamping: rule + 1), stage == .backend)
        }
    }

    /// Records the time until a login service allowed the request, and clears the steps of that question.
    func logLogin(_ slot: ExchangeSlot) {
        log.update(exchanges[slot].logEntry) {
            $0.authMs = Int32(clamping: nowMs - $0.startMs) - $0.headMs
            ($0.markMs, $0.server, $0.queueMs, $0.connectMs) = (nowMs, -1, -1, -1)
            ($0.cause, $0.phase) = (.none, .none)
        }
    }

    /// Records the chosen server and the time spent in the queue.
    @inline(__always) func logServer(_ slot: ExchangeSlot, _ server: Int) {
        log.update(exchanges[slot].logEntry) {
            $0.server = Int32(server)
            if $0.queueMs < 0 { $0.queueMs = $0.lap(nowMs) }
        }
    }

    /// Records the time spent connecting to the server.
    @inline(__always) func logConnected(_ slot: ExchangeSlot) {
        log.update(exchanges[slot].logEntry) { $0.connectMs = max($0.connectMs, 0) + $0.lap(nowMs) }
    }

    /// Records the head of the server's final response, and clears the failures of earlier attempts.
    @inline(__always) func logResponse(_ slot: ExchangeSlot, status: Int) {
        log.update(exchanges[slot].logEntry) {
            // A reused connection has a connect time of 0.
            $0.connectMs = max($0.connectMs, 0)
            $0.responseMs = $0.lap(nowMs)
            $0.status = UInt16(clamping: status)
            $0.cause = .none
            $0.phase = .none
        }
    }

    /// Records the termination cause that is logged if the request ends now.
    @inline(__always) func logCause(_ slot: ExchangeSlot, _ cause: LogCause, _ phase: LogPhase? = nil) {
        log.update(exchanges[slot].logEntry) {
            $0.cause = cause
            $0.phase = phase ?? self.phase(slot)
        }
    }

    private func phase(_ slot: ExchangeSlot) -> LogPhase {
        switch exchanges[slot].state {
        case .head: .request
        case .connecting: .connect
        case .exchanging where !exchanges[slot].hasResponseHead: .head
        default: .data
        }
    }

    /// Logs a request whose response has been sent.
    @inline(__always) mutating func endLog(_ slot: ExchangeSlot) {
        if exchanges[slot].logEntry.isThere { writeLog(slot) }
    }

    /// Logs a request that ended because the client or server connection closed.
    @inline(__always) mutating func breakLog(_ slot: ExchangeSlot) {
        guard exchanges[slot].logEntry.isThere else { return }
        if log[exchanges[slot].logEntry].cause == .none { logCause(slot, isStopping ? .killed : .client) }
        writeLog(slot)
    }

    private mutating func writeLog(_ slot: ExchangeSlot) {
        let entry = exchanges[slot].logEntry
        exchanges[slot].logEntry = .missing
        log.update(entry) {
            $0.totalMs = Int32(clamping: nowMs - $0.startMs)
            $0.retries = exchanges[slot].retries
            if $0.headMs >= 0 { $0.bytesIn += exchanges[slot].bodyBytes }
        }
        log.end(entry)
    }
}
