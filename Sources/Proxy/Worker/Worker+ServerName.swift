// Worker+ServerName: applies the rules and routes of TCP frontends, by the client's address, its TLS server name (SNI)
// and its protocols (ALPN). With TLS passthrough the worker sends no reply: it inspects the ClientHello and then
// forwards it like any other bytes.

extension Worker {
    /// Rejects a client before its TLS handshake if its address alone decides that. Returns true if it did.
    mutating func rejectsBeforeHandshake(_ slot: ConnectionSlot) -> Bool {
        guard case .rule(_, ..<0) = decide(slot, hello: nil) else { return false }
        reject(slot, hello: nil)
        return true
    }

    /// Sends a connection to the backend that the frontend's rules and routes select, or rejects it.
    mutating func routeStream(_ slot: ConnectionSlot) {
        let frontend = Int(connections[slot].frontend)
        let hasRoutes = frontends[frontend].routeCount > 0
        guard hasRoutes || frontends[frontend].connectionRules.count > 0 else { return openStream(slot) }
        // If TLS terminates here, the handshake is complete.
        if let session = connections[slot].channel.session { return route(slot, by: session.hello) }
        switch decide(slot, hello: nil) {
        case .rule: route(slot, by: nil)
        case .noRule where !hasRoutes: openStream(slot)
        case .noRule, .needsHello:
            connections[slot].state = .hello
            let timeoutMs = min(clientTimeouts(slot).requestMs, ProxyLimits.helloMs)
            timers.set(slot.timer, deadlineMs: nowMs + UInt64(timeoutMs))
            readHello(slot)
        }
    }

    /// Reads until the ClientHello is complete, or has all that routes need. State: hello.
    mutating func readHello(_ slot: ConnectionSlot) {
        let hasRules = frontends[Int(connections[slot].frontend)].connectionRules.count > 0
        while true {
            let input = connections[slot].input
            if !input.isEmpty {
                let hello = buffers.bytes(input) { ClientHello($0) }
                guard let needed = hello.neededBytes, needed <= buffers.size(input.buffer) - Int(input.start),
                    hasRules || !hello.hasName
                else { return route(slot, by: hello) }
            }
            guard connections[slot].channel.isReadable else { return awaitClient(slot) }
            if !connections[slot].input.hasBuffer { acquireFirstBuffer(slot) }
            switch receive(slot) {
            case .moved, .wouldBlock: continue
            case .ended, .failed: return closeConnection(slot)
            }
        }
    }

    /// Routes a client by what it has sent so far. State: hello.
    mutating func helloTimedOut(_ slot: ConnectionSlot) {
        let input = connections[slot].input
        route(slot, by: input.isEmpty ? ClientHello() : buffers.bytes(input) { ClientHello($0) })
    }

    private mutating func decide(_ slot: ConnectionSlot, hello: ClientHello?) -> ConnectionRuleTable.Decision {
        let rules = frontends[Int(connections[slot].frontend)].connectionRules.range
        return tables.connectionRules.decide(rules, client: connections[slot].peer, hello: hello)
    }

    private mutating func route(_ slot: ConnectionSlot, by hello: ClientHello?) {
        if case .rule(_, let backend) = decide(slot, hello: hello) {
            return backend < 0 ? reject(slot, hello: hello) : openStream(slot, backend: backend, hello: hello)
        }
        let frontend = Int(connections[slot].frontend)
        let first = Int(frontends[frontend].firstRoute)
        let routes = first..<first + Int(frontends[frontend].routeCount)
        openStream(slot, backend: hello?.withName { tables.routes.backend(forHost: $0, of: routes) }, hello: hello)
    }

    private mutating func reject(_ slot: ConnectionSlot, hello: ClientHello?) {
        counters.add(.rejected, frontend: Int(connections[slot].frontend))
        sampleConnection(slot, backend: -1, hello: hello)
        turnAway(slot, .denied)
    }

    /// Logs and resets a connection that has no exchange yet. After a reset, the socket doesn't stay in TIME_WAIT.
    mutating func turnAway(_ slot: ConnectionSlot, _ cause: ErrorCause) {
        let exchange = openExchange(slot, .head)
        beginLog(exchange, isConnection: true)
        connections[slot].channel.resetOnClose()
        closeConnection(slot, cause)
    }

    /// Gives a client's first bytes a buffer, with room before them for the PROXY header that the server may get.
    mutating func acquireFirstBuffer(_ slot: ConnectionSlot) {
        connections[slot].input.buffer = buffers.acquire()
        connections[slot].input.start = Int32(ProxyHeader.writtenBytesMax)
        connections[slot].input.end = connections[slot].input.start
    }
}
