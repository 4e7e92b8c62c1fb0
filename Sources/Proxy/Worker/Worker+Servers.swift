// Worker+Servers: connects to the server that the dispatcher has chosen, or takes a pooled connection.

import CLinux
import Glibc

extension Worker {
    /// Sends the exchange's request to a server.
    mutating func send(_ slot: ExchangeSlot, to server: Int) {
        if !exchanges[slot].isTCP, !exchanges[slot].sendsHeader,
            let link = acquireBoundLink(slot, server) ?? acquireIdleLink(server, for: slot)
        {
            attach(slot, link, server)
            exchanges[slot].state = .exchanging
            return pump(slot)
        }
        if !connect(slot, server) { endAttempt(slot, on: server, .notOpened) }
    }

    // MARK: connecting

    /// Starts a connection for the exchange; false when that failed at once.
    mutating func connect(_ slot: ExchangeSlot, _ server: Int) -> Bool {
        if !exchanges[slot].isTCP, backends[Int(exchanges[slot].backend)].rules.speaksHTTP2 {
            return connectStream(slot, server)
        }
        if lacksDescriptor || links.isFull { makeRoomForLink(slot) }
        do throws(SystemError) {
            let link = try openCountedLink(to: server)
            links[link].hasHeader = exchanges[slot].sendsHeader
            links[link].isBound = backends[Int(exchanges[slot].backend)].rules.reuse == .never
            counters.add(.connections, slot: server)
            attach(slot, link, server)
            exchanges[slot].state = .connecting
            timers.set(
                slot.timer, deadlineMs: nowMs + UInt64(backends[Int(exchanges[slot].backend)].timeouts.connectMs))
            let token = Token(kind: TokenKind.server, slot: link.index, generation: links.generation(link))
            try reactor.register(links[link].channel.descriptor, token)
            return true
        } catch {
            connectFailedAtOnce(slot, server, error)
            return false
        }
    }

    private mutating func openCountedLink(to server: Int) throws(SystemError) -> LinkSlot {
        countConnection(to: server)
        do throws(SystemError) {
            let link = addLink(Channel(try connecting(servers[server].address)), to: server)
            links[link].isCounted = true
            return link
        } catch {
            concurrency.addConnections(-1, server: server)
            throw error
        }
    }

    /// - Parameter channel: a socket on which a connect has started.
    mutating func addLink(_ channel: Channel, to server: Int) -> LinkSlot {
        var link = ServerLink(channel, server: server, epoch: servers[server].epoch)
        if let key = serverNames[server].relayKey { link.opening.relay = RelayHandshake(key) }
        return links.insert(link)
    }

    /// Handles a connection attempt that failed immediately.
    mutating func connectFailedAtOnce(_ slot: ExchangeSlot, _ server: Int, _ error: SystemError) {
        let isLocal = Probe.isShortage(error.code)
        recordFailedAttempt(slot, on: server, isLocal ? .outOfResources : .connectFailed)
        if isLocal { notice(slot, .shortage(error.code), server: server) }
        dropLink(slot)
        blame(server, for: isLocal ? .localShortage : .notConnected, exchanges[slot].dispatched)
    }

    /// Returns a socket on which a connect has started. If descriptors or ports have run out, evicts an idle link and
    /// tries once more.
    mutating func connecting(_ address: SocketAddress) throws(SystemError) -> Int32 {
        do throws(SystemError) {
            return try Self.connecting(address)
        } catch {
            guard error.code == EMFILE || error.code == ENFILE || error.code == EADDRNOTAVAIL, evictIdle() else {
                throw error
            }
            return try Self.connecting(address)
        }
    }

    private static func connecting(_ address: SocketAddress) throws(SystemError) -> Int32 {
        let descriptor = try System.socket(address.family, SOCK_STREAM.rawValue)
        do throws(SystemError) {
            try System.setOption(descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, 1)
            let code = System.connect(descriptor, address)
            if code != 0 { throw SystemError(call: "connect", code: code) }
            return descriptor
        } catch {
            System.close(descriptor)
            throw error
        }
    }

    /// Handles a readiness event on a link that is still connecting.
    mutating func connectionEvent(_ link: LinkSlot, _ readiness: Readiness) {
        if links[link].opening.isSilent { return silentLinkEvent(link, readiness) }
        if !links[link].channel.isClear { return shakeHands(link) }
        guard let isAccepted = isAccepted(link, readiness) else { return }
        guard isAccepted else { return connectFailed(link, .connectFailed) }
        if backends[Int(exchanges[links[link].exchange].backend)].isSecure { return openTLS(link) }
        beginSilenceOrSend(link)
    }

    /// Whether the server accepted a connection; nil while that isn't known.
    mutating func isAccepted(_ link: LinkSlot, _ readiness: Readiness) -> Bool? {
        guard !readiness.isDisjoint(with: [.writable, .failed, .hungUp]) else { return nil }
        guard links[link].channel.pendingError == 0 else { return false }
        links[link].channel.update(readiness)
        links[link].channel.isWritable = true
        guard var handshake = links[link].opening.relay else { return true }
        let progress = handshake.advance(on: &links[link].channel)
        links[link].opening.relay = handshake
        return progress == .pending ? nil : progress == .passed
    }

    /// Starts forwarding once the connection, including any TLS handshake, is established.
    mutating func connected(_ link: LinkSlot) {
        let slot = links[link].exchange
        links[link].isConnected = true
        dispatcher.noteConnected(Int(links[link].server))
        logConnected(slot)
        if exchanges[slot].isTCP {
            endWait(slot, link, hasFailed: false)
            dispatcher.noteTunnel(exchanges[slot].dispatched)
            return openTunnel(slot)
        }
        exchanges[slot].state = .exchanging
        pump(slot)
    }

    // MARK: silent connections

    /// The link that has the socket: for an HTTP/2 stream, its parent.
    mutating func carrier(of link: LinkSlot) -> LinkSlot { links[link].parent.isThere ? links[link].parent : link }

    /// Continues with a connection that is ready for its first request. It may be an HTTP/2 parent.
    mutating func beginSilenceOrSend(_ link: LinkSlot) {
        let server = Int(links[link].server)
        let silenceMs = dispatcher.silenceMs(for: server)
        guard silenceMs > 0 else { return beginSending(link) }
        let stream = links[link].session?.anyStream.map { LinkSlot(Token(raw: $0.owner).slot) }
        let slot = links[stream ?? link].exchange
        guard slot.isThere, !exchanges[slot].isTCP else { return beginSending(link) }
        links[link].opening.silenceMs = silenceMs
        // No health check will end this server's backoffs, so they must not grow.
        dispatcher.noteConnected(server)
        timers.set(slot.timer, deadlineMs: nowMs + UInt64(silenceMs))
        silentLinkEvent(link, [])
    }

    mutating func silentLinkEvent(_ link: LinkSlot, _ readiness: Readiness) {
        links[link].channel.update(readiness)
        // With TLS, bytes may be session tickets, which a terminator sends for a dead application too.
        let hasSpoken = links[link].channel.isClear && links[link].channel.isReadable
        if hasSpoken || links[link].channel.peerClosed { endSilence(link) }
    }

    /// Sends the requests, unless the server has closed the connection without a byte.
    mutating func endSilence(_ link: LinkSlot) {
        let channel = links[link].channel
        let hasEnded = channel.isClear ? System.peek(channel.descriptor) == .ended : channel.peerClosed
        guard hasEnded else { return beginSending(link) }
        if links[link].session == nil { connectFailed(link, .serverClosed) } else { parentFailed(link) }
    }

    @inline(__always) private mutating func beginSending(_ link: LinkSlot) {
        if links[link].session == nil { connected(link) } else { parentConnected(link) }
    }

    // MARK: links

    /// Gives the exchange a link.
    mutating func attach(_ slot: ExchangeSlot, _ link: LinkSlot, _ server: Int) {
        exchanges[slot].link = link
        links[link].exchange = slot
        if exchanges[slot].signsIn { links[link].isBound = true }
        exchanges[slot].hasResponseHead = false
        exchanges[slot].responseDone = false
        exchanges[slot].responseScan = HeadScan()
        exchanges[slot].responseFramer = .empty
        exchanges[slot].piped.response = PipedBytes()
        exchanges[slot].linkIsReusable = false
        exchanges[slot].filter = .none
        dispatcher.beginAttempt(exchanges[slot].dispatched, on: server)
        logServer(slot, server)
        counters.add(.sessions, slot: server)
        counters.add(.requests, slot: server)
        counters.add(attempts: .waiting, slot: server)
        links[link].isWaiting = true
    }

    /// Ends the exchange's use of its link. The caller releases the permit once the link is pooled or closed.
    @inline(__always) private mutating func detach(_ slot: ExchangeSlot, _ link: LinkSlot) {
        let server = Int(links[link].server)
        if links[link].isWaiting { counters.add(attempts: .unanswered, slot: server) }
        endWait(slot, link, hasFailed: true)
        endWatch(slot, link)
        exchanges[slot].link = .missing
        links[link].exchange = .missing
        counters.add(.sessions, slot: server, -1)
    }

    @inline(__always) mutating func endWatch(_ slot: ExchangeSlot, _ link: LinkSlot) {
        dispatcher.endWatch(exchanges[slot].dispatched, call: links[link].channel.stream?.call)
    }

    /// Closes the exchange's link, if it has one.
    /// - Parameter keepingPermit: `endAttempt` follows, which may reconnect to the same server.
    mutating func dropLink(_ slot: ExchangeSlot, keepingPermit: Bool = false) {
        let link = exchanges[slot].link
        guard link.isThere else { return }
        detach(slot, link)
        closeLink(link)
        if !keepingPermit { dispatcher.releasePermit(exchanges[slot].dispatched) }
    }

    /// Puts the exchange's link into its server's pool, or closes it when it can't carry another request.
    mutating func releaseLink(_ slot: ExchangeSlot) {
        let connection = exchanges[slot].connection
        let link = exchanges[slot].link
        guard link.isThere else { return }
        detach(slot, link)
        defer { dispatcher.releasePermit(exchanges[slot].dispatched) }
        if links[link].parent.isThere { return closeLink(link) }
        let server = Int(links[link].server)
        // If the last receive filled its buffer exactly, more bytes may be waiting. Check the socket.
        if links[link].channel.isReadable, exchanges[slot].linkIsReusable, links[link].channel.isQuiet {
            links[link].channel.isReadable = false
        }
        let isGood =
            exchanges[slot].linkIsReusable && exchanges[slot].requestDone && !links[link].channel.peerClosed
            && !links[link].channel.isReadable && !links[link].hasHeader
        guard isGood, dispatcher.isUsable(server), servers[server].epoch == links[link].epoch else {
            return closeLink(link)
        }
        if links[link].isBound { keepOwn(connection, link) } else { pool(link, server) }
    }

    /// - Precondition: not in a pool, not in use.
    mutating func closeLink(_ link: LinkSlot) {
        if links[link].parent.isThere { return closeStreamLink(link) }
        if links[link].session != nil { closeParent(link) }
        counters.add(.connections, slot: Int(links[link].server), -1)
        links[link].channel.close()
        uncount(link)
        links.remove(link)
    }
}
