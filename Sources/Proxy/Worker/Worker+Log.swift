// Worker+Log: fills in a request's record as the request proceeds, and hands it to the access log (Log/) and the
// request history (History/). No exchange gets a record while both are off.

extension Worker {
    /// Starts a record at a request's first byte, or when a TCP connection opens.
    @inline(__always) mutating func beginLog(_ slot: ExchangeSlot, isConnection: Bool = false) {
        let connection = exchanges[slot].connection
        guard log.isOn || history.isOn else { return }
        let record = LogRecord(
            startMs: nowMs, client: connections[connection].peer, frontend: exchanges[slot].frontend,
            backend: -1, isConnection: isConnection)
        exchanges[slot].logEntry = log.begin(record)
        if isConnection { logSession(slot) }
    }

    /// Records the parsed request head.
    @inline(__always) mutating func logHead(_ slot: ExchangeSlot, _ request: inout IncomingRequest) {
        guard exchanges[slot].logEntry.isThere else { return }
        logText(slot, &request.head, request.from, pathStart: request.sentPathStart)
        log.update(exchanges[slot].logEntry) {
            // After forward authentication the head is read again.
            if $0.headMs < 0 { $0.headMs = $0.lap(nowMs) }
            $0.bytesIn = UInt64(request.from.count)
        }
    }

    /// Records what can be read of a refused head, which is still in `input`.
    @inline(never) mutating func logRefusedHead(_ slot: ExchangeSlot) {
        guard exchanges[slot].logEntry.isThere else { return }
        let input = connections[exchanges[slot].connection].input
        let from = input.hasBuffer ? input : BufferRange(buffer: scratch, start: 0, end: 0)
        var head = buffers.bytes(from) { RequestHead.salvage($0, into: &fields) }
        logText(slot, &head, from)
    }

    @inline(__always) private mutating func logText(
        _ slot: ExchangeSlot, _ head: inout RequestHead, _ from: BufferRange, pathStart: Int? = nil
    ) {
        let entry = exchanges[slot].logEntry
        buffers.bytes(from) { log.keepLine(entry, head, $0, pathStart: pathStart) }
        logSession(slot)
        buffers.bytes(from) { log.keepFields(entry, exchanges[slot].id, head, $0) }
        log.update(entry) {
            $0.isVersion10 = head.minorVersion == 0
            $0.isVersion2 = connections[exchanges[slot].connection].parent.isThere
            $0.client = exchanges[slot].client
        }
    }

    @inline(__always) private mutating func logSession(_ slot: ExchangeSlot) {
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
            $0.markMs = nowMs
            $0.server = -1
            $0.queueMs = -1
            $0.connectMs = -1
            $0.attemptStartMs = -1
            $0.failedAttemptCount = 0
        }
    }

    /// Adds the time for collecting the body to that for the head, so that it doesn't count as time in the queue.
    func logCollected(_ slot: ExchangeSlot) {
        log.update(exchanges[slot].logEntry) { $0.headMs += $0.lap(nowMs) }
    }

    /// Records the chosen server and the time spent in the queue.
    @inline(__always) func logServer(_ slot: ExchangeSlot, _ server: Int) {
        log.update(exchanges[slot].logEntry) {
            $0.server = Int32(server)
            $0.attemptStartMs = Int32(clamping: nowMs - $0.startMs)
            if $0.queueMs < 0 { $0.queueMs = $0.lap(nowMs) }
        }
    }

    /// Records the time spent connecting to the server.
    @inline(__always) func logConnected(_ slot: ExchangeSlot) {
        log.update(exchanges[slot].logEntry) { $0.connectMs = max($0.connectMs, 0) + $0.lap(nowMs) }
    }

    /// Records the head of the server's final response.
    @inline(__always) mutating func logResponse(_ slot: ExchangeSlot, status: Int) {
        log.update(exchanges[slot].logEntry) {
            // A reused connection has a connect time of 0.
            $0.connectMs = max($0.connectMs, 0)
            $0.responseMs = $0.lap(nowMs)
            $0.status = UInt16(clamping: status)
        }
        guard status >= 400 else { return }
        let isFromLogin = exchanges[slot].login.headBytes > 0
        if status >= 500 || isFromLogin { recordCause(slot, status >= 500 ? .serverError : .authDenied) }
    }

    /// Adds an upgraded request to the history now, because its tunnel's lifetime isn't a response time. Only the access
    /// log needs the record after that.
    mutating func logTunnel(_ slot: ExchangeSlot) {
        let entry = exchanges[slot].logEntry
        guard entry.isThere else { return }
        completeRecord(slot)
        if !exchanges[slot].isTCP { remember(entry, sampleWeight: exchanges[slot].sampleWeight) }
        if log.isOn { return }
        log.end(entry)
        exchanges[slot].logEntry = .missing
    }

    /// Counts and logs the end of a request, unless that has been done.
    mutating func endLog(_ slot: ExchangeSlot) {
        if exchanges[slot].isLogged { return }
        exchanges[slot].isLogged = true
        if let cause = exchanges[slot].cause { counters.add(cause: cause) }
        let entry = exchanges[slot].logEntry
        guard entry.isThere else { return }
        completeRecord(slot)
        let neverArrived = !exchanges[slot].isBusy && exchanges[slot].cause == .clientClosed
        if exchanges[slot].state != .tunnel, !neverArrived {
            remember(entry, sampleWeight: exchanges[slot].sampleWeight)
        }
        log.end(entry)
        exchanges[slot].logEntry = .missing
    }

    @inline(__always) private mutating func completeRecord(_ slot: ExchangeSlot) {
        log.update(exchanges[slot].logEntry) {
            $0.totalMs = Int32(clamping: nowMs - $0.startMs)
            $0.backend = exchanges[slot].hasBackend ? exchanges[slot].backend : -1
            $0.retries = dispatcher.attempts(of: exchanges[slot].dispatched).retries
            $0.error = exchanges[slot].cause
            // A tunnel's record has been completed before.
            if $0.headMs >= 0, exchanges[slot].state != .tunnel { $0.bytesIn += exchanges[slot].bodyBytes }
        }
    }

    /// Lists the requests that have long been waiting for a response. Off the request path, so it may allocate.
    mutating func reportWaiting() {
        var found: [(value: HistoryEntry, text: [UInt8])] = []
        for slot in exchanges.slots where history.isOn && exchanges.isOccupied(slot) {
            let entry = exchanges[slot].logEntry
            guard entry.isThere, exchanges[slot].outcomeStage.isWaiting,
                nowMs >= log[entry].startMs + HistoryLimits.waitingMs
            else { continue }
            var record = log[entry]
            record.totalMs = Int32(clamping: nowMs - record.startMs)
            record.backend = exchanges[slot].hasBackend ? exchanges[slot].backend : -1
            log.read(entry) { _, text in
                found.append((HistoryEntry(number: 0, record: record), text.indices.map { text[$0] }))
            }
            if found.count == HistoryLimits.waiting { break }
        }
        history.report(waiting: found)
    }

    /// Adds a complete record to the request history.
    @inline(__always) mutating func remember(_ entry: Slot<LogRecord>, sampleWeight: UInt32) {
        guard history.isOn else { return }
        log.read(entry) { history.add($0, $1, sampleWeight: sampleWeight, nowMs: nowMs) }
    }
}
