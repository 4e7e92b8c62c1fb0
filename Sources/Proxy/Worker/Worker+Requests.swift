// Worker+Requests: forwards a request to its server as far as the sockets allow.
//
// The head and body are collected in `request` while they fit, so that one send carries both and the request can be
// retried on another server. A larger body is forwarded directly from `input` or through a pipe, and cannot be retried,
// unless Worker+Bodies gives `request` a larger buffer.

extension Worker {
    /// Appends the body bytes already received to the head, if they fit. Returns false if the request was refused.
    @inline(__always) mutating func gatherBody(_ slot: ExchangeSlot) -> Bool {
        let connection = exchanges[slot].connection
        if !exchanges[slot].requestFramer.isDone, !connections[connection].input.isEmpty {
            guard frameBody(slot) else { return false }
            _ = gather(slot)
        }
        if connections[connection].input.isEmpty { buffers.release(&connections[connection].input) }
        return true
    }

    /// Determines which bytes of `input` belong to the body. Returns false if the request was refused because its
    /// framing is broken or its body is too large. In that case the server must not see the end of the body.
    private mutating func frameBody(_ slot: ExchangeSlot) -> Bool {
        let connection = exchanges[slot].connection
        let content = buffers.bytes(connections[connection].input) {
            exchanges[slot].requestFramer.contentBytes(in: $0)
        }
        var end = buffers.bytes(connections[connection].input) { exchanges[slot].requestFramer.advance($0) }
        if end < connections[connection].input.count, !exchanges[slot].requestFramer.isDone {
            end = sift(slot, from: end)
        }
        return admitBody(slot, framed: end, content: content)
    }

    /// Counts received bytes of the body. Returns false if the request was refused.
    private mutating func admitBody(_ slot: ExchangeSlot, framed: Int, content: UInt64) -> Bool {
        exchanges[slot].framed = Int32(framed)
        exchanges[slot].awaitsContinue = false
        exchanges[slot].bodyBytes += UInt64(framed)
        exchanges[slot].contentBytes += content
        let isTooLarge = exchanges[slot].contentBytes > backends[Int(exchanges[slot].backend)].bodyBytesMax
        guard exchanges[slot].requestFramer.isBroken || isTooLarge else { return true }
        refuseRequestBody(slot, isTooLarge ? .bodySize : exchanges[slot].requestFramer.refusal)
        return false
    }

    mutating func refuseRequestBody(_ slot: ExchangeSlot, _ refusal: Refusal) {
        connections[exchanges[slot].connection].channel.stream?.countReset()
        if exchanges[slot].responseStarted || exchanges[slot].ready > 0 {
            notice(slot, .request(refusal))
            abort(slot, refusal.cause)
        } else {
            dropLink(slot)
            refuse(slot, refusal)
        }
    }

    /// Normalizes the chunk framing in `input`. Returns the end of the body bytes received so far.
    private mutating func sift(_ slot: ExchangeSlot, from: Int) -> Int {
        let connection = exchanges[slot].connection
        let input = connections[connection].input
        var body = input
        let (kept, seen) = exchanges[slot].requestFramer.sift(buffers, &body, from: from, keepsFraming: true)
        // The remaining bytes belong to the next request.
        let (end, rest) = (Int(body.start) + kept, input.count - seen)
        buffers.copy(input.buffer, Int(input.start) + seen, to: input.buffer, end, count: rest)
        connections[connection].input = BufferRange(buffer: input.buffer, start: body.start, end: Int32(end + rest))
        return kept
    }

    /// Moves framed bytes into `request` if they fit there; false when they don't.
    private mutating func gather(_ slot: ExchangeSlot) -> Bool {
        let connection = exchanges[slot].connection
        let request = exchanges[slot].request
        let count = Int(exchanges[slot].framed)
        guard request.hasBuffer, Int(request.end) + count <= buffers.size(request.buffer) || keepForRetry(slot) else {
            return false
        }
        buffers.copy(
            connections[connection].input.buffer, Int(connections[connection].input.start),
            to: exchanges[slot].request.buffer,
            Int(request.end),
            count: count)
        exchanges[slot].request.end += Int32(count)
        connections[connection].input.start += Int32(count)
        exchanges[slot].framed = 0
        return true
    }

    // MARK: forwarding

    /// Forwards in both directions until the sockets would block. State: exchanging.
    mutating func pump(_ slot: ExchangeSlot) {
        let generation = exchanges.generation(slot)
        let request = exchanges[slot].request
        if request.hasBuffer {
            buffers.work(
                on: BufferRange(buffer: request.buffer, start: exchanges[slot].lineStart, end: request.end),
                frontend: exchanges[slot].frontend, client: exchanges[slot].client)
        }
        pumpRequest(slot)
        guard exchanges.isCurrent(slot, generation), exchanges[slot].state == .exchanging else { return }
        pumpResponse(slot)
    }

    /// Sends the buffered part of the request, and reads more of the body while the server accepts it.
    mutating func pumpRequest(_ slot: ExchangeSlot) {
        let connection = exchanges[slot].connection
        let link = exchanges[slot].link
        guard link.isThere, links[link].isConnected else { return }
        while true {
            if !exchanges[slot].unsentRequest.isEmpty {
                guard sendRequest(slot, link) else { return }
            } else if exchanges[slot].framed > 0 {
                if gather(slot) { continue }
                // From here on, the request cannot be retried.
                buffers.release(&exchanges[slot].request)
                exchanges[slot].requestSent = 0
                guard sendBody(slot, link) else { return }
            } else if exchanges[slot].requestFramer.isDone {
                if connections[connection].input.isEmpty { buffers.release(&connections[connection].input) }
                return
            } else if takesPipe(slot, link) {
                guard pipeBody(slot) else { return }
            } else {
                guard receiveBody(slot), frameBody(slot) else { return }
            }
        }
    }

    /// Sends the rest of `request`; false to stop pumping.
    @inline(__always) private mutating func sendRequest(_ slot: ExchangeSlot, _ link: LinkSlot) -> Bool {
        guard links[link].channel.isWritable else { return false }
        let unsent = exchanges[slot].unsentRequest
        switch buffers.send(&links[link].channel, unsent, count: unsent.count) {
        case .moved(let count):
            exchanges[slot].requestSent += Int32(count)
            if buffers.bodies.contains(unsent.buffer), count == unsent.count { releaseSentBody(slot) }
            return true
        case .wouldBlock, .ended: break
        case .failed:
            requestFailed(slot, link)
        }
        return false
    }

    /// Sends body bytes straight from `input` or from the pipe; false to stop pumping.
    private mutating func sendBody(_ slot: ExchangeSlot, _ link: LinkSlot) -> Bool {
        let connection = exchanges[slot].connection
        guard links[link].channel.isWritable else { return false }
        let isPiped = exchanges[slot].piped.request.hasPipe
        let transfer =
            isPiped
            ? exchanges[slot].piped.request.drain(into: &links[link].channel, more: false, pipes)
            : buffers.send(&links[link].channel, connections[connection].input, count: Int(exchanges[slot].framed))
        switch transfer {
        case .moved(let moved):
            if !isPiped { connections[connection].input.start += Int32(moved) }
            exchanges[slot].framed -= Int32(moved)
            if exchanges[slot].framed == 0 { releaseBodyPipe(slot) }
            return true
        case .wouldBlock, .ended: break
        case .failed:
            requestFailed(slot, link)
        }
        return false
    }

    /// Stops sending after a write to the server failed. Its response is still read, because it often explains why the
    /// body was refused.
    private mutating func requestFailed(_ slot: ExchangeSlot, _ link: LinkSlot) {
        links[link].channel.isWritable = false
        links[link].channel.isReadable = true
        links[link].channel.peerClosed = true
    }

    /// Ensures that `input` has bytes; false if it must wait for them, or if the exchange has ended.
    mutating func receiveBody(_ slot: ExchangeSlot) -> Bool {
        let connection = exchanges[slot].connection
        while connections[connection].input.isEmpty {
            guard connections[connection].channel.isReadable else {
                buffers.release(&connections[connection].input)
                awaitClient(connection)
                return false
            }
            prepareInput(slot)
            switch receive(connection) {
            case .moved(let count): clientMoved(slot, count)
            case .wouldBlock: continue
            case .ended, .failed:
                // The server must not mistake a partial body for a complete one.
                abort(slot, .clientClosed)
                return false
            }
        }
        return true
    }

    /// Gives the empty `input` a small or large buffer, depending on the size of the remaining body.
    private mutating func prepareInput(_ slot: ExchangeSlot) {
        let connection = exchanges[slot].connection
        let wantsLarge = isLong(exchanges[slot].requestFramer, after: connections[connection].input)
        if connections[connection].input.hasBuffer, wantsLarge != buffers.isLarge(connections[connection].input.buffer)
        {
            buffers.release(&connections[connection].input)
        }
        if !connections[connection].input.hasBuffer {
            let large = wantsLarge ? buffers.acquireLarge() : nil
            connections[connection].input.buffer = large ?? buffers.acquire()
        }
        let start = exchanges[slot].requestFramer.kind == .chunked ? BodyFramer.roomBytes : 0
        connections[connection].input.start = start
        connections[connection].input.end = start
    }

    // MARK: splicing

    /// Takes a pipe if enough content can be read next that splicing costs less than copying, and no retry needs it.
    private mutating func takesPipe(_ slot: ExchangeSlot, _ link: LinkSlot) -> Bool {
        let connection = exchanges[slot].connection
        var piped = exchanges[slot].piped.request
        guard exchanges[slot].requestFramer.plainBytes >= ProxyLimits.pipedBodyBytesMin, piped.isWorthwhile,
            !exchanges[slot].request.hasBuffer, connections[connection].input.isEmpty,
            connections[connection].channel.isReadable, connections[connection].channel.isClear,
            links[link].channel.isClear, piped.prepare(&pipes, nowMs: nowMs)
        else { return false }
        exchanges[slot].piped.request = piped
        buffers.release(&connections[connection].input)
        return true
    }

    /// Receives content into the empty pipe; false to stop pumping.
    private mutating func pipeBody(_ slot: ExchangeSlot) -> Bool {
        let connection = exchanges[slot].connection
        let limit = Int(clamping: exchanges[slot].requestFramer.plainBytes)
        switch exchanges[slot].piped.request.fill(from: &connections[connection].channel, atMost: limit, pipes) {
        case .moved(let count):
            counters.add(.bytesIn, count)
            clientMoved(slot, count)
            exchanges[slot].requestFramer.skip(UInt64(count))
            return admitBody(slot, framed: count, content: UInt64(count))
        case .wouldBlock, .ended:
            releaseBodyPipe(slot)
            // More bytes may follow: splice stops at TCP's urgent mark, which only a read passes.
            connections[connection].channel.isReadable = true
            return receiveBody(slot) && frameBody(slot)
        case .failed:
            abort(slot, .clientClosed)
            return false
        }
    }

    @inline(__always) mutating func releaseBodyPipe(_ slot: ExchangeSlot) {
        guard exchanges[slot].piped.request.hasPipe else { return }
        var piped = exchanges[slot].piped.request
        piped.release(&pipes)
        exchanges[slot].piped.request = piped
    }
}
