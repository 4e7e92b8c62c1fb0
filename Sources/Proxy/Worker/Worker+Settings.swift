// Worker+Settings: applies new settings while clients are being served.
//
// Frontends and backends that remain keep their slots, sockets and connections. A removed frontend is drained. A socket
// filter drops new connection attempts, connections whose TCP handshake has begun are still accepted and served, and
// each response says `Connection: close`. After `ProxyLimits.leaveMs` the worker empties the accept queue, then closes
// the socket and the idle clients. No request is interrupted.

extension Worker {
    /// Runs between events, so allocation is fine here.
    mutating func install(_ settings: WorkerSettings) {
        if limits.fieldsMax != settings.limits.fieldsMax {
            fields = FieldTable(max: settings.limits.fieldsMax)
            sentFields = FieldTable(max: settings.limits.sentFieldsMax)
        }
        files.configuredLimits = settings.limits
        reserveFileDescriptors()
        http2.limitHeads(to: limits.headBytesMax)
        bodyBytesMax = limits.bodyBytesMax(ofAny: settings.backends.lazy.map(\.settings.rules))
        log.isOn = settings.accessLog != nil
        log.keepsQuery = settings.accessLog?.keepsQuery ?? true
        history.turn(on: settings.keepsRequests)
        for entry in settings.backends { install(entry, settings.timeouts) }
        for slot in frontends.indices where !settings.frontends.contains(where: { $0.slot == slot }) {
            // The socket may have moved to another frontend that now has this address.
            let moved = listeners[slot].map { own in settings.frontends.contains { $0.socket === own } } ?? false
            if moved { stopListening(slot) }
            leave(slot)
        }
        for entry in settings.frontends { install(entry, settings.timeouts) }
        countPresent()
        rebuildTables()
        files.rebuild(buffers)
        counters.set(.generation, settings.generation)
    }

    private mutating func install(_ entry: BackendEntry, _ timeouts: ProxyTimeouts) {
        while backends.count <= entry.slot { addBackend(entry.settings) }
        retireLinks(of: entry.slot, unlessFitFor: entry.settings.rules)
        backends[entry.slot].adopt(entry.settings, timeouts)
        dispatcher.adopt(entry.settings, slot: entry.slot, backends[entry.slot].timeouts, seed: .random(in: 0...(.max)))
        backends[entry.slot].bodyBytesMax = limits.bodyBytesMax(of: entry.settings.rules)
        tables.adopt(entry)
        files.adopt(entry)
        secure(backend: entry.slot, entry.settings.tls)
        let (buffer, start) = (backends[entry.slot].host.buffer, Int(backends[entry.slot].host.start))
        backends[entry.slot].host = keep(entry.settings.name, buffer, at: start)
        backends[entry.slot].keyName = keep(entry.settings.hashOn.name, buffer, at: start + Self.nameBytesMax)
        backends[entry.slot].stickName =
            entry.settings.stickCookie.map { keep($0.name, buffer, at: start + 2 * Self.nameBytesMax) } ?? BufferRange()
    }

    /// Adds a slot, with room for its three names. Consecutive slots share a buffer.
    private mutating func addBackend(_ settings: BackendSettings) {
        let size = 3 * Self.nameBytesMax
        let start = Int32(backends.count % (buffers.smallBytes / size) * size)
        var state = BackendState(rules: settings.rules)
        let buffer = start == 0 ? buffers.acquire() : backends[backends.count - 1].host.buffer
        state.host = BufferRange(buffer: buffer, start: start, end: start)
        backends.append(state)
    }

    private static var nameBytesMax: Int { 256 }

    private func keep(_ name: String, _ buffer: Int32, at start: Int) -> BufferRange {
        let bytes = ContiguousArray(name.utf8.prefix(Self.nameBytesMax))
        buffers.store(bytes, buffer, start)
        return BufferRange(buffer: buffer, start: Int32(start), end: Int32(start + bytes.count))
    }

    private mutating func install(_ entry: FrontendEntry, _ timeouts: ProxyTimeouts) {
        while frontends.count <= entry.slot {
            frontends.append(FrontendState())
            listeners.append(nil)
            sourceLimits.append(SourceLimits())
        }
        sourceLimits[entry.slot] = entry.settings.sources ?? SourceLimits()
        secure(entry.slot, entry.settings.tls)
        frontends[entry.slot].adopt(entry, timeouts)
        frontends[entry.slot].minimumRate = MinimumRate.Limit(
            entry.settings.minimumRate, limits, clientMs: frontends[entry.slot].timeouts.clientMs)
        tables.adopt(entry)
        if listeners[entry.slot] !== entry.socket {
            stopListening(entry.slot)
            listeners[entry.slot] = entry.socket
            frontends[entry.slot].listener = entry.socket.descriptor
            if !accepting.listenersPaused { listen(entry.slot) }
        }
    }

    /// Drains a frontend that was added and removed again before this worker read its mailbox.
    mutating func installLeaving(_ entry: FrontendEntry) {
        install(entry, entry.settings.timeouts ?? ProxyTimeouts())
        rebuildTables()
        leave(entry.slot)
    }

    private mutating func leave(_ slot: Int) {
        guard !frontends[slot].isLeaving else { return }
        frontends[slot].isLeaving = true
        frontends[slot].leaveMs = nowMs + ProxyLimits.leaveMs
        accepting.nextLeaveMs = min(accepting.nextLeaveMs, frontends[slot].leaveMs)
    }

    private mutating func stopListening(_ slot: Int) {
        guard frontends[slot].listener >= 0 else { return }
        endPause(slot)
        ignoreListener(slot)
        frontends[slot].listener = -1
        // The last reference to a socket closes it.
        listeners[slot] = nil
    }

    /// Closes the sockets and the idle clients of frontends that were removed long enough ago.
    mutating func endLeaving() {
        accepting.nextLeaveMs = .max
        for slot in frontends.indices where frontends[slot].leaveMs != .max {
            guard frontends[slot].leaveMs <= nowMs else {
                accepting.nextLeaveMs = min(accepting.nextLeaveMs, frontends[slot].leaveMs)
                continue
            }
            // At a connection limit or out of descriptors: keep the socket open until its accept queue can be emptied.
            guard acceptQueued(slot) else {
                frontends[slot].leaveMs = nowMs + ProxyLimits.acceptPauseMs
                accepting.nextLeaveMs = min(accepting.nextLeaveMs, frontends[slot].leaveMs)
                continue
            }
            frontends[slot].leaveMs = .max
            stopListening(slot)
            closeIdleClients(of: slot)
        }
    }

    /// Empties the frontend's accept queue. Returns false if that is not possible now.
    private mutating func acceptQueued(_ slot: Int) -> Bool {
        guard frontends[slot].listener >= 0 else { return true }
        for _ in 0..<(Int(ProxyLimits.backlog) / ProxyLimits.acceptsPerTurnMax + 1) where !accepting.listenersPaused {
            if acceptClients(slot) { return true }
        }
        return false
    }
}
