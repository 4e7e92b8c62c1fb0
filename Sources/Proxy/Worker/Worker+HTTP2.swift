// Worker+HTTP2: serves HTTP/2 clients. The client's connection (the parent) has a session, and each stream is a
// `Connection` of its own whose channel goes through that session. So a stream's request is parsed, checked against
// rules, forwarded, retried and logged like any other.
//
// Outgoing frames are batched in the session during a turn of the loop, and sent together at its end.

/// The streams that got data from one buffer of frames. Each is read once, so that its server gets the data in one send.
private struct ReadableStreams {
    private(set) var owners = InlineArray<16, UInt64>(repeating: 0)
    private(set) var count = 0

    func contains(_ owner: UInt64) -> Bool {
        for index in 0..<count where owners[index] == owner { return true }
        return false
    }

    /// Returns false if there is no room.
    mutating func insert(_ owner: UInt64) -> Bool {
        if contains(owner) { return true }
        guard count < owners.count else { return false }
        owners[count] = owner
        count += 1
        return true
    }
}

extension Worker {
    // MARK: beginning

    /// Checks whether a cleartext client begins with the HTTP/2 preface. Returns true if a session was opened.
    mutating func beginsSession(_ slot: ConnectionSlot) -> Bool {
        let (isEqual, isComplete) = buffers.bytes(connections[slot].input, HTTP2Session.beginsWithPreface)
        if isEqual, !isComplete { return false }
        connections[slot].mayShare = false
        guard isEqual else { return false }
        counters.add(.idle, -1)
        openSession(slot)
        return true
    }

    /// Switches the connection to HTTP/2.
    mutating func openSession(_ slot: ConnectionSlot) {
        let isSecure = connections[slot].isSecure
        connections[slot].session = HTTP2Session(http2, isServer: true, isSecure: isSecure, owner: token(slot).raw)
        connections[slot].state = .sharing
        counters.add(.http2Connections)
        counters.add(.idle)
        timers.set(slot.timer, deadlineMs: nowMs + UInt64(clientTimeouts(slot).requestMs))
        awaitClient(slot)
        if connections[slot].isRegistered { serveSession(slot) }
    }

    // MARK: turns

    /// Sends and receives frames until the socket would block. State: sharing.
    mutating func serveSession(_ slot: ConnectionSlot) {
        guard let session = connections[slot].session else { return }
        let generation = connections.generation(slot)
        if !session.isQuiet { flush(slot, session) }
        for _ in 0..<ProxyLimits.flowRoundsMax {
            guard connections.isCurrent(slot, generation), readFrames(slot, session) else { return }
            guard !session.isCongested, connections[slot].channel.isReadable else {
                if connections[slot].input.isEmpty { buffers.release(&connections[slot].input) }
                return
            }
            if connections[slot].input.isEmpty {
                buffers.release(&connections[slot].input)
                let large = session.isReceivingBody ? buffers.acquireLarge() : nil
                connections[slot].input.buffer = large ?? buffers.acquire()
            }
            buffers.makeRoom(&connections[slot].input)
            switch buffers.receive(&connections[slot].channel, connections[slot].input) {
            case .moved(let count): connections[slot].input.end += Int32(count)
            case .wouldBlock: continue
            case .ended, .failed: return closeConnection(slot)
            }
        }
        serveLater(slot)
    }

    /// Processes the received frames. Returns false if the session has ended.
    private mutating func readFrames(_ slot: ConnectionSlot, _ session: HTTP2Session) -> Bool {
        let generation = connections.generation(slot)
        var readable = ReadableStreams()
        frames: while !connections[slot].input.isEmpty, !session.isCongested {
            let (count, event) = buffers.bytes(connections[slot].input) { session.read($0, nowMs: nowMs) }
            connections[slot].input.start += Int32(count)
            switch event {
            case .none: break frames
            case .opened(let stream): openStream(slot, stream)
            case .readable(let stream):
                if !readable.insert(stream.owner) { dispatch(Token(raw: stream.owner), .readable) }
            case .broken(let stream):
                if let fault = stream.fault { recordFault(slot, fault, exchange: exchange(of: stream)) }
                // Data that came before a reset is still passed on. That may free the stream.
                let token = Token(raw: stream.owner)
                if readable.contains(token.raw) { dispatch(token, .readable) }
                dispatch(token, .failed)
            case .refused(let fault): recordFault(slot, fault)
            case .writable, .left: wakeStreams(session)
            case .failed:
                if let fault = session.fault { recordFault(slot, fault) }
                closeSession(slot, .http2Error)
                closeAfterResponse(slot, isMidBody: false)
                return false
            }
            guard connections.isCurrent(slot, generation) else { return false }
        }
        for index in 0..<readable.count { dispatch(Token(raw: readable.owners[index]), .readable) }
        return connections.isCurrent(slot, generation)
    }

    /// Whether to delay the pending output in order to batch it. A browser's requests arrive together and are answered
    /// together, and a send costs more than a response. So while a session has several requests in flight, the worker
    /// polls again, and sleeps briefly if it has nothing else to do. After that sleep the output is sent.
    /// - Parameter count: the number of events in this turn.
    mutating func gathers(_ count: Int) -> Bool {
        let isFirst = gatherUntilUs == 0
        guard http2.expectsMore, !hasRested, isFirst || nowUs < gatherUntilUs else {
            (gatherUntilUs, hasRested) = (0, false)
            return false
        }
        if isFirst {
            gatherUntilUs = nowUs + ProxyLimits.gatherUs
        } else if count == 0 {
            System.rest(microseconds: ProxyLimits.restUs)
            hasRested = true
        }
        return true
    }

    /// Sends the batched output of all sessions.
    mutating func flushSessions() {
        while let session = http2.popUnsent() {
            let token = Token(raw: session.owner)
            if token.kind == TokenKind.server {
                flushParent(LinkSlot(token.slot), session)
                continue
            }
            let slot = ConnectionSlot(token.slot)
            flush(slot, session)
            // Reading may have been suspended while the session was congested.
            guard connections.isCurrent(slot, token.generation) else { continue }
            if connections[slot].channel.isReadable || !connections[slot].input.isEmpty { serveLater(slot) }
        }
    }

    private mutating func flush(_ slot: ConnectionSlot, _ session: HTTP2Session) {
        while !session.isQuiet, connections[slot].channel.isWritable {
            if case .failed = connections[slot].channel.flush(session) { return closeConnection(slot) }
        }
        wakeStreams(session)
    }

    /// Schedules for the next round the streams that were blocked by flow control or by the session's output buffer.
    mutating func wakeStreams(_ session: HTTP2Session) {
        while let stream = session.nextUnblocked() {
            let token = Token(raw: stream.owner)
            let exchange: ExchangeSlot
            if token.kind == TokenKind.server {
                let link = LinkSlot(token.slot)
                links[link].channel.isWritable = true
                exchange = links[link].exchange
            } else {
                let slot = ConnectionSlot(token.slot)
                connections[slot].channel.isWritable = true
                exchange = connections[slot].exchange
            }
            if exchange.isThere { serveLater(exchange) }
        }
    }

    // MARK: streams

    /// Creates a `Connection` for a new stream and reads its request.
    private mutating func openStream(_ parent: ConnectionSlot, _ stream: HTTP2Stream) {
        // Streams may exceed the connection limit by as much again, so that accepted clients can still be served.
        guard !connections.isFull, connections.count < 2 * limits.connectionsMax else {
            recordFault(parent, .places)
            return stream.refuse()
        }
        let from = connections[parent]
        var connection = Connection(
            Channel(stream, on: from.channel), frontend: Int(from.frontend), peer: from.peer, isTCP: false)
        connection.parent = parent
        // The end of an oversized head is not marked, so the head is refused as it is over HTTP/1.1.
        if stream.headBytes <= min(limits.headBytesMax, buffers.smallBytes) {
            connection.requestScan = HeadScan(known: stream.headBytes)
        }
        // The parent connection is registered with the reactor.
        connection.isRegistered = true
        connection.isSecure = from.isSecure
        connection.trustsSender = from.trustsSender
        connection.hasDestination = from.hasDestination
        connection.hasCertificate = from.hasCertificate
        if connections[parent].session?.usedCount == 1 { counters.add(.idle, -1) }
        timers.rest(parent.timer)
        let slot = connections.insert(connection)
        if from.hasDestination { keepDestination(slot, destinations[parent.index]) }
        if from.hasCertificate { keepCertificate(slot, tls.certificates[parent.index]) }
        stream.owner = token(slot).raw
        counters.add(.idle)
        timers.set(slot.timer, deadlineMs: nowMs + UInt64(clientTimeouts(slot).requestMs))
        readRequest(slot)
    }

    /// The rest of `closeConnection` for a stream.
    mutating func closeStream(_ slot: ConnectionSlot) {
        let parent = connections[slot].parent
        if connections[slot].state == .idle { counters.add(.idle, -1) }
        closeOwn(slot)
        buffers.release(&connections[slot].input)
        if connections[slot].hasCertificate { tls.certificates[slot.index] = ClientCertificate() }
        timers.clear(slot.timer)
        connections[slot].channel.close()
        connections.remove(slot)
        guard let session = connections[parent].session, session.usedCount == 0 else { return }
        counters.add(.idle)
        if isDraining || frontends[Int(connections[parent].frontend)].isLeaving { session.leave() }
        awaitStreams(parent, session)
    }

    /// Sets the deadline of a session that has no streams. After GOAWAY, the client gets a short time for requests that
    /// are already in transit.
    private mutating func awaitStreams(_ slot: ConnectionSlot, _ session: HTTP2Session) {
        let spanMs = session.isLeaving ? ProxyLimits.lingerMs : UInt64(clientTimeouts(slot).keepAliveMs)
        timers.set(slot.timer, deadlineMs: nowMs + spanMs)
        connections[slot].lingerBytes = 0
    }

    // MARK: ends

    /// Asks the client to reconnect (GOAWAY). Its open streams are served to their end.
    mutating func leaveSession(_ slot: ConnectionSlot) {
        guard let session = connections[slot].session, !session.isLeaving else { return }
        session.leave()
        if session.usedCount == 0 { awaitStreams(slot, session) }
    }

    /// Calls `leaveSession` for all HTTP/2 clients.
    mutating func leaveSessions() {
        for slot in connections.slots where connections.isOccupied(slot) && connections[slot].state == .sharing {
            leaveSession(slot)
        }
    }

    /// Whether a slow client is still reading its last responses. Such a client keeps sending WINDOW_UPDATE, so closing
    /// would cause a reset and truncate the responses (RFC 9112, 9.6).
    mutating func isDelivering(_ slot: ConnectionSlot) -> Bool {
        let unsent = UInt64(clamping: connections[slot].channel.unsentBytes)
        // Don't wait if only the final GOAWAY is unacknowledged: the client may have vanished.
        guard unsent > ProxyLimits.goAwayBytesMax else { return false }
        if unsent != connections[slot].lingerBytes {
            connections[slot].lingerBytes = unsent
            connections[slot].lingerEndMs = nowMs + UInt64(clientTimeouts(slot).clientMs)
        }
        guard nowMs < connections[slot].lingerEndMs else { return false }
        timers.set(slot.timer, deadlineMs: nowMs + ProxyLimits.lingerMs)
        return true
    }

    /// Closes an idle HTTP/2 connection.
    mutating func endSession(_ slot: ConnectionSlot) {
        closeSession(slot, .clientTimeout)
        connections[slot].channel.announceEnd()
        closeConnection(slot)
    }

    /// Ends all streams and the session, and sends GOAWAY. The caller closes the connection next.
    mutating func closeSession(_ slot: ConnectionSlot, _ cause: ErrorCause) {
        guard let session = connections[slot].session else { return }
        while let stream = session.anyStream {
            let token = Token(raw: stream.owner)
            if token.raw == 0 { stream.free() } else { closeConnection(ConnectionSlot(token.slot), cause) }
        }
        if session.fault == nil { session.sendFinalGoAway() }
        if !connections[slot].channel.peerClosed { _ = connections[slot].channel.flush(session) }
        session.free()
        connections[slot].session = nil
        counters.add(.idle, -1)
        counters.add(.http2Connections, -1)
    }

    private mutating func exchange(of stream: HTTP2Stream) -> ExchangeSlot {
        let token = Token(raw: stream.owner)
        let slot = ConnectionSlot(token.slot)
        return token.raw != 0 && connections.isCurrent(slot, token.generation) ? connections[slot].exchange : .missing
    }

    /// - Parameter exchange: the request that the fault ends, if it has been read.
    private mutating func recordFault(_ slot: ConnectionSlot, _ fault: HTTP2Fault, exchange: ExchangeSlot = .missing) {
        let cause: ErrorCause = fault == .places ? .outOfResources : .http2Error
        if exchange.isThere {
            recordCause(exchange, cause)
        } else {
            recordRefusal(of: connections[slot].peer, at: Int(connections[slot].frontend), cause)
        }
        counters.add(.refused)
        switch fault {
        case .headBytes, .continuations: counters.add(.http2Heads)
        case .controlFrames: counters.add(.http2Controls)
        case .resets: counters.add(.http2Resets)
        case .streamCount, .places: counters.add(.http2Streams)
        default: counters.add(.http2Faults)
        }
        notice(slot, fault)
    }
}
