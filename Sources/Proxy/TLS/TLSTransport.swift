// TLSTransport: the BIO between OpenSSL and a session's socket. A read fetches all that the socket has. A write only
// collects records in the thread's buffer, and the session sends them together.
// Unsafe code is allowed in this file (see TidyTests).

import COpenSSL
import Glibc

enum TLSTransport {
    // WHY: nonisolated(unsafe): made once, and never changed.
    nonisolated(unsafe) private static let method: OpaquePointer? = {
        let method = BIO_meth_new(BIO_get_new_index() | Int32(BIO_TYPE_SOURCE_SINK), "triad")
        BIO_meth_set_read(method) { bio, bytes, length in
            guard let bio, let bytes, let state = TLSTransport.state(of: bio) else { return -1 }
            return TLSTransport.read(bio, UnsafeMutableRawBufferPointer(start: bytes, count: Int(length)), state)
        }
        BIO_meth_set_write(method) { bio, bytes, length in
            guard let bytes, length > 0, let output = copenssl_thread_output(),
                length <= output.pointee.capacity - output.pointee.count
            else { return -1 }
            memcpy(output.pointee.bytes + Int(output.pointee.count), bytes, Int(length))
            output.pointee.count += length
            return length
        }
        BIO_meth_set_ctrl(method) { _, command, _, _ in command == BIO_CTRL_FLUSH ? 1 : 0 }
        return method
    }()

    /// Connects a new session's OpenSSL object to its socket. Returns false if out of memory.
    static func attach(_ state: UnsafeMutablePointer<TLSSession.State>) -> Bool {
        guard let bio = BIO_new(method) else { return false }
        BIO_set_data(bio, state)
        BIO_set_init(bio, 1)
        SSL_set_bio(state.pointee.ssl, bio, bio)
        return true
    }

    /// The session behind an OpenSSL object, for its callbacks.
    static func state(ofConnection ssl: OpaquePointer?) -> UnsafeMutablePointer<TLSSession.State>? {
        SSL_get_rbio(ssl).flatMap(state(of:))
    }

    private static func state(of bio: OpaquePointer) -> UnsafeMutablePointer<TLSSession.State>? {
        BIO_get_data(bio)?.assumingMemoryBound(to: TLSSession.State.self)
    }

    private static func read(
        _ bio: OpaquePointer, _ buffer: UnsafeMutableRawBufferPointer, _ state: UnsafeMutablePointer<TLSSession.State>
    ) -> Int32 {
        let waits = Int32(BIO_FLAGS_READ | BIO_FLAGS_SHOULD_RETRY)
        BIO_clear_flags(bio, waits)
        if state.pointee.failure != nil { return -1 }
        if state.pointee.isEnded { return 0 }
        if state.pointee.isDrained, state.pointee.early.isEmpty {
            BIO_set_flags(bio, waits)
            return -1
        }
        switch receive(into: buffer, state) {
        case .moved(let count):
            let isExcessive = !state.pointee.isEstablished && isOversized(buffer.prefix(count), state)
            state.pointee.received += count
            if isExcessive { state.pointee.failure = .excessive }
            return isExcessive ? -1 : Int32(count)
        case .wouldBlock:
            state.pointee.isDrained = true
            BIO_set_flags(bio, waits)
            return -1
        case .ended:
            state.pointee.isEnded = true
            return 0
        case .failed(let code):
            state.pointee.failure = .broken(code)
            return -1
        }
    }

    private static func receive(
        into buffer: UnsafeMutableRawBufferPointer, _ state: UnsafeMutablePointer<TLSSession.State>
    ) -> Transfer {
        if !state.pointee.early.isEmpty {
            let bytes = UnsafeRawBufferPointer(rebasing: state.pointee.early.bytes.prefix(buffer.count))
            buffer.copyMemory(from: bytes)
            let count = bytes.count
            state.pointee.early.drop(count)
            return .moved(count)
        }
        let transfer = System.read(state.pointee.descriptor, into: buffer)
        if case .moved(let count) = transfer { state.pointee.isDrained = count < buffer.count }
        return transfer
    }

    /// Whether these handshake bytes exceed a size limit. A ClientHello is checked early, by its announced length,
    /// because OpenSSL allocates that much.
    private static func isOversized(
        _ bytes: Slice<UnsafeMutableRawBufferPointer>, _ state: UnsafeMutablePointer<TLSSession.State>
    ) -> Bool {
        let received = state.pointee.received
        if received == 0 { state.pointee.isHandshake = bytes.first == 22 }
        let piece = UnsafeRawBufferPointer(UnsafeMutableRawBufferPointer(rebasing: bytes))
        state.pointee.announced.read(piece.bindMemory(to: UInt8.self).span)
        return state.pointee.isHandshake && state.pointee.announced.value > TLSLimits.helloBytesMax
            || received + bytes.count > TLSLimits.handshakeBytesMax
    }

    /// Counts protocol steps that carry no data (SSL_CTX_set_info_callback(3)), and stops a peer that causes too many.
    static func count(_ ssl: OpaquePointer?, _ stage: Int32) {
        guard let state = TLSTransport.state(ofConnection: ssl), state.pointee.isEstablished,
            Int(stage) & (SSL_CB_LOOP | SSL_CB_ALERT) != 0
        else { return }
        state.pointee.steps += 1
        guard state.pointee.steps > TLSLimits.stepsMax + state.pointee.received >> 20 else { return }
        state.pointee.failure = .excessive
        // SSL_read processes all buffered input before it returns, possibly hundreds of key updates, unless the
        // connection is marked as shut down.
        SSL_set_shutdown(ssl, Int32(SSL_RECEIVED_SHUTDOWN))
    }
}

/// A heap buffer for bytes that wait for the socket or for OpenSSL. Few connections need one.
struct UnsentBytes {
    private var memory: UnsafeMutableRawPointer?
    private var start = 0
    private var end = 0

    var isEmpty: Bool { start == end }
    var bytes: UnsafeRawBufferPointer { UnsafeRawBufferPointer(start: memory.map { $0 + start }, count: end - start) }

    /// Returns false if the buffer would exceed `TLSLimits.unsentBytesMax`.
    mutating func append(_ added: UnsafeRawBufferPointer) -> Bool {
        let count = end - start + added.count
        guard count <= TLSLimits.unsentBytesMax else { return false }
        let joined = UnsafeMutableRawBufferPointer.allocate(byteCount: count, alignment: 1)
        joined.copyMemory(from: bytes)
        UnsafeMutableRawBufferPointer(rebasing: joined[(end - start)...]).copyMemory(from: added)
        free()
        (memory, end) = (joined.baseAddress, count)
        return true
    }

    /// Discards the first `count` bytes.
    mutating func drop(_ count: Int) {
        start += count
        if isEmpty { free() }
    }

    mutating func free() {
        memory?.deallocate()
        self = UnsentBytes()
    }
}
