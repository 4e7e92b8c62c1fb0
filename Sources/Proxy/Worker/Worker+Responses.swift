// Worker+Responses: moves a response's bytes from the server to the client. Worker+ResponsePhases decides what happens
// to them in between.
//
// The server is not read while the client has unsent bytes (backpressure). After a response that cannot be parsed
// completely, the server connection is not reused, because the bytes that follow cannot be trusted.

extension Worker {
    /// Sends the ready bytes and reads more until either socket would block. State: exchanging.
    mutating func pumpResponse(_ slot: ExchangeSlot) {
        var budget = ProxyLimits.bytesPerTurn
        while true {
            if exchanges[slot].ready > 0 {
                budget -= Int(exchanges[slot].ready)
                guard sendResponse(slot) else { return }
            }
            if !exchanges[slot].piped.response.isEmpty {
                budget -= Int(exchanges[slot].piped.response.count)
                guard sendPiped(slot) else { return }
            }
            if exchanges[slot].responseDone { return finishExchange(slot) }
            let link = exchanges[slot].link
            guard link.isThere, links[link].isConnected else {
                if let body = exchanges[slot].source.stored { pumpStored(slot, body) }
                return
            }
            if exchanges[slot].filter == .compress, hasCompressionWork(slot) {
                guard continueCompression(slot) else { return }
                continue
            }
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
            guard receiveResponse(slot, link) else { return }
            // The work of compressing depends on the input, however little output it yields.
            if exchanges[slot].filter == .compress { budget -= exchanges[slot].response.count }
            guard parseResponse(slot) else { return }
        }
    }

    /// Sends all that is ready; false to stop pumping.
    /// - Parameter more: the body follows at once.
    @inline(__always) mutating func sendResponse(_ slot: ExchangeSlot, more: Bool = false) -> Bool {
        let connection = exchanges[slot].connection
        guard connections[connection].channel.isWritable else {
            awaitClient(connection)
            return false
        }
        let count = Int(exchanges[slot].ready)
        // If the connection closes next, let the FIN travel in the same segment.
        let more = more || exchanges[slot].responseDone && !exchanges[slot].keepsAlive
        switch buffers.send(&connections[connection].channel, exchanges[slot].response, count: count, more: more) {
        case .moved(let moved):
            recordSent(slot, moved)
            exchanges[slot].response.start += Int32(moved)
            exchanges[slot].ready -= Int32(moved)
            if exchanges[slot].hasResponseHead { exchanges[slot].responseStarted = true }
            if moved == count { return true }
        case .wouldBlock, .ended: break
        case .failed:
            abort(slot, .clientClosed)
            return false
        }
        awaitRoom(slot)
        return false
    }

    @inline(__always) mutating func recordSent(_ slot: ExchangeSlot, _ count: Int) {
        counters.add(.bytesOut, count)
        clientMoved(slot, count)
        log.update(exchanges[slot].logEntry) { $0.bytesOut += UInt64(count) }
    }

    /// Waits until the client's socket is writable again.
    mutating func awaitRoom(_ slot: ExchangeSlot) {
        let connection = exchanges[slot].connection
        connections[connection].channel.isWritable = false
        recordBlocked(slot)
        startInactivityTimeout(slot)
        awaitClient(connection)
    }

    // MARK: receiving

    /// Whether enough content follows that splicing costs less than copying. If the result is true, the exchange has a
    /// pipe.
    @inline(__always) private mutating func mayPipe(_ slot: ExchangeSlot) -> Bool {
        exchanges[slot].responseFramer.plainBytes >= ProxyLimits.pipedBodyBytesMin && exchanges[slot].response.isEmpty
            && exchanges[slot].filter == .none && exchanges[slot].piped.response.isWorthwhile
            && connections[exchanges[slot].connection].channel.isClear && links[exchanges[slot].link].channel.isClear
            && acquirePipe(slot)
    }

    private mutating func acquirePipe(_ slot: ExchangeSlot) -> Bool {
        if exchanges[slot].piped.response.hasPipe { return true }
        var piped = exchanges[slot].piped.response
        guard piped.prepare(&pipes, nowMs: nowMs) else { return false }
        // The kernel delays ACKs on request-response connections, which slows down a sender that paces (BBR).
        links[exchanges[slot].link].channel.acknowledgeAtOnce()
        exchanges[slot].piped.response = piped
        return true
    }

    @inline(__always) mutating func releasePipe(_ slot: ExchangeSlot) {
        guard exchanges[slot].piped.response.hasPipe else { return }
        var piped = exchanges[slot].piped.response
        piped.release(&pipes)
        exchanges[slot].piped.response = piped
    }

    /// Receives content into the empty pipe; false to stop pumping.
    private mutating func fillPipe(_ slot: ExchangeSlot, _ link: LinkSlot) -> Bool {
        buffers.release(&exchanges[slot].response)
        let limit = Int(min(exchanges[slot].responseFramer.plainBytes, UInt64(ProxyLimits.pipeBytes)))
        switch exchanges[slot].piped.response.fill(from: &links[link].channel, atMost: limit, pipes) {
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
        switch exchanges[slot].piped.response.drain(into: &connections[connection].channel, more: isLast, pipes) {
        case .moved(let moved):
            recordSent(slot, moved)
            if exchanges[slot].piped.response.isEmpty { return true }
        case .wouldBlock, .ended: break
        case .failed:
            abort(slot, .clientClosed)
            return false
        }
        awaitRoom(slot)
        return false
    }

    /// Receives more of the response; false to stop pumping.
    @inline(__always) private mutating func receiveResponse(_ slot: ExchangeSlot, _ link: LinkSlot) -> Bool {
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
    @inline(__always) private mutating func prepareBuffer(_ slot: ExchangeSlot) {
        if exchanges[slot].response.isEmpty {
            let wantsLarge =
                exchanges[slot].hasResponseHead
                && isLong(exchanges[slot].responseFramer, after: exchanges[slot].response)
            if exchanges[slot].response.hasBuffer, wantsLarge != buffers.isLarge(exchanges[slot].response.buffer) {
                buffers.release(&exchanges[slot].response)
            }
            if !exchanges[slot].response.hasBuffer {
                let large = wantsLarge ? buffers.acquireLarge() : nil
                exchanges[slot].response.buffer = large ?? buffers.acquire()
            }
            let isPlain = exchanges[slot].responseFramer.kind != .chunked
            let start = exchanges[slot].hasResponseHead ? isPlain ? 0 : BodyFramer.roomBytes : headStart(slot)
            exchanges[slot].response.start = start
            exchanges[slot].response.end = start
        }
    }

    /// The offset at which a head is received. The space before it lets the head grow when it is rewritten.
    @inline(__always) private mutating func headStart(_ slot: ExchangeSlot) -> Int32 {
        let ruled = exchanges[slot].rules.isActive ? min(exchanges[slot].rules.growth, buffers.smallBytes * 3 / 4) : 0
        return Int32(Rewrite.responseGrowthMax + ruled + ProxyLimits.missingEndsMax) + BodyFramer.roomBytes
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
    /// - Parameter last: the range of the last receive. If that was long, further chunks are likely to wait.
    func isLong(_ framer: BodyFramer, after last: BufferRange) -> Bool {
        switch framer.kind {
        case .chunked where last.hasBuffer && Int(last.end) >= buffers.smallBytes: true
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
            if exchanges[slot].filter == .compress {
                // The encoder must still end its stream.
                exchanges[slot].responseFramer = .empty
            } else {
                exchanges[slot].responseDone = true
            }
            exchanges[slot].linkIsReusable = false
            return pumpResponse(slot)
        }
        if !exchanges[slot].hasResponseHead, !exchanges[slot].responseStarted {
            if exchanges[slot].response.isEmpty {
                buffers.release(&exchanges[slot].response)
                return linkBroke(slot, .serverClosed, isReset: !isClean)
            }
            return badResponse(slot, .headEnd)
        }
        counters.add(.errors)
        blame(server, for: .interrupted, exchanges[slot].dispatched)
        cut(slot, .serverAborted)
    }

    /// Replaces an invalid response with 502.
    mutating func badResponse(_ slot: ExchangeSlot, _ refusal: Refusal) {
        let server = Int(links[exchanges[slot].link].server)
        notice(slot, .response(refusal), server: server)
        blame(server, for: .invalidResponse, exchanges[slot].dispatched)
        // The head may have been accepted already, but the client has got none of it.
        recordCause(slot, .invalidResponse, phase: .head)
        dropLink(slot)
        buffers.release(&exchanges[slot].response)
        answer(slot, .error(.badGateway, .invalidResponse), keepingAlive: true)
    }

    // MARK: parsing

    /// Passes the received bytes to the phases of a head or of a body. Returns false to stop pumping.
    private mutating func parseResponse(_ slot: ExchangeSlot) -> Bool {
        if exchanges[slot].hasResponseHead { return filterBody(slot, from: 0) }
        let response = exchanges[slot].response
        if response.isEmpty { return true }
        switch exchanges[slot].responseScan.advance(buffers, response) {
        case .needMore: if response.count < limits.headBytesMax, hasRoomForHead(slot) { return true }
        case .complete(let count): if count <= limits.headBytesMax { return serveResponse(slot, headBytes: count) }
        }
        badResponse(slot, .headSize)
        return false
    }

    /// Frames the received bytes after offset `from` and marks them ready to send. Returns false to stop pumping.
    @inline(__always) mutating func frameResponseBody(_ slot: ExchangeSlot, from: Int) -> Bool {
        let response = exchanges[slot].response
        var end = buffers.bytes(response) { exchanges[slot].responseFramer.advance($0, from: from) }
        if exchanges[slot].responseFramer.isDone {
            if end < response.count { exchanges[slot].linkIsReusable = false }
        } else if end < response.count {
            end = sift(slot, from: end, keepsFraming: true)
        }
        return markReady(slot, count: end)
    }

    /// Like `frameResponseBody`, but removes the chunked coding.
    mutating func dechunkResponseBody(_ slot: ExchangeSlot, from: Int) -> Bool {
        markReady(slot, count: sift(slot, from: from, keepsFraming: false))
    }

    /// Normalizes or removes the chunk framing. Returns the end of the remaining bytes.
    private mutating func sift(_ slot: ExchangeSlot, from: Int, keepsFraming: Bool) -> Int {
        var response = exchanges[slot].response
        let count = response.count
        let (kept, seen) = exchanges[slot].responseFramer.sift(
            buffers, &response, from: from, keepsFraming: keepsFraming)
        if seen < count { exchanges[slot].linkIsReusable = false }
        exchanges[slot].response.start = response.start
        return kept
    }

    /// Marks the first `count` bytes of `response` ready to send, and drops the rest. Returns false to stop pumping.
    @inline(__always) private mutating func markReady(_ slot: ExchangeSlot, count: Int) -> Bool {
        exchanges[slot].response.end = exchanges[slot].response.start + Int32(count)
        exchanges[slot].ready = Int32(count)
        if exchanges[slot].responseFramer.isBroken {
            refuseBody(slot)
            return false
        }
        if exchanges[slot].responseFramer.isDone { exchanges[slot].responseDone = true }
        return true
    }

    /// Ends a response whose chunk framing is invalid: with 502 if nothing has been sent yet, or else by truncating it.
    mutating func refuseBody(_ slot: ExchangeSlot) {
        let refusal = exchanges[slot].responseFramer.refusal
        guard exchanges[slot].responseStarted else { return badResponse(slot, refusal) }
        let server = Int(links[exchanges[slot].link].server)
        notice(slot, .response(refusal), server: server)
        counters.add(.errors)
        blame(server, for: .invalidResponse, exchanges[slot].dispatched)
        cut(slot, .invalidResponse)
    }
}
