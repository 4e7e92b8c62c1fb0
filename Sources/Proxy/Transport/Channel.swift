// Channel: the bytes of one connection, and what is known of its readiness. Workers, checks, the status port and the commands
// move bytes through it alone, so that what carries them is decided in one place: the socket itself, TLS over it, or a stream of HTTP/2
// among others.
//
// Edge-triggered readiness: `isReadable` and `isWritable` say what the kernel last told. A transfer that moved less than was
// asked for clears them, and the next event sets them again. A peer's end keeps `isReadable` until it has been read.
// Unsafe code is allowed in this file (see TidyTests).

/// A connected socket. A plain value: whoever has the last copy closes it.
public struct Channel: BitwiseCopyable {
    /// What bytes pass through.
    private enum Carrier: UInt8 {
        case socket, tls, stream
    }

    private var carrier = Carrier.socket
    /// Also of a stream's connection.
    private var tls: TLSSession?
    private var stream: HTTP2Stream?
    /// A stream's is that of its connection, which others use, too.
    public let descriptor: Int32
    public var isReadable: Bool
    public var isWritable: Bool
    /// The peer has ended its stream, or the connection broke; that may not have been read yet.
    public var peerClosed = false

    /// - Parameter isReady: taken for readable and writable until it turns out otherwise.
    public init(_ descriptor: Int32, isReady: Bool = false) {
        self.descriptor = descriptor
        isReadable = isReady
        isWritable = isReady
    }

    /// A stream of HTTP/2 on this connection. It is ready, and ends with `close`.
    init(_ stream: HTTP2Stream, on connection: Channel) {
        descriptor = connection.descriptor
        tls = connection.tls
        self.stream = stream
        carrier = .stream
        isReadable = true
        isWritable = true
    }

    /// Stands where there is no connection.
    public static var none: Channel { Channel(-1) }

    public var isThere: Bool { descriptor >= 0 }

    /// Takes in what the reactor told.
    @inline(__always) public mutating func note(_ readiness: Readiness) {
        if !readiness.isDisjoint(with: [.peerClosed, .hungUp, .failed]) { peerClosed = true }
        if readiness.contains(.readable) || peerClosed { isReadable = true }
        if readiness.contains(.writable) { isWritable = true }
    }

    // MARK: TLS

    /// Bytes go as they are, so that the kernel can move them without a copy.
    public var isClear: Bool { carrier == .socket }

    /// What is known of the connection as a TLS one; nil: bytes go as they are.
    public var session: TLSSession? { tls }

    /// From now on bytes go through this session, which is freed with the channel. Its handshake comes first.
    public mutating func secure(by session: TLSSession) { (tls, carrier) = (session, .tls) }

    /// Goes on with the handshake. Afterwards there may be bytes already.
    public mutating func shakeHands() -> TLSHandshake {
        let outcome = tls?.handshake() ?? .complete
        isReadable = outcome != .pending
        return outcome
    }

    /// Leaves the bare socket of a handshake that failed.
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
        // Less than asked for: there was no more. A known end is still to be read.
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
        let transfer = tls.receive(into: memory)
        switch transfer {
        case .moved: if !tls.hasMore && !peerClosed { isReadable = false }
        case .wouldBlock: isReadable = false
        case .ended, .failed: break
        }
        return transfer
    }

    /// - Parameter more: another send or the end of the connection follows at once.
    @inline(__always) public mutating func send(_ bytes: UnsafeRawBufferPointer, more: Bool = false) -> Transfer {
        if carrier != .socket { return noteSent(sendCarried(bytes, more: more), of: bytes.count) }
        return noteSent(System.write(descriptor, bytes, more: more), of: bytes.count)
    }

    private func sendCarried(_ bytes: UnsafeRawBufferPointer, more: Bool) -> Transfer {
        stream?.send(bytes) ?? tls?.send(bytes, more: more) ?? .wouldBlock
    }

    /// Sends what a session has for its peer: this is its connection.
    mutating func flush(_ session: HTTP2Session) -> Transfer {
        let transfer = send(session.output)
        if case .moved(let count) = transfer { session.sent(count) }
        return transfer
    }

    /// Moves what can be read into a pipe without copying it. A short piece says nothing of what is left.
    /// - Precondition: `isClear`.
    @inline(__always) mutating func receive(intoPipe end: Int32, atMost count: Int) -> Transfer {
        let transfer = System.splice(descriptor, to: end, atMost: count)
        if transfer == .wouldBlock { isReadable = false }
        return transfer
    }

    /// Sends what is in a pipe.
    /// - Precondition: `isClear`.
    @inline(__always) mutating func send(fromPipe end: Int32, count: Int, more: Bool) -> Transfer {
        noteSent(System.splice(end, to: descriptor, atMost: count, more: more), of: count)
    }

    @inline(__always) private mutating func noteSent(_ transfer: Transfer, of count: Int) -> Transfer {
        switch transfer {
        case .moved(let moved): if moved < count { isWritable = false }
        case .wouldBlock, .ended: isWritable = false
        case .failed: break
        }
        return transfer
    }

    /// Whether it is open with nothing to read. Over TLS it may take a byte: only for connections that end when there is one.
    public var isQuiet: Bool { tls?.isQuiet ?? System.isQuiet(descriptor) }

    /// The peer said that it looked at nothing of what it was sent.
    var isUntouched: Bool { stream?.isUntouched ?? false }

    // MARK: what the kernel knows

    /// Why connecting failed (errno), 0 when it succeeded.
    public var pendingError: Int32 { System.pendingError(descriptor) }

    /// The address it is bound to here; nil when it isn't.
    var localAddress: SocketAddress? { System.localAddress(descriptor) }

    /// The address of the other end; nil if it is not connected.
    var peerAddress: SocketAddress? { System.peerAddress(descriptor) }

    /// Bytes that were sent and that the peer hasn't acknowledged.
    var unsentBytes: Int32 { System.unsentBytes(descriptor) }

    /// What the peer owes.
    var acknowledgement: System.Acknowledgement { System.acknowledgement(descriptor) }

    /// Has the kernel acknowledge what comes without delay, until something is sent.
    func acknowledgeAtOnce() { System.acknowledgeAtOnce(descriptor) }

    /// Has the kernel ask a silent peer whether it is still there.
    func probeWhenIdle() { System.probeWhenIdle(descriptor) }

    // MARK: ends

    /// Before a close that cuts nothing off: a peer over TLS is told so (close_notify), since without that word its library may take
    /// what it got for a part, and won't resume the session.
    @inline(__always) public func announceEnd() {
        if carrier != .socket, !peerClosed { announceCarriedEnd() }
    }

    private func announceCarriedEnd() {
        if let stream { stream.endSending() } else { tls?.endWriting() }
    }

    /// Tells the peer that nothing more comes; its own bytes can still be read.
    public func endSending() {
        if let stream { return stream.endSending() }
        tls?.endWriting()
        _ = tls?.flush()
        System.shutdownWrite(descriptor)
    }

    /// Makes the coming close a reset, so that the peer can't take it for a regular end. That of a stream always is one unless it is
    /// complete.
    public func resetOnClose() { if carrier != .stream { System.resetOnClose(descriptor) } }

    public func close() {
        if let stream { return stream.close() }
        tls?.free()
        System.close(descriptor)
    }
}
