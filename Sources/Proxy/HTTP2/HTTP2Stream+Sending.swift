// HTTP2Stream+Sending: converts an HTTP/1.1 message into frames. The message is known to be valid, because the proxy
// has either validated or written it.
// Unsafe code is allowed in this file (see TidyTests).

import Glibc

extension HTTP2Stream {
    private var session: HTTP2Session { state.pointee.session }

    /// Sends bytes of a message. A head must be passed whole. Offer unaccepted bytes again when the session's
    /// `nextUnblocked` returns this stream.
    func send(_ bytes: UnsafeRawBufferPointer) -> Transfer {
        if isOver || state.pointee.isSent { return .failed(EPIPE) }
        var at = 0
        while at < bytes.count {
            let rest = UnsafeRawBufferPointer(rebasing: bytes[at...])
            guard let count = sendPart(rest) else { return .failed(EPROTO) }
            if count == 0 { break }
            at += count
        }
        return at > 0 ? .moved(at) : .wouldBlock
    }

    func send(_ bytes: [UInt8]) -> Transfer { bytes.withUnsafeBytes { send($0) } }

    /// Sends the next part. Returns the bytes consumed, 0 if the stream is blocked, or nil for unexpected input.
    private func sendPart(_ bytes: UnsafeRawBufferPointer) -> Int? {
        switch state.pointee.part {
        case .head: return sendHead(bytes)
        case .open: return sendData(bytes)
        case .length, .chunkData:
            let count = sendData(UnsafeRawBufferPointer(rebasing: bytes.prefix(Int(clamping: state.pointee.left))))
            state.pointee.left -= UInt64(count)
            if state.pointee.left == 0 {
                if state.pointee.part == .length { end() } else { state.pointee.part = .chunkEnd }
            }
            return count
        case .chunkSize, .chunkEnd: return consumeFraming(bytes)
        case .trailers: return collectTrailers(bytes)
        case .done: return nil
        }
    }

    // MARK: heads

    private func sendHead(_ bytes: UnsafeRawBufferPointer) -> Int? {
        guard session.hasRoom else { return wait() }
        let shared = session.state.pointee.shared
        let text = bytes.bindMemory(to: UInt8.self).span
        let isServer = session.state.pointee.isServer
        var isTunnel = false
        if state.pointee.upgrades, let key = HeaderEncoder.webSocketKey(text) {
            // A server without RFC 8441 support gets an ordinary request.
            guard let supportsTunnels = session.state.pointee.supportsTunnels else { return wait() }
            isTunnel = supportsTunnels
            if isTunnel { keepAccept(of: key.map { text[$0] }) }
        }
        var encoder = HeaderEncoder(shared.state.pointee.tables, shared.store, ByteQueue())
        encoder.neverIndexed |= state.pointee.neverIndexed
        if !session.state.pointee.hasEncoded { encoder.forget() }
        session.state.pointee.hasEncoded = true
        let written =
            isServer
            ? encoder.response(text)
            : encoder.request(text, isSecure: session.state.pointee.isSecure, isTunnel: isTunnel)
        var block = encoder.block
        defer { block.free(shared.store) }
        guard let head = written else { return nil }
        let isInterim = isServer && head.status < 200 && head.status != 101
        if !isServer { state.pointee.isHead = bytes.starts(with: "HEAD ".utf8) }
        let hasNoBody = isServer && (state.pointee.isHead || head.status == 204 || head.status == 304)
        if !isInterim {
            switch head.framing {
            case .length(let count) where !hasNoBody && count > 0:
                (state.pointee.part, state.pointee.left) = (.length, count)
            case .chunked where !hasNoBody: state.pointee.part = .chunkSize
            case .open where isServer && !hasNoBody || isTunnel: state.pointee.part = .open
            default: state.pointee.part = .done
            }
        }
        if state.pointee.number == 0 { session.number(self) }
        let ends = state.pointee.part == .done
        session.writeHeader(block.bytes, stream: state.pointee.number, ends: ends)
        if ends { state.pointee.isSent = true }
        return head.count
    }

    /// Stores the Sec-WebSocket-Accept value that belongs to this key (RFC 6455, 4.2.2).
    func keepAccept(of key: [UInt8]) {
        let text = Array(SHA1.webSocketAccept(key).utf8)
        state.pointee.accept.append(text.span, text.indices, session.state.pointee.shared.store)
    }

    // MARK: data

    private func wait() -> Int {
        state.pointee.isWaiting = true
        return 0
    }

    /// Sends one DATA frame, as large as the windows and the output buffer allow. Returns 0 if there is no room.
    private func sendData(_ bytes: UnsafeRawBufferPointer) -> Int {
        let window = min(state.pointee.sendWindow, session.state.pointee.window)
        guard session.hasRoom, window > 0 else { return wait() }
        let count = min(bytes.count, window, HTTP2Limits.frameBytesMax, session.roomForData)
        state.pointee.frameStart = session.state.pointee.written
        session.begin(FrameHeader(length: count, kind: .data, stream: state.pointee.number))
        session.append(UnsafeRawBufferPointer(rebasing: bytes.prefix(count)))
        state.pointee.frameEnd = session.state.pointee.written
        state.pointee.sendWindow -= count
        session.state.pointee.window -= count
        // A peer that receives data has reason to send control frames, so raise its budget.
        session.state.pointee.controlFrames = min(
            session.state.pointee.controlFrames + HTTP2Limits.controlFramesPerData * 1_000,
            HTTP2Limits.controlFramesMax * 1_000)
        return count
    }

    /// Sets END_STREAM on the last DATA frame if it is still buffered, or else sends an empty one.
    private func end() {
        guard !state.pointee.isSent else { return }
        state.pointee.isSent = true
        state.pointee.part = .done
        let distance = Int(session.state.pointee.written - state.pointee.frameStart)
        if state.pointee.frameEnd == session.state.pointee.written, distance <= session.state.pointee.output.count,
            distance > 0
        {
            return session.state.pointee.output.set(FrameFlags.endStream, beforeEnd: distance - 4)
        }
        session.begin(
            FrameHeader(length: 0, kind: .data, flags: FrameFlags.endStream, stream: state.pointee.number))
    }

    /// Ends a body that has no framing. A framed message that is cut short must be aborted with `close`.
    func endSending() {
        if state.pointee.part == .open, !isOver { end() }
    }

    // MARK: chunks

    /// Consumes the framing lines around a chunk's data.
    private func consumeFraming(_ bytes: UnsafeRawBufferPointer) -> Int? {
        for (at, byte) in bytes.enumerated() {
            if state.pointee.part == .chunkEnd {
                if byte == Bytes.lf { (state.pointee.part, state.pointee.left) = (.chunkSize, 0) }
            } else if let digit = Bytes.hexValue(byte) {
                state.pointee.left = state.pointee.left << 4 | digit
            } else if byte == Bytes.lf {
                state.pointee.part = state.pointee.left == 0 ? .trailers : .chunkData
                return at + 1
            } else if byte != Bytes.cr {
                return nil
            }
        }
        return bytes.count
    }

    /// Collects trailer lines up to the empty line.
    private func collectTrailers(_ bytes: UnsafeRawBufferPointer) -> Int? {
        let store = session.state.pointee.shared.store
        for (at, byte) in bytes.enumerated() {
            state.pointee.trailers.append(byte, store)
            guard state.pointee.trailers.count <= session.state.pointee.shared.blockBytesMax else { return nil }
            guard byte == Bytes.lf else { continue }
            let text = state.pointee.trailers.bytes
            let isLast = text.count == 2 || text.suffix(4).elementsEqual("\r\n\r\n".utf8)
            guard isLast else { continue }
            if text.count == 2 { end() } else { sendTrailers(UnsafeRawBufferPointer(rebasing: text.dropLast(2))) }
            state.pointee.trailers.free(store)
            return at + 1
        }
        return bytes.count
    }

    private func sendTrailers(_ text: UnsafeRawBufferPointer) {
        let shared = session.state.pointee.shared
        var encoder = HeaderEncoder(shared.state.pointee.tables, shared.store, ByteQueue())
        encoder.trailers(text.bindMemory(to: UInt8.self).span)
        var block = encoder.block
        session.writeHeader(block.bytes, stream: state.pointee.number, ends: true)
        block.free(shared.store)
        (state.pointee.isSent, state.pointee.part) = (true, .done)
    }
}
