// Worker+ResponsePhases: the steps from a server's complete response head to the client, for both HTTP/1.1 and HTTP/2.
//
// `serveResponse` lists the phases of a head in order, and every byte of a body passes `filterBody`. A phase that can
// fail returns false after it has replaced the response with 502. A phase stores its results in the
// `IncomingResponse`, or in the exchange if the body needs them. Worker+Responses receives and sends the bytes.

/// The transformation of a response body on its way to the client.
enum BodyFilter: UInt8 {
    /// The content is forwarded unchanged. Only such a body can be spliced.
    case none
    /// The chunked coding is removed, for an HTTP/1.0 client.
    case dechunk
    /// The content is compressed, and sent in chunks (Worker+Compression).
    case compress
}

extension Worker {
    /// Runs the phases for the complete head at the start of `response`. Returns false to stop pumping.
    mutating func serveResponse(_ slot: ExchangeSlot, headBytes: Int) -> Bool {
        guard
            // Parse the head.
            var response = readResponseHead(slot, headBytes),
            // Verify the server's part of a protocol upgrade.
            checkUpgrade(slot, response)
        else { return false }
        if response.head.status == 101 { return switchProtocols(slot, &response) }
        if response.head.isInterim { return forwardInterim(slot, &response) }
        // Record the server's status and latency, for metrics, outlier detection and its rating.
        recordResponse(slot, response)
        // Report a server that wants HTTPS, or that redirects in a loop.
        watchScheme(slot, response)
        // After a server error, the request may go to another server, and the response ends here.
        guard acceptResponse(slot, &response) else { return false }
        // If a login service has allowed the request, the request starts again and the response ends here.
        guard handleLoginResponse(slot, &response) else { return false }
        // Keep what the repair of a redirect needs to know of the request, whose buffer is released next.
        if fields.has(.redirect) { keepRequestedURL(slot) }
        // Set up the body's framing, and decide which of the two connections stay open.
        adoptResponse(slot, &response)
        // Write the head for the client.
        var head = writeResponseHead(slot, &response)
        // Repair a redirect, apply the header rules, and pass on renewed cookies.
        guard changeResponse(slot, &head, status: response.head.status) else { return false }
        // Decide whether to compress the body, and say so in the head.
        compressResponse(slot, &response, &head)
        // Put the head before the body bytes that have already arrived, so that one send carries both.
        guard placeHead(slot, head, replacing: response.from) else { return false }
        noteServerResponse(slot, status: response.head.status)
        countResponse(slot, status: response.head.status)
        logResponse(slot, status: response.head.status)
        guard filterBody(slot, from: head.at) else { return false }
        if exchanges[slot].rules.isActive { exchanges[slot].rules.release(buffers) }
        return true
    }

    /// Turns the received body bytes, which begin at offset `from` of `response`, into bytes that are ready to send.
    /// Returns false to stop pumping.
    @inline(__always) mutating func filterBody(_ slot: ExchangeSlot, from: Int) -> Bool {
        switch exchanges[slot].filter {
        case .none: frameResponseBody(slot, from: from)
        case .dechunk: dechunkResponseBody(slot, from: from)
        case .compress: compressResponseBody(slot, from: from)
        }
    }

    // MARK: the server's head

    @inline(__always)
    private mutating func readResponseHead(_ slot: ExchangeSlot, _ headBytes: Int) -> IncomingResponse? {
        exchanges[slot].responseScan = HeadScan()
        let from = exchanges[slot].response.part(0..<headBytes)
        let isHead = exchanges[slot].isHeadMethod
        let outcome = buffers.bytes(from) { bytes -> Result<ResponseHead, Refusal> in
            do throws(Refusal) {
                return .success(try ResponseHead.parse(bytes, into: &fields, isHead: isHead))
            } catch {
                return .failure(error)
            }
        }
        switch outcome {
        case .failure(let refusal):
            badResponse(slot, refusal)
            return nil
        case .success(let head):
            return IncomingResponse(head: head, from: from, persistence: .stays)
        }
    }

    /// Records the status and latency of the server's response.
    @inline(__always) private mutating func recordResponse(_ slot: ExchangeSlot, _ response: IncomingResponse) {
        let status = response.head.status
        let link = exchanges[slot].link
        let server = Int(links[link].server)
        let request = exchanges[slot].dispatched
        compareWithServed(slot, server, status: status)
        countByClient(slot, status: status)
        counters.answered(slot: server, status: status, us: nowUs &- dispatcher.chosenUs(of: request))
        endWait(slot, link, hasFailed: status >= 500)
        let call = links[link].channel.stream?.call
        let head = ResponseVerdict(
            status: status, hasFailed: response.head.isServerFault || call == .failed,
            awaitsTrailers: call == .pending && !response.head.isServerFault)
        let suspicion = dispatcher.noteResponse(
            request, head, keepsAlive: links[link].isReused ? nil : response.head.keepsAlive,
            hasClientClosed: connections[exchanges[slot].connection].channel.peerClosed)
        if let suspicion { report(suspicion) }
    }

    /// Drops a response that the client won't get. Its connection is kept only if the whole body has arrived, so that
    /// the body can't delay the request.
    mutating func discardResponse(_ slot: ExchangeSlot, _ response: IncomingResponse) {
        var framer = response.head.framing
        let end = buffers.bytes(exchanges[slot].response) { framer.advance($0, from: response.from.count) }
        exchanges[slot].linkIsReusable =
            response.head.keepsAlive && framer.isDone && end == exchanges[slot].response.count
        recordHints(slot, response.head)
        releaseLink(slot)
        buffers.release(&exchanges[slot].response)
    }

    /// Copies the properties of a final response into the exchange.
    @inline(__always) private mutating func adoptResponse(_ slot: ExchangeSlot, _ response: inout IncomingResponse) {
        let framing = response.head.framing
        exchanges[slot].awaitsContinue = false
        exchanges[slot].hasResponseHead = true
        exchanges[slot].responseFramer = framing
        exchanges[slot].responseFramer.trailerBytesMax = UInt32(limits.headBytesMax)
        exchanges[slot].linkIsReusable = response.head.keepsAlive
        recordHints(slot, response.head)
        if exchanges[slot].unsentRequest.isEmpty { buffers.release(&exchanges[slot].request) }
        if exchanges[slot].request.hasBuffer == false { exchanges[slot].requestSent = 0 }
        let dechunks = exchanges[slot].isVersion10 && framing.kind == .chunked
        exchanges[slot].filter = dechunks ? .dechunk : .none
        // After an early response, the rest of the request body could not be told apart from the next request.
        let closes =
            !exchanges[slot].keepsAlive || isEnding(slot) || framing.kind == .untilClose || dechunks
            || !exchanges[slot].requestDone
        if closes { exchanges[slot].keepsAlive = false }
        response.persistence = closes ? .closes : exchanges[slot].isVersion10 ? .staysAloud : .stays
    }

    /// Records what the response says about its connection: connection-based authentication and the keep-alive timeout.
    @inline(__always) func recordHints(_ slot: ExchangeSlot, _ head: ResponseHead) {
        let link = exchanges[slot].link
        if head.signsIn { links[link].isBound = true }
        guard head.idleSeconds >= 0 else { return }
        // Subtract a second, or half of a timeout under two seconds, so that reuse does not race with the server's FIN.
        let ms = min(head.idleSeconds, 1 << 20) * 1_000
        links[link].idleMaxMs = max(ms - min(1_000, ms / 2), 1)
    }

    // MARK: the client's head

    /// Writes the head for the client into `scratch`.
    @inline(__always)
    private mutating func writeResponseHead(_ slot: ExchangeSlot, _ response: inout IncomingResponse) -> HeadWriter {
        let frontend = Int(exchanges[slot].frontend)
        if let stream = connections[exchanges[slot].connection].channel.stream {
            stream.inheritMarks(from: links[exchanges[slot].link].channel.stream)
        }
        response.isPlain = exchanges[slot].isVersion10
        response.hides = frontends[frontend].rules.hides
        response.hstsSeconds = frontends[frontend].rules.hstsSeconds
        response.date = date
        response.cookie = cookieOrder(slot, response.head, in: response.from)
        var writer = HeadWriter(buffers, scratch)
        Rewrite.response(response, fields, buffers, into: &writer)
        return writer
    }

    /// Copies the written head so that it ends where the received head ended, and marks it ready to send.
    @inline(__always) private mutating func placeHead(
        _ slot: ExchangeSlot, _ head: HeadWriter, replacing from: BufferRange
    ) -> Bool {
        var start = Int(from.end) - head.at
        if start < BodyFramer.roomBytes, !head.overflowed {
            start += shiftResponse(slot, by: Int(BodyFramer.roomBytes) - start)
        }
        guard start >= 0, !head.overflowed else {
            badResponse(slot, .headSize)
            return false
        }
        buffers.copy(head.buffer, 0, to: exchanges[slot].response.buffer, start, count: head.at)
        exchanges[slot].response.start = Int32(start)
        exchanges[slot].ready = Int32(head.at)
        return true
    }

    /// Makes room before the received bytes, for a head that has grown more than expected. Returns how far they moved.
    @inline(never) private mutating func shiftResponse(_ slot: ExchangeSlot, by distance: Int) -> Int {
        let response = exchanges[slot].response
        let end = Int(response.end) + distance
        var buffer = response.buffer
        if end > buffers.size(buffer) {
            guard end <= ProxyLimits.largeBufferBytes, let large = buffers.acquireLarge(leaving: 0) else { return 0 }
            buffer = large
        }
        buffers.copy(response.buffer, Int(response.start), to: buffer, end - response.count, count: response.count)
        if buffer != response.buffer { buffers.release(response.buffer) }
        exchanges[slot].response = BufferRange(buffer: buffer, start: Int32(end - response.count), end: Int32(end))
        return distance
    }

    // MARK: interim responses and upgrades

    /// Forwards a 1xx response other than 101. Another head follows it.
    private mutating func forwardInterim(_ slot: ExchangeSlot, _ response: inout IncomingResponse) -> Bool {
        exchanges[slot].interims += 1
        guard exchanges[slot].interims <= ProxyLimits.interimsMax else {
            badResponse(slot, .interimCount)
            return false
        }
        exchanges[slot].awaitsContinue = false
        // HTTP/1.0 has no interim responses (RFC 9110, 15.2), and those of a login service aren't for the client.
        if exchanges[slot].isVersion10 || exchanges[slot].login.isPending {
            exchanges[slot].response.start = response.from.end
            return true
        }
        counters.response(status: response.head.status, frontend: exchanges[slot].frontend)
        return placeHead(slot, writeResponseHead(slot, &response), replacing: response.from)
    }

    /// Holds back a 101 until the request body has been sent, and refuses a WebSocket handshake that an HTTP/2 client
    /// cannot verify itself.
    @inline(__always) private mutating func checkUpgrade(_ slot: ExchangeSlot, _ response: IncomingResponse) -> Bool {
        guard exchanges[slot].upgrades else { return true }
        // This head is parsed again after the rest of the request body.
        if response.head.status == 101, !exchanges[slot].requestDone { return false }
        guard let stream = connections[exchanges[slot].connection].channel.stream,
            isFalseAcceptance(response.head, response.from, stream)
        else { return true }
        badResponse(slot, .webSocketAccept)
        return false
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
    private mutating func switchProtocols(_ slot: ExchangeSlot, _ response: inout IncomingResponse) -> Bool {
        recordResponse(slot, response)
        // A tunnel doesn't lag.
        endWatch(slot, exchanges[slot].link)
        guard exchanges[slot].upgrades, response.head.opensTunnel else {
            badResponse(slot, .protocolSwitch)
            return false
        }
        response.persistence = .switches
        var head = writeResponseHead(slot, &response)
        guard changeResponse(slot, &head, status: response.head.status) else { return false }
        guard placeHead(slot, head, replacing: response.from) else { return false }
        exchanges[slot].rules.release(buffers)
        noteServerResponse(slot, status: 101)
        countResponse(slot, status: 101)
        logResponse(slot, status: 101)
        buffers.release(&exchanges[slot].request)
        exchanges[slot].requestSent = 0
        openTunnel(slot)
        return false
    }
}
