// TLSSession+Records: Triad's own record layer, which encrypts and decrypts after OpenSSL's handshake, as kTLS does in
// the kernel. OpenSSL's 11 KB connection object is then freed. Server side only, and only for TLS 1.3 with AES-128;
// other connections stay with OpenSSL.
// Unsafe code is allowed in this file (see TidyTests).

import COpenSSL
import Glibc

/// The session state that replaces OpenSSL's connection object.
struct TLSRecords {
    /// The traffic secrets that OpenSSL reports during the handshake (SSL_CTX_set_keylog_callback(3)).
    var clientSecret: TrafficKeys.Secret?
    var serverSecret: TrafficKeys.Secret?
    /// The number of records (tickets) that OpenSSL encrypted with the first traffic keys.
    var sealed = 0
    /// The keys of both directions; nil while OpenSSL handles the connection.
    var keys: (opening: TrafficKeys, sealing: TrafficKeys)?

    var isResumed = false
    var isHTTP2 = false
    /// A heap copy of the server name; nil if the client sent none.
    var serverName: UnsafeMutablePointer<CChar>?
    /// The peer has sent close_notify.
    var isClosed = false
    var peer = PeerRecords()
}

extension TLSSession {
    /// The largest record. Padding counts as content (RFC 8446, 5.4), and AES-GCM adds only its tag.
    private static let recordBytesMax = TLSLimits.recordBytesMax &+ TrafficKeys.overhead

    var hasOwnRecords: Bool { state.pointee.records?.pointee.keys != nil }

    // MARK: taking over

    /// Parses a line of OpenSSL's key log: `CLIENT_TRAFFIC_SECRET_0 RANDOM SECRET`.
    func note(secret line: UnsafePointer<CChar>) {
        let names = ["CLIENT_TRAFFIC_SECRET_0 ", "SERVER_TRAFFIC_SECRET_0 "] as [StaticString]
        let isNamed = names.map { memcmp(line, $0.utf8Start, min(strlen(line), $0.utf8CodeUnitCount)) == 0 }
        // The client random and a SHA-256 secret are both 32 bytes, or 64 hexadecimal digits.
        let length = names[0].utf8CodeUnitCount + 64 + 1 + 64
        guard let records = state.pointee.records, isNamed.contains(true), strlen(line) == length else { return }
        var secret = TrafficKeys.Secret(repeating: 0)
        let digits = UnsafeBufferPointer(start: line.advanced(by: length - 64), count: 64)
        for (place, digit) in digits.enumerated() {
            let value = Bytes.hexValue(UInt8(truncatingIfNeeded: digit)) ?? 0
            secret[place / 2] = secret[place / 2] << 4 | UInt8(truncatingIfNeeded: value)
        }
        if isNamed[0] { records.pointee.clientSecret = secret } else { records.pointee.serverSecret = secret }
    }

    /// Counts the records that OpenSSL has just encrypted after the handshake.
    func countTickets() {
        guard let records = state.pointee.records, let output = copenssl_thread_output() else { return }
        var rest = UnsafeRawBufferPointer(
            start: output.pointee.bytes, count: Int(truncatingIfNeeded: output.pointee.count))
        while let length = RecordFraming.length(rest.bindMemory(to: UInt8.self).span), length <= rest.count {
            records.pointee.sealed += 1
            rest = UnsafeRawBufferPointer(rebasing: rest.dropFirst(length))
        }
    }

    /// Takes over the record layer from OpenSSL, if that is configured and the connection qualifies. Read
    /// `applicationProtocol` and `peer` first: they are freed with OpenSSL's object.
    func takeRecords() {
        guard let records = state.pointee.records, records.pointee.keys == nil else { return }
        guard state.pointee.isEstablished, failure == nil, cipherNumber == 0x1301,
            // OpenSSL keeps the connections that negotiated smaller records (RFC 6066, 4).
            !(1...4).contains(SSL_SESSION_get_max_fragment_length(SSL_get_session(ssl))),
            let client = records.pointee.clientSecret, let server = records.pointee.serverSecret
        else { return forgetRecords() }
        records.pointee.isResumed = isResumed
        records.pointee.isHTTP2 = isHTTP2
        let nameKind = Int32(truncatingIfNeeded: TLSEXT_NAMETYPE_host_name)
        records.pointee.serverName = SSL_get_servername(ssl, nameKind).flatMap { strdup($0) }
        records.pointee.keys = (TrafficKeys(client), TrafficKeys(server, records: records.pointee.sealed))
        records.pointee.clientSecret = nil
        records.pointee.serverSecret = nil
        freeOpenSSL()
    }

    func forgetRecords() {
        guard let records = state.pointee.records else { return }
        Glibc.free(records.pointee.serverName)
        records.deallocate()
        state.pointee.records = nil
    }

    // MARK: encrypting

    /// Encrypts data into the thread's output buffer.
    /// - Returns: the number of bytes consumed; 0 on failure.
    func seal(_ bytes: UnsafeRawBufferPointer) -> Int32 {
        var rest = bytes
        while !rest.isEmpty {
            if state.pointee.records?.pointee.keys?.sealing.needsUpdate == true { renewSealing() }
            let part = UnsafeRawBufferPointer(rebasing: rest.prefix(TLSLimits.recordBytesMax))
            guard seal(.data, part) else { return 0 }
            rest = UnsafeRawBufferPointer(rebasing: rest.dropFirst(part.count))
        }
        return Int32(clamping: bytes.count)
    }

    @discardableResult private func seal(_ kind: RecordKind, _ content: UnsafeRawBufferPointer) -> Bool {
        guard let output = copenssl_thread_output(), let records = state.pointee.records,
            Int(truncatingIfNeeded: output.pointee.capacity &- output.pointee.count)
                >= content.count &+ TrafficKeys.overhead
        else { return false }
        let place = output.pointee.bytes.advanced(by: Int(truncatingIfNeeded: output.pointee.count))
        let length = records.pointee.keys?.sealing.seal(kind.rawValue, content, into: place) ?? 0
        output.pointee.count &+= Int32(truncatingIfNeeded: length)
        if length == 0 { state.pointee.failure = .other(ERR_peek_error()) }
        return length > 0
    }

    private func renewSealing() {
        ([24, 0, 0, 1, 0] as [UInt8]).withUnsafeBytes { _ = seal(.handshake, $0) }
        state.pointee.records?.pointee.keys?.sealing.renew()
    }

    /// Writes a close_notify alert.
    func sealEnd() { [1, TLSAlert.closeNotify].withUnsafeBytes { _ = seal(.alert, $0) } }

    // MARK: decrypting

    /// Implements `receive` for a connection that no longer uses OpenSSL.
    func receiveRecords(into buffer: UnsafeMutableRawBufferPointer) -> Transfer {
        if let failure = state.pointee.failure { return .failed(failure.errno) }
        guard let records = state.pointee.records, !buffer.isEmpty else { return .wouldBlock }
        if !state.pointee.opened.isEmpty { return readBufferedPlaintext(into: buffer) }
        guard !records.pointee.isClosed else { return .ended }
        guard let input = copenssl_thread_input() else { return .failed(ENOMEM) }
        let window = UnsafeMutableRawBufferPointer(start: input, count: Int(COPENSSL_INPUT_BYTES))
        // Start with the ciphertext left over from the last call.
        var rest = 0..<state.pointee.early.bytes.count
        window.copyMemory(from: state.pointee.early.bytes)
        state.pointee.early.drop(rest.count)
        var count = 0
        var outcome = Transfer.wouldBlock
        while true {
            open(window, &rest, into: buffer, &count)
            guard count == 0, state.pointee.failure == nil, !records.pointee.isClosed else { break }
            // Move the partial record to the front, to make room for its remainder.
            window.copyMemory(from: UnsafeRawBufferPointer(rebasing: window[rest]))
            rest = 0..<rest.count
            let room = UnsafeMutableRawBufferPointer(
                rebasing: window.dropFirst(rest.count).prefix(max(buffer.count, Self.recordBytesMax)))
            outcome = System.read(state.pointee.descriptor, into: room)
            guard case .moved(let moved) = outcome else { break }
            rest = 0..<(rest.count &+ moved)
            state.pointee.received &+= moved
            state.pointee.isDrained = moved < room.count
        }
        if !rest.isEmpty, !state.pointee.early.append(UnsafeRawBufferPointer(rebasing: window[rest])) {
            state.pointee.failure = .excessive
        }
        sendSealed()
        if count > 0 {
            // A short read drained the socket, and a partial record can't be decrypted yet.
            state.pointee.hasMore =
                !state.pointee.isDrained || !state.pointee.opened.isEmpty || records.pointee.isClosed
                || state.pointee.failure != nil
                || RecordFraming.length(state.pointee.early.bytes.bindMemory(to: UInt8.self).span).map {
                    $0 <= rest.count
                } == true
            return .moved(count)
        }
        if let failure = state.pointee.failure { return .failed(failure.errno) }
        if records.pointee.isClosed { return .ended }
        switch outcome {
        case .ended: state.pointee.failure = .truncated
        case .failed(let code): state.pointee.failure = .broken(code)
        case .moved, .wouldBlock: return .wouldBlock
        }
        return .failed(state.pointee.failure?.errno ?? ECONNRESET)
    }

    private func readBufferedPlaintext(into buffer: UnsafeMutableRawBufferPointer) -> Transfer {
        let part = UnsafeRawBufferPointer(rebasing: state.pointee.opened.bytes.prefix(buffer.count))
        buffer.copyMemory(from: part)
        let count = part.count
        state.pointee.opened.drop(count)
        state.pointee.hasMore = true
        return .moved(count)
    }

    /// Decrypts complete records while `buffer` has room for their content.
    private func open(
        _ window: UnsafeMutableRawBufferPointer, _ rest: inout Range<Int>, into buffer: UnsafeMutableRawBufferPointer,
        _ count: inout Int
    ) {
        while let length = RecordFraming.length(
            UnsafeRawBufferPointer(rebasing: window[rest]).bindMemory(to: UInt8.self).span)
        {
            guard length <= Self.recordBytesMax else { return fail(TLSAlert.recordOverflow) }
            guard length <= rest.count, count == 0 || length &- TrafficKeys.overhead <= buffer.count &- count else {
                return
            }
            let record = UnsafeMutableRawBufferPointer(rebasing: window[rest].prefix(length))
            rest = rest.dropFirst(length)
            guard record[0] == RecordKind.data.rawValue else { return fail(TLSAlert.unexpectedMessage) }
            let opened = state.pointee.records?.pointee.keys?.opening.open(record.assumingMemoryBound(to: UInt8.self))
            guard let opened else { return fail(TLSAlert.badRecordMAC) }
            let room = UnsafeMutableRawBufferPointer(rebasing: buffer.dropFirst(count))
            handleRecord(opened.kind, opened.content, into: room, &count)
            guard state.pointee.failure == nil, state.pointee.records?.pointee.isClosed == false, count < buffer.count
            else {
                return
            }
        }
    }

    private func handleRecord(
        _ kind: UInt8, _ content: UnsafeRawBufferPointer, into buffer: UnsafeMutableRawBufferPointer, _ count: inout Int
    ) {
        guard let records = state.pointee.records else { return }
        switch records.pointee.peer.take(kind, content.bindMemory(to: UInt8.self).span) {
        case .data:
            if content.isEmpty { return spend(1) }
            let part = content.prefix(buffer.count)
            buffer.copyMemory(from: UnsafeRawBufferPointer(rebasing: part))
            count &+= part.count
            let more = UnsafeRawBufferPointer(rebasing: content.dropFirst(part.count))
            if !more.isEmpty, !state.pointee.opened.append(more) { state.pointee.failure = .excessive }
        case .nothing: spend(1)
        case .renewed(let isAsked):
            records.pointee.keys?.opening.renew()
            if isAsked { renewSealing() }
            spend(5)
        case .closed: records.pointee.isClosed = true
        case .refused(let alert): state.pointee.failure = .refusedByPeer(alert: Int(truncatingIfNeeded: alert))
        case .violation(let alert): fail(alert)
        }
    }

    /// Charges a record without data to the budget that also limits OpenSSL's steps (`TLSLimits.stepsMax`).
    private func spend(_ steps: Int) {
        state.pointee.steps &+= steps
        if state.pointee.steps > TLSLimits.stepsMax &+ state.pointee.received >> 20 {
            state.pointee.failure = .excessive
        }
    }

    private func fail(_ alert: UInt8) {
        [2, alert].withUnsafeBytes { _ = seal(.alert, $0) }
        state.pointee.failure = .violated(alert: Int(truncatingIfNeeded: alert))
    }
}
