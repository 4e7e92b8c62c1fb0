// Worker+Heads: reads request heads from clients, which opens an exchange, and sends local responses.

extension Worker {
    // MARK: reading requests

    /// Reads until a head is complete, then starts forwarding it. State: idle, or serving an exchange in state head.
    mutating func readRequest(_ slot: ConnectionSlot) {
        let exchange = connections[slot].exchange
        if exchange.isThere, exchanges[exchange].awaitsPassword { return }
        while true {
            if connections[slot].mayShare, !connections[slot].input.isEmpty, beginsSession(slot) { return }
            if !connections[slot].input.isEmpty, !connections[slot].mayShare {
                if connections[slot].state == .idle {
                    counters.add(.idle, -1)
                    beginRequest(slot)
                }
                if scanRequest(slot) { return }
            }
            guard connections[slot].channel.isReadable else {
                if connections[slot].input.isEmpty { buffers.release(&connections[slot].input) }
                return awaitClient(slot)
            }
            if !connections[slot].input.hasBuffer { connections[slot].input.buffer = buffers.acquire() }
            buffers.makeRoom(&connections[slot].input)
            switch receive(slot) {
            case .moved: break
            case .wouldBlock: continue
            case .ended, .failed: return closeConnection(slot)
            }
        }
    }

    /// Opens an exchange when a request's first byte has arrived.
    @inline(__always) private mutating func beginRequest(_ slot: ConnectionSlot) {
        let exchange = openExchange(slot, .head)
        beginLog(exchange)
        timers.set(exchange.timer, deadlineMs: nowMs + UInt64(clientTimeouts(slot).requestMs))
    }

    /// Waits for the next request after a response has been sent, or begins it if it is already buffered.
    @inline(__always) mutating func awaitRequest(_ slot: ConnectionSlot) {
        if connections[slot].input.isEmpty {
            buffers.release(&connections[slot].input)
            connections[slot].state = .idle
            counters.add(.idle)
            timers.set(slot.timer, deadlineMs: nowMs + UInt64(clientTimeouts(slot).keepAliveMs))
        } else {
            beginRequest(slot)
        }
        if !connections[slot].input.isEmpty || connections[slot].channel.isReadable {
            serveLater(slot)
        } else {
            awaitClient(slot)
        }
    }

    /// Appends received bytes to the connection's `input`.
    @inline(__always) mutating func receive(_ slot: ConnectionSlot) -> Transfer {
        let transfer = buffers.receive(&connections[slot].channel, connections[slot].input)
        if case .moved(let count) = transfer {
            connections[slot].input.end += Int32(count)
            counters.add(.bytesIn, count)
        }
        return transfer
    }

    /// Scans `input` for a complete head. Returns true if the request was dispatched or refused.
    @inline(__always) private mutating func scanRequest(_ slot: ConnectionSlot) -> Bool {
        let exchange = connections[slot].exchange
        while !connections[slot].input.isEmpty {
            let input = connections[slot].input
            switch connections[slot].requestScan.advance(buffers, input) {
            case .needMore:
                return refuseEarly(slot)
            case .complete(let count):
                connections[slot].requestScan = HeadScan()
                if count > 2 {
                    serveRequest(exchange, headBytes: count)
                    return true
                }
                // An empty line before a request is ignored (RFC 9112, 2.2).
                connections[slot].input.start += Int32(count)
            }
        }
        return false
    }

    /// Refuses an incomplete head that can no longer become valid. Returns true if it did.
    private mutating func refuseEarly(_ slot: ConnectionSlot) -> Bool {
        let exchange = connections[slot].exchange
        let input = connections[slot].input
        let first = buffers.byte(input.buffer, Int(input.start))
        if !Bytes.isToken(first), first != Bytes.cr {
            refuse(exchange, .method)
            return true
        }
        if connections[slot].requestScan.hasLine {
            // HTTP/0.9 clients, for one, send a line and wait.
            let refusal = buffers.bytes(input) { RequestHead.refusal(ofLine: $0) }
            if let refusal {
                refuse(exchange, refusal)
                return true
            }
        }
        guard input.count >= min(limits.headBytesMax, buffers.smallBytes) else { return false }
        refuse(exchange, connections[slot].requestScan.hasLine ? .headSize : .targetLength)
        return true
    }

    // MARK: local responses

    /// Responds to an invalid request and closes the connection, because the bytes that follow cannot be trusted.
    mutating func refuse(_ slot: ExchangeSlot, _ refusal: Refusal) {
        let connection = exchanges[slot].connection
        counters.add(.refused)
        countByClient(slot, status: refusal.status)
        // A head that failed to parse is still in `input`.
        notice(slot, .request(refusal), line: exchanges[slot].isBusy ? nil : connections[connection].input)
        exchanges[slot].isHeadMethod = false
        exchanges[slot].prefersHTML = false
        // A body of unknown length may follow, so input is discarded until the client closes.
        if exchanges[slot].requestFramer.isDone { exchanges[slot].requestFramer = .untilClose }
        answer(slot, .error(LocalAnswer(refusal), refusal.cause), keepingAlive: false)
    }

    /// Sends a local response instead of a server's. The exchange must have no link.
    /// - Parameters:
    ///   - keepingAlive: keep the connection open if the client wants that and its request has been read completely.
    ///   - line: an extra header line, including its CRLF.
    ///   - text: replaces the frontend's page for this response.
    mutating func answer(
        _ slot: ExchangeSlot, _ response: LocalResponse, keepingAlive: Bool, line: BufferRange = BufferRange(),
        text: AnswerText? = nil
    ) {
        if !exchanges[slot].isBusy {
            generateID(slot)
            logRefusedHead(slot)
        }
        if let cause = response.cause { recordCause(slot, cause) }
        let answer = exchanges[slot].login.isPending ? failLogin(slot) : response.answer
        let id = exchanges[slot].id
        var writer = beginLocalResponse(slot, keepingAlive: keepingAlive)
        let first = Int(frontends[Int(exchanges[slot].frontend)].firstAnswer)
        let text = text ?? tables.answers[first + answer.textIndex(html: exchanges[slot].prefersHTML)]
        text.writeHead(id: id, buffers, into: &writer)
        if answer.invitesRetry, line.isEmpty { writer.append(buffers, "Retry-After: 1\r\n") }
        // RFC 9110, 15.5.6 requires Allow, but only a rule's author knows which methods are allowed.
        if answer == .methodNotAllowed, line.isEmpty { writer.append(buffers, "Allow: \r\n") }
        endLocalHead(slot, &writer, line: line)
        changeAnswer(slot, &writer, bodyBytes: exchanges[slot].isHeadMethod ? 0 : text.bodyBytes(id: id))
        if !exchanges[slot].isHeadMethod { text.writeBody(id: id, buffers, into: &writer) }
        exchanges[slot].response.start = 0
        exchanges[slot].response.end = Int32(writer.at)
        exchanges[slot].ready = Int32(writer.at)
        exchanges[slot].hasResponseHead = true
        exchanges[slot].responseDone = true
        noteLocalResponse(slot, status: answer.status)
        countResponse(slot, status: answer.status)
        log.update(exchanges[slot].logEntry) { $0.status = UInt16(answer.status) }
        if answer.status >= 502 && answer.status <= 504 { counters.add(.errors) }
        guard let page = text.page, !exchanges[slot].isHeadMethod else { return pumpResponse(slot) }
        sendStored(slot, StoredBody(origin: .page(page.number), offset: 0, remaining: Int(page.count)))
    }

    /// Prepares an exchange without a link for a response of this node. Returns the writer for its head.
    /// - Parameter keepingAlive: as in `answer`.
    @inline(__always) mutating func beginLocalResponse(_ slot: ExchangeSlot, keepingAlive: Bool) -> HeadWriter {
        exchanges[slot].keepsAlive =
            keepingAlive && exchanges[slot].keepsAlive && !isEnding(slot) && exchanges[slot].requestFramer.isDone
            && exchanges[slot].framed == 0
        exchanges[slot].state = .exchanging
        buffers.release(&exchanges[slot].request)
        exchanges[slot].requestSent = 0
        if exchanges[slot].filter == .compress { endCompression(slot) }
        if !exchanges[slot].response.hasBuffer { exchanges[slot].response.buffer = buffers.acquire() }
        return HeadWriter(buffers, exchanges[slot].response.buffer)
    }

    /// Writes the lines that all responses of this node have, and the empty one.
    @inline(__always) mutating func endLocalHead(
        _ slot: ExchangeSlot, _ writer: inout HeadWriter, line: BufferRange = BufferRange()
    ) {
        let hstsSeconds = frontends[Int(exchanges[slot].frontend)].rules.hstsSeconds
        writer.append(buffers, "Date: ")
        writer.append(buffers, date)
        writer.append(buffers, "\r\n")
        if hstsSeconds > 0 { Rewrite.appendTransportSecurity(buffers, hstsSeconds, &writer) }
        writer.append(buffers, line)
        if !exchanges[slot].keepsAlive {
            writer.append(buffers, "Connection: close\r\n")
        } else if exchanges[slot].isVersion10 {
            writer.append(buffers, "Connection: keep-alive\r\n")
        }
        writer.append(buffers, "\r\n")
    }
}
