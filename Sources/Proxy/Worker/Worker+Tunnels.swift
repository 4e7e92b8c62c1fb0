// Worker+Tunnels: connections whose bytes are forwarded as they come: those of TCP frontends, and upgraded ones.
//
// An exchange is a tunnel from the server's accept (TCP) or from its 101 (upgrade) on, and can't be tried again then: the
// server may have spoken, or have heard. Each direction is a `Flow`. How the ends are told:
//   end of one direction   passed on behind its last byte; the other direction goes on (half-closed)
//   both ended             both sockets are closed
//   a side is reset        what it sent before is passed on, what is on its way to it is dropped, the other side is reset
//   timeout, stop          a side that wasn't told the end of its stream is reset, so that it can't take the cut for one

/// Both directions of a tunnel.
struct Tunnel: BitwiseCopyable {
    /// From the client to the server, and back.
    var up = Flow()
    var down = Flow()
    var clientBroke = false
    var serverBroke = false
    /// When something moved, or ended, last.
    var movedMs: UInt64 = 0
    /// The kernel asks both ends from time to time whether they are there.
    var isProbed = false

    var isHalfClosed: Bool { up.isEnded || down.isEnded }
}

extension Worker {
    /// A connection of a TCP frontend: connects it to a server.
    /// - Parameter chosen: the slot of a backend; nil: the frontend's own.
    /// - Parameter serverName: from the ClientHello, if TLS passes through and the frontend has read it.
    mutating func openStream(_ slot: ConnectionSlot, backend chosen: Int32? = nil, serverName: [UInt8]? = nil) {
        let exchange = openExchange(slot, .connecting)
        if let chosen { exchanges[exchange].backend = chosen }
        let backend = Int(exchanges[exchange].backend)
        exchanges[exchange].sendsHeader = backends[backend].rules.sendProxy != nil
        exchanges[exchange].isBusy = true
        counters.add(.requests)
        counters.add(.inFlight)
        counters.add(.inFlight, backend: backend)
        backends[backend].budget.request()
        sampleConnection(slot, backend: exchanges[exchange].backend, serverName: serverName)
        findKey(exchange)
        beginLog(exchange, isConnection: true)
        awaitClient(slot)
        guard connections[slot].isRegistered else { return }
        findServer(exchange)
    }

    /// Ends a TCP connection that gets no server, in order: clients take a reset for a broken network. What they sent is read, since it
    /// would make the close a reset.
    mutating func refuseStream(_ slot: ExchangeSlot) {
        let connection = exchanges[slot].connection
        counters.add(.errors)
        counters.add(.unserved, frontend: Int(exchanges[slot].frontend))
        closeExchange(slot)
        closeAfterResponse(connection, isMidBody: false)
    }

    /// From now on bytes go both ways as they come. Those that are here already go first.
    mutating func openTunnel(_ slot: ExchangeSlot) {
        let connection = exchanges[slot].connection
        if exchanges[slot].isTCP, let header = requestHeader(slot) {
            prependHeader(slot, header)
        }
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

    /// Moves bytes both ways as far as they go now, and passes ends on.
    mutating func pumpTunnel(_ slot: ExchangeSlot) {
        let connection = exchanges[slot].connection
        let link = exchanges[slot].link
        let place = exchanges[slot].tunnel
        if tunnels[place].clientBroke { breakClient(slot, place) }
        if tunnels[place].serverBroke { breakServer(link, place) }
        var isUnfinished = false
        // A broken side may be found out by writing to it: what it said before is then read here, too.
        if !tunnels[place].down.isPassedOn { isUnfinished = moveDown(slot, link, place) }
        if !tunnels[place].up.isPassedOn, moveUp(slot, link, place) { isUnfinished = true }
        if tunnels[place].serverBroke, !tunnels[place].down.isEnded, moveDown(slot, link, place) {
            isUnfinished = true
        }
        if passEndsOn(slot, link, place) { return closeConnection(connection) }
        tunnels[place].movedMs = nowMs
        timers.set(slot.timer, deadlineMs: min(tunnelEndMs(slot, place), nowMs + ProxyLimits.tunnelCheckMs))
        if isUnfinished { serveLater(slot) }
    }

    // MARK: silence

    private mutating func tunnelEndMs(_ slot: ExchangeSlot, _ place: Slot<Tunnel>) -> UInt64 {
        let timeouts = backends[Int(exchanges[slot].backend)].timeouts
        return tunnels[place].movedMs + UInt64(tunnels[place].isHalfClosed ? timeouts.halfClosedMs : timeouts.tunnelMs)
    }

    /// Nothing has moved for a while: whether that was too long, or one of the two ends is gone without a word (a machine that
    /// lost its power or its cable). Otherwise it is looked at again.
    ///
    /// WHY not TCP_USER_TIMEOUT: it also ends connections whose reader is alive and pauses. Of a silent end the kernel asks
    /// (SO_KEEPALIVE) whether it is there; one that was sent something has to acknowledge it.
    mutating func endSilentTunnel(_ slot: ExchangeSlot) {
        let connection = exchanges[slot].connection
        let place = exchanges[slot].tunnel
        let link = exchanges[slot].link
        let endMs = tunnelEndMs(slot, place)
        guard nowMs < endMs else { return lose(slot) }
        if !tunnels[place].isProbed {
            tunnels[place].isProbed = true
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

    /// - Parameter server: which is gone; nil: the client is, or both were silent for too long.
    private mutating func lose(_ slot: ExchangeSlot, server: Int? = nil) {
        let connection = exchanges[slot].connection
        if let server {
            counters.add(.errors)
            counters.add(.errors, slot: server)
            noteError(server)
            suspect(server)
        }
        logCause(slot, server == nil ? .clientTimeout : .serverTimeout)
        closeConnection(connection)
    }

    /// Ends whatever a server has under way, which the nodes agree is down: requests that can go elsewhere do.
    mutating func resetExchanges(of server: Int) {
        for link in links.slots where links.isTaken(link) && Int(links[link].server) == server {
            let slot = links[link].exchange
            guard slot.isThere else { continue }
            switch exchanges[slot].state {
            case .connecting: connectFailed(link, isLocal: false)
            case .exchanging where !exchanges[slot].responseStarted && exchanges[slot].ready == 0:
                buffers.release(&exchanges[slot].response)
                linkBroke(slot)
            case .exchanging: cut(slot)
            default:
                logCause(slot, .server)
                counters.add(.errors)
                closeConnection(exchanges[slot].connection)
            }
        }
    }

    /// True when it had its share of this turn and isn't through.
    private mutating func moveUp(_ slot: ExchangeSlot, _ link: LinkSlot, _ place: Slot<Tunnel>) -> Bool {
        let connection = exchanges[slot].connection
        var ends = FlowEnds(source: connections[connection].channel, sink: links[link].channel)
        var flow = tunnels[place].up
        let stop = flow.advance(&ends, buffers, &pipes, nowMs: nowMs)
        tunnels[place].up = flow
        connections[connection].channel = ends.source
        links[link].channel = ends.sink
        counters.add(.bytesIn, ends.received)
        log.note(exchanges[slot].logEntry) { $0.bytesIn += UInt64(ends.received) }
        switch stop {
        case .waits: return false
        case .unfinished: return true
        case .sourceBroke:
            tunnels[place].up.isEnded = true
            breakClient(slot, place)
        case .sinkBroke:
            breakServer(link, place)
        }
        return false
    }

    /// The same for the other direction.
    private mutating func moveDown(_ slot: ExchangeSlot, _ link: LinkSlot, _ place: Slot<Tunnel>) -> Bool {
        let connection = exchanges[slot].connection
        var ends = FlowEnds(source: links[link].channel, sink: connections[connection].channel)
        var flow = tunnels[place].down
        let stop = flow.advance(&ends, buffers, &pipes, nowMs: nowMs)
        tunnels[place].down = flow
        links[link].channel = ends.source
        connections[connection].channel = ends.sink
        counters.add(.bytesOut, ends.sent)
        if ends.sent > 0 { noteSuccess(Int(links[link].server)) }
        log.note(exchanges[slot].logEntry) { $0.bytesOut += UInt64(ends.sent) }
        switch stop {
        case .waits: return false
        case .unfinished: return true
        case .sourceBroke:
            tunnels[place].down.isEnded = true
            breakServer(link, place)
        case .sinkBroke:
            breakClient(slot, place)
        }
        return false
    }

    // MARK: ends

    /// The client takes nothing any more; what it sent before is still read, and then there is its end.
    private mutating func breakClient(_ slot: ExchangeSlot, _ place: Slot<Tunnel>) {
        let connection = exchanges[slot].connection
        tunnels[place].clientBroke = true
        tunnels[place].down = drop(tunnels[place].down)
        connections[connection].channel.isReadable = true
    }

    private mutating func breakServer(_ link: LinkSlot, _ place: Slot<Tunnel>) {
        tunnels[place].serverBroke = true
        tunnels[place].up = drop(tunnels[place].up)
        links[link].channel.isReadable = true
    }

    /// A flow whose bytes nobody wants any more.
    private mutating func drop(_ flow: Flow) -> Flow {
        var flow = flow
        flow.release(buffers, &pipes)
        flow.isEnded = true
        return flow
    }

    /// Tells each side the end of its stream when it has got everything before; true when there is nothing left to do.
    private mutating func passEndsOn(_ slot: ExchangeSlot, _ link: LinkSlot, _ place: Slot<Tunnel>) -> Bool {
        let connection = exchanges[slot].connection
        let (upIsOver, downIsOver) = (tunnels[place].up.isOver, tunnels[place].down.isOver)
        let (clientBroke, serverBroke) = (tunnels[place].clientBroke, tunnels[place].serverBroke)
        if clientBroke || serverBroke {
            guard upIsOver && downIsOver else { return false }
            if serverBroke {
                let server = Int(links[link].server)
                counters.add(.errors)
                counters.add(.errors, slot: server)
                noteError(server)
                suspect(server)
                logCause(slot, .server)
            } else {
                counters.add(.aborted)
                logCause(slot, .client)
            }
            endLog(slot)
            return true
        }
        if upIsOver, !tunnels[place].up.isPassedOn {
            tunnels[place].up.isPassedOn = true
            links[link].channel.endSending()
        }
        if downIsOver, !tunnels[place].down.isPassedOn {
            tunnels[place].down.isPassedOn = true
            connections[connection].channel.endSending()
        }
        if upIsOver && downIsOver { endLog(slot) }
        return upIsOver && downIsOver
    }

    /// Gives back what a tunnel has, and makes the coming close a reset for a side that wasn't told its stream's end.
    mutating func closeTunnel(_ slot: ExchangeSlot) {
        let connection = exchanges[slot].connection
        let place = exchanges[slot].tunnel
        if !tunnels[place].down.isPassedOn { connections[connection].channel.resetOnClose() }
        if !tunnels[place].up.isPassedOn { links[exchanges[slot].link].channel.resetOnClose() }
        _ = drop(tunnels[place].up)
        _ = drop(tunnels[place].down)
        tunnels.remove(place)
        exchanges[slot].tunnel = .missing
    }
}
