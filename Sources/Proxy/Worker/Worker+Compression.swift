// Worker+Compression: negotiates an encoding, changes the response's head, and compresses its body.
//
// Received bytes move from the exchange's `response` to `CompressedBody.input`, and each step of the encoder writes one
// chunk into a new `response` buffer. The server is read again only when the encoder has consumed all content and the
// client has taken all output. After the last chunk the filter removes itself, so trailers take the ordinary path.

/// The state of a response body that is being compressed.
struct CompressedBody: BitwiseCopyable {
    let encoder: Encoder
    /// Owns the buffer of received bytes. Its range holds the bytes after the end of the content, such as trailers.
    var input = BufferRange()
    /// The content in that buffer that the encoder has not consumed yet.
    var content = BufferRange()
    /// A step that ran out of room and must be repeated.
    var unfinished: Encoder.Step?
    /// The encoder may hold content that the client cannot decode yet.
    var isUnflushed = false
    /// The last chunk has been written.
    var isFinished = false
}

extension Worker {
    /// Request phase: records which encoding the client accepts.
    @inline(__always) mutating func negotiateEncoding(_ slot: ExchangeSlot, _ request: inout IncomingRequest) -> Bool {
        let rules = compression(slot)
        guard rules.isOn else { return true }
        exchanges[slot].mayCompress = true
        var offer = CompressionOffer()
        buffers.bytes(request.from) { offer.read($0, request.head, fields, rules) }
        exchanges[slot].offer = offer
        return true
    }

    /// The settings of the exchange's backend, or else of its frontend.
    @inline(__always) private mutating func compression(_ slot: ExchangeSlot) -> CompressionRules {
        let own = Int(backends[Int(exchanges[slot].backend)].compression)
        return own < 0 ? frontends[Int(exchanges[slot].frontend)].compression : tables.compressions[own]
    }

    // MARK: the head

    /// Response phase: decides whether to compress the body, and changes the written head accordingly.
    @inline(__always) mutating func compressResponse(
        _ slot: ExchangeSlot, _ response: inout IncomingResponse, _ head: inout HeadWriter
    ) {
        if exchanges[slot].mayCompress { changeHead(slot, &response, &head) }
    }

    @inline(never)
    private mutating func changeHead(_ slot: ExchangeSlot, _ response: inout IncomingResponse, _ head: inout HeadWriter)
    {
        let needed = head.at + CompressibleHead.growthMax + Int(BodyFramer.roomBytes)
        guard !head.overflowed, needed <= Int(response.from.end) else { return }
        let rules = compression(slot)
        guard rules.isOn, !announcesShortContent(slot, &response, than: rules.bytesMin) else { return }
        let (offer, status) = (exchanges[slot].offer, response.head.status)
        let written = BufferRange(buffer: head.buffer, start: 0, end: Int32(head.at))
        let found = buffers.bytes(written) { CompressibleHead($0) }
        let wanted = buffers.bytes(written) { found.change($0, status: status, offer, rules, buffers) }
        guard var change = wanted else { return }
        switch change {
        case .vary: break
        case .compress(let encoding):
            let isLongLived = buffers.bytes(written) { Bytes.equal($0, found.type, "text/event-stream") }
            let isWanted = !isShort(slot, after: response.from, than: rules.bytesMin) && !isExempt(slot, response)
            let begun = isWanted ? beginCompression(slot, encoding, isLongLived: isLongLived) : nil
            change = begun.map { .compress($0) } ?? .vary
        case .notModified:
            if !exchanges[slot].responseFramer.isDone { exchanges[slot].linkIsReusable = false }
            exchanges[slot].responseFramer = .empty
            response.head.status = 304
        }
        var changed = HeadWriter(buffers, buffers.acquire())
        found.write(written, change, buffers, into: &changed)
        head.rewind(to: 0)
        head.append(buffers, changed.buffer, 0..<changed.at)
        buffers.release(changed.buffer)
    }

    /// Whether the parsed fields show that `CompressibleHead` would leave the response alone for its length, which rules
    /// can't change. That is much cheaper than reading the written head.
    private func announcesShortContent(_ slot: ExchangeSlot, _ response: inout IncomingResponse, than bytesMin: Int)
        -> Bool
    {
        guard response.head.framing.kind == .length, response.head.framing.remaining < bytesMin,
            response.head.status != 206,
            !HeaderEdits(exchanges[slot].rules.responseEdits).names("content-range", buffers)
        else { return false }
        return buffers.bytes(response.from) { bytes in
            for index in 0..<fields.count where Bytes.equal(bytes, fields[index].nameRange, "content-range") {
                return false
            }
            return true
        }
    }

    /// Whether the whole body has arrived with its head and is shorter than `bytesMin`.
    private mutating func isShort(_ slot: ExchangeSlot, after head: BufferRange, than bytesMin: Int) -> Bool {
        let body = BufferRange(buffer: head.buffer, start: head.end, end: exchanges[slot].response.end)
        guard body.count < bytesMin else { return false }
        var framer = exchanges[slot].responseFramer
        _ = buffers.bytes(body) { framer.advance($0) }
        return framer.isDone
    }

    /// Whether the server or a rule has said `no-transform`, which another rule may have removed from the head.
    private mutating func isExempt(_ slot: ExchangeSlot, _ response: IncomingResponse) -> Bool {
        let edits = exchanges[slot].rules.responseEdits
        if HeaderEdits(edits).forbidsCompression(buffers) { return true }
        return !edits.isEmpty
            && buffers.bytes(response.from) { bytes in
                for index in 0..<fields.count where Bytes.equal(bytes, fields[index].nameRange, "cache-control") {
                    if Bytes.hasElement(bytes, fields[index].value, "no-transform") { return true }
                }
                return false
            }
    }

    /// Sets the body filter, and returns its encoding; nil if CPU time or encoders are short.
    private mutating func beginCompression(_ slot: ExchangeSlot, _ encoding: ContentEncoding, isLongLived: Bool)
        -> ContentEncoding?
    {
        let frontend = Int(exchanges[slot].frontend)
        guard !compressionLoad.isShortOfCPU else {
            counters.add(.uncompressedForCPU, frontend: frontend)
            return nil
        }
        var taken = encoders.acquire(encoding, isLongLived: isLongLived)
        if taken == nil, let fallback = exchanges[slot].offer.fallback {
            taken = encoders.acquire(fallback, isLongLived: isLongLived)
        }
        guard let encoder = taken else {
            counters.add(.uncompressedForMemory, frontend: frontend)
            return nil
        }
        switch encoder.encoding {
        case .zstd: counters.add(.compressedZstd, frontend: frontend)
        case .brotli: counters.add(.compressedBrotli, frontend: frontend)
        case .gzip: counters.add(.compressedGzip, frontend: frontend)
        }
        exchanges[slot].compressed = compressedBodies.insert(CompressedBody(encoder: encoder))
        exchanges[slot].filter = .compress
        return encoder.encoding
    }

    /// Removes the body filter, and releases its encoder and its input.
    mutating func endCompression(_ slot: ExchangeSlot) {
        let body = exchanges[slot].compressed
        buffers.release(&compressedBodies[body].input)
        encoders.release(compressedBodies[body].encoder)
        compressedBodies.remove(body)
        exchanges[slot].compressed = .missing
        exchanges[slot].filter = .none
    }

    // MARK: the body

    /// Body filter: takes the received bytes after offset `from`, and runs the encoder's first step on them. Returns
    /// false to stop pumping.
    mutating func compressResponseBody(_ slot: ExchangeSlot, from: Int) -> Bool {
        let body = exchanges[slot].compressed
        var input = exchanges[slot].response
        let head = input.part(0..<from)
        input.start = head.end
        compressedBodies[body].content = exchanges[slot].responseFramer.extractContent(buffers, from: &input)
        compressedBodies[body].input = input
        exchanges[slot].response = BufferRange()
        exchanges[slot].ready = 0
        if exchanges[slot].responseFramer.isBroken {
            refuseBody(slot)
            return false
        }
        if !head.isEmpty {
            prepareOutput(slot)
            append(to: slot, head)
        }
        return continueCompression(slot)
    }

    /// Whether `continueCompression` can make progress without more bytes from the server.
    mutating func hasCompressionWork(_ slot: ExchangeSlot) -> Bool {
        compressedBodies[exchanges[slot].compressed].isFinished || nextStep(slot) != nil
    }

    /// Runs the encoder's next step, and marks its output ready to send. Returns false to stop pumping.
    mutating func continueCompression(_ slot: ExchangeSlot) -> Bool {
        let body = exchanges[slot].compressed
        if let step = nextStep(slot), !writeChunk(slot, step) {
            counters.add(.errors)
            cut(slot, .compressionFailed)
            return false
        }
        if compressedBodies[body].isFinished { return forwardTrailers(slot) }
        if compressedBodies[body].content.isEmpty, compressedBodies[body].input.isEmpty {
            buffers.release(&compressedBodies[body].input)
        }
        return true
    }

    private mutating func nextStep(_ slot: ExchangeSlot) -> Encoder.Step? {
        let body = compressedBodies[exchanges[slot].compressed]
        if body.isFinished { return nil }
        if let step = body.unfinished { return step }
        if exchanges[slot].responseFramer.isContentOver { return .finish }
        // The client gets all content before the worker waits for the server, or learns that the server has failed.
        let link = exchanges[slot].link
        let pauses = !links[link].channel.isReadable || links[link].channel.peerClosed
        if pauses, body.isUnflushed || !body.content.isEmpty { return .flush }
        return body.content.isEmpty ? nil : .write
    }

    /// Runs a step, and appends its output to `response` as a chunk. Returns false if the encoder failed.
    private mutating func writeChunk(_ slot: ExchangeSlot, _ step: Encoder.Step) -> Bool {
        prepareOutput(slot)
        let response = exchanges[slot].response
        let start = Int(response.end) + BodyFramer.sizeLineBytes
        // Leave room for the end of this chunk and for the last chunk.
        let room = min(buffers.size(response.buffer) - start, ProxyLimits.largeBufferBytes) - 7
        // A long head is sent first.
        guard room >= 64 else { return true }
        var body = compressedBodies[exchanges[slot].compressed]
        var chunk = BufferRange(buffer: response.buffer, start: Int32(start), end: Int32(start))
        let offered = body.content.count
        let outcome = body.encoder.run(step, &body.content, into: &chunk, room: room, buffers)
        guard outcome != .failed else { return false }
        body.unfinished = outcome == .needsRoom ? step : nil
        body.isUnflushed = step == .write
        body.isFinished = step == .finish && outcome == .complete
        compressedBodies[exchanges[slot].compressed] = body

        var writer = HeadWriter(buffers, response.buffer, at: Int(chunk.isEmpty ? response.end : chunk.end))
        if !chunk.isEmpty {
            BodyFramer.storeSizeLine(chunk.count, buffers, response.buffer, at: Int(response.end))
            writer.append(buffers, "\r\n")
        }
        // A chunked body supplies its own trailers and the empty line after them.
        if body.isFinished { writer.append(buffers, exchanges[slot].responseFramer.isDone ? "0\r\n\r\n" : "0\r\n") }
        exchanges[slot].response.end = Int32(writer.at)
        exchanges[slot].ready = Int32(exchanges[slot].response.count)
        recordCompressed(slot, offered - body.content.count, to: chunk.count)
        return true
    }

    private mutating func recordCompressed(_ slot: ExchangeSlot, _ consumed: Int, to produced: Int) {
        counters.add(.compressionBytesIn, frontend: Int(exchanges[slot].frontend), consumed)
        counters.add(.compressionBytesOut, frontend: Int(exchanges[slot].frontend), produced)
        compressionLoad.compressed(consumed)
        // One turn can compress enough to exceed a CPU quota, which would also suspend the threads that keep the VIP.
        if ProcessorShare.isLimited { ProcessorShare.throttle() }
    }

    /// Hands the bytes that followed the content to the unfiltered path. If they don't fit behind the last chunk, that
    /// chunk is sent first.
    private mutating func forwardTrailers(_ slot: ExchangeSlot) -> Bool {
        let body = exchanges[slot].compressed
        let (response, rest) = (exchanges[slot].response, compressedBodies[body].input)
        if response.isEmpty {
            exchanges[slot].response = rest
            compressedBodies[body].input = response
        } else if !rest.isEmpty {
            guard Int(response.end) + rest.count <= buffers.size(response.buffer) else { return true }
            append(to: slot, rest)
        }
        endCompression(slot)
        return frameResponseBody(slot, from: response.count)
    }

    /// Ensures that `response` has a buffer. An empty range is reset, with the headroom that trailers may need.
    private mutating func prepareOutput(_ slot: ExchangeSlot) {
        guard exchanges[slot].response.isEmpty else { return }
        if !exchanges[slot].response.hasBuffer {
            let isLong = compressedBodies[exchanges[slot].compressed].content.count > buffers.smallBytes
            exchanges[slot].response.buffer = (isLong ? buffers.acquireLarge() : nil) ?? buffers.acquire()
        }
        exchanges[slot].response.start = BodyFramer.roomBytes
        exchanges[slot].response.end = BodyFramer.roomBytes
    }

    private mutating func append(to slot: ExchangeSlot, _ bytes: BufferRange) {
        let response = exchanges[slot].response
        buffers.copy(bytes.buffer, Int(bytes.start), to: response.buffer, Int(response.end), count: bytes.count)
        exchanges[slot].response.end += Int32(bytes.count)
        exchanges[slot].ready += Int32(bytes.count)
    }
}
