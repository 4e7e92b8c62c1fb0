// HeaderEncoder: converts a complete, valid HTTP/1.1 head into an HPACK header block (RFC 7541). Pure except for its
// memory.
//
// Names in the static table are indexed, and everything else is literal. The dynamic table isn't used, as in haproxy:
// it would cost the peer memory and us a search. Connection-specific fields are dropped (RFC 9113, 8.2.2).

struct HeaderEncoder: BitwiseCopyable {
    /// A summary of an encoded head.
    struct Head: BitwiseCopyable, Equatable {
        enum Framing: BitwiseCopyable, Equatable {
            case length(UInt64)
            case chunked
            /// A response body that ends with the connection, or a request without a body.
            case open
        }

        /// Only for responses.
        var status = 0
        var framing = Framing.open
        /// The length of the HTTP/1.1 head, including the empty line.
        var count = 0
    }

    private let tables: HPACKTables
    private let store: BlockStore
    private(set) var block: ByteQueue
    /// The names to mark as never indexed, so that no intermediary stores their values (RFC 7541, 7.1.3). Each bit is
    /// an index of the static table, and bit 0 stands for all other names. Authorization, Cookie, Proxy-Authorization
    /// and Set-Cookie are always marked.
    var neverIndexed: UInt64 = 1 << 23 | 1 << 32 | 1 << 49 | 1 << 55

    init(_ tables: HPACKTables, _ store: BlockStore, _ block: ByteQueue) {
        self.tables = tables
        self.store = store
        self.block = block
    }

    /// Sets the dynamic table size to 0, whatever the peer allows (RFC 7541, 6.3). Must start a connection's first
    /// block.
    mutating func forget() { block.append(0x20, store) }

    // MARK: heads

    /// Writes a response's head; nil when `bytes` don't begin with a whole one.
    mutating func response(_ bytes: Span<UInt8>) -> Head? {
        guard bytes.count > 14 else { return nil }
        var head = Head()
        for at in 9..<12 { head.status = 10 * head.status + Int(bytes[at] &- 0x30) }
        // HTTP/2 has no status 101: a tunnel begins with 200 (RFC 8441, 5).
        writeStatus(head.status == 101 ? 200 : head.status, bytes)
        guard let start = Self.lineEnd(bytes, from: 12) else { return nil }
        return writeFields(bytes, from: start, &head) ? head : nil
    }

    /// Writes a request's head; nil when `bytes` don't begin with a whole one.
    /// - Parameter isTunnel: the request opens a WebSocket (RFC 8441, 5).
    mutating func request(_ bytes: Span<UInt8>, isSecure: Bool, isTunnel: Bool = false) -> Head? {
        var head = Head()
        guard let start = Self.lineEnd(bytes, from: 0), let methodEnd = Bytes.find(Bytes.space, bytes, 0..<start),
            let pathEnd = Bytes.find(Bytes.space, bytes, methodEnd + 1..<start)
        else { return nil }
        if isTunnel {
            // Pre-encoded `:method: CONNECT` and `:protocol: websocket`, in the format of `write`.
            block.append("\u{2}\u{7}CONNECT\0\u{9}:protocol\u{9}websocket", store)
        } else {
            write(name: 2, bytes, 0..<methodEnd)
        }
        write(name: 4, bytes, methodEnd + 1..<pathEnd)
        write(number: isSecure ? 7 : 6)
        writeAuthority(bytes, from: start)
        return writeFields(bytes, from: start, &head) ? head : nil
    }

    /// Writes Host as `:authority`, which must precede all regular fields (RFC 9113, 8.3).
    private mutating func writeAuthority(_ bytes: Span<UInt8>, from start: Int) {
        if let host = Self.value(of: "host:", bytes, from: start), !host.isEmpty { write(name: 1, bytes, host) }
    }

    /// The Sec-WebSocket-Key of a WebSocket upgrade request; nil for other requests.
    static func webSocketKey(_ bytes: Span<UInt8>) -> Range<Int>? {
        guard let start = lineEnd(bytes, from: 0), let upgrade = value(of: "upgrade:", bytes, from: start),
            Bytes.equal(bytes, upgrade, "websocket")
        else { return nil }
        return value(of: "sec-websocket-key:", bytes, from: start)
    }

    /// Finds a header's value. `name` includes the colon.
    private static func value(of name: StaticString, _ bytes: Span<UInt8>, from start: Int) -> Range<Int>? {
        var at = start
        while at < bytes.count, bytes[at] != Bytes.cr, let next = lineEnd(bytes, from: at) {
            let end = at + name.utf8CodeUnitCount
            if end <= next - 2, Bytes.equal(bytes, at..<end, name) { return Bytes.trimmed(bytes, end..<next - 2) }
            at = next
        }
        return nil
    }

    /// Encodes trailers, given as field lines without a first line or a final empty line.
    mutating func trailers(_ bytes: Span<UInt8>) {
        // Trailers are forwarded as text, after their own marks are lost.
        neverIndexed = .max
        var head = Head()
        _ = writeFields(bytes, from: 0, &head)
    }

    private mutating func writeStatus(_ status: Int, _ bytes: Span<UInt8>) {
        switch status {
        case 200: write(number: 8)
        case 204: write(number: 9)
        case 206: write(number: 10)
        case 304: write(number: 11)
        case 400: write(number: 12)
        case 404: write(number: 13)
        case 500: write(number: 14)
        default: write(name: 8, bytes, 9..<12)
        }
    }

    // MARK: fields

    /// Returns false if the head is incomplete.
    private mutating func writeFields(_ bytes: Span<UInt8>, from start: Int, _ head: inout Head) -> Bool {
        var at = start
        while at < bytes.count, bytes[at] != Bytes.cr {
            guard let colon = Bytes.find(Bytes.colon, bytes, at..<bytes.count) else { return false }
            guard let end = Bytes.find(Bytes.cr, bytes, colon + 1..<bytes.count) else { return false }
            writeField(bytes, at..<colon, Bytes.trimmed(bytes, colon + 1..<end), &head)
            at = end + 2
        }
        head.count = at + 2
        return head.count <= bytes.count
    }

    private mutating func writeField(
        _ bytes: Span<UInt8>, _ name: Range<Int>, _ value: Range<Int>, _ head: inout Head
    ) {
        let number = tables.number(ofName: bytes, name)
        switch number {
        // Host, which was written already; Transfer-Encoding; Content-Length.
        case 38: return
        case 57:
            head.framing = .chunked
            return
        case 28:
            var length: UInt64 = 0
            for at in value { length = 10 &* length &+ UInt64(bytes[at] &- 0x30) }
            head.framing = .length(length)
        case 0 where Self.isOfConnection(bytes, name): return
        default: break
        }
        write(name: number, bytes, value, newName: number == 0 ? name : nil)
    }

    private static func isOfConnection(_ bytes: Span<UInt8>, _ name: Range<Int>) -> Bool {
        switch name.count {
        case 7: Bytes.equal(bytes, name, "upgrade")
        case 10: Bytes.equal(bytes, name, "connection") || Bytes.equal(bytes, name, "keep-alive")
        case 14: Bytes.equal(bytes, name, "http2-settings")
        case 16: Bytes.equal(bytes, name, "proxy-connection")
        case 17: Bytes.equal(bytes, name, "sec-websocket-key")
        case 20: Bytes.equal(bytes, name, "sec-websocket-accept")
        default: false
        }
    }

    // MARK: writing

    private mutating func write(number: Int) { block.append(UInt8(0x80 | number), store) }

    /// Writes a literal field with an indexed name, or with `newName`.
    private mutating func write(
        name: Int, _ bytes: Span<UInt8>, _ value: Range<Int>, newName: Range<Int>? = nil
    ) {
        let isSecret = neverIndexed &>> UInt64(truncatingIfNeeded: name) & 1 == 1
        if newName == nil, value.count < 127 {
            // Fast path: index and length take two or three bytes, and are appended together with the value.
            let (start, count) = name < 15 ? (name, 1) : (15 | (name - 15) << 8, 2)
            let word = start | (isSecret ? 0x10 : 0) | value.count << (8 * count)
            return block.append(UInt64(word), count: count + 1, then: bytes, value, store)
        }
        write(int: name, bits: 4, isSecret ? 0x10 : 0)
        if let newName {
            write(int: newName.count, bits: 7, 0)
            block.append(lowercasing: bytes, newName, store)
        }
        write(int: value.count, bits: 7, 0)
        block.append(bytes, value, store)
    }

    /// Encodes a prefixed integer (RFC 7541, 5.1).
    private mutating func write(int value: Int, bits: Int, _ pattern: UInt8) {
        let most = 1 << bits - 1
        if value < most { return block.append(pattern | UInt8(value), store) }
        block.append(pattern | UInt8(most), store)
        var rest = value - most
        while rest >= 128 {
            block.append(UInt8(truncatingIfNeeded: rest | 0x80), store)
            rest >>= 7
        }
        block.append(UInt8(rest), store)
    }

    // MARK: reading

    /// The offset after the next LF at or after `from`.
    private static func lineEnd(_ bytes: Span<UInt8>, from: Int) -> Int? {
        Bytes.find(Bytes.lf, bytes, from..<bytes.count).map { $0 + 1 }
    }
}
