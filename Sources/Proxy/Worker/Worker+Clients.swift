// Worker+Clients: client connections: accepting them, and closing them.

import Glibc

extension Worker {
    // MARK: accepting

    /// Accepts a limited batch of a frontend's clients, so that other work is not starved. Returns true if the accept
    /// queue is empty.
    mutating func acceptClients(_ frontend: Int) -> Bool {
        guard !accepting.listenersPaused, frontends[frontend].listener >= 0 else { return false }
        counters.add(.looks, frontend: frontend)
        var peer = SocketAddress(high: 0, low: 0, port: 0, isIPv6: false)
        for _ in 0..<ProxyLimits.acceptsPerTurnMax {
            if isFull {
                pauseAccepting(.full)
                return false
            }
            let isLimited = frontends[frontend].isLimited
            if isLimited, !concurrency.acquire(.frontend(frontend)) {
                pauseFrontend(frontend)
                return false
            }
            let (accepted, code) = System.accept(frontends[frontend].listener, &peer)
            if let descriptor = accepted {
                if lacksDescriptor { _ = evictIdle() }
                openConnection(Channel(descriptor, isReady: true), frontend, peer, holdsPermit: isLimited)
                continue
            }
            if isLimited { releaseFrontend(frontend) }
            switch code {
            // Clients that went away while they waited (accept(2) says to treat network errors alike).
            case ECONNABORTED, EINTR, EPROTO, ENETDOWN, ENOPROTOOPT, EHOSTDOWN, ENONET, EHOSTUNREACH, ENETUNREACH:
                continue
            case EAGAIN: return true
            case EINVAL where listenAgain(frontend): continue
            // Out of descriptors or memory: listeners are level-triggered, so going on would spin.
            default:
                pauseAccepting(.system)
                return false
            }
        }
        return false
    }

    /// Reopens a listener that another process has shut down. Until then, the listener is reported ready continuously.
    private func listenAgain(_ frontend: Int) -> Bool {
        guard let listener = listeners[frontend], listener.listenAgain() else { return false }
        counters.add(.reopenings, frontend: frontend)
        return true
    }

    private mutating func pauseAccepting(_ reason: PauseReason) {
        countPause(reason)
        accepting.listenersPaused = true
        accepting.resumeAcceptMs = nowMs + ProxyLimits.acceptPauseMs
        for slot in frontends.indices { ignoreListener(slot) }
    }

    mutating func resumeAccepting() {
        accepting.listenersPaused = false
        counters.set(.acceptPaused, 0)
        for slot in frontends.indices where !accepting.listenersPaused { listen(slot) }
    }

    mutating func listen(_ frontend: Int) {
        guard frontends[frontend].listener >= 0, !frontends[frontend].isPaused else { return }
        do {
            try reactor.registerForReading(
                frontends[frontend].listener, Token(kind: TokenKind.listener, slot: frontend))
            counters.set(.listens, frontend: frontend, 1)
        } catch {
            pauseAccepting(.system)
        }
    }

    /// Stops polling a frontend's listener. New clients wait in the accept queue until `listen` is called.
    func ignoreListener(_ frontend: Int) {
        guard frontends[frontend].listener >= 0 else { return }
        // Set this first, so that `ListenerWatch` does not mistake the pause for a hung worker.
        counters.set(.listens, frontend: frontend, 0)
        reactor.unregister(frontends[frontend].listener)
    }

    /// - Parameter holdsPermit: the connection has been counted against the frontend's connection limit.
    private mutating func openConnection(
        _ channel: Channel, _ frontend: Int, _ peer: SocketAddress, holdsPermit: Bool
    ) {
        var counted: SourceCounts.Connection?
        let namesClient = sendsHeader(peer, to: frontend)
        if !namesClient, !admitConnection(frontend, peer, &counted) {
            if holdsPermit { releaseFrontend(frontend) }
            return channel.close()
        }
        let slot = connections.insert(
            Connection(channel, frontend: frontend, peer: peer, isTCP: frontends[frontend].rules.mode == .tcp))
        connections[slot].counted = counted
        connections[slot].holdsPermit = holdsPermit
        counters.add(.connections, frontend: frontend)
        counters.add(.accepted, frontend: frontend)
        counters.add(.accepted)
        counters.add(.connections)
        let token = token(slot)
        reportIfLasting(token)
        if namesClient {
            connections[slot].state = .preface
            connections[slot].hasPreface = true
            timers.set(slot.timer, deadlineMs: nowMs + UInt64(clientTimeouts(slot).requestMs))
            readPreface(slot)
        } else {
            start(slot)
        }
        if connections.isCurrent(slot, token.generation), !connections[slot].isRegistered {
            guard unwatched.count < ProxyLimits.unwatchedMax else { return awaitClient(slot) }
            unwatched.append(Unwatched(token: token, untilMs: nowMs + ProxyLimits.unwatchedMs))
        }
    }

    @inline(__always) func token(_ slot: ConnectionSlot) -> Token {
        Token(kind: TokenKind.client, slot: slot.index, generation: connections.generation(slot))
    }

    /// The timeouts that apply to the client.
    @inline(__always) func clientTimeouts(_ slot: ConnectionSlot) -> ProxyTimeouts {
        frontends[Int(connections[slot].frontend)].timeouts
    }

    @inline(__always) func clientTimeouts(_ slot: ExchangeSlot) -> ProxyTimeouts {
        frontends[Int(exchanges[slot].frontend)].timeouts
    }

    /// Starts serving a connection whose client address is known, after any PROXY header.
    mutating func start(_ slot: ConnectionSlot) {
        if turnsAwayBanned(slot) { return }
        if frontends[Int(connections[slot].frontend)].isSecure, connections[slot].channel.isClear {
            if !rejectsBeforeHandshake(slot) { openTLS(slot) }
            return
        }
        beginSampling(slot)
        if connections[slot].isTCP { return routeStream(slot) }
        if connections[slot].channel.session?.isHTTP2 == true { return openSession(slot) }
        connections[slot].state = .idle
        connections[slot].mayShare = frontends[Int(connections[slot].frontend)].rules.speaksClearHTTP2
        counters.add(.idle)
        timers.set(slot.timer, deadlineMs: nowMs + UInt64(clientTimeouts(slot).requestMs))
        // TCP_DEFER_ACCEPT: the request is most likely here already.
        readRequest(slot)
    }

    /// Registers with the reactor the clients that have outlived `ProxyLimits.unwatchedMs`, so that a disconnect is
    /// noticed.
    mutating func watchLongLived() {
        while let first = unwatched.first, first.untilMs <= nowMs {
            _ = unwatched.popFirst()
            let slot = ConnectionSlot(first.token.slot)
            if connections.isCurrent(slot, first.token.generation) { awaitClient(slot) }
        }
    }

    /// Ensures that the reactor reports when the client's socket becomes readable or writable.
    @inline(__always) mutating func awaitClient(_ slot: ConnectionSlot) {
        if !connections[slot].isRegistered { registerClient(slot) }
    }

    private mutating func registerClient(_ slot: ConnectionSlot) {
        do {
            try reactor.register(connections[slot].channel.descriptor, token(slot))
            connections[slot].isRegistered = true
        } catch {
            if connections[slot].exchange.isThere {
                abort(connections[slot].exchange, .outOfResources)
            } else {
                closeConnection(slot)
            }
        }
    }

    // MARK: closing

    /// Closes the connection immediately, in any state, and releases all resources of the connection and its exchange.
    /// - Parameter cause: why its unfinished requests fail, if it has any.
    mutating func closeConnection(_ slot: ConnectionSlot, _ cause: ErrorCause = .clientClosed) {
        let exchange = connections[slot].exchange
        if exchange.isThere {
            if !exchanges[exchange].isLogged { recordCause(exchange, cause) }
            closeExchange(exchange)
        }
        if connections[slot].parent.isThere { return closeStream(slot) }
        if connections[slot].isReported { reportEnd(of: slot) }
        if connections[slot].session != nil { closeSession(slot, cause) }
        forgetSource(slot)
        closeOwn(slot)
        if connections[slot].holdsPermit { releaseFrontend(Int(connections[slot].frontend)) }
        if connections[slot].state == .idle {
            counters.add(.idle, -1)
            connections[slot].channel.announceEnd()
        }
        counters.add(.connections, frontend: Int(connections[slot].frontend), -1)
        counters.add(.connections, -1)
        buffers.release(&connections[slot].input)
        if connections[slot].hasCertificate { tls.certificates[slot.index] = ClientCertificate() }
        timers.clear(slot.timer)
        connections[slot].channel.close()
        connections.remove(slot)
    }

    /// Closes the connection after a complete response. If the client may still be sending, this is a lingering close:
    /// closing with unread bytes would send a reset, which could overtake the response (RFC 9112, 9.6). A client in the
    /// middle of a body gets more time, because many clients read the response only after they have sent everything.
    mutating func closeAfterResponse(_ slot: ConnectionSlot, isMidBody: Bool) {
        // A stream needs no lingering. On a socket, bytes may have arrived that the reactor has not reported.
        let isStream = connections[slot].parent.isThere
        let mayTalk =
            isMidBody || connections[slot].channel.isReadable || !connections[slot].input.isEmpty
            || !isStream && !connections[slot].channel.isQuiet
        guard !isStream, mayTalk else {
            connections[slot].channel.announceEnd()
            return closeConnection(slot)
        }
        connections[slot].channel.endSending()
        connections[slot].channel.isReadable = true
        buffers.release(&connections[slot].input)
        connections[slot].state = .lingering
        connections[slot].isMidBody = isMidBody
        connections[slot].lingerBytes = 0
        connections[slot].lingerEndMs =
            nowMs + (isMidBody ? UInt64(clientTimeouts(slot).clientMs) : ProxyLimits.lingerMs)
        linger(slot)
    }

    /// Reads and discards input until the client closes, goes silent or reaches the linger deadline.
    mutating func linger(_ slot: ConnectionSlot) {
        let silenceMs = connections[slot].isMidBody ? ProxyLimits.lingerBodyMs : ProxyLimits.lingerMs
        timers.set(slot.timer, deadlineMs: min(nowMs + silenceMs, connections[slot].lingerEndMs))
        connections[slot].input.buffer = buffers.acquireLarge() ?? buffers.acquire()
        // Bounded, so that other connections are not starved.
        for _ in 0..<16 where connections[slot].channel.isReadable {
            connections[slot].input.start = 0
            connections[slot].input.end = 0
            switch receive(slot) {
            case .moved(let count): connections[slot].lingerBytes += UInt64(count)
            case .wouldBlock: continue
            case .ended, .failed: return closeConnection(slot)
            }
        }
        buffers.release(&connections[slot].input)
        guard connections[slot].channel.isReadable else { return awaitClient(slot) }
        if connections[slot].lingerBytes > ProxyLimits.lingerBytesMax || nowMs >= connections[slot].lingerEndMs {
            return closeConnection(slot)
        }
        serveLater(slot)
    }
}
