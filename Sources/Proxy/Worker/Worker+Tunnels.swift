// Worker+Tunnels: forwards bytes without parsing, for TCP frontends and upgraded connections.
//
// An exchange becomes a tunnel when the server accepts (TCP) or responds with 101 (upgrade). From then on it cannot be
// retried, because the server may have sent or received data. Each direction is a `Flow`. A tunnel ends as follows:
//   EOF from one side   forwarded after the last byte; the other direction continues (half-closed)
//   EOF from both       both sockets are closed
//   reset by one side   its earlier bytes are forwarded, bytes for it are dropped, and the other side is reset
//   timeout or stop     a side that has not been sent EOF is reset, so that it sees the stream as incomplete

/// Both directions of a tunnel.
struct Tunnel: BitwiseCopyable {
    /// From the client to the server, and back.
    var up = Flow()
    var down = Flow()
    var clientBroke = false
    var serverBroke = false
    /// The time of the last data or EOF.
    var movedMs: UInt64 = 0
    /// TCP keepalive is enabled on both sockets.
    var isProbed = false

    var isHalfClosed: Bool { up.isEnded || down.isEnded }
}

extension Worker {
    /// Connects a client of a TCP frontend to a server.
    /// - Parameter chosen: the slot of a backend; nil: the frontend's own.
    /// - Parameter hello: nil if the frontend hasn't read it.
    mutating func openStream(_ slot: ConnectionSlot, backend chosen: Int32? = nil, hello: ClientHello? = nil) {
        let exchange = openExchange(slot, .connecting)
        if let chosen { exchanges[exchange].backend = chosen }
        let backend = Int(exchanges[exchange].backend)
        exchanges[exchange].sendsHeader = backends[backend].rules.sendProxy != nil
        exchanges[exchange].isBusy = true
        exchanges[exchange].hasBackend = true
        counters.add(.requests)
        counters.add(.inFlight)
        counters.add(.inFlight, backend: backend)
        dispatcher.countRequest(to: backend)
        sampleConnection(slot, backend: exchanges[exchange].backend, hello: hello)
        findKey(exchange)
        beginLog(exchange, isConnection: true)
        awaitClient(slot)
        guard connections[slot].isRegistered else { return }
        awaitOutcome(exchange)
        requestServer(exchange)
    }

    /// Gracefully closes a TCP connection for which no server is available, because clients interpret a reset as a
    /// network failure. The client's bytes are read first: unread bytes would turn the close into a reset.
    mutating func refuseStream(_ slot: ExchangeSlot, _ cause: ErrorCause) {
        let connection = exchanges[slot].connection
        counters.add(.errors)
        counters.add(.unserved, frontend: Int(exchanges[slot].frontend))
        settle(slot, as: .failed)
        recordCause(slot, cause)
        closeExchange(slot)
        closeAfterResponse(connection, isMidBody: false)
    }

    /// Turns the exchange into a tunnel. Bytes that are already buffered are forwarded first.
    mutating func openTunnel(_ slot: ExchangeSlot) {
        let connection = exchanges[slot].connection
        if exchanges[slot].isTCP, let header = requestHeader(slot) {
            prependHeader(slot, header)
        }
        beginResponding(slot)
        settle(slot, as: .served)
        logTunnel(slot)
        var tunnel = Tunnel()
        tunnel.up.held = connections[connection].input
        tunnel.down.held = exchanges[slot].response
        connections[connection].input = BufferRange()
        exchanges[slot].response = BufferRange()
        exchanges[slot].ready = 0
        exchanges[slot].tunnel = tunnels.insert(tunnel)
        exchanges[slot].state = .tunnel
        let generation = exchanges.generation(slot)
        awaitClient(connection)
        if exchanges.isCurrent(slot, generation) { pumpTunnel(slot) }
    }

    /// Moves bytes in both directions until the sockets would block, and forwards EOF.
    mutating func pumpTunnel(_ slot: ExchangeSlot) {
        let connection = exchanges[slot].connection
        let link = exchanges[slot].link
        let tunnel = exchanges[slot].tunnel
        if tunnels[tunnel].clientBroke { breakClient(slot, tunnel) }
        if tunnels[tunnel].serverBroke { breakServer(link, tunnel) }
        var isUnfinished = false
        // A write may reveal that a side is broken. The bytes that it sent earlier are then still read here.
        if !tunnels[tunnel].down.isPassedOn { isUnfinished = moveDown(slot, link, tunnel) }
        if !tunnels[tunnel].up.isPassedOn, moveUp(slot, link, tunnel) { isUnfinished = true }
        if tunnels[tunnel].serverBroke, !tunnels[tunnel].down.isEnded, moveDown(slot, link, tunnel) {
            isUnfinished = true
        }
        if passEndsOn(slot, link, tunnel) { return closeConnection(connection) }
        tunnels[tunnel].movedMs = nowMs
        timers.set(slot.timer, deadlineMs: min(tunnelEndMs(slot, tunnel), nowMs + ProxyLimits.tunnelCheckMs))
        if isUnfinished { serveLater(slot) }
    }

    // MARK: inactivity

    private mutating func tunnelEndMs(_ slot: ExchangeSlot, _ tunnel: Slot<Tunnel>) -> UInt64 {
        let timeouts = backends[Int(exchanges[slot].backend)].timeouts
        return tunnels[tunnel].movedMs
            + UInt64(tunnels[tunnel].isHalfClosed ? timeouts.halfClosedMs : timeouts.tunnelMs)
    }

    /// Closes an inactive tunnel if its timeout has expired or a peer has vanished, for example after a power or cable
    /// failure. Otherwise schedules another check.
    ///
    /// WHY not TCP_USER_TIMEOUT: it also closes connections whose reader is alive but has paused. Instead, the kernel
    /// probes an idle peer (SO_KEEPALIVE), and a peer that was sent data must acknowledge it.
    mutating func endSilentTunnel(_ slot: ExchangeSlot) {
        let connection = exchanges[slot].connection
        let tunnel = exchanges[slot].tunnel
        let link = exchanges[slot].link
        let endMs = tunnelEndMs(slot, tunnel)
        guard nowMs < endMs else { return lose(slot) }
        if !tunnels[tunnel].isProbed {
            tunnels[tunnel].isProbed = true
            connections[connection].channel.probeWhenIdle()
            links[link].channel.probeWhenIdle()
        }
        let client = connections[connection].channel.acknowledgement
        let server = links[link].channel.acknowledgement
        if server == .missing { return lose(slot, server: Int(links[link].server)) }
        if client == .missing { return lose(slot) }
        let isSettled = client == .complete && server == .complete
        timers.set(slot.timer, deadlineMs: isSettled ? endMs : min(endMs, nowMs + ProxyLimits.tunnelRecheckMs))
    }

    /// - Parameter server: the server that has vanished; nil if the client has vanished or the tunnel timed out.
    private mutating func lose(_ slot: ExchangeSlot, server: Int? = nil) {
        let connection = exchanges[slot].connection
        if let server {
            counters.add(.errors)
            blame(server, for: .interrupted, exchanges[slot].dispatched)
            notice(slot, .error(.serverTimeout), server: server)
        }
        closeConnection(connection, server == nil ? .tunnelTimeout : .serverTimeout)
    }

    /// Ends all exchanges of a server that the nodes agree is down. Requests are retried on other servers where
    /// possible.
    mutating func resetExchanges(of server: Int) {
        for link in links.slots where links.isOccupied(link) && Int(links[link].server) == server {
            let slot = links[link].exchange
            guard slot.isThere else { continue }
            switch exchanges[slot].state {
            case .connecting: connectFailed(link, .serverDown)
            case .exchanging where !exchanges[slot].responseStarted && exchanges[slot].ready == 0:
                buffers.release(&exchanges[slot].response)
                linkBroke(slot, .serverDown)
            case .exchanging: cut(slot, .serverDown)
            default:
                counters.add(.errors)
                closeConnection(exchanges[slot].connection, .serverDown)
            }
        }
    }

    /// Moves bytes from the client to the server. Returns true if the turn's budget ran out and more could move.
    private mutating func moveUp(_ slot: ExchangeSlot, _ link: LinkSlot, _ tunnel: Slot<Tunnel>) -> Bool {
        let connection = exchanges[slot].connection
        var ends = FlowEnds(source: connections[connection].channel, sink: links[link].channel)
        var flow = tunnels[tunnel].up
        let stop = flow.advance(&ends, buffers, &pipes, nowMs: nowMs)
        tunnels[tunnel].up = flow
        connections[connection].channel = ends.source
        links[link].channel = ends.sink
        counters.add(.bytesIn, ends.received)
        log.update(exchanges[slot].logEntry) { $0.bytesIn += UInt64(ends.received) }
        switch stop {
        case .waits: return false
        case .unfinished: return true
        case .sourceBroke:
            tunnels[tunnel].up.isEnded = true
            breakClient(slot, tunnel)
        case .sinkBroke:
            breakServer(link, tunnel)
        }
        return false
    }

    /// Like `moveUp`, from the server to the client.
    private mutating func moveDown(_ slot: ExchangeSlot, _ link: LinkSlot, _ tunnel: Slot<Tunnel>) -> Bool {
        let connection = exchanges[slot].connection
        var ends = FlowEnds(source: links[link].channel, sink: connections[connection].channel)
        var flow = tunnels[tunnel].down
        let stop = flow.advance(&ends, buffers, &pipes, nowMs: nowMs)
        tunnels[tunnel].down = flow
        links[link].channel = ends.source
        connections[connection].channel = ends.sink
        counters.add(.bytesOut, ends.sent)
        if ends.sent > 0 { dispatcher.noteSuccess(Int(links[link].server)) }
        log.update(exchanges[slot].logEntry) { $0.bytesOut += UInt64(ends.sent) }
        switch stop {
        case .waits: return false
        case .unfinished: return true
        case .sourceBroke:
            tunnels[tunnel].down.isEnded = true
            breakServer(link, tunnel)
        case .sinkBroke:
            breakClient(slot, tunnel)
        }
        return false
    }

    // MARK: ends

    /// Marks the client as broken. Bytes for it are dropped, but its earlier bytes are still read up to EOF.
    private mutating func breakClient(_ slot: ExchangeSlot, _ tunnel: Slot<Tunnel>) {
        let connection = exchanges[slot].connection
        tunnels[tunnel].clientBroke = true
        tunnels[tunnel].down = drop(tunnels[tunnel].down)
        connections[connection].channel.isReadable = true
    }

    private mutating func breakServer(_ link: LinkSlot, _ tunnel: Slot<Tunnel>) {
        tunnels[tunnel].serverBroke = true
        tunnels[tunnel].up = drop(tunnels[tunnel].up)
        links[link].channel.isReadable = true
    }

    /// Discards a flow's bytes and marks it as ended.
    private mutating func drop(_ flow: Flow) -> Flow {
        var flow = flow
        flow.release(buffers, &pipes)
        flow.isEnded = true
        return flow
    }

    /// Sends EOF to each side that has received all of its bytes. Returns true if the tunnel is finished.
    private mutating func passEndsOn(_ slot: ExchangeSlot, _ link: LinkSlot, _ tunnel: Slot<Tunnel>) -> Bool {
        let connection = exchanges[slot].connection
        let (upIsOver, downIsOver) = (tunnels[tunnel].up.isOver, tunnels[tunnel].down.isOver)
        let (clientBroke, serverBroke) = (tunnels[tunnel].clientBroke, tunnels[tunnel].serverBroke)
        if clientBroke || serverBroke {
            guard upIsOver && downIsOver else { return false }
            if serverBroke {
                let server = Int(links[link].server)
                counters.add(.errors)
                blame(server, for: .interrupted, exchanges[slot].dispatched)
                recordCause(slot, .serverAborted)
            } else {
                counters.add(.aborted)
                recordCause(slot, .clientClosed)
            }
            endLog(slot)
            return true
        }
        if upIsOver, !tunnels[tunnel].up.isPassedOn {
            tunnels[tunnel].up.isPassedOn = true
            links[link].channel.endSending()
        }
        if downIsOver, !tunnels[tunnel].down.isPassedOn {
            tunnels[tunnel].down.isPassedOn = true
            connections[connection].channel.endSending()
        }
        if upIsOver && downIsOver { endLog(slot) }
        return upIsOver && downIsOver
    }

    /// Releases the tunnel's resources. A side that has not been sent EOF is reset when its socket closes.
    mutating func closeTunnel(_ slot: ExchangeSlot) {
        let connection = exchanges[slot].connection
        let tunnel = exchanges[slot].tunnel
        if !tunnels[tunnel].down.isPassedOn { connections[connection].channel.resetOnClose() }
        if !tunnels[tunnel].up.isPassedOn { links[exchanges[slot].link].channel.resetOnClose() }
        _ = drop(tunnels[tunnel].up)
        _ = drop(tunnels[tunnel].down)
        tunnels.remove(tunnel)
        exchanges[slot].tunnel = .missing
    }
}
