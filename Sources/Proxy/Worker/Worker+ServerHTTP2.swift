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
        guard let (parent, stream) = openStream(to: server) ?? openParent(slot, server) else { return false }
        let link = links.insert(
            ServerLink(Channel(stream, on: links[parent].channel), server: server, epoch: links[parent].epoch))
        links[link].parent = parent
        links[link].isReused = links[parent].isReused
        if exchanges[slot].upgrades { stream.mayUpgrade() }
        stream.inheritMarks(from: connections[exchanges[slot].connection].channel.stream)
        stream.owner = Token(kind: TokenKind.server, slot: link.index, generation: links.generation(link)).raw
        attach(slot, link, server)
        if links[parent].isConnected {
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
        var parent = servers[server].firstParent
        while parent.isThere {
            let isFit = !links[parent].isRetired && links[parent].epoch == servers[server].epoch
            if isFit, let session = links[parent].session, let stream = session.open() {
                if session.streamCount == 1, links[parent].isConnected { idleParents -= 1 }
                return (parent, stream)
            }
            parent = links[parent].next
        }
        return nil
    }

    /// Starts a new connection, and opens a stream on it for the first exchange.
    private mutating func openParent(_ slot: ExchangeSlot, _ server: Int) -> (LinkSlot, HTTP2Stream)? {
        guard links.count + 2 <= links.capacity else {
            recordFailedAttempt(slot, on: server, .outOfResources)
            return nil
        }
        do throws(SystemError) {
            let channel = Channel(try connecting(servers[server].address))
            let parent = addLink(channel, to: server)
            counters.add(.connections, slot: server)
            let token = Token(kind: TokenKind.server, slot: parent.index, generation: links.generation(parent))
            let isSecure = backends[Int(exchanges[slot].backend)].isSecure
            let session = HTTP2Session(http2, isServer: false, isSecure: isSecure, owner: token.raw)
            links[parent].session = session
            let first = servers[server].firstParent
            links[parent].next = first
            if first.isThere { links[first].previous = parent }
            servers[server].firstParent = parent
            guard let stream = session.open() else { preconditionFailure("a new session has room") }
            do throws(SystemError) {
                try reactor.register(channel.descriptor, token)
            } catch {
                stream.free()
                closeLink(parent)
                throw error
            }
            return (parent, stream)
        } catch {
            connectFailedAtOnce(slot, server, error)
            return nil
        }
    }

    // MARK: turns

    /// Handles a readiness event on a parent connection.
    mutating func parentEvent(_ parent: LinkSlot, _ readiness: Readiness) {
        if links[parent].isConnected {
            links[parent].channel.update(readiness)
            return serveParent(parent)
        }
        if links[parent].opening.isSilent { return silentLinkEvent(parent, readiness) }
        let backend = Int(servers[Int(links[parent].server)].backend)
        if links[parent].channel.isClear {
            guard let isAccepted = isAccepted(parent, readiness) else { return }
            guard isAccepted else { return parentFailed(parent) }
            guard backend >= 0, backends[backend].isSecure else { return beginSilenceOrSend(parent) }
            let server = Int(links[parent].server)
            let session = tls.securedBackends[backend]?.client.open(
                links[parent].channel.descriptor, server: server, address: servers[server].address,
                names: serverNames[server])
            guard let session else { return parentFailed(parent) }
            links[parent].channel.secure(by: session)
        }
        switch links[parent].channel.shakeHands() {
        case .pending: break
        case .complete:
            links[parent].channel.acknowledgeAtOnce()
            guard links[parent].channel.session?.isHTTP2 == true else { return parentFailed(parent, .noCommonProtocol) }
            beginSilenceOrSend(parent)
        case .failed(let failure): parentFailed(parent, failure)
        }
    }

    mutating func parentConnected(_ parent: LinkSlot) {
        guard let session = links[parent].session else { return }
        links[parent].isConnected = true
        links[parent].channel.isWritable = true
        links[parent].idleSinceMs = nowMs
        if session.streamCount == 0 { idleParents += 1 }
        // Iterate backwards: when a stream ends, the last stream moves to its index.
        for index in (0..<session.streamCount).reversed() where index < session.streamCount {
            let link = LinkSlot(Token(raw: session.stream(index).owner).slot)
            links[link].isConnected = true
            connected(link)
        }
    }

    mutating func parentFailed(_ parent: LinkSlot, _ failure: TLSFailure? = nil) {
        guard let session = links[parent].session else { return }
        links[parent].isRetired = true
        let server = Int(links[parent].server)
        if let failure, let stream = session.anyStream {
            notice(links[LinkSlot(Token(raw: stream.owner).slot)].exchange, .handshake(failure), server: server)
        }
        let generation = links.generation(parent)
        while links.isCurrent(parent, generation), let stream = session.anyStream {
            connectFailed(LinkSlot(Token(raw: stream.owner).slot), failure == nil ? .connectFailed : .serverHandshake)
        }
        if links.isCurrent(parent, generation) { closeLink(parent) }
    }

    mutating func serveParent(_ parent: LinkSlot) {
        guard let session = links[parent].session else { return }
        let generation = links.generation(parent)
        flushParent(parent, session)
        for _ in 0..<ProxyLimits.flowRoundsMax {
            guard links.isCurrent(parent, generation), readFrames(parent, session) else { return }
            guard !session.isCongested, links[parent].channel.isReadable else {
                if links[parent].input.isEmpty { buffers.release(&links[parent].input) }
                return
            }
            if !links[parent].input.hasBuffer {
                links[parent].input.buffer = buffers.acquireLarge() ?? buffers.acquire()
            }
            buffers.makeRoom(&links[parent].input)
            switch buffers.receive(&links[parent].channel, links[parent].input) {
            case .moved(let count): links[parent].input.end += Int32(count)
            case .wouldBlock: continue
            case .ended, .failed: return parentBroke(parent, session)
            }
        }
        // Yield to other connections.
        serveLater(parent)
    }

    private mutating func serveLater(_ parent: LinkSlot) {
        pending.append(Token(kind: TokenKind.server, slot: parent.index, generation: links.generation(parent)).raw)
    }

    /// Processes the received frames. Returns false if the connection was closed.
    private mutating func readFrames(_ parent: LinkSlot, _ session: HTTP2Session) -> Bool {
        let generation = links.generation(parent)
        while !links[parent].input.isEmpty, !session.isCongested {
            let (count, event) = buffers.bytes(links[parent].input) { session.read($0, nowMs: nowMs) }
            links[parent].input.start += Int32(count)
            switch event {
            case .none: return true
            case .opened, .refused: break
            case .readable(let stream), .broken(let stream): dispatch(Token(raw: stream.owner), .readable)
            case .writable: wakeStreams(session)
            case .left:
                links[parent].isRetired = true
                endLost(session)
                if links.isCurrent(parent, generation), session.streamCount == 0 { closeLink(parent) }
            case .failed:
                parentBroke(parent, session)
            }
            guard links.isCurrent(parent, generation) else { return false }
        }
        return true
    }

    mutating func flushParent(_ parent: LinkSlot, _ session: HTTP2Session) {
        guard links[parent].isConnected else { return }
        let wasCongested = session.isCongested
        while !session.isQuiet, links[parent].channel.isWritable {
            if case .failed = links[parent].channel.flush(session) { return parentBroke(parent, session) }
        }
        // Input was not processed while the session was congested.
        if wasCongested, !session.isCongested { serveLater(parent) }
        wakeStreams(session)
    }

    // MARK: ends

    /// Closes a broken connection, and fails the streams that the server had not finished.
    private mutating func parentBroke(_ parent: LinkSlot, _ session: HTTP2Session) {
        links[parent].isRetired = true
        let generation = links.generation(parent)
        session.lose()
        endLost(session)
        if links.isCurrent(parent, generation) { closeLink(parent) }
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
        let parent = links[link].parent
        links[link].channel.close()
        links.remove(link)
        links[parent].isReused = true
        guard let session = links[parent].session, session.streamCount == 0 else { return }
        guard links[parent].isConnected else {
            // Only the timer of an exchange ends a silence.
            if links[parent].isRetired || links[parent].opening.isSilent { closeLink(parent) }
            return
        }
        links[parent].idleSinceMs = nowMs
        idleParents += 1
    }

    /// The part of `closeLink` for a parent connection: releases everything except the socket and the slot.
    mutating func closeParent(_ parent: LinkSlot) {
        guard let session = links[parent].session else { return }
        while let stream = session.anyStream {
            let slot = links[LinkSlot(Token(raw: stream.owner).slot)].exchange
            if slot.isThere { dropLink(slot) } else { closeLink(LinkSlot(Token(raw: stream.owner).slot)) }
        }
        if links[parent].isConnected {
            idleParents -= 1
            session.sendFinalGoAway()
            if !links[parent].channel.peerClosed { _ = links[parent].channel.flush(session) }
        }
        session.free()
        links[parent].session = nil
        buffers.release(&links[parent].input)
        let server = Int(links[parent].server)
        let (previous, next) = (links[parent].previous, links[parent].next)
        if previous.isThere { links[previous].next = next } else { servers[server].firstParent = next }
        if next.isThere { links[next].previous = previous }
    }

    /// Retires the parent connection of a stream that timed out. The connection may be dead, so later requests use
    /// another.
    func retireParent(of link: LinkSlot) {
        if links[link].parent.isThere { links[links[link].parent].isRetired = true }
    }

    /// Closes the server's HTTP/2 connections that have no streams and are retired or have been idle for too long.
    /// - Parameter retiring: retire all of the server's connections first.
    mutating func closeIdleParents(_ server: Int, retiring: Bool = false) {
        var parent = servers[server].firstParent
        while parent.isThere {
            let next = links[parent].next
            if retiring { links[parent].isRetired = true }
            let isIdle = links[parent].session?.streamCount == 0 && links[parent].isConnected
            if isIdle, links[parent].isRetired || !isFresh(parent) { closeLink(parent) }
            parent = next
        }
    }
}
