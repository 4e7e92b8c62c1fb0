// HTTP2Session+Reading: parses incoming frames (RFC 9113, 4 to 6). Input may end anywhere. Frames needn't arrive whole
// and aren't buffered, except for fragmented header blocks.
//
// A protocol violation ends the connection, or only one stream if the others can continue
// (`HTTP2Fault.endsConnection`).

/// The result of parsing some input.
enum HTTP2Event: Equatable {
    /// More bytes are needed.
    case none
    /// A request begins: the stream can be read.
    case opened(HTTP2Stream)
    /// More of a message, or its end, has come.
    case readable(HTTP2Stream)
    /// The stream is over: the peer cancelled it or broke a rule.
    case broken(HTTP2Stream)
    /// A violation on a stream that no longer exists or couldn't be opened.
    case refused(HTTP2Fault)
    /// Blocked streams may continue: call `nextUnblocked`.
    case writable
    /// The server sent GOAWAY. Requests that it didn't process are cancelled.
    case left
    /// The connection failed and the peer was sent GOAWAY: see `fault`.
    case failed
}

extension HTTP2Session {
    /// Parses input. Call it again with the remaining bytes until it returns `none`.
    func read(_ bytes: Span<UInt8>, nowMs: UInt64) -> (count: Int, event: HTTP2Event) {
        var at = 0
        do throws(HTTP2Fault) {
            while state.pointee.fault == nil {
                if state.pointee.prefaceLeft > 0 { try readPreface(bytes, &at) }
                if state.pointee.left < 0 {
                    guard bytes.count &- at >= FrameHeader.bytes else { return (at, .none) }
                    state.pointee.frame = FrameHeader(bytes, at: at)
                    at &+= FrameHeader.bytes
                    try beginFrame(nowMs)
                }
                let before = at
                let event = try readPayload(bytes, &at, nowMs)
                if event != .none { return (at, event) }
                if state.pointee.left >= 0, at == before { return (at, .none) }
            }
        } catch {
            refill(nowMs)
            return (at, fail(error))
        }
        return (bytes.count, .none)
    }

    private func fail(_ fault: HTTP2Fault) -> HTTP2Event {
        let number = state.pointee.frame.stream
        guard fault.endsConnection else {
            countReset()
            if let stream = state.pointee.streams.find(number) {
                guard stream.isForgotten else {
                    stream.fail(fault)
                    return .broken(stream)
                }
                stream.free()
            }
            reset(number, fault.code)
            return .refused(fault)
        }
        state.pointee.fault = fault
        sendFinalGoAway()
        return .failed
    }

    private func readPreface(_ bytes: Span<UInt8>, _ at: inout Int) throws(HTTP2Fault) {
        while at < bytes.count, state.pointee.prefaceLeft > 0 {
            let position = Self.preface.utf8CodeUnitCount &- state.pointee.prefaceLeft
            guard bytes[at] == Self.preface.utf8Start[position] else { throw .preface }
            state.pointee.prefaceLeft -= 1
            at += 1
        }
    }

    // MARK: budgets

    /// Counts a frame that is neither header nor data.
    func spend(_ nowMs: UInt64) throws(HTTP2Fault) {
        refill(nowMs)
        state.pointee.controlFrames -= 1_000
        guard state.pointee.controlFrames >= 0 else { throw .controlFrames }
    }

    /// Counts a stream that ends early because of its client. If that exceeds the budget, the client's next request ends
    /// the connection (CVE-2023-44487, CVE-2025-8671).
    func countReset() {
        if state.pointee.isServer { state.pointee.resets -= 1_000 }
    }

    private func refill(_ nowMs: UInt64) {
        let elapsed = Int(truncatingIfNeeded: min(nowMs &- state.pointee.filledMs, 60_000))
        guard elapsed > 0 else { return }
        state.pointee.filledMs = nowMs
        state.pointee.controlFrames = min(
            state.pointee.controlFrames &+ elapsed &* HTTP2Limits.controlFramesPerSecond,
            HTTP2Limits.controlFramesMax &* 1_000)
        state.pointee.resets = min(
            state.pointee.resets &+ elapsed &* HTTP2Limits.resetsPerSecond, HTTP2Limits.resetsMax &* 1_000)
    }

    // MARK: frames

    /// Validates a frame's header.
    private func beginFrame(_ nowMs: UInt64) throws(HTTP2Fault) {
        let frame = state.pointee.frame
        state.pointee.left = frame.length
        state.pointee.isInside = false
        state.pointee.padding = 0
        guard frame.length <= HTTP2Limits.frameBytesMax else { throw .frameSize }
        if state.pointee.headerStream != 0 {
            guard frame.kind == .continuation, frame.stream == state.pointee.headerStream else { throw .frameOrder }
            state.pointee.continuations += 1
            guard state.pointee.continuations <= HTTP2Limits.continuationsMax else { throw .continuations }
            return
        }
        let isOfStream: Bool
        switch frame.kind {
        case .data: return try beginData(frame)
        case .headers:
            guard frame.stream != 0 else { throw .frameStream }
            // Update `filledMs`, from which a new stream takes its start time.
            refill(nowMs)
            guard state.pointee.resets >= 0 else { throw .resets }
            return
        case .continuation: throw .frameOrder
        case .pushPromise: throw .push
        case .priority: isOfStream = true
        case .reset:
            isOfStream = true
            guard frame.length == 4 else { throw .frameSize }
        case .settings:
            isOfStream = false
            let isWrong = frame.has(FrameFlags.acknowledges) ? frame.length > 0 : frame.length % 6 != 0
            guard !isWrong else { throw .frameSize }
        case .ping:
            isOfStream = false
            guard frame.length == 8 else { throw .frameSize }
        case .goAway:
            isOfStream = false
            guard frame.length >= 8 else { throw .frameSize }
        case .windowUpdate:
            guard frame.length == 4 else { throw .frameSize }
            return
        case nil: return try spend(nowMs)
        }
        guard (frame.stream != 0) == isOfStream else { throw .frameStream }
        try spend(nowMs)
    }

    /// Continues reading a payload. If it returns `none` and `left` is not negative, more input is needed.
    private func readPayload(_ bytes: Span<UInt8>, _ at: inout Int, _ nowMs: UInt64) throws(HTTP2Fault)
        -> HTTP2Event
    {
        let frame = state.pointee.frame
        if state.pointee.headerStream != 0 { return try readHeader(bytes, &at) }
        switch frame.kind {
        case .data: return try readData(bytes, &at, nowMs)
        case .headers: return try readHeader(bytes, &at)
        case .settings: return try readSettings(bytes, &at)
        case .ping, .goAway, .reset, .windowUpdate, .priority:
            // Wait until a short frame's fixed part is complete. The debug data of GOAWAY is ignored.
            let needed = frame.kind == .goAway || frame.kind == .ping ? 8 : frame.kind == .priority ? 5 : 4
            if !state.pointee.isInside {
                guard frame.length >= needed, frame.kind != .priority || frame.length == 5 else {
                    skip(bytes, &at)
                    // PRIORITY is the only frame whose wrong length is just a stream error (6.3).
                    guard state.pointee.left < 0 else { return .none }
                    countReset()
                    reset(frame.stream, .frameSize)
                    return .none
                }
                guard bytes.count &- at >= needed else { return .none }
                state.pointee.isInside = true
                let start = at
                advance(&at, by: needed)
                if state.pointee.left == 0 { state.pointee.left = -1 }
                return try handleControlFrame(frame, bytes, start, nowMs)
            }
        default: break
        }
        skip(bytes, &at)
        return .none
    }

    /// Consumes `count` payload bytes, which must all be available.
    @inline(__always) private func advance(_ at: inout Int, by count: Int) {
        at &+= count
        state.pointee.left &-= count
    }

    /// Skips the available part of the remaining payload.
    private func skip(_ bytes: Span<UInt8>, _ at: inout Int) {
        let count = min(state.pointee.left, bytes.count &- at)
        advance(&at, by: count)
        // The remaining padding can't exceed the remaining payload.
        state.pointee.padding = min(state.pointee.padding, state.pointee.left)
        if state.pointee.left == 0 { state.pointee.left = -1 }
    }

    /// Handles a fixed-size control frame whose payload begins at `at`.
    private func handleControlFrame(_ frame: FrameHeader, _ bytes: Span<UInt8>, _ at: Int, _ nowMs: UInt64)
        throws(HTTP2Fault)
        -> HTTP2Event
    {
        switch frame.kind {
        case .ping:
            if frame.has(FrameFlags.acknowledges) { return .none }
            begin(FrameHeader(length: 8, kind: .ping, flags: FrameFlags.acknowledges, stream: 0))
            append(FrameHeader.number(bytes, at: at))
            append(FrameHeader.number(bytes, at: at + 4))
        case .goAway:
            state.pointee.peerIsLeaving = true
            // Streams above the last ID were not processed, and can be retried (6.8).
            return handleGoAway(last: FrameHeader.number(bytes, at: at) & 0x7fff_ffff)
        case .reset: return try handleReset(frame.stream, FrameHeader.number(bytes, at: at))
        case .priority:
            guard FrameHeader.number(bytes, at: at) & 0x7fff_ffff != frame.stream else { throw .dependency }
        case .windowUpdate:
            let more = Int(truncatingIfNeeded: FrameHeader.number(bytes, at: at) & 0x7fff_ffff)
            return try handleWindowUpdate(frame.stream, more, nowMs)
        default: break
        }
        return .none
    }

    private func handleGoAway(last: UInt32) -> HTTP2Event {
        guard !state.pointee.isServer else { return .none }
        for index in 0..<streamCount where state.pointee.streams[index].state.pointee.number > last {
            let stream = state.pointee.streams[index]
            stream.state.pointee.isUntouched = true
            stream.state.pointee.isCancelled = true
        }
        return .left
    }

    private func handleReset(_ number: UInt32, _ code: UInt32) throws(HTTP2Fault) -> HTTP2Event {
        guard !isIdle(number) else { throw .idleStream }
        guard let stream = state.pointee.streams.find(number) else { return .none }
        // A server may stop the rest of a request with NO_ERROR after sending a complete response (8.1).
        if !state.pointee.isServer, stream.state.pointee.isReceived, code == HTTP2Code.none.rawValue { return .none }
        stream.state.pointee.isCancelled = true
        stream.state.pointee.isUntouched = code == HTTP2Code.refusedStream.rawValue
        if state.pointee.isServer, !stream.state.pointee.isSent {
            if state.pointee.filledMs &- stream.state.pointee.openedMs < HTTP2Limits.rapidMs {
                // Each rapid reset wastes a started request. Resets after a complete response are free, because gRPC
                // clients send them.
                countReset()
                guard state.pointee.resets >= 0 else { throw .resets }
            } else {
                // A late reset, as after a deadline, held one of few stream slots until now, which is limit enough.
                state.pointee.controlFrames += 1_000
            }
        }
        if stream.isForgotten {
            stream.free()
            return .none
        }
        return .broken(stream)
    }

    private func handleWindowUpdate(_ number: UInt32, _ bytes: Int, _ nowMs: UInt64) throws(HTTP2Fault) -> HTTP2Event {
        if bytes < HTTP2Limits.tinyBytes { try spend(nowMs) }
        if number == 0 {
            let grown = state.pointee.window &+ bytes
            guard bytes > 0 else { throw .frameStream }
            guard grown <= 0x7fff_ffff else { throw .connectionWindow }
            state.pointee.window = grown
            return .writable
        }
        guard !isIdle(number) else { throw .idleStream }
        guard let stream = state.pointee.streams.find(number) else { return .none }
        guard bytes > 0 else { throw .windowUpdate }
        let grown = stream.state.pointee.sendWindow &+ bytes
        guard grown <= 0x7fff_ffff else { throw .streamWindow }
        stream.state.pointee.sendWindow = grown
        return stream.state.pointee.isWaiting ? .writable : .none
    }

    private func readSettings(_ bytes: Span<UInt8>, _ at: inout Int) throws(HTTP2Fault) -> HTTP2Event {
        while state.pointee.left > 0 {
            guard bytes.count &- at >= 6 else { return .none }
            let name = UInt16(truncatingIfNeeded: FrameHeader.number(bytes, at: at) >> 16)
            try applySetting(name, Int(truncatingIfNeeded: FrameHeader.number(bytes, at: at + 2)))
            advance(&at, by: 6)
        }
        state.pointee.left = -1
        if state.pointee.frame.has(FrameFlags.acknowledges) { return .none }
        state.pointee.supportsTunnels = state.pointee.supportsTunnels ?? false
        begin(FrameHeader(length: 0, kind: .settings, flags: FrameFlags.acknowledges, stream: 0))
        return .writable
    }

    private func applySetting(_ name: UInt16, _ value: Int) throws(HTTP2Fault) {
        switch name {
        case HTTP2Setting.push: guard value <= 1 else { throw .settings }
        case HTTP2Setting.connectProtocol:
            guard value <= 1 else { throw .settings }
            state.pointee.supportsTunnels = value == 1
        case HTTP2Setting.frameSize: guard 16_384...16_777_215 ~= value else { throw .settings }
        case HTTP2Setting.streams: state.pointee.streamsMax = min(value, HTTP2Limits.streamsMax)
        case HTTP2Setting.window:
            guard value <= 0x7fff_ffff else { throw .connectionWindow }
            let change = value &- state.pointee.streamWindow
            state.pointee.streamWindow = value
            for index in 0..<streamCount {
                let stream = state.pointee.streams[index]
                stream.state.pointee.sendWindow &+= change
                guard stream.state.pointee.sendWindow <= 0x7fff_ffff else { throw .connectionWindow }
            }
        default: break
        }
    }

    // MARK: data

    private func beginData(_ frame: FrameHeader) throws(HTTP2Fault) {
        guard frame.stream != 0 else { throw .frameStream }
        // Replenish the connection window on receipt; each stream has its own window for backpressure.
        state.pointee.owed &+= frame.length
        guard state.pointee.owed <= HTTP2Limits.connectionWindowBytes else { throw .connectionWindow }
        if state.pointee.owed >= HTTP2Limits.connectionWindowBytes / 4 {
            grow(0, by: state.pointee.owed)
            state.pointee.owed = 0
        }
        guard !isIdle(frame.stream) else { throw .idleStream }
        guard let stream = state.pointee.streams.find(frame.stream) else {
            guard isDropped(frame.stream) else { throw .closedStream }
            return
        }
        guard !stream.state.pointee.isReceived else { throw .closedStream }
        stream.state.pointee.receiveWindow &-= frame.length
        guard stream.state.pointee.receiveWindow >= 0 else { throw .streamWindow }
    }

    private func readData(_ bytes: Span<UInt8>, _ at: inout Int, _ nowMs: UInt64) throws(HTTP2Fault) -> HTTP2Event {
        let frame = state.pointee.frame
        let isStart = !state.pointee.isInside
        if isStart {
            // Invalid padding is a connection error, even in a frame that is discarded (6.1).
            guard try readPadding(bytes, &at) else { return .none }
            if state.pointee.left == state.pointee.padding, !frame.has(FrameFlags.endStream) { try spend(nowMs) }
        }
        // The stream may have ended since the frame began.
        guard let stream = state.pointee.streams.find(frame.stream), !stream.isOver else {
            skip(bytes, &at)
            return .none
        }
        if stream.isForgotten {
            if isStart { stream.forget(frame.length) }
            skip(bytes, &at)
            if state.pointee.left < 0, frame.has(FrameFlags.endStream) {
                state.pointee.streams.find(frame.stream)?.free()
                wakePeer()
            }
            return .none
        }
        if isStart { stream.replenishWindow(frame.length &- state.pointee.left &+ state.pointee.padding) }
        let count = min(state.pointee.left &- state.pointee.padding, bytes.count &- at)
        if count > 0 {
            try stream.handleData(bytes, at..<at &+ count)
            advance(&at, by: count)
        }
        if state.pointee.left == state.pointee.padding {
            skip(bytes, &at)
            guard state.pointee.left < 0 else { return count > 0 ? .readable(stream) : .none }
            if frame.has(FrameFlags.endStream) {
                try stream.handleEnd()
                return .readable(stream)
            }
        }
        return count > 0 ? .readable(stream) : .none
    }

    /// Sends a PING. curl 7.88 notices only with the next incoming frame that its own last frame has closed a stream.
    private func wakePeer() {
        begin(FrameHeader(length: 8, kind: .ping, stream: 0))
        append(UInt32(0))
        append(UInt32(0))
        // The acknowledgement must not count against the peer.
        state.pointee.controlFrames = min(state.pointee.controlFrames &+ 1_000, HTTP2Limits.controlFramesMax &* 1_000)
    }

    /// Reads the pad length; false if it hasn't arrived yet.
    private func readPadding(_ bytes: Span<UInt8>, _ at: inout Int) throws(HTTP2Fault) -> Bool {
        if state.pointee.frame.has(FrameFlags.padded) {
            guard state.pointee.left > 0 else { throw .frameSize }
            guard at < bytes.count else { return false }
            state.pointee.padding = Int(truncatingIfNeeded: bytes[at])
            advance(&at, by: 1)
            guard state.pointee.padding <= state.pointee.left else { throw .frameStream }
        }
        state.pointee.isInside = true
        return true
    }

    // MARK: headers

    /// Reads HEADERS and its CONTINUATION frames. A header block that is available whole is decoded in place.
    private func readHeader(_ bytes: Span<UInt8>, _ at: inout Int) throws(HTTP2Fault)
        -> HTTP2Event
    {
        let frame = state.pointee.frame
        if !state.pointee.isInside {
            if frame.kind == .headers {
                let needed: Int = (frame.has(FrameFlags.padded) ? 1 : 0) &+ (frame.has(FrameFlags.priority) ? 5 : 0)
                guard frame.length >= needed else { throw .frameSize }
                guard bytes.count &- at >= needed else { return .none }
                state.pointee.headerEnds = frame.has(FrameFlags.endStream)
                state.pointee.continuations = 0
                state.pointee.dependsOnItself = false
                _ = try readPadding(bytes, &at)
                try readPriority(bytes, &at)
            }
            state.pointee.isInside = true
        }
        let store = state.pointee.shared.store
        let isLast = frame.has(FrameFlags.endHeaders)
        let count = state.pointee.left &- state.pointee.padding
        if isLast, state.pointee.header.isEmpty, bytes.count &- at >= state.pointee.left {
            let block = at..<at &+ count
            at &+= state.pointee.left
            state.pointee.left = -1
            return try handleHeader(bytes.extracting(block))
        }
        let piece = min(count, bytes.count &- at)
        guard state.pointee.header.count &+ piece <= state.pointee.shared.blockBytesMax else { throw .headBytes }
        state.pointee.headerStream = frame.stream
        state.pointee.header.append(bytes, at..<at &+ piece, store)
        advance(&at, by: piece)
        guard state.pointee.left == state.pointee.padding else { return .none }
        skip(bytes, &at)
        guard state.pointee.left < 0, isLast else { return .none }
        var block = state.pointee.header
        state.pointee.header = ByteQueue()
        defer { block.free(store) }
        return try handleHeader(block.bytes.bindMemory(to: UInt8.self).span)
    }

    private func readPriority(_ bytes: Span<UInt8>, _ at: inout Int) throws(HTTP2Fault) {
        guard state.pointee.frame.has(FrameFlags.priority) else { return }
        guard state.pointee.left &- state.pointee.padding >= 5 else { throw .frameStream }
        let dependency = FrameHeader.number(bytes, at: at) & 0x7fff_ffff
        advance(&at, by: 5)
        // Report this later, because the header block must still be decoded.
        state.pointee.dependsOnItself = dependency == state.pointee.frame.stream
    }

    /// Handles a complete header block.
    private func handleHeader(_ block: Span<UInt8>) throws(HTTP2Fault) -> HTTP2Event {
        state.pointee.headerStream = 0
        let shared = state.pointee.shared
        // Decode whatever happens to the stream, because the dynamic table affects all later blocks.
        shared.state.pointee.list.clear()
        try state.pointee.decoder.decode(block, into: &shared.state.pointee.list)
        let number = state.pointee.frame.stream
        if let stream = state.pointee.streams.find(number) {
            guard !stream.state.pointee.isReceived else { throw .closedStream }
            guard !stream.isOver else { return .none }
            if stream.isForgotten {
                if state.pointee.headerEnds { stream.free() }
                return .none
            }
            try stream.handleHeader(ends: state.pointee.headerEnds)
            return .readable(stream)
        }
        if isDropped(number) { return .none }
        guard state.pointee.isServer else { throw isIdle(number) ? .idleStream : .closedStream }
        guard number & 1 == 1 else { throw .streamNumber }
        guard number > state.pointee.lastStream else {
            throw isMarked(number, in: state.pointee.known) ? .closedStream : .streamNumber
        }
        recordStreamID(number)
        guard streamCount < HTTP2Limits.streamsMax else { throw .streamCount }
        guard !state.pointee.dependsOnItself else { throw .dependency }
        let stream = HTTP2Stream(self, number: number)
        do throws(HTTP2Fault) {
            try stream.handleHeader(ends: state.pointee.headerEnds)
        } catch {
            stream.fail(error)
            stream.free()
            throw error
        }
        return .opened(stream)
    }

    // MARK: stream IDs

    func recordStreamID(_ number: UInt32) {
        let step = steps(from: state.pointee.lastStream, to: number)
        state.pointee.known = state.pointee.known << step | 1
        state.pointee.dropped <<= step
        state.pointee.lastStream = number
    }

    /// The distance between two stream IDs, counted in streams. `earlier` is 0 if there was no stream.
    private func steps(from earlier: UInt32, to later: UInt32) -> UInt64 {
        UInt64(truncatingIfNeeded: (later &- earlier &+ 1) / 2)
    }

    /// Whether a stream is marked in `streams`, which has a bit for each of the newest 64. Older ones count as marked.
    private func isMarked(_ number: UInt32, in streams: UInt64) -> Bool {
        let step = steps(from: number, to: state.pointee.lastStream)
        return step >= 64 || streams >> step & 1 == 1
    }

    /// Marks a stream as reset, so that frames that the peer sent before it saw the reset are ignored.
    func drop(_ number: UInt32) {
        guard !isIdle(number) else { return }
        state.pointee.dropped |= 1 << steps(from: number, to: state.pointee.lastStream)
    }

    /// Whether we have reset this stream.
    private func isDropped(_ number: UInt32) -> Bool {
        !isIdle(number) && isMarked(number, in: state.pointee.dropped)
    }

    /// Whether a stream wasn't opened yet, by either side.
    private func isIdle(_ number: UInt32) -> Bool {
        guard number & 1 == 1 else { return true }
        return number > state.pointee.lastStream
    }
}
