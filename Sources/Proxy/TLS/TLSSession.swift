// TLSSession: one TLS connection over a non-blocking socket, used like the socket itself. The results of `receive` and
// `send` are those of `System.read` and `System.write`, and mean the same to a caller that waits on the reactor.
//
//     opening ─▶ handshake() … .complete ─▶ receive, send ─▶ endWriting() ─▶ free()
//                          └── .failed ───────────────────────────────────▶ free()
//
// A session is a pointer to a small block, without reference counting. Its opener frees it and closes the socket. It
// belongs to one thread at a time. OpenSSL never touches the socket: it reads and writes through `TLSTransport`, so that a call
// makes one recv and one send.
// Unsafe code is allowed in this file (see TidyTests).

import COpenSSL

/// The result of a handshake step.
public enum TLSHandshake: Equatable, Sendable {
    /// Call `receive` next, because data may have arrived with the last handshake message.
    case complete
    /// Wait for the reactor.
    case pending
    /// An alert was sent if possible. Keep reading for a while before closing the socket, or the peer may miss it.
    case failed(TLSFailure)
}

public struct TLSSession: BitwiseCopyable {
    struct State {
        /// OpenSSL's connection object.
        let ssl: OpaquePointer
        let descriptor: Int32
        /// The TLSServer or TLSClient that opened the session, which retains it.
        let server: Unmanaged<TLSServer>?
        let client: Unmanaged<TLSClient>?
        /// Server side: an index into `CertificateNames.choices`. Client side: the key in the session cache.
        var choice: Int
        /// The peer is a CA that validates a challenge. It gets the certificate from `TLSChallenges` and nothing else.
        var isChallenge = false

        /// The session has left the thread of its `client`, whose cache it must not touch.
        var hasChangedThread = false

        var isEstablished = false
        /// The socket is known to be drained for the rest of the current call.
        var isDrained = false
        /// The socket has returned end of file.
        var isEnded = false
        /// Another `receive` would return something without waiting for the reactor.
        var hasMore = false
        /// All input of `send` is encrypted, but its last byte has not yet been reported as sent.
        var holdsLastByte = false
        /// The last write to the socket was short.
        var isSlow = false
        /// The first failure, after which all operations fail.
        var failure: TLSFailure?
        /// The errno of a failed write. Data that the peer sent earlier, such as an early response, can still be read.
        var writeError: Int32 = 0
        /// Ciphertext bytes received.
        var received = 0
        /// The first byte received began a handshake record.
        var isHandshake = false
        /// The announced length of the first handshake message.
        var announced = AnnouncedLength()
        /// See `TLSLimits.stepsMax`.
        var steps = 0
        var unsent = UnsentBytes()
        /// Ciphertext that was read from the socket ahead of time. It is consumed before the socket is read again.
        var early = UnsentBytes()
    }

    // WHY: OpenSSL's callbacks change the state while a method here is under way. So no method may be a mutating one of
    // `State`, or hold on to a part of it during a call into OpenSSL.
    let state: UnsafeMutablePointer<State>

    var ssl: OpaquePointer { state.pointee.ssl }

    /// Returns nil if out of memory.
    init?(
        _ template: OpaquePointer, _ descriptor: Int32, server: TLSServer? = nil, client: TLSClient? = nil,
        choice: Int = 0
    ) {
        guard let ssl = SSL_new(template) else { return nil }
        state = .allocate(capacity: 1)
        state.initialize(
            to: State(
                ssl: ssl, descriptor: descriptor, server: server.map(Unmanaged.passRetained),
                client: client.map(Unmanaged.passRetained), choice: choice))
        guard TLSTransport.attach(state) else {
            free()
            return nil
        }
    }

    /// Frees the session and discards unsent data. The socket stays open.
    public func free() {
        // OpenSSL won't resume the session of a connection that ended without a shutdown. But crashes and abrupt closes
        // are normal, and only a failure of TLS itself forbids resumption (RFC 5246, 7.2.1).
        if state.pointee.failure?.isOfTLS != true {
            SSL_set_shutdown(ssl, Int32(SSL_SENT_SHUTDOWN | SSL_RECEIVED_SHUTDOWN))
        }
        SSL_free(ssl)
        state.pointee.unsent.free()
        state.pointee.early.free()
        state.pointee.server?.release()
        state.pointee.client?.release()
        state.deallocate()
    }

    /// Must precede the first use of an established session by another thread.
    func changeThread() { state.pointee.hasChangedThread = true }

    // MARK: state

    /// Why the connection failed; nil while it hasn't.
    public var failure: TLSFailure? {
        if let failure = state.pointee.failure { return failure }
        return state.pointee.writeError == 0 ? nil : .broken(state.pointee.writeError)
    }

    /// Whether another `receive` may return data at once, regardless of the reactor. Treat the connection as drained
    /// only when this is false; a short read doesn't prove it.
    public var hasMore: Bool { state.pointee.hasMore }

    /// Ciphertext is waiting for room in the socket. Call `flush` when it is writable, and close only afterwards.
    public var hasUnsent: Bool { !state.pointee.unsent.isEmpty }

    /// Whether the peer has sent no application data. TLS messages, such as a ticket, may arrive at any time.
    var isQuiet: Bool {
        withUnsafeTemporaryAllocation(byteCount: 1, alignment: 1) { receive(into: $0) == .wouldBlock }
    }

    /// Whether any bytes from the peer have been processed.
    var hasBegun: Bool { state.pointee.received > 0 }

    // MARK: moving bytes

    /// Supplies the peer's first bytes if the caller has already read them. Call it before the handshake. Returns false
    /// if they don't fit.
    func begin(with bytes: Span<UInt8>) -> Bool { bytes.withUnsafeBytes { state.pointee.early.append($0) } }

    /// Advances the handshake as far as possible. A full handshake takes up to a millisecond of CPU time.
    public func handshake() -> TLSHandshake {
        _ = flush()
        if let failure { return .failed(failure) }
        state.pointee.isDrained = false
        let result = SSL_do_handshake(ssl)
        guard result == 1 else {
            let hasFailed = recordFailure(result)
            // Send our handshake messages, or the alert that reports the failure.
            sendSealed()
            if let failure { return .failed(failure) }
            return hasFailed ? .failed(.closed) : .pending
        }
        state.pointee.isEstablished = true
        state.pointee.hasMore = true
        state.pointee.client?.takeUnretainedValue().keepRenewed(self)
        // The handshake is complete except for the session ticket. If the request has already arrived, send the
        // ticket with the first response. Otherwise send it now: its packet carries the TCP ACK that a client using
        // Nagle's algorithm waits for before it sends its request.
        sendSealed(more: SSL_has_pending(ssl) == 1 || !state.pointee.early.isEmpty)
        return .complete
    }

    /// Reads as much available data as fits.
    /// - Returns: `ended` only after the peer's close_notify. A truncated stream fails with ECONNRESET (see `failure`),
    ///   because anyone on the path can truncate it.
    public func receive(into buffer: UnsafeMutableRawBufferPointer) -> Transfer {
        if let failure = state.pointee.failure { return .failed(failure.errno) }
        guard let start = buffer.baseAddress, !buffer.isEmpty else { return .wouldBlock }
        state.pointee.isDrained = false
        state.pointee.hasMore = true
        var (count, records, isEnded) = (0, 0, false)
        while count < buffer.count, records < TLSLimits.recordsPerReceiveMax {
            let result = SSL_read(ssl, start + count, Int32(clamping: buffer.count - count))
            if result > 0 {
                count += Int(result)
                records += 1
                // Stop if the socket is drained and OpenSSL has nothing buffered.
                guard state.pointee.isDrained, SSL_has_pending(ssl) == 0 else { continue }
                state.pointee.hasMore = state.pointee.isEnded
                break
            }
            isEnded = state.pointee.failure == nil && SSL_get_error(ssl, result) == SSL_ERROR_ZERO_RETURN
            // If data was read, the next call reports the end or the failure.
            state.pointee.hasMore = (isEnded || recordFailure(result)) && count > 0
            break
        }
        // Send replies to key updates, and alerts.
        sendSealed()
        if count > 0 { return .moved(count) }
        if isEnded { return .ended }
        return state.pointee.failure.map { Transfer.failed($0.errno) } ?? .wouldBlock
    }

    /// Sends bytes. Those reported as moved have reached the kernel. The caller must offer the rest again before any
    /// other data.
    /// - Parameter more: another send or the end of the connection follows at once.
    public func send(_ bytes: UnsafeRawBufferPointer, more: Bool = false) -> Transfer {
        switch flush() {
        case .moved, .ended: break
        case let stop: return stop
        }
        guard let start = bytes.baseAddress, !bytes.isEmpty else { return .wouldBlock }
        var count = state.pointee.holdsLastByte ? 1 : 0
        state.pointee.holdsLastByte = false
        while count < bytes.count {
            let share = state.pointee.isSlow ? TLSLimits.recordBytesMax : TLSLimits.sendBytesMax
            let piece = UnsafeRawBufferPointer(start: start + count, count: min(share, bytes.count - count))
            let result = SSL_write(ssl, piece.baseAddress, Int32(piece.count))
            if result <= 0 { _ = recordFailure(result) }
            count += Int(max(0, result))
            sendSealed(more: more || count < bytes.count)
            if result <= 0 || failure != nil { return .failed((failure ?? .closed).errno) }
            state.pointee.isSlow = hasUnsent
            if hasUnsent {
                // The socket didn't accept all the ciphertext, and encryption can't be undone. Reporting one byte less
                // tells the caller to wait.
                state.pointee.holdsLastByte = true
                count -= 1
                break
            }
        }
        return count > 0 ? .moved(count) : .wouldBlock
    }

    /// Sends pending ciphertext. Returns `moved` when none is left.
    public func flush() -> Transfer {
        if let failure { return .failed(failure.errno) }
        while hasUnsent {
            switch System.write(state.pointee.descriptor, state.pointee.unsent.bytes) {
            case .moved(let count): state.pointee.unsent.drop(count)
            case .wouldBlock, .ended: return .wouldBlock
            case .failed(let code):
                state.pointee.writeError = code
                return .failed(code)
            }
        }
        return .moved(0)
    }

    /// Sends close_notify; the peer's data can still be read. The caller must shut the socket down as soon as
    /// `hasUnsent` is false.
    public func endWriting() {
        guard state.pointee.isEstablished, failure == nil else { return }
        if SSL_shutdown(ssl) < 0 { ERR_clear_error() }
        sendSealed(more: true)
    }

    /// Writes the ciphertext just produced to the socket in one send, and keeps the unsent rest. Must follow every call
    /// that may produce ciphertext, because the output buffer is shared by the thread.
    private func sendSealed(more: Bool = false) {
        guard let output = copenssl_thread_output(), output.pointee.count > 0 else { return }
        defer { output.pointee.count = 0 }
        var rest = UnsafeRawBufferPointer(start: output.pointee.bytes, count: Int(output.pointee.count))
        if state.pointee.writeError != 0 { return }
        if !hasUnsent {
            switch System.write(state.pointee.descriptor, rest, more: more) {
            case .moved(let count): rest = UnsafeRawBufferPointer(rebasing: rest.dropFirst(count))
            case .wouldBlock, .ended: break
            case .failed(let code):
                state.pointee.writeError = code
                return
            }
        }
        if !rest.isEmpty, !state.pointee.unsent.append(rest) {
            state.pointee.failure = state.pointee.failure ?? .excessive
        }
    }

    /// Returns true and records the failure if OpenSSL's result is one; false if OpenSSL is only waiting for I/O.
    private func recordFailure(_ result: Int32) -> Bool {
        if state.pointee.failure == nil {
            let kind = Int(SSL_get_error(ssl, result))
            if kind == SSL_ERROR_WANT_READ || kind == SSL_ERROR_WANT_WRITE { return false }
            var found = TLSFailure(error: ERR_peek_error(), verified: SSL_get_verify_result(ssl))
            if state.pointee.isEnded { found = state.pointee.isEstablished ? .truncated : .closed }
            state.pointee.failure = found
        }
        // The next call must not find this one's errors.
        ERR_clear_error()
        return true
    }
}
