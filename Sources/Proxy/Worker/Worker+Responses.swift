// Worker+Responses: reads a server's response, rewrites its head, forwards it, and ends the exchange.
//
// The head is rewritten in place, directly before the first body bytes, so that one send carries both. The server is
// not read while the client has unsent bytes (backpressure). After a response that cannot be parsed completely, the
// server connection is not reused, because the bytes that follow cannot be trusted.

extension Worker {
    /// Sends the ready bytes and reads more until either socket would block. State: exchanging.
    mutating func pumpResponse(_ slot: ExchangeSlot) {
        var budget = ProxyLimits.bytesPerTurn
        while true {
            if exchanges[slot].ready > 0 {
                budget -= Int(exchanges[slot].ready)
                guard sendResponse(slot) else { return }
            }
            if !exchanges[slot].piped.isEmpty {
                budget -= Int(exchanges[slot].piped.count)
                guard sendPiped(slot) else { return }
            }
            if exchanges[slot].responseDone { return finishExchange(slot) }
            let link = exchanges[slot].link
            guard link.isThere, links[link].isConnected else { return }
            // Parse buffered bytes before reading more: the next response's headers may have arrived with a 1xx.
            if exchanges[slot].responseScan.isBehind(exchanges[slot].response.count) {
                guard parseResponse(slot) else { return }
                // Interim responses are dropped for an HTTP/1.0 client. Parse all of them first, since the buffer may
                // be full.
                let hasMore = exchanges[slot].responseScan.isBehind(exchanges[slot].response.count)
                if exchanges[slot].ready > 0 || exchanges[slot].responseDone || hasMore { continue }
            }
            guard links[link].channel.isReadable else {
                if exchanges[slot].response.isEmpty { buffers.release(&exchanges[slot].response) }
                releasePipe(slot)
                startInactivityTimeout(slot)
                return
            }
            if budget <= 0 { return serveLater(slot) }
            if mayPipe(slot) {
                guard fillPipe(slot, link) else { return }
                continue
            }
            guard receiveResponse(slot, link), parseResponse(slot) else { return }
        }
    }

    /// Sends all that is ready; false to stop pumping.
    private mutating func sendResponse(_ slot: ExchangeSlot) -> Bool {
        let connection = exchanges[slot].connection
        guard connections[connection].channel.isWritable else {
            awaitClient(connection)
            return false
        }
        let count = Int(exchanges[slot].ready)
        // If the connection closes next, let the FIN travel in the same segment.
        let isLast = exchanges[slot].responseDone && !exchanges[slot].keepsAlive
        switch buffers.send(&connections[connection].channel, exchanges[slot].response, count: count, more: isLast) {
        case .moved(let moved):
            noteSent(slot, moved)
            exchanges[slot].response.start += Int32(moved)
            exchanges[slot].ready -= Int32(moved)
            if exchanges[slot].hasResponseHead { exchanges[slot].responseStarted = true }
            if moved == count { return true }
        case .wouldBlock, .ended: break
        case .failed:
            abort(slot)
            return false
        }
        awaitRoom(slot)
        return false
    }

    @inline(__always) private mutating func noteSent(_ slot: ExchangeSlot, _ count: Int) {
        counters.add(.bytesOut, count)
        clientMoved(slot, count)
        log.note(exchanges[slot].logEntry) { $0.bytesOut += UInt64(count) }
    }

    /// Waits until the client's socket is writable again.
    private mutating func awaitRoom(_ slot: ExchangeSlot) {
        let connection = exchanges[slot].connection
        connections[connection].channel.isWritable = false
        noteBlocked(slot)
        startInactivityTimeout(slot)
        awaitClient(connection)
    }

    // MARK: receiving

    /// Whether enough content follows that splicing costs less than copying. If the result is true, the exchange has a
    /// pipe.
    @inline(__always) private mutating func mayPipe(_ slot: ExchangeSlot) -> Bool {
        exchanges[slot].responseFramer.plainBytes >= ProxyLimits.pipedBodyBytesMin && exchanges[slot].response.isEmpty
            && !exchanges[slot].decodes && exchanges[slot].piped.isWorthwhile
            && connections[exchanges[slot].connection].channel.isClear && links[exchanges[slot].link].channel.isClear
            && takePipe(slot)
    }

    private mutating func takePipe(_ slot: ExchangeSlot) -> Bool {
        if exchanges[slot].piped.hasPipe { return true }
        var piped = exchanges[slot].piped
        guard piped.prepare(&pipes, nowMs: nowMs) else { return false }
        // The kernel delays ACKs on request-response connections, which slows down a sender that paces (BBR).
        links[exchanges[slot].link].channel.acknowledgeAtOnce()
        exchanges[slot].piped = piped
        return true
    }

    @inline(__always) mutating func releasePipe(_ slot: ExchangeSlot) {
        guard exchanges[slot].piped.hasPipe else { return }
        var piped = exchanges[slot].piped
        piped.release(&pipes)
        exchanges[slot].piped = piped
    }

    /// Receives content into the empty pipe; false to stop pumping.
    private mutating func fillPipe(_ slot: ExchangeSlot, _ link: LinkSlot) -> Bool {
        buffers.release(&exchanges[slot].response)
        let limit = Int(min(exchanges[slot].responseFramer.plainBytes, UInt64(ProxyLimits.pipeBytes)))
        switch exchanges[slot].piped.fill(from: &links[link].channel, atMost: limit, pipes) {
        case .moved(let count):
            exchanges[slot].responseFramer.skip(UInt64(count))
            if exchanges[slot].responseFramer.isDone { exchanges[slot].responseDone = true }
            return true
        case .wouldBlock: return true
        case .ended:
            linkEnded(slot, isClean: true)
        case .failed:
            linkEnded(slot, isClean: false)
        }
        return false
    }

    /// Sends what is in the pipe; false to stop pumping.
    private mutating func sendPiped(_ slot: ExchangeSlot) -> Bool {
        let connection = exchanges[slot].connection
        guard connections[connection].channel.isWritable else {
            awaitClient(connection)
            return false
        }
        let isLast = exchanges[slot].responseDone && !exchanges[slot].keepsAlive
        switch exchanges[slot].piped.drain(into: &connections[connection].channel, more: isLast, pipes) {
        case .moved(let moved):
            noteSent(slot, moved)
            if exchanges[slot].piped.isEmpty { return true }
        case .wouldBlock, .ended: break
        case .failed:
            abort(slot)
            return false
        }
        awaitRoom(slot)
        return false
    }

    /// Receives more of the response; false to stop pumping.
    private mutating func receiveResponse(_ slot: ExchangeSlot, _ link: LinkSlot) -> Bool {
        prepareBuffer(slot)
        let response = exchanges[slot].response
        switch buffers.receive(&links[link].channel, response) {
        case .moved(let count):
            exchanges[slot].response.end += Int32(count)
            return true
        case .wouldBlock: return true
        case .ended:
            linkEnded(slot, isClean: true)
        case .failed:
            linkEnded(slot, isClean: false)
        }
        return false
    }

    /// Ensures that `response` has a buffer. An empty range is reset; a partial head stays where it is.
    private mutating func prepareBuffer(_ slot: ExchangeSlot) {
        if exchanges[slot].response.isEmpty {
            let wantsLarge = exchanges[slot].hasResponseHead && isLong(exchanges[slot].responseFramer)
            if exchanges[slot].response.hasBuffer, wantsLarge != buffers.isLarge(exchanges[slot].response.buffer) {
                buffers.release(&exchanges[slot].response)
            }
            if !exchanges[slot].response.hasBuffer {
                let large = wantsLarge ? buffers.takeLarge() : nil
                exchanges[slot].response.buffer = large ?? buffers.take()
            }
            let isPlain = exchanges[slot].responseFramer.kind != .chunked
            let start = exchanges[slot].hasResponseHead ? isPlain ? 0 : BodyFramer.roomBytes : headStart(slot)
            exchanges[slot].response.start = start
            exchanges[slot].response.end = start
        }
    }

    /// The offset at which a head is received. The space before it lets the head grow when it is rewritten.
    private mutating func headStart(_ slot: ExchangeSlot) -> Int32 {
        let changes = frontends[Int(exchanges[slot].frontend)].responseChanges
        let growth = Rewrite.responseGrowthMax + (changes.count > 0 ? RequestRule.responseBytesMax : 0)
        return Int32(growth + ProxyLimits.missingEndsMax) + BodyFramer.roomBytes
    }

    /// Whether the buffer has room for more of a head. A head that follows interim responses is moved to the front if
    /// necessary.
    private mutating func hasRoomForHead(_ slot: ExchangeSlot) -> Bool {
        let response = exchanges[slot].response
        if Int(response.end) < buffers.size(response.buffer) { return true }
        let start = headStart(slot)
        guard start < response.start else { return false }
        buffers.copy(response.buffer, Int(response.start), to: response.buffer, Int(start), count: response.count)
        exchanges[slot].response = BufferRange(
            buffer: response.buffer, start: start, end: start + Int32(response.count))
        return true
    }

    /// Whether a body needs a large buffer: the next receive would fill a small one, or the length is unknown.
    func isLong(_ framer: BodyFramer) -> Bool {
        switch framer.kind {
        case .length, .chunked: framer.remaining > UInt64(buffers.smallBytes)
        case .untilClose: true
        case .empty, .broken: false
        }
    }

    /// Handles EOF (`isClean`) or an error on the server connection.
    private mutating func linkEnded(_ slot: ExchangeSlot, isClean: Bool) {
        let link = exchanges[slot].link
        let server = Int(links[link].server)
        if exchanges[slot].hasResponseHead, exchanges[slot].responseFramer.kind == .untilClose, isClean {
            exchanges[slot].responseDone = true
            exchanges[slot].linkIsReusable = false
            return pumpResponse(slot)
        }
        if !exchanges[slot].hasResponseHead, !exchanges[slot].responseStarted {
            if exchanges[slot].response.isEmpty {
                buffers.release(&exchanges[slot].response)
                return linkBroke(slot)
            }
            return badResponse(slot, .headEnd)
        }
        counters.add(.errors)
        counters.add(.errors, slot: server)
        noteError(server)
        suspect(server)
        cut(slot)
    }

    /// Replaces an invalid response with 502.
    private mutating func badResponse(_ slot: ExchangeSlot, _ refusal: Refusal) {
        let server = Int(links[exchanges[slot].link].server)
        notice(slot, .response(refusal), server: server)
        counters.add(.errors, slot: server)
        noteError(server)
        // The termination code is P, not S: the proxy refused the response.
        logCause(slot, .proxy, .head)
        dropLink(slot)
        buffers.release(&exchanges[slot].response)
        answer(slot, .badGateway, keepingAlive: true)
    }

    // MARK: parsing

    /// Parses the received bytes: rewrites a head, or frames body bytes. Returns false to stop pumping.
    private mutating func parseResponse(_ slot: ExchangeSlot) -> Bool {
        if exchanges[slot].hasResponseHead { return frameResponseBody(slot, from: 0) }
        let response = exchanges[slot].response
        if response.isEmpty { return true }
        let refusal: Refusal
        switch exchanges[slot].responseScan.advance(buffers, response) {
        case .needMore:
            if response.count < limits.headBytesMax, hasRoomForHead(slot) { return true }
            refusal = .headSize
        case .complete(let count):
            guard count <= limits.headBytesMax else {
                refusal = .headSize
                break
            }
            let from = BufferRange(buffer: response.buffer, start: response.start, end: response.start + Int32(count))
            let isHead = exchanges[slot].isHeadMethod
            let outcome = buffers.bytes(from) { bytes -> Result<ResponseHead, Refusal> in
                do throws(Refusal) {
                    return .success(try ResponseHead.parse(bytes, into: &fields, isHead: isHead))
                } catch {
                    return .failure(error)
                }
            }
            switch outcome {
            case .success(let head): return handleResponseHead(slot, head, from)
            case .failure(let broken): refusal = broken
            }
        }
        badResponse(slot, refusal)
        return false
    }

    private mutating func handleResponseHead(_ slot: ExchangeSlot, _ head: ResponseHead, _ from: BufferRange) -> Bool {
        exchanges[slot].responseScan = HeadScan()
        // Send the rest of the request body first. This head is parsed again afterwards.
        if head.status == 101, exchanges[slot].upgrades, !exchanges[slot].requestDone { return false }
        if let stream = connections[exchanges[slot].connection].channel.stream {
            stream.inheritMarks(from: links[exchanges[slot].link].channel.stream)
            if exchanges[slot].upgrades, isFalseAcceptance(head, from, stream) {
                badResponse(slot, .webSocketAccept)
                return false
            }
        }
        if !head.isInterim || head.status == 101 { noteAnswer(slot, status: head.status) }
        if head.status == 101 { return switchProtocols(slot, head, from) }
        if head.isInterim {
            exchanges[slot].interims += 1
            guard exchanges[slot].interims <= ProxyLimits.interimsMax else {
                badResponse(slot, .interimCount)
                return false
            }
            exchanges[slot].awaitsContinue = false
            // HTTP/1.0 has no interim responses (RFC 9110, 15.2).
            if exchanges[slot].isVersion10 {
                exchanges[slot].response.start = from.end
                return true
            }
            counters.response(status: head.status, frontend: exchanges[slot].frontend)
            return rewrite(slot, head, from, .stays) != nil
        }
        exchanges[slot].awaitsContinue = false
        exchanges[slot].hasResponseHead = true
        exchanges[slot].responseFramer = head.framing
        exchanges[slot].responseFramer.trailerBytesMax = UInt32(limits.headBytesMax)
        exchanges[slot].linkIsReusable = head.keepsAlive
        noteHints(slot, head)
        countResponse(slot, status: head.status)
        logResponse(slot, status: head.status)
        if exchanges[slot].unsentRequest.isEmpty { buffers.release(&exchanges[slot].request) }
        if exchanges[slot].request.hasBuffer == false { exchanges[slot].requestSent = 0 }
        exchanges[slot].decodes = exchanges[slot].isVersion10 && head.framing.kind == .chunked
        // After an early response, the rest of the request body could not be told apart from the next request.
        let closes =
            !exchanges[slot].keepsAlive || isEnding(slot) || head.framing.kind == .untilClose || exchanges[slot].decodes
            || !exchanges[slot].requestDone
        if closes { exchanges[slot].keepsAlive = false }
        let persistence: Rewrite.Persistence =
            closes ? .closes : exchanges[slot].isVersion10 ? .staysAloud : .stays
        guard let bodyStart = rewrite(slot, head, from, persistence) else { return false }
        return frameResponseBody(slot, from: bodyStart)
    }

    /// Records what the response says about its connection: connection-based authentication and the keep-alive timeout.
    @inline(__always) private func noteHints(_ slot: ExchangeSlot, _ head: ResponseHead) {
        let link = exchanges[slot].link
        if head.signsIn { links[link].isBound = true }
        guard head.idleSeconds >= 0 else { return }
        // Subtract a second, or half of a timeout under two seconds, so that reuse does not race with the server's FIN.
        let ms = min(head.idleSeconds, 1 << 20) * 1_000
        links[link].idleMaxMs = max(ms - min(1_000, ms / 2), 1)
    }

    /// Records the status and latency of the server's response.
    @inline(__always) private mutating func noteAnswer(_ slot: ExchangeSlot, status: Int) {
        let server = Int(links[exchanges[slot].link].server)
        counters.answered(slot: server, status: status, us: nowUs &- exchanges[slot].chosenUs)
        noteStatus(server, status)
    }

    /// Replaces the received head with the rewritten one. Returns the new length, or nil if the response was refused
    /// because the head does not fit.
    private mutating func rewrite(
        _ slot: ExchangeSlot, _ head: ResponseHead, _ from: BufferRange, _ persistence: Rewrite.Persistence
    ) -> Int? {
        var writer = HeadWriter(buffers, scratch)
        let rules = frontends[Int(exchanges[slot].frontend)].rules
        let response = IncomingResponse(
            head: head, from: from, persistence: persistence, isPlain: exchanges[slot].isVersion10, hides: rules.hides,
            date: date, hstsSeconds: rules.hstsSeconds, cookie: cookieOrder(slot, head))
        Rewrite.response(response, fields, buffers, into: &writer)
        if !head.isInterim { changeResponse(slot, &writer, bytesMax: Int(from.end)) }
        // The rewritten head ends where the received head ended.
        let start = Int(from.end) - writer.at
        guard start >= 0, !writer.overflowed else {
            badResponse(slot, .headSize)
            return nil
        }
        buffers.copy(scratch, 0, to: from.buffer, start, count: writer.at)
        exchanges[slot].response.start = Int32(start)
        exchanges[slot].ready = Int32(writer.at)
        return writer.at
    }

    /// Frames the received bytes after offset `from` and marks them ready to send. Returns false to stop pumping.
    private mutating func frameResponseBody(_ slot: ExchangeSlot, from: Int) -> Bool {
        let response = exchanges[slot].response
        var end = from
        if exchanges[slot].decodes {
            end = sift(slot, from: from)
        } else {
            end = buffers.bytes(response) { exchanges[slot].responseFramer.advance($0, from: from) }
            if exchanges[slot].responseFramer.isDone {
                if end < response.count { exchanges[slot].linkIsReusable = false }
            } else if end < response.count {
                end = sift(slot, from: end)
            }
        }
        exchanges[slot].response.end = exchanges[slot].response.start + Int32(end)
        exchanges[slot].ready = Int32(end)
        if exchanges[slot].responseFramer.isBroken {
            let refusal = exchanges[slot].responseFramer.refusal
            guard exchanges[slot].responseStarted else {
                badResponse(slot, refusal)
                return false
            }
            let server = Int(links[exchanges[slot].link].server)
            notice(slot, .response(refusal), server: server)
            counters.add(.errors)
            counters.add(.errors, slot: server)
            noteError(server)
            cut(slot, .proxy)
            return false
        }
        if exchanges[slot].responseFramer.isDone { exchanges[slot].responseDone = true }
        return true
    }

    /// Normalizes the chunk framing, or removes it for an HTTP/1.0 client. Returns the end of the remaining bytes.
    private mutating func sift(_ slot: ExchangeSlot, from: Int) -> Int {
        var response = exchanges[slot].response
        let count = response.count
        let (kept, seen) = exchanges[slot].responseFramer.sift(
            buffers, &response, from: from, keepsFraming: !exchanges[slot].decodes)
        if seen < count { exchanges[slot].linkIsReusable = false }
        exchanges[slot].response.start = response.start
        return kept
    }

    /// Whether an HTTP/2 client would take this response for an open WebSocket, although the server didn't complete the
    /// handshake. The client can't tell: it never sees the key, and any 2xx status means success (RFC 8441, 5).
    private func isFalseAcceptance(_ head: ResponseHead, _ from: BufferRange, _ stream: HTTP2Stream) -> Bool {
        guard head.status == 101 else { return 200...299 ~= head.status }
        return buffers.bytes(from) { bytes in
            var (hasAccept, hasUpgrade, hasConnection) = (false, false, false)
            for index in 0..<fields.count {
                let field = fields[index]
                if field.name == .upgrade {
                    guard Bytes.equal(bytes, field.value, "websocket") else { return true }
                    hasUpgrade = true
                } else if field.name == .connection {
                    var cursor = field.value.lowerBound
                    while let element = Bytes.nextElement(bytes, &cursor, field.value.upperBound) {
                        if Bytes.equal(bytes, element, "upgrade") { hasConnection = true }
                    }
                } else if Bytes.equal(bytes, field.nameRange, "sec-websocket-accept") {
                    guard stream.isAccept(bytes.extracting(field.value)) else { return true }
                    hasAccept = true
                }
            }
            return !(hasAccept && hasUpgrade && hasConnection)
        }
    }

    /// Handles 101 Switching Protocols: turns the exchange into a tunnel.
    private mutating func switchProtocols(_ slot: ExchangeSlot, _ head: ResponseHead, _ from: BufferRange) -> Bool {
        guard exchanges[slot].upgrades, head.opensTunnel else {
            badResponse(slot, .protocolSwitch)
            return false
        }
        countResponse(slot, status: 101)
        logResponse(slot, status: 101)
        guard rewrite(slot, head, from, .switches) != nil else { return false }
        buffers.release(&exchanges[slot].request)
        exchanges[slot].requestSent = 0
        openTunnel(slot)
        return false
    }
}
