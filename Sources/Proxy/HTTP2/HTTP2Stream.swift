// HTTP2Stream: one request and its response in an HTTP2Session, used like an HTTP/1.1 connection that carries only
// them. Callers read and write HTTP/1.1 heads, bodies, chunks and trailers, which are converted from and to frames
// here.
//
//     read      the peer's head, and its body as it comes: by its length, or in chunks when it has none
//     send      our head and body; the end of the body ends the stream
//     close     resets the stream unless both sides are through
//
// A stream to a backend server works the same way, but sends a request and reads a response.
// Unsafe code is allowed in this file (see TidyTests).

import Glibc

struct HTTP2Stream: BitwiseCopyable, Equatable {
    /// The part of the message that is sent next.
    enum Part: UInt8 {
        case head
        /// A body of known length.
        case length
        case chunkSize, chunkData, chunkEnd
        case trailers
        /// Unframed bytes, until `endSending` is called.
        case open
        case done
    }

    /// The result of a gRPC call, as far as its server has reported it. The HTTP status is 200 either way.
    enum Call: UInt8 {
        /// The response is no gRPC call's, or the call has ended without a fault of the server.
        case none
        /// The status follows in the trailers.
        case pending
        /// UNKNOWN, INTERNAL, UNAVAILABLE or DATA_LOSS.
        case failed
    }

    struct State {
        let session: HTTP2Session
        /// The stream ID. For our own requests it is 0 until they are sent, because IDs must increase in sending order
        /// (RFC 9113, 5.1.1).
        var number: UInt32
        /// When the client opened the stream.
        let openedMs: UInt64
        /// A token that identifies the stream's user.
        var owner: UInt64 = 0

        // From the peer.
        /// HTTP/1.1 text. Its first `ahead` bytes precede the data, and the rest follows it.
        var text = ByteQueue()
        var ahead = 0
        var data = ByteQueue()
        var isChunked = false
        var isTunnel = false
        var hasHead = false
        var call = Call.none
        /// The body bytes still expected according to Content-Length; -1: unknown.
        var lengthLeft: Int64 = -1
        /// END_STREAM was received.
        var isReceived = false
        /// The peer cancelled the stream, or the connection broke.
        var isCancelled = false
        /// The peer didn't process the request, so it can be retried (RFC 9113, 8.7).
        var isUntouched = false
        var fault: HTTP2Fault?
        /// The names that this peer, or the one whose message is forwarded to it, marked as never indexed.
        var neverIndexed: UInt64 = 0
        /// The remaining receive window, and its full size.
        var receiveWindow = HTTP2Limits.windowBytes
        var windowBytes = HTTP2Limits.windowBytes
        /// Consumed data that no WINDOW_UPDATE has returned yet, and the total consumed.
        var owed = 0
        var read = 0
        /// The bytes discarded since the user closed the stream; -1 while it is in use.
        var forgotten = -1

        // To the peer.
        var part = Part.head
        /// The bytes left in the body or chunk.
        var left: UInt64 = 0
        var sendWindow: Int
        /// The request is HEAD, so the response has no body, whatever its headers say.
        var isHead = false
        /// Whether the request may ask for an upgrade, and the Sec-WebSocket-Accept value for its key.
        var upgrades = false
        var accept = ByteQueue()
        /// END_STREAM was sent.
        var isSent = false
        /// Sending is blocked.
        var isWaiting = false
        /// The position of the stream's last DATA frame in the session's total output.
        var frameStart: UInt64 = 0
        var frameEnd: UInt64 = 0
        /// The trailer lines collected so far.
        var trailers = ByteQueue()
    }

    private static let blockSize = 0

    let state: UnsafeMutablePointer<State>

    static func == (left: Self, right: Self) -> Bool { left.state == right.state }

    init(_ session: HTTP2Session, number: UInt32) {
        let shared = session.state.pointee.shared
        precondition(MemoryLayout<State>.size <= BlockStore.bytes(Self.blockSize))
        state = shared.store.acquire(Self.blockSize).bindMemory(to: State.self, capacity: 1)
        state.initialize(
            to: State(
                session: session, number: number, openedMs: session.state.pointee.filledMs,
                sendWindow: session.state.pointee.streamWindow))
        session.state.pointee.streams.add(self, number, shared.store)
    }

    var call: Call { state.pointee.call }

    private var session: HTTP2Session { state.pointee.session }
    private var store: BlockStore { session.state.pointee.shared.store }

    /// Frees the stream without notifying the peer.
    func free() {
        let (session, store) = (session, store)
        session.state.pointee.streams.remove(self, store)
        if isForgotten { session.state.pointee.forgottenStreams -= 1 }
        session.state.pointee.extraWindow -= state.pointee.windowBytes - HTTP2Limits.windowBytes
        state.pointee.text.free(store)
        state.pointee.data.free(store)
        state.pointee.trailers.free(store)
        state.pointee.accept.free(store)
        store.release(state, Self.blockSize)
    }

    /// Closes the stream, with a reset unless it is complete or already reset. A partial message must not look
    /// complete.
    func close() {
        let number = state.pointee.number
        if number != 0, !state.pointee.isCancelled, !(state.pointee.isSent && state.pointee.isReceived),
            session.fault == nil
        {
            let isServer = session.state.pointee.isServer
            if isServer, state.pointee.isSent, state.pointee.fault == nil { return forget() }
            session.reset(number, state.pointee.fault?.code ?? (isServer ? .internalError : .cancel))
        }
        free()
    }

    /// Discards the rest of a request whose response is already complete (RFC 9113, 8.1). Many clients read no response
    /// until they have sent everything, and treat a reset as a failure.
    private func forget() {
        let count = state.pointee.data.count
        state.pointee.text.free(store)
        state.pointee.data.free(store)
        (state.pointee.owner, state.pointee.isWaiting) = (0, false)
        state.pointee.forgotten = 0
        session.state.pointee.forgottenStreams += 1
        forget(count)
    }

    /// Accounts for discarded data, and resets the stream if there is too much.
    func forget(_ count: Int) {
        state.pointee.forgotten += count
        guard state.pointee.forgotten > HTTP2Limits.forgottenBytesMax else { return replenishWindow(count) }
        session.reset(state.pointee.number, .none)
        free()
    }

    /// Records the peer's protocol violation; the stream is closed next. A client that is still sending and has no
    /// response yet gets 400 before the reset, because users see a status more often than a reset code (RFC 9113,
    /// 8.1.1).
    func fail(_ fault: HTTP2Fault) {
        if session.state.pointee.isServer, state.pointee.part == .head, !state.pointee.isReceived {
            _ = send(Array("HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n\r\n".utf8))
        }
        state.pointee.fault = fault
    }

    /// Charges the client's reset budget, because its body has aborted a request that a server may be working on.
    func countReset() { session.countReset() }

    /// Refuses an unprocessed stream because the node is at its limit. The request can be retried.
    func refuse() {
        state.pointee.fault = .places
        close()
    }

    // MARK: facts

    var fault: HTTP2Fault? { state.pointee.fault }
    var isUntouched: Bool { state.pointee.isUntouched }
    /// For a message that has just begun: the bytes that `receive` returns before any data.
    var headBytes: Int { state.pointee.ahead }
    /// The peer's message is complete.
    var isReceived: Bool { state.pointee.isReceived }

    /// Allows the request to ask for an upgrade. Call it before sending.
    func mayUpgrade() { state.pointee.upgrades = true }

    /// Keeps the never-indexed marks of a head that is forwarded from `source` (RFC 7541, 6.2.3). Call it before sending.
    func inheritMarks(from source: HTTP2Stream?) {
        state.pointee.neverIndexed |= source?.state.pointee.neverIndexed ?? 0
    }

    /// Whether this is the Sec-WebSocket-Accept value for the key in the request.
    func isAccept(_ value: Span<UInt8>) -> Bool {
        value.withUnsafeBytes { state.pointee.accept.bytes.elementsEqual($0) }
    }

    /// A token that identifies the stream's user.
    var owner: UInt64 {
        get { state.pointee.owner }
        nonmutating set { state.pointee.owner = newValue }
    }

    /// The user has closed the stream, but the peer is still sending.
    var isForgotten: Bool { state.pointee.forgotten >= 0 }

    /// The stream was cancelled or has failed.
    var isOver: Bool { state.pointee.isCancelled || state.pointee.fault != nil }

    /// There is something to read now.
    var hasMore: Bool {
        isOver || !state.pointee.data.isEmpty || !state.pointee.text.isEmpty
            || state.pointee.isTunnel && state.pointee.isReceived
    }

    // MARK: from the session

    /// Handles a decoded header block: the message's headers or its trailers.
    func handleHeader(ends: Bool) throws(HTTP2Fault) {
        let shared = session.state.pointee.shared
        let isServer = session.state.pointee.isServer
        if !isServer { state.pointee.call = Self.call(in: shared.state.pointee.list, ends: ends) }
        if state.pointee.hasHead {
            guard ends else { throw .trailers }
            return try handleEnd(withTrailers: true)
        }
        let body: HeaderText.Body
        if isServer {
            body = try HeaderText.request(
                shared.state.pointee.list, to: &state.pointee.text, store, isWhole: ends,
                nonce: shared.state.pointee.nonce)
            state.pointee.isHead = body.isHead
            if body.isTunnel {
                let bytes = state.pointee.text.bytes.bindMemory(to: UInt8.self)
                if let key = HeaderEncoder.webSocketKey(bytes.span) { keepAccept(of: Array(bytes[key])) }
            }
        } else {
            // Interim responses accumulate while our own client reads nothing.
            guard state.pointee.text.count <= shared.blockBytesMax else { throw .interims }
            body = try HeaderText.response(
                shared.state.pointee.list, to: &state.pointee.text, store, isWhole: ends,
                hasNoBody: state.pointee.isHead, accept: state.pointee.accept)
        }
        state.pointee.neverIndexed |= shared.state.pointee.list.neverIndexed
        state.pointee.ahead = state.pointee.text.count
        // Another head follows an interim response.
        state.pointee.hasHead = isServer || body.status >= 200
        guard state.pointee.hasHead || !ends else { throw .trailers }
        state.pointee.isChunked = body.isChunked
        state.pointee.isTunnel = body.isTunnel
        state.pointee.lengthLeft = ends || body.isTunnel ? -1 : body.length
        if ends { state.pointee.isReceived = true }
    }

    private static func call(in list: HeaderList, ends: Bool) -> Call {
        list.read { bytes in
            guard ends else { return HeaderText.isGRPC(list, bytes) ? .pending : .none }
            for index in 0..<list.count where Bytes.equal(bytes, list[index].name, "grpc-status") {
                let code = list[index].value
                let isFault =
                    Bytes.equal(bytes, code, "2") || Bytes.equal(bytes, code, "13") || Bytes.equal(bytes, code, "14")
                    || Bytes.equal(bytes, code, "15")
                return isFault ? .failed : .none
            }
            return .none
        }
    }

    /// Buffers data until it is read.
    func handleData(_ bytes: Span<UInt8>, _ range: Range<Int>) throws(HTTP2Fault) {
        guard state.pointee.hasHead else { throw .trailers }
        if state.pointee.lengthLeft >= 0 {
            state.pointee.lengthLeft -= Int64(range.count)
            guard state.pointee.lengthLeft >= 0 else { throw .contentLength }
        }
        state.pointee.data.append(bytes, range, store)
    }

    /// Handles the end of the peer's message.
    func handleEnd(withTrailers: Bool = false) throws(HTTP2Fault) {
        guard state.pointee.hasHead else { throw .trailers }
        guard state.pointee.lengthLeft <= 0 else { throw .contentLength }
        state.pointee.isReceived = true
        guard state.pointee.isChunked else { return }
        state.pointee.text.append("0\r\n", store)
        if withTrailers {
            try HeaderText.trailers(
                session.state.pointee.shared.state.pointee.list, to: &state.pointee.text, store,
                ofResponse: !session.state.pointee.isServer)
        }
        state.pointee.text.append("\r\n", store)
    }

    // MARK: reading

    /// Reads as much available data as fits.
    func receive(into buffer: UnsafeMutableRawBufferPointer) -> Transfer {
        // As with a socket, data that arrived before a reset can still be read.
        let isEmpty = state.pointee.text.isEmpty && state.pointee.data.isEmpty
        if state.pointee.fault != nil || state.pointee.isCancelled && isEmpty { return .failed(ECONNRESET) }
        var count = 0
        if state.pointee.ahead > 0 {
            count = state.pointee.text.move(to: buffer, atMost: state.pointee.ahead, store)
            state.pointee.ahead -= count
        }
        if state.pointee.ahead == 0, !state.pointee.data.isEmpty {
            count += readData(into: UnsafeMutableRawBufferPointer(rebasing: buffer[count...]))
        }
        if state.pointee.ahead == 0, state.pointee.data.isEmpty, count < buffer.count {
            count += state.pointee.text.move(
                to: UnsafeMutableRawBufferPointer(rebasing: buffer[count...]), atMost: .max, store)
        }
        if count > 0 { return .moved(count) }
        return state.pointee.isTunnel && state.pointee.isReceived ? .ended : .wouldBlock
    }

    /// Reads all available bytes. For small messages.
    func readAll() -> [UInt8] {
        var all: [UInt8] = []
        while true {
            let before = all.count
            all.append(
                contentsOf: [UInt8](unsafeUninitializedCapacity: 16 << 10) { buffer, count in
                    if case .moved(let moved) = receive(into: UnsafeMutableRawBufferPointer(buffer)) { count = moved }
                })
            if all.count == before { return all }
        }
    }

    private func readData(into buffer: UnsafeMutableRawBufferPointer) -> Int {
        guard state.pointee.isChunked else {
            let count = state.pointee.data.move(to: buffer, atMost: .max, store)
            replenishWindow(count)
            return count
        }
        // Write one chunk, `SIZE CR LF … CR LF`, as large as the buffer allows.
        let digits = buffer.count >= 0x1000 ? 5 : 3
        let count = min(state.pointee.data.count, buffer.count - digits - 4, digits == 5 ? 0xf_ffff : 0xfff)
        guard count > 0 else { return 0 }
        var at = 0
        for shift in stride(from: 16, through: 0, by: -4) where count >> shift > 0 {
            let digit = UInt8(truncatingIfNeeded: count >> shift & 0xf)
            buffer[at] = digit < 10 ? 0x30 + digit : 0x57 + digit
            at += 1
        }
        buffer.storeBytes(of: Self.lineEnd, toByteOffset: at, as: UInt16.self)
        at += 2
        _ = state.pointee.data.move(
            to: UnsafeMutableRawBufferPointer(rebasing: buffer[at..<at + count]), atMost: count, store)
        buffer.storeBytes(of: Self.lineEnd, toByteOffset: at + count, as: UInt16.self)
        replenishWindow(count)
        return at + count + 2
    }

    private static let lineEnd = UInt16(0x0d0a).bigEndian

    /// Returns consumed data or padding to the receive window. The window grows for a large body that is consumed
    /// promptly.
    func replenishWindow(_ count: Int) {
        state.pointee.owed += count
        state.pointee.read += count
        guard !state.pointee.isReceived, state.pointee.owed >= state.pointee.windowBytes / 2 else { return }
        var more = 0
        if state.pointee.read >= 2 * state.pointee.windowBytes, state.pointee.windowBytes < HTTP2Limits.windowBytesMax {
            more = min(state.pointee.windowBytes, HTTP2Limits.windowBytesMax - state.pointee.windowBytes)
            let extra = session.state.pointee.extraWindow + more
            if extra > HTTP2Limits.extraWindowBytesMax { more = 0 }
            session.state.pointee.extraWindow += more
            state.pointee.windowBytes += more
        }
        session.grow(state.pointee.number, by: state.pointee.owed + more)
        state.pointee.receiveWindow += state.pointee.owed + more
        state.pointee.owed = 0
    }
}
