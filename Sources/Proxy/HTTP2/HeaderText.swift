// HeaderText: converts HTTP/2 fields into an HTTP/1.1 head, which the rest of the proxy processes. Pure except for
// memory.
//
// Only violations specific to HTTP/2 are rejected here (RFC 9113, 8.2 and 8.3); the HTTP/1.1 parser then applies all
// other rules to the result. So the output must contain nothing that would change its meaning in HTTP/1.1: no line end
// in a field, and no colon in a name.

struct HeaderText: BitwiseCopyable {
    /// The output.
    private var text: ByteQueue
    private let store: BlockStore

    /// The body framing that a head declares.
    struct Body: BitwiseCopyable, Equatable {
        /// Content-Length; -1 if absent.
        var length: Int64 = -1
        var isChunked = false
        /// CONNECT for a WebSocket (RFC 8441): unframed bytes in both directions.
        var isTunnel = false
        /// HEAD: its response has no body.
        var isHead = false
        /// Only for responses.
        var status = 0
    }

    /// The pseudo-header fields.
    private struct Pseudo {
        var method = 0..<0
        var scheme = 0..<0
        var authority = 0..<0
        var path = 0..<0
        var proto = 0..<0
        var status = 0..<0
        var seen: UInt8 = 0
    }

    init(_ text: ByteQueue, _ store: BlockStore) {
        self.text = text
        self.store = store
    }

    // MARK: requests

    /// Appends a request's head to `text`.
    /// - Parameters:
    ///   - isWhole: no body follows.
    ///   - nonce: replaces the random bytes of a WebSocket's key, for tests.
    static func request(
        _ list: HeaderList, to text: inout ByteQueue, _ store: BlockStore, isWhole: Bool, nonce: UInt64?
    ) throws(HTTP2Fault) -> Body {
        var writer = HeaderText(text, store)
        defer { text = writer.text }
        return try list.read { bytes throws(HTTP2Fault) in
            try writer.writeRequest(list, bytes, isWhole: isWhole, nonce: nonce)
        }
    }

    private mutating func writeRequest(
        _ list: HeaderList, _ bytes: Span<UInt8>, isWhole: Bool, nonce: UInt64?
    ) throws(HTTP2Fault) -> Body {
        var pseudo = Pseudo()
        let first = try Self.readPseudo(list, bytes, &pseudo)
        guard pseudo.status.isEmpty, !pseudo.method.isEmpty else { throw .pseudoField }
        var body = Body()
        let isConnect = Bytes.equalExactly(bytes, pseudo.method, "CONNECT")
        body.isHead = Bytes.equalExactly(bytes, pseudo.method, "HEAD")
        body.isTunnel = !pseudo.proto.isEmpty
        if body.isTunnel {
            guard isConnect, !isWhole else { throw .pseudoField }
            guard Bytes.equal(bytes, pseudo.proto, "websocket") else { throw .tunnelProtocol }
        }
        if !isConnect || body.isTunnel {
            // Any other path could be parsed as an absolute URL with its own host.
            guard !pseudo.scheme.isEmpty, !pseudo.path.isEmpty,
                bytes[pseudo.path.lowerBound] == UInt8(ascii: "/") || Bytes.equalExactly(bytes, pseudo.path, "*")
            else { throw .pseudoField }
        }
        let host = try Self.host(list, bytes, from: first, pseudo)
        try writeLine(bytes, pseudo, host, body, isConnect: isConnect)
        if !host.isEmpty { writeField("host: ", bytes, host) }
        try writeFields(list, bytes, from: first, &body)
        if body.isTunnel {
            write("connection: upgrade\r\nupgrade: websocket\r\nsec-websocket-key: ")
            // Sixteen random bytes (RFC 6455, 4.1).
            var generator = SystemRandomNumberGenerator()
            let halves: [UInt64] = [nonce ?? generator.next(), nonce ?? generator.next()]
            let key = halves.flatMap { half in (0..<8).map { (at: Int) in UInt8(truncatingIfNeeded: half >> (at &* 8)) }
            }
            let digits = Array(Base64.encode(key).utf8)
            write(digits.span, digits.indices)
            write("\r\n")
        } else if isWhole {
            guard body.length <= 0 else { throw .contentLength }
            // A method that normally has a body must declare an empty one (RFC 9110, 8.6).
            if body.length < 0, Self.hasBody(bytes, pseudo.method) { write("content-length: 0\r\n") }
        } else if body.length < 0 {
            body.isChunked = true
            write("transfer-encoding: chunked\r\n")
        }
        write("\r\n")
        return body
    }

    private static func hasBody(_ bytes: Span<UInt8>, _ method: Range<Int>) -> Bool {
        Bytes.equalExactly(bytes, method, "POST") || Bytes.equalExactly(bytes, method, "PUT")
            || Bytes.equalExactly(bytes, method, "PATCH")
    }

    private mutating func writeLine(
        _ bytes: Span<UInt8>, _ pseudo: Pseudo, _ host: Range<Int>, _ body: Body, isConnect: Bool
    ) throws(HTTP2Fault) {
        if body.isTunnel { write("GET") } else { write(bytes, pseudo.method) }
        write(" ")
        if isConnect && !body.isTunnel {
            write(bytes, pseudo.authority)
        } else {
            // https may arrive in cleartext from a proxy that terminates TLS. Any other scheme is written as an
            // absolute target, for the HTTP/1.1 parser to judge.
            if !Bytes.equal(bytes, pseudo.scheme, "http"), !Bytes.equal(bytes, pseudo.scheme, "https") {
                // Allow only scheme characters, so that nothing in it can be parsed as the host.
                let end = Bytes.skipPlain(bytes, pseudo.scheme)
                guard end == pseudo.scheme.upperBound else { throw .pseudoField }
                write(bytes, pseudo.scheme)
                write("://")
                write(bytes, host)
            }
            write(bytes, pseudo.path)
        }
        write(" HTTP/1.1\r\n")
    }

    /// Returns `:authority`, or else Host. If both are present they must be equal, apart from the default port (8.3.1).
    private static func host(
        _ list: HeaderList, _ bytes: Span<UInt8>, from first: Int, _ pseudo: Pseudo
    ) throws(HTTP2Fault) -> Range<Int> {
        func name(_ host: Range<Int>) -> Range<Int> {
            let port: StaticString = Bytes.equal(bytes, pseudo.scheme, "https") ? ":443" : ":80"
            let end = host.upperBound &- port.utf8CodeUnitCount
            guard end > host.lowerBound, Bytes.equal(bytes, end..<host.upperBound, port) else { return host }
            return host.lowerBound..<end
        }
        var host = pseudo.authority
        for index in first..<list.count where Bytes.equalExactly(bytes, list[index].name, "host") {
            let value = list[index].value
            if host.isEmpty { host = value }
            guard Bytes.equal(bytes, name(host), name(value)) else { throw .authority }
        }
        // The host is written into a header line, and possibly into the request line.
        guard Bytes.skipVisible(bytes, host) == host.upperBound else { throw .fieldValue }
        return host
    }

    // MARK: responses

    /// Appends a response's head to `text`.
    /// - Parameters:
    ///   - isWhole: no body follows.
    ///   - hasNoBody: this is the response to HEAD.
    ///   - accept: the Sec-WebSocket-Accept value if the request opened a WebSocket; otherwise empty.
    static func response(
        _ list: HeaderList, to text: inout ByteQueue, _ store: BlockStore, isWhole: Bool, hasNoBody: Bool,
        accept: ByteQueue = ByteQueue()
    ) throws(HTTP2Fault) -> Body {
        var writer = HeaderText(text, store)
        defer { text = writer.text }
        return try list.read { bytes throws(HTTP2Fault) in
            try writer.writeResponse(list, bytes, isWhole: isWhole, hasNoBody: hasNoBody, accept: accept)
        }
    }

    private mutating func writeResponse(
        _ list: HeaderList, _ bytes: Span<UInt8>, isWhole: Bool, hasNoBody: Bool, accept: ByteQueue
    ) throws(HTTP2Fault) -> Body {
        var pseudo = Pseudo()
        let first = try Self.readPseudo(list, bytes, &pseudo)
        guard pseudo.seen == Self.statusBit, pseudo.status.count == 3 else { throw .pseudoField }
        var body = Body()
        for at in pseudo.status {
            guard Bytes.isDigit(bytes[at]) else { throw .pseudoField }
            body.status = body.status *| 10 &+ Int(truncatingIfNeeded: bytes[at] - 0x30)
        }
        // HTTP/2 has no 101 (8.6).
        guard body.status >= 100, body.status != 101 else { throw .pseudoField }
        if !accept.isEmpty, 200...299 ~= body.status {
            body.isTunnel = true
            write("HTTP/1.1 101 Switching Protocols\r\nconnection: upgrade\r\nupgrade: websocket\r\n")
            write("sec-websocket-accept: ")
            text.append(accept.bytes, store)
            write("\r\n")
            try writeFields(list, bytes, from: first, &body, ofResponse: true)
            write("\r\n")
            return body
        }
        write("HTTP/1.1 ")
        write(bytes, pseudo.status)
        write(" \r\n")
        let isEmpty = hasNoBody || body.status < 200 || body.status == 204 || body.status == 304
        // In HTTP/1.1, trailers can't follow a body with Content-Length.
        body.isChunked = !isWhole && !isEmpty && Self.mayHaveTrailers(list, bytes, from: first)
        try writeFields(list, bytes, from: first, &body, ofResponse: true)
        if !isEmpty, body.length < 0 || body.isChunked {
            // Without a known length the body is chunked, and the end of the stream becomes the last chunk.
            body.isChunked = !isWhole
            write(isWhole ? "content-length: 0\r\n" : "transfer-encoding: chunked\r\n")
        }
        if isWhole, !isEmpty, body.length > 0 { throw .contentLength }
        write("\r\n")
        return body
    }

    // MARK: trailers

    /// Whether a response announces trailers. gRPC responses always have them.
    private static func mayHaveTrailers(_ list: HeaderList, _ bytes: Span<UInt8>, from first: Int) -> Bool {
        for index in first..<list.count where list[index].name.count == 7 {
            if Bytes.equalExactly(bytes, list[index].name, "trailer") { return true }
        }
        return isGRPC(list, bytes)
    }

    static func isGRPC(_ list: HeaderList, _ bytes: Span<UInt8>) -> Bool {
        for index in 0..<list.count {
            let (name, value) = (list[index].name, list[index].value)
            if name.count == 12, value.count >= 16, Bytes.equalExactly(bytes, name, "content-type"),
                Bytes.equal(bytes, value.lowerBound..<value.lowerBound &+ 16, "application/grpc")
            {
                return true
            }
        }
        return false
    }

    /// Appends fields as the trailer section of a chunked body.
    static func trailers(
        _ list: HeaderList, to text: inout ByteQueue, _ store: BlockStore, ofResponse: Bool
    ) throws(HTTP2Fault) {
        var writer = HeaderText(text, store)
        defer { text = writer.text }
        var body = Body()
        try list.read { bytes throws(HTTP2Fault) in
            try writer.writeFields(list, bytes, from: 0, &body, isTrailer: true, ofResponse: ofResponse)
        }
    }

    // MARK: fields

    private static let statusBit: UInt8 = 0x20

    /// Reads the pseudo-header fields, which come first, and returns the index of the first regular field.
    private static func readPseudo(
        _ list: HeaderList, _ bytes: Span<UInt8>, _ pseudo: inout Pseudo
    ) throws(HTTP2Fault) -> Int {
        var index = 0
        while index < list.count {
            let field = list[index]
            guard !field.name.isEmpty else { throw .fieldName }
            guard bytes[field.name.lowerBound] == Bytes.colon else { break }
            // Non-ASCII bytes are allowed in a path, as in HTTP/1.1. In other pseudo-headers the HTTP/1.1 parser
            // rejects them.
            var end = Bytes.skipVisible(bytes, field.value)
            while end < field.value.upperBound, bytes[end] >= 0x80 {
                end = Bytes.skipVisible(bytes, end + 1..<field.value.upperBound)
            }
            guard end == field.value.upperBound else { throw .fieldValue }
            let bit: UInt8
            switch field.name.count {
            case 7 where Bytes.equalExactly(bytes, field.name, ":method"): (pseudo.method, bit) = (field.value, 1)
            case 7 where Bytes.equalExactly(bytes, field.name, ":scheme"): (pseudo.scheme, bit) = (field.value, 2)
            case 7 where Bytes.equalExactly(bytes, field.name, ":status"):
                (pseudo.status, bit) = (field.value, statusBit)
            case 5 where Bytes.equalExactly(bytes, field.name, ":path"): (pseudo.path, bit) = (field.value, 4)
            case 10 where Bytes.equalExactly(bytes, field.name, ":authority"):
                (pseudo.authority, bit) = (field.value, 8)
            case 9 where Bytes.equalExactly(bytes, field.name, ":protocol"): (pseudo.proto, bit) = (field.value, 16)
            default: throw .pseudoField
            }
            guard pseudo.seen & bit == 0 else { throw .pseudoField }
            pseudo.seen |= bit
            index += 1
        }
        return index
    }

    private mutating func writeFields(
        _ list: HeaderList, _ bytes: Span<UInt8>, from first: Int, _ body: inout Body, isTrailer: Bool = false,
        ofResponse: Bool = false
    ) throws(HTTP2Fault) {
        var cookies = 0
        for index in first..<list.count {
            let field = list[index]
            let value = try Self.checkedValue(field, bytes, ofResponse)
            switch field.name.count {
            case 2 where Bytes.equalExactly(bytes, field.name, "te"):
                guard Bytes.equal(bytes, value, "trailers") else { throw .hopField }
            case 4 where Bytes.equalExactly(bytes, field.name, "host"): if !isTrailer { continue }
            case 6 where Bytes.equalExactly(bytes, field.name, "cookie"):
                cookies += 1
                continue
            case 7 where Bytes.equalExactly(bytes, field.name, "upgrade"),
                10 where Bytes.equalExactly(bytes, field.name, "connection"),
                10 where Bytes.equalExactly(bytes, field.name, "keep-alive"),
                16 where Bytes.equalExactly(bytes, field.name, "proxy-connection"),
                17 where Bytes.equalExactly(bytes, field.name, "transfer-encoding"):
                throw .hopField
            case 14 where Bytes.equalExactly(bytes, field.name, "content-length"):
                // An invalid length is left for the HTTP/1.1 parser to reject.
                let length = isTrailer ? nil : Bytes.number(bytes, value, digitsMax: 18)
                body.length = length.map(Int64.init) ?? body.length
                if body.isChunked, length != nil { continue }
            // Triad writes these two itself (RFC 8441, 5).
            case 17 where Bytes.equalExactly(bytes, field.name, "sec-websocket-key"),
                20 where Bytes.equalExactly(bytes, field.name, "sec-websocket-accept"):
                if body.isTunnel { continue }
            default: break
            }
            text.append(field: bytes, name: field.name, value: value, store)
        }
        if cookies > 0 { writeCookies(list, bytes, from: first) }
    }

    /// Validates a field and trims its value. Surrounding spaces are tolerated as in HTTP/1.1, although RFC 9113, 8.2.1
    /// forbids them.
    private static func checkedValue(
        _ field: HeaderList.Field, _ bytes: Span<UInt8>, _ ofResponse: Bool
    ) throws(HTTP2Fault) -> Range<Int> {
        guard !field.name.isEmpty else { throw .fieldName }
        if bytes[field.name.lowerBound] == Bytes.colon { throw .pseudoField }
        guard Bytes.skipSmallToken(bytes, field.name) == field.name.upperBound else { throw .fieldName }
        var end = Bytes.skipValue(bytes, field.value)
        // As over HTTP/1.1, responses may have control characters.
        while ofResponse, end < field.value.upperBound, Bytes.isText(bytes[end]) {
            end = Bytes.skipValue(bytes, end + 1..<field.value.upperBound)
        }
        guard end == field.value.upperBound else { throw .fieldValue }
        return Bytes.trimmed(bytes, field.value)
    }

    /// Joins the cookie fields, which HTTP/2 may split (8.2.3).
    private mutating func writeCookies(_ list: HeaderList, _ bytes: Span<UInt8>, from first: Int) {
        var isFirst = true
        for index in first..<list.count where Bytes.equalExactly(bytes, list[index].name, "cookie") {
            write(isFirst ? "cookie: " : "; ")
            write(bytes, Bytes.trimmed(bytes, list[index].value))
            isFirst = false
        }
        write("\r\n")
    }

    private mutating func writeField(_ name: StaticString, _ bytes: Span<UInt8>, _ value: Range<Int>) {
        write(name)
        write(bytes, value)
        write("\r\n")
    }

    // MARK: writing

    private mutating func write(_ literal: StaticString) { text.append(literal, store) }

    private mutating func write(_ bytes: Span<UInt8>, _ range: Range<Int>) {
        text.append(bytes, range, store)
    }
}
