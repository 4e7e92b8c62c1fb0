// HTTP2Session: one HTTP/2 connection, as client or server. It consumes the peer's bytes and produces events and
// output. It has no socket and no clock.
//
//     read(bytes) ─▶ .opened(stream), .readable(stream), … ─▶ each stream is used like a connection (HTTP2Stream)
//     output      ─▶ bytes for the peer; `sent` says how many have left
//
// A session is a pointer to a small block, without reference counting. Its creator frees it, after its streams. One
// thread only.
// Unsafe code is allowed in this file (see TidyTests).

struct HTTP2Session: BitwiseCopyable, Equatable {
    struct State {
        let shared: HTTP2Shared
        /// The peer opens streams.
        let isServer: Bool
        let isSecure: Bool
        /// A token by which the session's owner finds its connection.
        let owner: UInt64

        // Input.
        /// The bytes of the client preface that are still expected.
        var prefaceLeft: Int
        var frame = FrameHeader()
        /// The bytes of the frame's payload that are still expected; -1 between frames.
        var left = -1
        /// Whether the payload's leading fields have been read, and how much padding follows its content.
        var isInside = false
        var padding = 0
        /// For a fragmented header block: its stream (0: none), and whether it ends that stream.
        var headerStream: UInt32 = 0
        var headerEnds = false
        var dependsOnItself = false
        var header = ByteQueue()
        var continuations = 0
        var decoder: HeaderDecoder
        /// The highest stream ID so far, and a bitmap of which of the latest 64 streams were opened.
        var lastStream: UInt32 = 0
        var known: UInt64 = 0
        /// A bitmap of those that we reset. Frames that the peer sent before it saw the reset are ignored (RFC 9113,
        /// 5.1).
        var dropped: UInt64 = 0
        /// Received data that no WINDOW_UPDATE has yet returned to the connection window.
        var owed = 0
        /// The total by which stream windows exceed `HTTP2Limits.windowBytes`.
        var extraWindow = 0

        // Output.
        var output = ByteQueue()
        /// All bytes that were ever put into `output`.
        var written: UInt64 = 0
        var hasEncoded = false
        /// The connection's send window, and the initial send window of a new stream.
        var window = 65_535
        var streamWindow = 65_535

        var streams = StreamTable()
        /// The number of streams that their user has closed, but whose remaining data is still being discarded.
        var forgottenStreams = 0
        /// Where the round-robin search for a blocked stream starts.
        var turn = 0
        var isListed = false
        var nextUnsent: HTTP2Session?

        /// Why the connection failed. All further input is ignored.
        var fault: HTTP2Fault?
        /// Whether GOAWAY was sent, and whether it was received.
        var isLeaving = false
        var peerIsLeaving = false
        /// The peer's limit on concurrent streams.
        var streamsMax = HTTP2Limits.streamsMax
        /// Whether the peer supports WebSockets over streams (RFC 8441, 3); nil until its SETTINGS arrive.
        var supportsTunnels: Bool?

        // The peer's remaining flood budgets, in thousandths, and when they were last refilled.
        var controlFrames = HTTP2Limits.controlFramesMax * 1_000
        var resets = HTTP2Limits.resetsMax * 1_000
        var filledMs: UInt64 = 0
    }

    let state: UnsafeMutablePointer<State>

    static func == (left: Self, right: Self) -> Bool { left.state == right.state }

    /// - Parameters:
    ///   - isServer: the peer is a client.
    ///   - owner: a token by which the caller finds the connection.
    init(_ shared: HTTP2Shared, isServer: Bool, isSecure: Bool, owner: UInt64) {
        state = .allocate(capacity: 1)
        state.initialize(
            to: State(
                shared: shared, isServer: isServer, isSecure: isSecure, owner: owner,
                prefaceLeft: isServer ? Self.preface.utf8CodeUnitCount : 0,
                decoder: HeaderDecoder(shared.state.pointee.tables)))
        if !isServer { append(Self.preface) }
        writeSettings()
    }

    /// - Precondition: the session has no streams.
    func free() {
        precondition(streamCount == 0)
        let store = state.pointee.shared.store
        state.pointee.shared.unlist(self)
        state.pointee.header.free(store)
        state.pointee.output.free(store)
        state.pointee.decoder.free()
        state.deallocate()
    }

    /// RFC 9113, 3.4.
    static let preface: StaticString = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

    /// Whether a client's first bytes match the preface so far, and whether the preface is complete.
    static func beginsWithPreface(_ bytes: Span<UInt8>) -> (isEqual: Bool, isComplete: Bool) {
        let count = min(bytes.count, preface.utf8CodeUnitCount)
        for at in 0..<count where bytes[at] != preface.utf8Start[at] { return (false, false) }
        return (true, count == preface.utf8CodeUnitCount)
    }

    // MARK: state

    var owner: UInt64 { state.pointee.owner }
    var streamCount: Int { state.pointee.streams.count }
    /// The number of streams that their user hasn't closed.
    var usedCount: Int { streamCount - state.pointee.forgottenStreams }
    var fault: HTTP2Fault? { state.pointee.fault }
    var isLeaving: Bool { state.pointee.isLeaving }

    /// Nothing is to be sent.
    var isQuiet: Bool { state.pointee.output.isEmpty }

    /// So much output is pending that input must not be read, because each reply would add to it.
    var isCongested: Bool { state.pointee.output.count >= HTTP2Limits.outputBytesLast }

    /// Any open stream; nil if there is none.
    var anyStream: HTTP2Stream? { streamCount > 0 ? state.pointee.streams[0] : nil }

    /// The next blocked stream that can send again; nil if there is none.
    func nextUnblocked() -> HTTP2Stream? {
        guard hasRoom, state.pointee.window > 0 else { return nil }
        for step in 0..<streamCount {
            let position = (state.pointee.turn + step) % streamCount
            let stream = state.pointee.streams[position]
            guard stream.state.pointee.isWaiting, stream.state.pointee.sendWindow > 0 else { continue }
            stream.state.pointee.isWaiting = false
            state.pointee.turn = position + 1
            return stream
        }
        return nil
    }

    // MARK: output

    /// The bytes to send to the peer; valid until the next call.
    var output: UnsafeRawBufferPointer { state.pointee.output.bytes }

    /// Returns the output and marks it as sent.
    func drainOutput() -> [UInt8] {
        let bytes = Array(output)
        if !bytes.isEmpty { sent(bytes.count) }
        return bytes
    }

    /// Marks the first `count` bytes of `output` as sent.
    func sent(_ count: Int) { state.pointee.output.drop(count, state.pointee.shared.store) }

    /// Streams may add data.
    var hasRoom: Bool { roomForData > 0 }

    /// The longest payload that keeps the output within its limit. One byte more would need a larger block and another send.
    var roomForData: Int { HTTP2Limits.outputBytesMax - FrameHeader.bytes - state.pointee.output.count }

    /// The latest frame has data, and more is to come.
    var isReceivingBody: Bool {
        state.pointee.frame.kind == .data && !(state.pointee.left < 0 && state.pointee.frame.has(FrameFlags.endStream))
    }

    /// Appends `count` bytes to the output, and returns their memory, which the caller must fill at once.
    func room(_ count: Int) -> UnsafeMutableRawPointer {
        let memory = state.pointee.output.room(count, state.pointee.shared.store)
        state.pointee.output.wrote(count)
        state.pointee.written += UInt64(count)
        state.pointee.shared.list(self)
        return memory
    }

    /// Writes a frame header. The payload must follow.
    func begin(_ frame: FrameHeader) {
        let memory = room(FrameHeader.bytes)
        let length = UInt32(frame.length) << 8 | UInt32(frame.kind?.rawValue ?? 0)
        memory.storeBytes(of: length.bigEndian, as: UInt32.self)
        memory.storeBytes(of: frame.flags, toByteOffset: 4, as: UInt8.self)
        memory.storeBytes(of: frame.stream.bigEndian, toByteOffset: 5, as: UInt32.self)
    }

    func append(_ text: StaticString) {
        room(text.utf8CodeUnitCount).copyMemory(from: text.utf8Start, byteCount: text.utf8CodeUnitCount)
    }

    func append(_ number: UInt32) { room(4).storeBytes(of: number.bigEndian, as: UInt32.self) }

    func append(_ bytes: UnsafeRawBufferPointer) {
        if let first = bytes.baseAddress, !bytes.isEmpty {
            room(bytes.count).copyMemory(from: first, byteCount: bytes.count)
        }
    }

    private func writeSettings() {
        var settings: [(UInt16, Int)] = [
            (HTTP2Setting.headBytes, state.pointee.shared.state.pointee.headBytesMax)
        ]
        if state.pointee.isServer {
            settings.append((HTTP2Setting.streams, HTTP2Limits.streamsMax))
            settings.append((HTTP2Setting.connectProtocol, 1))
        } else {
            settings.append((HTTP2Setting.push, 0))
        }
        begin(FrameHeader(length: 6 * settings.count, kind: .settings, stream: 0))
        for (name, value) in settings {
            room(2).storeBytes(of: name.bigEndian, as: UInt16.self)
            append(UInt32(value))
        }
        grow(0, by: HTTP2Limits.connectionWindowBytes - 65_535)
    }

    /// Sends WINDOW_UPDATE. Stream 0 is the connection.
    func grow(_ stream: UInt32, by bytes: Int) {
        begin(FrameHeader(length: 4, kind: .windowUpdate, stream: stream))
        append(UInt32(bytes))
    }

    func reset(_ stream: UInt32, _ code: HTTP2Code) {
        drop(stream)
        begin(FrameHeader(length: 4, kind: .reset, stream: stream))
        append(code.rawValue)
    }

    /// Writes a header block as one frame, or as several when it is long.
    func writeHeader(_ block: UnsafeRawBufferPointer, stream: UInt32, ends: Bool) {
        var rest = block
        var kind = FrameKind.headers
        repeat {
            let piece = UnsafeRawBufferPointer(rebasing: rest.prefix(HTTP2Limits.frameBytesMax))
            rest = UnsafeRawBufferPointer(rebasing: rest.dropFirst(piece.count))
            let flags =
                (kind == .headers && ends ? FrameFlags.endStream : 0) | (rest.isEmpty ? FrameFlags.endHeaders : 0)
            begin(FrameHeader(length: piece.count, kind: kind, flags: flags, stream: stream))
            append(piece)
            kind = .continuation
        } while !rest.isEmpty
    }

    // MARK: our requests

    /// Opens a stream for a request to a server; nil if the connection accepts no more now.
    func open() -> HTTP2Stream? {
        guard !state.pointee.isServer, fault == nil, !state.pointee.isLeaving, !state.pointee.peerIsLeaving,
            streamCount < state.pointee.streamsMax, state.pointee.lastStream < 0x7fff_ff00
        else { return nil }
        return HTTP2Stream(self, number: 0)
    }

    /// Assigns the next ID to a stream whose request is being sent.
    func number(_ stream: HTTP2Stream) {
        let number = state.pointee.lastStream == 0 ? 1 : state.pointee.lastStream + 2
        recordStreamID(number)
        stream.state.pointee.number = number
        state.pointee.streams.number(stream, number)
    }

    /// Cancels all streams that still expect input, because the connection broke.
    func lose() {
        for index in 0..<streamCount where !state.pointee.streams[index].state.pointee.isReceived {
            state.pointee.streams[index].state.pointee.isCancelled = true
        }
    }

    /// The stream at an index. The order is arbitrary.
    func stream(_ index: Int) -> HTTP2Stream { state.pointee.streams[index] }

    // MARK: shutdown

    /// Asks the peer to open no more streams here (GOAWAY). Those that are on their way are still served (6.8).
    func leave() {
        guard !state.pointee.isLeaving else { return }
        state.pointee.isLeaving = true
        writeGoAway(0x7fff_ffff, .none)
    }

    /// Sends the final GOAWAY, with the last stream that was processed.
    func sendFinalGoAway() {
        state.pointee.isLeaving = true
        writeGoAway(state.pointee.isServer ? state.pointee.lastStream : 0, state.pointee.fault?.code ?? .none)
    }

    private func writeGoAway(_ last: UInt32, _ code: HTTP2Code) {
        begin(FrameHeader(length: 8, kind: .goAway, stream: 0))
        append(last)
        append(code.rawValue)
    }
}
