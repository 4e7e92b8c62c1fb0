// Channel: the byte stream of one connection, and its readiness. Workers, checks, the status port and the commands do
// all their I/O through it, so the transport is chosen in one place: a plain socket, TLS, or an HTTP/2 stream.
//
// Readiness is edge-triggered: `isReadable` and `isWritable` hold what the kernel last reported. A short transfer
// clears the flag, and the next event sets it again. After the peer closes, `isReadable` stays set until EOF has been
// read.
// Unsafe code is allowed in this file (see TidyTests).

/// A connected socket. This is a plain value, so the holder of the last copy must close it.
public struct Channel: BitwiseCopyable {
    /// The transport that carries the bytes.
    private enum Carrier: UInt8 {
        case socket, tls, stream
    }

    private var carrier = Carrier.socket
    /// For an HTTP/2 stream, this is the TLS session of its parent connection.
    private var tls: TLSSession?
    private(set) var stream: HTTP2Stream?
    /// For an HTTP/2 stream, this is the socket of its parent connection, which other streams share.
    public let descriptor: Int32
    public var isReadable: Bool
    public var isWritable: Bool
    /// The peer has ended its stream, or the connection broke; that may not have been read yet.
    public var peerClosed = false

    /// - Parameter isReady: assume that the socket is readable and writable until a transfer shows otherwise.
    public init(_ descriptor: Int32, isReady: Bool = false) {
        self.descriptor = descriptor
        isReadable = isReady
        isWritable = isReady
    }

    /// Creates the channel of an HTTP/2 stream on `connection`. It starts out ready, and `close` ends only the stream.
    init(_ stream: HTTP2Stream, on connection: Channel) {
        descriptor = connection.descriptor
        tls = connection.tls
        self.stream = stream
        carrier = .stream
        isReadable = true
        isWritable = true
    }

    /// A placeholder for no connection.
    public static var none: Channel { Channel(-1) }

    public var isThere: Bool { descriptor >= 0 }

    /// Updates the readiness flags from a reactor event.
    @inline(__always) public mutating func update(_ readiness: Readiness) {
        if !readiness.isDisjoint(with: [.peerClosed, .hungUp, .failed]) { peerClosed = true }
        if readiness.contains(.readable) || peerClosed { isReadable = true }
        if readiness.contains(.writable) { isWritable = true }
    }

    // MARK: TLS

    /// The channel is a plain socket, so the kernel can splice its bytes.
    public var isClear: Bool { carrier == .socket }

    /// The connection's TLS session; nil for cleartext.
    public var session: TLSSession? { tls }

    /// From now on bytes go through this session, which is freed with the channel. Its handshake comes first.
    public mutating func secure(by session: TLSSession) { (tls, carrier) = (session, .tls) }

    /// Continues the TLS handshake. When it completes, application data may already be readable.
    public mutating func shakeHands() -> TLSHandshake {
        var outcome = tls?.handshake() ?? .complete
        // The end may be behind the bytes that were just read.
        if outcome == .pending, peerClosed { outcome = tls?.handshake() ?? .complete }
        isReadable = outcome != .pending
        return outcome
    }

    /// Frees the TLS session after a failed handshake, leaving the plain socket.
    mutating func forgetTLS() {
        tls?.free()
        (tls, carrier) = (nil, .socket)
    }

    // MARK: bytes

    /// Receives into `memory`, which isn't empty.
    @inline(__always) public mutating func receive(into memory: UnsafeMutableRawBufferPointer) -> Transfer {
        if carrier != .socket { return receiveCarried(into: memory) }
        let transfer = System.read(descriptor, into: memory)
        switch transfer {
        // A short read means that the socket is drained, unless an EOF is still to be read.
        case .moved(let count): if count < memory.count && !peerClosed { isReadable = false }
        case .wouldBlock: isReadable = false
        case .ended, .failed: break
        }
        return transfer
    }

    private mutating func receiveCarried(into memory: UnsafeMutableRawBufferPointer) -> Transfer {
        if let stream {
            let transfer = stream.receive(into: memory)
            isReadable = stream.hasMore
            return transfer
        }
        guard let tls else { return .ended }
        var transfer = tls.receive(into: memory)
        // Records without data, such as session tickets, may have hidden the end. No further event would report it.
        if transfer == .wouldBlock, peerClosed { transfer = tls.receive(into: memory) }
        switch transfer {
        case .moved: if !tls.hasMore && !peerClosed { isReadable = false }
        case .wouldBlock: isReadable = false
        case .ended, .failed: break
        }
        return transfer
    }

    /// - Parameter more: another send or the end of the connection follows at once.
    @inline(__always) public mutating func send(_ bytes: UnsafeRawBufferPointer, more: Bool = false) -> Transfer {
        if carrier != .socket { return recordSent(sendCarried(bytes, more: more), of: bytes.count) }
        return recordSent(System.write(descriptor, bytes, more: more), of: bytes.count)
    }

    private func sendCarried(_ bytes: UnsafeRawBufferPointer, more: Bool) -> Transfer {
        stream?.send(bytes) ?? tls?.send(bytes, more: more) ?? .wouldBlock
    }

    /// Sends the pending output of the HTTP/2 session that runs on this connection.
    mutating func flush(_ session: HTTP2Session) -> Transfer {
        let transfer = send(session.output)
        if case .moved(let count) = transfer { session.sent(count) }
        return transfer
    }

    /// Splices available bytes into a pipe. A short transfer does not mean that the socket is drained.
    /// - Precondition: `isClear`.
    @inline(__always) mutating func receive(intoPipe end: Int32, atMost count: Int) -> Transfer {
        let transfer = System.splice(descriptor, to: end, atMost: count)
        if transfer == .wouldBlock { isReadable = false }
        return transfer
    }

    /// Sends what is in a pipe.
    /// - Precondition: `isClear`.
    @inline(__always) mutating func send(fromPipe end: Int32, count: Int, more: Bool) -> Transfer {
        recordSent(System.splice(end, to: descriptor, atMost: count, more: more), of: count)
    }

    @inline(__always) private mutating func recordSent(_ transfer: Transfer, of count: Int) -> Transfer {
        switch transfer {
        case .moved(let moved): if moved < count { isWritable = false }
        case .wouldBlock, .ended: isWritable = false
        case .failed: break
        }
        return transfer
    }

    /// Whether the channel is open with nothing to read. Over TLS this may consume a byte, so use it only if the
    /// connection is closed when the result is false.
    public var isQuiet: Bool { tls?.isQuiet ?? System.isQuiet(descriptor) }

    /// The HTTP/2 peer has reported that it did not process this stream, so the request can be retried.
    var isUntouched: Bool { stream?.isUntouched ?? false }

    // MARK: socket state

    /// Why connecting failed (errno), 0 when it succeeded.
    public var pendingError: Int32 { System.pendingError(descriptor) }

    /// The socket's local address; nil if it is not bound.
    var localAddress: SocketAddress? { System.localAddress(descriptor) }

    /// The address of the other end; nil if it is not connected.
    var peerAddress: SocketAddress? { System.peerAddress(descriptor) }

    /// Bytes that were sent and that the peer hasn't acknowledged.
    var unsentBytes: Int32 { System.unsentBytes(descriptor) }

    /// Whether the peer has acknowledged the data sent to it.
    var acknowledgement: System.Acknowledgement {
        System.acknowledgement(descriptor, unansweredMs: ProxyLimits.unansweredMs)
    }

    /// Disables delayed ACKs until the socket next sends.
    func acknowledgeAtOnce() { System.acknowledgeAtOnce(descriptor) }

    /// Enables TCP keepalive.
    func probeWhenIdle() { System.probeWhenIdle(descriptor) }

    // MARK: ends

    /// Announces a graceful close. A TLS peer gets close_notify, without which its library may treat the data as
    /// truncated and will not resume the session.
    @inline(__always) public func announceEnd() {
        if carrier != .socket, !peerClosed { announceCarriedEnd() }
    }

    private func announceCarriedEnd() {
        if let stream { stream.endSending() } else { tls?.endWriting() }
    }

    /// Half-closes the channel: sends EOF, but can still receive.
    public func endSending() {
        if let stream { return stream.endSending() }
        tls?.endWriting()
        _ = tls?.flush()
        System.shutdownWrite(descriptor)
    }

    /// Makes the next close send a reset, so that the peer cannot mistake it for a normal EOF. Closing an incomplete
    /// HTTP/2 stream always resets it.
    public func resetOnClose() { if carrier != .stream { System.resetOnClose(descriptor) } }

    public func close() {
        if let stream { return stream.close() }
        tls?.free()
        System.close(descriptor)
    }
}
