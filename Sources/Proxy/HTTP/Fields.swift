// Fields: parses the field lines of a head into a table of offsets. Pure; allocates nothing once the table has grown.
//
// RFC 9112, 5. Parsing is strict, because any leniency could make a server read the request differently: no bare CR, no
// obs-fold, no space before the colon, no empty name. Lines that end with a bare LF are accepted and forwarded with CR
// LF. Only responses may have control characters in values. In a request, some servers would treat one as a line end,
// which would let a client inject headers that only Triad may write.

/// The field names that a proxy acts on.
enum FieldName: UInt8 {
    case other
    case host, connection, contentLength, transferEncoding, expect, upgrade, te, maxForwards, accept, date
    case cookie
    case xForwardedFor, xForwardedProto, xForwardedHost, forwarded, realIP
    /// Accepted only from a trusted proxy: other client information headers (`ClientFields`), and SCRIPT_NAME, whose
    /// value gunicorn cuts off the path that the guards have seen.
    case clientOther
    /// WWW-Authenticate and Authorization.
    case challenge, credentials
    /// Never forwarded (RFC 9110, 7.6.1), but a server's timeout in it is honored.
    case keepAlive
    /// Never forwarded: client information that only Triad may write (`ClientFields`) and its variant spellings;
    /// Proxy-Connection (RFC 9110, 7.6.1); and Proxy, which CGI servers turn into an environment variable
    /// (CVE-2016-5385).
    case hop
    /// Headers that reveal the server's software to the client.
    case server, poweredBy, via
    /// X-Request-Id and traceparent, which name a request in logs.
    case requestID, trace
    /// Strict-Transport-Security.
    case transportSecurity
    /// Location and Refresh, in a response.
    case redirect

    fileprivate var bit: UInt32 { 1 &<< UInt32(truncatingIfNeeded: rawValue) }
}

/// One field line, as offsets from the head's start.
struct Field: BitwiseCopyable {
    var name = FieldName.other
    /// The line needs normalizing: it is forwarded up to the end of its value, followed by CR LF.
    var isOdd = false
    /// Neither rules nor servers get the line.
    var isDropped = false
    var start: Int32 = 0
    var nameEnd: Int32 = 0
    var valueStart: Int32 = 0
    var valueEnd: Int32 = 0
    /// The offset after the line end.
    var end: Int32 = 0

    var nameRange: Range<Int> { Int(truncatingIfNeeded: start)..<Int(truncatingIfNeeded: nameEnd) }
    var value: Range<Int> { Int(truncatingIfNeeded: valueStart)..<Int(truncatingIfNeeded: valueEnd) }
}

struct FieldTable {
    /// Only the first `count` belong to the current head.
    private var fields: ContiguousArray<Field>
    private(set) var count = 0
    /// Some line of the head ends with LF alone, the first and the empty one included.
    private(set) var hasBareEnds = false
    /// The `FieldName.bit` of each name in the head.
    private var names: UInt32 = 0

    init(max: Int) { fields = ContiguousArray(repeating: Field(), count: max) }

    /// Returns an empty field beyond `count`, where the array holds stale fields of another head.
    subscript(index: Int) -> Field { index < count ? fields[index] : Field() }

    /// Whether the head had such a field when it was parsed.
    @inline(__always) func has(_ name: FieldName) -> Bool { names & name.bit != 0 }

    /// Whether the head had a field in which a proxy names its client.
    @inline(__always) var namesClient: Bool {
        names & (FieldName.xForwardedFor.bit | FieldName.forwarded.bit | FieldName.realIP.bit) != 0
    }

    /// Reads the field lines from `from` to the empty line that ends at `bytes.count`.
    mutating func parse(_ bytes: Span<UInt8>, from: Int, ofResponse: Bool = false) -> Refusal? {
        let last = bytes[bytes.count - 2] == Bytes.cr ? bytes.count - 2 : bytes.count - 1
        var at = from
        var found = 0
        var names: UInt32 = 0
        var hasBareEnds = last == bytes.count - 1 || bytes[from - 2] != Bytes.cr
        defer {
            count = found
            self.names = names
            self.hasBareEnds = hasBareEnds
        }
        // WHY: a span checks once for all lines whether the array is uniquely referenced.
        var slots = fields.mutableSpan
        while at < last {
            guard found < slots.count else { return .fieldCount }
            guard let field = Self.line(bytes, from: &at, ofResponse) else { return .fieldLine }
            slots[found] = field
            found += 1
            names |= field.name.bit
            if field.isOdd { hasBareEnds = true }
        }
        return at == last ? nil : .headEnd
    }

    /// Reads the line at `cursor`, and moves `cursor` past it. Returns nil if the line is malformed.
    @inline(__always) private static func line(_ bytes: Span<UInt8>, from cursor: inout Int, _ ofResponse: Bool)
        -> Field?
    {
        let start = cursor
        guard start >= 0, start < bytes.count else { return nil }
        // Nearly all names are plain, which is quicker to test.
        var nameEnd = Bytes.skipPlain(bytes, start..<bytes.count)
        if _slowPath(bytes[nameEnd] != Bytes.colon) { nameEnd = Bytes.skipToken(bytes, nameEnd..<bytes.count) }
        guard nameEnd > start, bytes[nameEnd] == Bytes.colon else { return nil }
        var valueStart = bytes[nameEnd + 1] == Bytes.space ? nameEnd + 2 : nameEnd + 1
        while _slowPath(Bytes.isSpace(bytes[valueStart])) { valueStart += 1 }
        var at = Bytes.skipValue(bytes, valueStart..<bytes.count)
        var isBare = false
        if _slowPath(bytes[at] != Bytes.cr) {
            while ofResponse, Bytes.isText(bytes[at]) { at += 1 }
            isBare = bytes[at] == Bytes.lf
            guard isBare || bytes[at] == Bytes.cr else { return nil }
        }
        guard isBare || bytes[at + 1] == Bytes.lf else { return nil }
        cursor = isBare ? at + 1 : at + 2
        // A value may be empty: then its spaces were all skipped as leading ones.
        var valueEnd = at
        while _slowPath(Bytes.isSpace(bytes[valueEnd - 1])), valueEnd > valueStart { valueEnd -= 1 }
        return Field(
            name: name(bytes, start..<nameEnd, ofResponse), isOdd: isBare, start: Int32(truncatingIfNeeded: start),
            nameEnd: Int32(truncatingIfNeeded: nameEnd), valueStart: Int32(truncatingIfNeeded: valueStart),
            valueEnd: Int32(truncatingIfNeeded: valueEnd), end: Int32(truncatingIfNeeded: cursor))
    }

    /// Classifies a field name. Switching on the length first spares most names any comparison.
    @inline(always) private static func name(_ bytes: Span<UInt8>, _ range: Range<Int>, _ ofResponse: Bool) -> FieldName
    {
        @inline(__always) func isName(_ literal: StaticString) -> Bool { Bytes.equal(bytes, range, literal) }
        if range.count > 12, let name = ClientFields.name(bytes, range) { return name }
        switch range.count {
        case 2: return isName("te") ? .te : .other
        case 3: return isName("via") ? .via : .other
        case 4: return isName("host") ? .host : isName("date") ? .date : .other
        case 5: return isName("proxy") ? .hop : .other
        case 6:
            if isName("accept") { return .accept }
            if isName("server") { return .server }
            return isName("expect") ? .expect : isName("cookie") ? .cookie : .other
        case 7: return isName("upgrade") ? .upgrade : ofResponse && isName("refresh") ? .redirect : .other
        case 8: return ofResponse && isName("location") ? .redirect : .other
        case 9:
            if ClientFields.begins(bytes, range, ClientFields.realIP) { return isName("x-real-ip") ? .realIP : .hop }
            return isName("forwarded") ? .forwarded : .other
        case 10: return isName("connection") ? .connection : isName("keep-alive") ? .keepAlive : .other
        case 11: return isName("traceparent") ? .trace : isName("script_name") ? .clientOther : .other
        case 12:
            if isName("x-request-id") { return .requestID }
            if isName("x-powered-by") { return .poweredBy }
            if isName("max-forwards") { return .maxForwards }
            return ClientFields.begins(bytes, range, "x-request-id") ? .hop : .other
        case 13: return isName("authorization") ? .credentials : .other
        case 14: return isName("content-length") ? .contentLength : .other
        case 16: return isName("www-authenticate") ? .challenge : isName("proxy-connection") ? .hop : .other
        case 17: return isName("transfer-encoding") ? .transferEncoding : .other
        case 25: return isName("strict-transport-security") ? .transportSecurity : .other
        default: return .other
        }
    }

    /// Keeps a field from rules and servers.
    mutating func drop(_ index: Int) { (fields[index].name, fields[index].isDropped) = (.hop, true) }

    /// Whether this is the last field with its name. A proxy appends its own after those that its client sent.
    func isLast(_ index: Int) -> Bool {
        for later in index + 1..<max(count, index + 1) where self[later].name == self[index].name { return false }
        return true
    }

    /// Whether all lines of a request's head end with LF alone.
    /// - Throws: `bareLineFeed` if line ends are mixed and Content-Length, Transfer-Encoding or the empty line follows
    ///   a bare LF. A parser that requires CR LF would read that as part of the previous line, and frame the message
    ///   differently.
    func endsWithLF(_ bytes: Span<UInt8>, from: Int) throws(Refusal) -> Bool {
        guard hasBareEnds else { return false }
        var isBehindBare = bytes[from - 2] != Bytes.cr
        var (isHidden, isSame) = (false, isBehindBare && bytes[bytes.count - 2] != Bytes.cr)
        for index in 0..<count {
            let isFraming = self[index].name == .contentLength || self[index].name == .transferEncoding
            isHidden = isHidden || isBehindBare && isFraming
            isBehindBare = self[index].isOdd
            isSame = isSame && isBehindBare
        }
        // The empty line counts too, because the next request begins after it.
        if isHidden || isBehindBare, !isSame { throw .bareLineFeed }
        return isSame
    }

    /// Whether Upgrade names only protocols that may be tunneled. Those that carry HTTP (h2c, or TLS as in RFC 2817)
    /// may not, because a client could send requests through them that bypass the proxy's checks.
    /// - Parameter orNothing: also return true if Upgrade names no protocol.
    func namesTunnel(_ bytes: Span<UInt8>, orNothing: Bool = false) -> Bool {
        func begins(_ element: Range<Int>, _ name: StaticString) -> Bool {
            let start = element.lowerBound..<min(element.upperBound, element.lowerBound &+ name.utf8CodeUnitCount)
            return Bytes.equal(bytes, start, name)
        }
        var isFound = orNothing
        for index in 0..<count where self[index].name == .upgrade {
            var cursor = self[index].value.lowerBound
            while let element = Bytes.nextElement(bytes, &cursor, self[index].value.upperBound) {
                isFound = true
                if begins(element, "h2c") || begins(element, "http/") || begins(element, "tls/") { return false }
            }
        }
        return isFound
    }

    /// Merges a response's repeated Content-Length values, in several lines or a list, into one (RFC 9112, 6.3). The
    /// duplicates aren't forwarded. Returns false if the values differ or one is invalid.
    mutating func joinLengths(_ bytes: Span<UInt8>) -> Bool {
        var known: UInt64?
        for index in 0..<count where fields[index].name == .contentLength {
            let value = fields[index].value
            var cursor = value.lowerBound
            let isFirst = known == nil
            while let element = Bytes.nextElement(bytes, &cursor, value.upperBound) {
                guard let length = try? Self.decimal(bytes, element), length == known ?? length else { return false }
                if known == nil {
                    guard element.lowerBound == value.lowerBound else { return false }
                    fields[index].valueEnd = Int32(truncatingIfNeeded: element.upperBound)
                    fields[index].isOdd = true
                }
                known = length
            }
            if !isFirst { fields[index].name = .hop }
        }
        return known != nil
    }

    // MARK: fields that frame the message

    /// A summary of all Connection, Content-Length and Transfer-Encoding lines.
    struct Framing {
        var lengthLines = 0
        var length: UInt64 = 0
        var codingLines = 0
        var isChunked = false
        /// Coding lists that end with `chunked` but have more before it.
        var isLayered = false
        var closes = false
        var keepsAlive = false
        var upgrades = false
        /// Connection names fields to be removed.
        var nominates = false
    }

    static let nominationsMax = 32

    /// - Throws: `lengthValue`, `connectionOptions`, or `lengthSize` for a length beyond 63 bits.
    func framing(_ bytes: Span<UInt8>) throws(Refusal) -> Framing {
        var framing = Framing()
        var options = 0
        guard has(.contentLength) || has(.transferEncoding) || has(.connection) else { return framing }
        for index in 0..<count {
            switch fields[index].name {
            case .contentLength:
                framing.lengthLines += 1
                framing.length = try Self.decimal(bytes, fields[index].value)
            case .transferEncoding:
                framing.codingLines += 1
                framing.isChunked = Bytes.equal(bytes, fields[index].value, "chunked")
                framing.isLayered = !framing.isChunked && Self.endsChunked(bytes, fields[index].value)
            case .connection:
                let value = fields[index].value
                var cursor = value.lowerBound
                while let option = Bytes.nextElement(bytes, &cursor, value.upperBound) {
                    options += 1
                    if Bytes.equal(bytes, option, "close") {
                        framing.closes = true
                    } else if Bytes.equal(bytes, option, "keep-alive") {
                        framing.keepsAlive = true
                    } else if Bytes.equal(bytes, option, "upgrade") {
                        framing.upgrades = true
                    } else {
                        framing.nominates = true
                    }
                }
                if options > Self.nominationsMax { throw .connectionOptions }
            default: break
            }
        }
        return framing
    }

    /// Whether a Connection header lists this field name.
    func isNominated(_ bytes: Span<UInt8>, _ name: Range<Int>) -> Bool {
        for index in 0..<count where self[index].name == .connection {
            let value = self[index].value
            var cursor = value.lowerBound
            while let option = Bytes.nextElement(bytes, &cursor, value.upperBound) {
                if Bytes.equal(bytes, option, name) { return true }
            }
        }
        return false
    }

    @inline(__always) private static func decimal(_ bytes: Span<UInt8>, _ range: Range<Int>) throws(Refusal) -> UInt64 {
        guard !range.isEmpty else { throw .lengthValue }
        var value: UInt64 = 0
        for at in range {
            guard Bytes.isDigit(bytes[at]) else { throw .lengthValue }
            value = value *| 10 +| UInt64(truncatingIfNeeded: bytes[at] - 0x30)
        }
        if value > Int64.max { throw .lengthSize }
        return value
    }

    private static func endsChunked(_ bytes: Span<UInt8>, _ range: Range<Int>) -> Bool {
        var cursor = range.lowerBound
        var last = range.lowerBound..<range.lowerBound
        var chunkedCount = 0
        while let element = Bytes.nextElement(bytes, &cursor, range.upperBound) {
            last = element
            if Bytes.equal(bytes, element, "chunked") { chunkedCount += 1 }
        }
        return chunkedCount == 1 && Bytes.equal(bytes, last, "chunked")
    }
}
