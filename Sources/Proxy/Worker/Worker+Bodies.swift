// Worker+Bodies: keeps a request's whole body in `request`. `bufferBody` collects it before a server is chosen, and
// `replayBody` keeps it while it is forwarded. Both use the node's body memory (`BodyMemory`).
//
// A body that is being collected follows its head after a gap, without chunk framing. At the end, the head gets the
// body's length and moves up to the body. If a chunked body turns out too large, the collected part becomes the beginning
// of one chunk instead, and the rest streams.
//
//   body                  takes memory          when that is refused
//   collected, length     as its bytes arrive   streams
//   collected, no length  as its bytes arrive   waits for memory for all that it may have, unless it is still small
//   kept for retries      at once               streams, or is freed once it is sent
//
// So unfinished bodies never wait for each other in a circle. While one waits, a client that hardly sends loses its
// memory: its body streams, or gets 503 if it has no length.

extension Worker {
    /// Room for the size line of any chunk, or for a longer Content-Length line.
    private static var gapBytes: Int32 { 20 }

    // MARK: collecting

    @inline(__always) mutating func collectsBody(_ slot: ExchangeSlot, _ request: inout IncomingRequest) -> Bool {
        if request.head.framing.isDone { return false }
        let most = UInt64(backends[Int(exchanges[slot].backend)].rules.keptBodies.bufferedBytesMax)
        return most > 0 && request.head.framing.plainBytes <= most && !isConversation(request)
    }

    /// Whether the client may wait for a response before it ends its body.
    @inline(never) private func isConversation(_ request: IncomingRequest) -> Bool {
        if request.head.upgrades || request.head.maxForwards == 0 { return true }
        return buffers.bytes(request.from) { bytes in
            for index in 0..<fields.count where Bytes.equal(bytes, fields[index].nameRange, "content-type") {
                let type = fields[index].value
                if Bytes.equal(bytes, type.prefix(16), "application/grpc") { return true }
                if Bytes.equal(bytes, type.prefix(20), "application/connect+") { return true }
            }
            return false
        }
    }

    mutating func beginCollecting(_ slot: ExchangeSlot) {
        guard Int(exchanges[slot].request.end + Self.gapBytes) <= buffers.smallBytes else {
            return refuse(slot, .headSize)
        }
        exchanges[slot].request.end += Self.gapBytes
        exchanges[slot].state = .collecting
        if exchanges[slot].awaitsContinue, connections[exchanges[slot].connection].input.isEmpty {
            var writer = HeadWriter(buffers, buffers.acquire())
            writer.append(buffers, "HTTP/1.1 100 Continue\r\n\r\n")
            exchanges[slot].response = writer.written()
            exchanges[slot].ready = Int32(writer.at)
            counters.response(status: 100, frontend: exchanges[slot].frontend)
        }
        exchanges[slot].awaitsContinue = false
        collect(slot)
    }

    /// Receives the body as far as the socket and the memory allow. State: collecting.
    mutating func collect(_ slot: ExchangeSlot) {
        let generation = exchanges.generation(slot)
        if exchanges[slot].ready > 0 {
            startInactivityTimeout(slot)
            pumpResponse(slot)
            guard exchanges.isCurrent(slot, generation), exchanges[slot].ready == 0 else { return }
            buffers.release(&exchanges[slot].response)
        }
        let backend = Int(exchanges[slot].backend)
        let collectedMax = UInt64(backends[backend].rules.keptBodies.bufferedBytesMax)
        while true {
            let framer = exchanges[slot].requestFramer
            let announced = exchanges[slot].bodyBytes + framer.plainBytes
            // The sum may become the size of one chunk, and servers read no more than 63 bits.
            let isTooLarge = announced > min(backends[backend].bodyBytesMax, UInt64(Int64.max))
            if framer.isBroken || isTooLarge {
                return refuseRequestBody(slot, framer.isBroken ? framer.refusal : .bodySize)
            }
            if framer.isDone || framer.plainBytes > 0 && announced > collectedMax { return endCollecting(slot) }
            guard receiveBody(slot) else {
                guard exchanges.isCurrent(slot, generation) else { return }
                return isHoardingMemory(slot) ? giveUpBodyMemory(slot) : startInactivityTimeout(slot)
            }
            guard collectPiece(slot) else {
                return framer.kind == .length ? endCollecting(slot) : awaitBodyMemory(slot)
            }
        }
    }

    /// Consumes the next content or framing in `input`. Returns false if there is no memory for it.
    private mutating func collectPiece(_ slot: ExchangeSlot) -> Bool {
        let connection = exchanges[slot].connection
        let input = connections[connection].input
        let count = Int(min(exchanges[slot].requestFramer.plainBytes, UInt64(input.count)))
        let before = exchanges[slot].bodyBytes
        if Int(exchanges[slot].request.end) + count > buffers.size(exchanges[slot].request.buffer) {
            guard growCollectedBody(slot, to: Int(before) + count) else { return false }
            exchanges[slot].awaitsBodyMemory = false
            exchanges[slot].waitingSinceMs = nowMs
        }
        let piece = buffers.bytes(input) { exchanges[slot].requestFramer.step($0, from: 0) }
        connections[connection].input.start += Int32(piece.end)
        let request = exchanges[slot].request
        buffers.copy(input.buffer, Int(input.start), to: request.buffer, Int(request.end), count: count)
        exchanges[slot].request.end += Int32(count)
        exchanges[slot].bodyBytes += UInt64(count)
        exchanges[slot].contentBytes += UInt64(count)
        let hasProgressed = exchanges[slot].bodyBytes / ProxyLimits.bodyStepBytes > before / ProxyLimits.bodyStepBytes
        if hasProgressed { exchanges[slot].waitingSinceMs = nowMs }
        return true
    }

    private mutating func growCollectedBody(_ slot: ExchangeSlot, to bodyBytes: Int) -> Bool {
        let largest = largestBody(slot)
        if exchanges[slot].requestFramer.kind == .length {
            return growRequest(slot, to: bodyBytes, upTo: largest, .growth)
        }
        return growRequest(slot, to: bodyBytes, upTo: bodyBytes, .growth)
            || growRequest(slot, to: largest, upTo: largest, .completion)
            || growRequest(slot, to: bodyBytes, upTo: bodyBytes, .reserve(bodyBytes: bodyBytes))
    }

    /// The size that the collected body may reach.
    private mutating func largestBody(_ slot: ExchangeSlot) -> Int {
        let framer = exchanges[slot].requestFramer
        let most = backends[Int(exchanges[slot].backend)].rules.keptBodies.bufferedBytesMax
        return framer.kind == .length ? min(Int(exchanges[slot].bodyBytes + framer.remaining), most) : most
    }

    /// Completes the head, and finds a server.
    private mutating func endCollecting(_ slot: ExchangeSlot) {
        let request = exchanges[slot].request
        let lineStart = Int(exchanges[slot].lineStart)
        let bodyStart = Int(request.end) - Int(exchanges[slot].bodyBytes)
        var head = HeadWriter(buffers, buffers.acquire())
        head.append(buffers, request.part(0..<lineStart))
        Rewrite.collectedRequest(
            request.part(lineStart..<bodyStart - Int(Self.gapBytes)), bodyBytes: exchanges[slot].bodyBytes,
            rest: exchanges[slot].requestFramer, buffers, into: &head)
        let start = bodyStart - head.at
        buffers.copy(head.buffer, 0, to: request.buffer, start, count: head.at)
        buffers.release(head.buffer)
        exchanges[slot].request.start = Int32(start)
        exchanges[slot].lineStart += Int32(start)
        let connection = exchanges[slot].connection
        if connections[connection].input.isEmpty { buffers.release(&connections[connection].input) }
        exchanges[slot].minimumRate.rest(nowMs: nowMs)
        logCollected(slot)
        awaitOutcome(slot)
        requestServer(slot)
    }

    mutating func collectionTimedOut(_ slot: ExchangeSlot) {
        if exchanges[slot].awaitsBodyMemory { return retryBodyMemory(slot) }
        reportClientTimeout(slot)
        guard exchanges[slot].ready == 0 else { return abort(slot, .clientTimeout) }
        counters.add(.refused)
        answer(slot, .error(.requestTimeout, .clientTimeout), keepingAlive: false)
    }

    // MARK: memory

    /// Gives `request` room for a body of `bodyBytes`. Returns false if the claim is refused.
    /// - Parameter expectedBytes: a new buffer can grow to this size without being copied.
    private mutating func growRequest(
        _ slot: ExchangeSlot, to bodyBytes: Int, upTo expectedBytes: Int, _ claim: BodyMemory.Claim
    ) -> Bool {
        let request = exchanges[slot].request
        if buffers.bodies.canGrow(request.buffer, to: bodyBytes) {
            return buffers.bodies.grow(request.buffer, to: bodyBytes, claim)
        }
        let backend = Int(exchanges[slot].backend)
        guard let larger = buffers.bodies.acquire(for: bodyBytes, upTo: expectedBytes, claim, backend: backend) else {
            return false
        }
        buffers.copy(request.buffer, Int(request.start), to: larger, Int(request.start), count: request.count)
        buffers.release(request.buffer)
        exchanges[slot].request.buffer = larger
        return true
    }

    /// Polls, because any worker may free memory.
    private mutating func awaitBodyMemory(_ slot: ExchangeSlot) {
        if !exchanges[slot].awaitsBodyMemory { exchanges[slot].waitingSinceMs = nowMs }
        exchanges[slot].awaitsBodyMemory = true
        exchanges[slot].minimumRate.rest(nowMs: nowMs)
        buffers.bodies.shared?.noteWaiting(untilMs: nowMs + 4 * ProxyLimits.bodyMemoryPollMs)
        timers.set(slot.timer, deadlineMs: nowMs + ProxyLimits.bodyMemoryPollMs)
        awaitClient(exchanges[slot].connection)
    }

    private mutating func retryBodyMemory(_ slot: ExchangeSlot) {
        let waitMsMax = ProxyLimits.bodyMemoryTimeouts * UInt64(clientTimeouts(slot).clientMs)
        if nowMs - exchanges[slot].waitingSinceMs < waitMsMax { collect(slot) } else { giveUpBodyMemory(slot) }
    }

    /// Whether a client that hardly sends holds memory for which another body waits.
    private mutating func isHoardingMemory(_ slot: ExchangeSlot) -> Bool {
        buffers.bodies.contains(exchanges[slot].request.buffer)
            && nowMs - exchanges[slot].waitingSinceMs >= limits.slowBodyMs
            && buffers.bodies.shared?.isWanted(from: Int(exchanges[slot].backend), nowMs: nowMs) == true
    }

    private mutating func giveUpBodyMemory(_ slot: ExchangeSlot) {
        if exchanges[slot].requestFramer.kind == .length { return endCollecting(slot) }
        answer(slot, .error(.noServer, .bodyMemoryFull), keepingAlive: false)
    }

    // MARK: retries

    /// Moves `request` to a buffer that holds the whole request, so that it can be sent again. Returns false if the
    /// request is not eligible, or if memory is short.
    mutating func keepForRetry(_ slot: ExchangeSlot) -> Bool {
        let most = UInt64(backends[Int(exchanges[slot].backend)].rules.keptBodies.replayBytesMax)
        let framer = exchanges[slot].requestFramer
        guard exchanges[slot].method.isIdempotent, framer.isDone || framer.kind == .length,
            !buffers.bodies.contains(exchanges[slot].request.buffer), framer.plainBytes <= most
        else { return false }
        let bodyBytes = exchanges[slot].bodyBytes + framer.plainBytes
        return bodyBytes <= most && growRequest(slot, to: Int(bodyBytes), upTo: Int(bodyBytes), .replay)
    }

    /// Frees a request that has been sent, if memory is short. It can't be retried then.
    mutating func releaseSentBody(_ slot: ExchangeSlot) {
        if buffers.bodies.shared?.isAmple == true { return }
        buffers.release(&exchanges[slot].request)
        exchanges[slot].requestSent = 0
    }
}
