// Worker+ServerHTTP2: forwards requests to HTTP/2 servers. Requests share a few parent connections. Each request has a
// stream, which is a link of its own, so an exchange uses it like any other server connection.
//
// The first request that needs a parent connection opens it, and requests that arrive in the meantime wait for the same
// one. If the server fails or sends GOAWAY, the connection is retired: it gets no new streams, and closes after its
// last one.

extension Worker {
    // MARK: opening

    /// Gives the exchange a stream to the server; false when that failed at once.
    mutating func connectStream(_ slot: ExchangeSlot, _ server: Int) -> Bool {
        guard let (trunk, stream) = openStream(to: server) ?? openTrunk(slot, server) else { return false }
        let link = links.insert(
            ServerLink(Channel(stream, on: links[trunk].channel), server: server, epoch: links[trunk].epoch))
        links[link].trunk = trunk
        links[link].isReused = links[trunk].isReused
        if exchanges[slot].upgrades { stream.mayUpgrade() }
        stream.owner = Token(kind: TokenKind.server, slot: link.index, generation: links.generation(link)).raw
        attach(slot, link, server)
        if links[trunk].isConnected {
            links[link].isConnected = true
            exchanges[slot].state = .exchanging
            pump(slot)
        } else {
            exchanges[slot].state = .connecting
            let timeouts = backends[Int(exchanges[slot].backend)].timeouts
            timers.set(slot.timer, deadlineMs: nowMs + UInt64(timeouts.connectMs))
        }
        return true
    }

    /// Opens a stream on an existing connection that has capacity for one.
    private mutating func openStream(to server: Int) -> (LinkSlot, HTTP2Stream)? {
        guard !links.isFull else { return nil }
        var trunk = servers[server].firstTrunk
        while trunk.isThere {
            let isFit = !links[trunk].isRetired && links[trunk].epoch == servers[server].epoch
            if isFit, let session = links[trunk].session, let stream = session.open() {
                if session.streamCount == 1, links[trunk].isConnected { idleLinks -= 1 }
                return (trunk, stream)
            }
            trunk = links[trunk].next
        }
        return nil
    }

    /// Starts a new connection, and opens a stream on it for the first exchange.
    private mutating func openTrunk(_ slot: ExchangeSlot, _ server: Int) -> (LinkSlot, HTTP2Stream)? {
        guard links.count + 2 <= links.capacity else {
            logCause(slot, .resource, .connect)
            releasePlace(slot)
            return nil
        }
        do throws(SystemError) {
            let channel = Channel(try connecting(servers[server].address))
            let trunk = links.insert(ServerLink(channel, server: server, epoch: servers[server].epoch))
            counters.add(.connections, slot: server)
            let token = Token(kind: TokenKind.server, slot: trunk.index, generation: links.generation(trunk))
            let isSecure = backends[Int(exchanges[slot].backend)].isSecure
            let session = HTTP2Session(http2, isServer: false, isSecure: isSecure, owner: token.raw)
            links[trunk].session = session
            let first = servers[server].firstTrunk
            links[trunk].next = first
            if first.isThere { links[first].previous = trunk }
            servers[server].firstTrunk = trunk
            guard let stream = session.open() else { preconditionFailure("a new session has room") }
            do throws(SystemError) {
                try reactor.register(channel.descriptor, token)
            } catch {
                stream.free()
                closeLink(trunk)
                throw error
            }
            return (trunk, stream)
        } catch {
            connectFailedAtOnce(slot, server, error)
            return nil
        }
    }

    // MARK: turns

    /// Handles a readiness event on a parent connection.
    mutating func trunkEvent(_ trunk: LinkSlot, _ readiness: Readiness) {
        if links[trunk].isConnected {
            links[trunk].channel.note(readiness)
            return serveTrunk(trunk)
        }
        let backend = Int(servers[Int(links[trunk].server)].backend)
        if links[trunk].channel.isClear {
            guard let isAccepted = isAccepted(trunk, readiness) else { return }
            guard isAccepted else { return trunkFailed(trunk) }
            guard backend >= 0, backends[backend].isSecure else { return trunkConnected(trunk) }
            let server = Int(links[trunk].server)
            let session = securedBackends[backend]?.client.open(
                links[trunk].channel.descriptor, server: server, address: servers[server].address,
                names: serverNames[server])
            guard let session else { return trunkFailed(trunk) }
            links[trunk].channel.secure(by: session)
        }
        switch links[trunk].channel.shakeHands() {
        case .pending: break
        case .complete:
            links[trunk].channel.acknowledgeAtOnce()
            guard links[trunk].channel.session?.isHTTP2 == true else { return trunkFailed(trunk, .noCommonProtocol) }
            trunkConnected(trunk)
        case .failed(let failure): trunkFailed(trunk, failure)
        }
    }

    private mutating func trunkConnected(_ trunk: LinkSlot) {
        guard let session = links[trunk].session else { return }
        links[trunk].isConnected = true
        links[trunk].channel.isWritable = true
        links[trunk].idleSinceMs = nowMs
        if session.streamCount == 0 { idleLinks += 1 }
        // Iterate backwards: when a stream ends, the last stream moves to its index.
        for index in (0..<session.streamCount).reversed() where index < session.streamCount {
            let link = LinkSlot(Token(raw: session.stream(index).owner).slot)
            links[link].isConnected = true
            connected(link)
        }
    }

    private mutating func trunkFailed(_ trunk: LinkSlot, _ failure: TLSFailure? = nil) {
        guard let session = links[trunk].session else { return }
        links[trunk].isRetired = true
        let server = Int(links[trunk].server)
        if let failure, let stream = session.anyStream {
            notice(links[LinkSlot(Token(raw: stream.owner).slot)].exchange, .handshake(failure), server: server)
        }
        let generation = links.generation(trunk)
        while links.isCurrent(trunk, generation), let stream = session.anyStream {
            connectFailed(LinkSlot(Token(raw: stream.owner).slot), isLocal: false)
        }
        if links.isCurrent(trunk, generation) { closeLink(trunk) }
    }

    mutating func serveTrunk(_ trunk: LinkSlot) {
        guard let session = links[trunk].session else { return }
        let generation = links.generation(trunk)
        flushTrunk(trunk, session)
        for _ in 0..<ProxyLimits.flowRoundsMax {
            guard links.isCurrent(trunk, generation), readFrames(trunk, session) else { return }
            guard !session.isCongested, links[trunk].channel.isReadable else {
                if links[trunk].input.isEmpty { buffers.release(&links[trunk].input) }
                return
            }
            if !links[trunk].input.hasBuffer { links[trunk].input.buffer = buffers.takeLarge() ?? buffers.take() }
            buffers.makeRoom(&links[trunk].input)
            switch buffers.receive(&links[trunk].channel, links[trunk].input) {
            case .moved(let count): links[trunk].input.end += Int32(count)
            case .wouldBlock: continue
            case .ended, .failed: return trunkBroke(trunk, session)
            }
        }
        // Yield to other connections.
        serveLater(trunk)
    }

    private mutating func serveLater(_ trunk: LinkSlot) {
        pending.append(Token(kind: TokenKind.server, slot: trunk.index, generation: links.generation(trunk)).raw)
    }

    /// Processes the received frames. Returns false if the connection was closed.
    private mutating func readFrames(_ trunk: LinkSlot, _ session: HTTP2Session) -> Bool {
        let generation = links.generation(trunk)
        while !links[trunk].input.isEmpty, !session.isCongested {
            let (count, event) = buffers.bytes(links[trunk].input) { session.read($0, nowMs: nowMs) }
            links[trunk].input.start += Int32(count)
            switch event {
            case .none: return true
            case .opened, .refused: break
            case .readable(let stream), .broken(let stream): dispatch(Token(raw: stream.owner), .readable)
            case .writable: wakeStreams(session)
            case .left:
                links[trunk].isRetired = true
                endLost(session)
                if links.isCurrent(trunk, generation), session.streamCount == 0 { closeLink(trunk) }
            case .failed:
                trunkBroke(trunk, session)
            }
            guard links.isCurrent(trunk, generation) else { return false }
        }
        return true
    }

    mutating func flushTrunk(_ trunk: LinkSlot, _ session: HTTP2Session) {
        guard links[trunk].isConnected else { return }
        let wasCongested = session.isCongested
        while !session.isQuiet, links[trunk].channel.isWritable {
            if case .failed = links[trunk].channel.flush(session) { return trunkBroke(trunk, session) }
        }
        // Input was not processed while the session was congested.
        if wasCongested, !session.isCongested { serveLater(trunk) }
        wakeStreams(session)
    }

    // MARK: ends

    /// Closes a broken connection, and fails the streams that the server had not finished.
    private mutating func trunkBroke(_ trunk: LinkSlot, _ session: HTTP2Session) {
        links[trunk].isRetired = true
        let generation = links.generation(trunk)
        session.lose()
        endLost(session)
        if links.isCurrent(trunk, generation) { closeLink(trunk) }
    }

    /// Notifies the exchanges whose streams have ended. They handle this like a broken connection.
    private mutating func endLost(_ session: HTTP2Session) {
        for index in (0..<session.streamCount).reversed() where index < session.streamCount {
            let stream = session.stream(index)
            if stream.isOver { dispatch(Token(raw: stream.owner), .readable) }
        }
    }

    /// `closeLink` for a stream.
    mutating func closeStreamLink(_ link: LinkSlot) {
        let trunk = links[link].trunk
        links[link].channel.close()
        links.remove(link)
        links[trunk].isReused = true
        guard let session = links[trunk].session, session.streamCount == 0 else { return }
        guard links[trunk].isConnected else {
            if links[trunk].isRetired { closeLink(trunk) }
            return
        }
        links[trunk].idleSinceMs = nowMs
        idleLinks += 1
    }

    /// The part of `closeLink` for a parent connection: releases everything except the socket and the slot.
    mutating func closeTrunk(_ trunk: LinkSlot) {
        guard let session = links[trunk].session else { return }
        while let stream = session.anyStream {
            let slot = links[LinkSlot(Token(raw: stream.owner).slot)].exchange
            if slot.isThere { dropLink(slot) } else { closeLink(LinkSlot(Token(raw: stream.owner).slot)) }
        }
        if links[trunk].isConnected {
            idleLinks -= 1
            session.sayGoodbye()
            if !links[trunk].channel.peerClosed { _ = links[trunk].channel.flush(session) }
        }
        session.free()
        links[trunk].session = nil
        buffers.release(&links[trunk].input)
        let server = Int(links[trunk].server)
        let (previous, next) = (links[trunk].previous, links[trunk].next)
        if previous.isThere { links[previous].next = next } else { servers[server].firstTrunk = next }
        if next.isThere { links[next].previous = previous }
    }

    /// Retires the parent connection of a stream that timed out. The connection may be dead, so later requests use
    /// another.
    func retireTrunk(of link: LinkSlot) {
        if links[link].trunk.isThere { links[links[link].trunk].isRetired = true }
    }

    /// Closes the server's HTTP/2 connections that have no streams and are retired or have been idle for too long.
    /// - Parameter retiring: retire all of the server's connections first.
    mutating func closeIdleTrunks(_ server: Int, retiring: Bool = false) {
        var trunk = servers[server].firstTrunk
        while trunk.isThere {
            let next = links[trunk].next
            if retiring { links[trunk].isRetired = true }
            let isIdle = links[trunk].session?.streamCount == 0 && links[trunk].isConnected
            if isIdle, links[trunk].isRetired || !isFresh(trunk) { closeLink(trunk) }
            trunk = next
        }
    }
}
