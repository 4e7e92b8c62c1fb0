// RequestHead: parses a complete request head into offsets, and refuses what is not plainly HTTP/1.1. Pure.
//
// RFC 9112, 3 (request line), 3.2 (target forms and Host), 6.1 and 6.3 (framing), 9.3 (persistence); RFC 9110, 7.2
// (Host), 7.6.2 (Max-Forwards), 9.3 (methods), 10.1.1 (Expect), 10.1.4 (TE). `HeadScan` finds the head's end first.

enum Method: UInt8 {
    case get, head, options, trace, query, put, delete, post, patch, other

    @inline(__always) var isGetOrHead: Bool { self == .get || self == .head }

    /// Whether the request changes nothing (RFC 9110, 9.2.1; RFC 10008).
    @inline(__always) var isSafe: Bool {
        switch self {
        case .get, .head, .options, .trace, .query: true
        case .put, .delete, .post, .patch, .other: false
        }
    }

    /// Whether repeating the request has the same effect as sending it once (RFC 9110, 9.2.2).
    @inline(__always) var isIdempotent: Bool { isSafe || self == .put || self == .delete }
}

struct RequestHead {
    var method = Method.other
    /// 0 or 1.
    var minorVersion: UInt8 = 1
    var keepsAlive = true
    /// The client asks to switch protocols.
    var upgrades = false
    var expectsContinue = false
    /// The request has `TE: trailers`.
    var acceptsTrailers = false
    /// An absolute target's scheme is https.
    var isSecure = false
    /// The client prefers HTML to JSON for error pages.
    var prefersHTML = false
    /// The target is a path that all servers read as it is written. If this is false, `RequestPath.isOdd` decides.
    var hasPlainPath = false
    /// Max-Forwards of OPTIONS and TRACE; -1 for none.
    var maxForwards = -1
    /// The credentials authenticate the connection rather than the request: see `Authentication`.
    var signsIn = false
    /// The request has an Authorization or a Cookie header.
    var hasCredentials = false
    /// The value of X-Request-Id, and that of traceparent; empty when there is none.
    var id = 0..<0
    var trace = 0..<0
    /// The values of User-Agent and Referer, for logs.
    var agent = 0..<0
    var referer = 0..<0
    /// Connection names fields to be removed.
    var nominates = false
    var framing = BodyFramer.empty
    /// Offsets from the head's start.
    var methodEnd = 0
    var targetEnd = 0
    /// The target's path and query; empty when an absolute target has none.
    var path = 0..<0
    /// An absolute target's authority; empty for other forms.
    var authority = 0..<0
    /// Host's value; empty when there is none.
    var host = 0..<0
    var fieldsStart = 0

    static let methodBytesMax = 32

    /// The host and port that the request is for: an absolute target's, or else Host's (RFC 9112, 3.2.2).
    @inline(__always) var namedHost: Range<Int> { authority.isEmpty ? host : authority }

    /// - Parameter bytes: the whole head with its empty line, leading empty lines removed.
    static func parse(_ bytes: Span<UInt8>, into table: inout FieldTable, bodyMax: UInt64) throws(Refusal)
        -> RequestHead
    {
        var head = RequestHead()
        try head.read(bytes, into: &table, bodyMax: bodyMax)
        return head
    }

    /// Like `parse`, but fills in a new head where it is.
    mutating func read(_ bytes: Span<UInt8>, into table: inout FieldTable, bodyMax: UInt64) throws(Refusal) {
        try parseLine(bytes)
        if let refusal = table.parse(bytes, from: fieldsStart) { throw refusal }
        let summary = try table.framing(bytes)
        try parseHost(bytes, table)
        let endsWithLF = try table.endsWithLF(bytes, from: fieldsStart)
        try applyFraming(summary, bodyMax: bodyMax, endsWithLF: endsWithLF)
        nominates = summary.nominates
        // RFC 9110, 9.3.8.
        if method == .trace, !framing.isDone { throw .traceBody }
        try parseOptions(bytes, table, summary)
    }

    /// Validates the request line before the head is complete; nil if the line is valid.
    /// - Parameter bytes: must begin with a complete line.
    static func refusal(ofLine bytes: Span<UInt8>) -> Refusal? {
        var head = RequestHead()
        do throws(Refusal) {
            try head.parseLine(bytes)
            return nil
        } catch {
            return error
        }
    }

    /// What logs can say about a head that is invalid or incomplete: its request line if that is valid, and the fields
    /// before the first invalid one.
    static func salvage(_ bytes: Span<UInt8>, into table: inout FieldTable) -> RequestHead {
        var head = RequestHead()
        guard (try? head.parseLine(bytes)) != nil else { return RequestHead() }
        _ = table.parse(bytes, from: head.fieldsStart)
        if (try? head.parseHost(bytes, table)) == nil { head.host = 0..<0 }
        for index in 0..<table.count { head.noteForLogs(bytes, table[index]) }
        return head
    }

    // MARK: request line

    private mutating func parseLine(_ bytes: Span<UInt8>) throws(Refusal) {
        var at = 0
        while Bytes.isToken(bytes[at]) { at += 1 }
        guard at > 0, bytes[at] == Bytes.space else { throw .method }
        guard at <= Self.methodBytesMax else { throw .methodLength }
        methodEnd = at
        while bytes[at] == Bytes.space { at += 1 }
        let targetStart = at
        if Bytes.equalExactly(bytes, 0..<methodEnd, "CONNECT") { throw .connect }
        method = Self.method(bytes, methodEnd)
        at = RequestPath.skipPlain(bytes, from: at)
        hasPlainPath = bytes[at] == Bytes.space || bytes[at] == UInt8(ascii: "?")
        while Bytes.isTarget(bytes[at]) { at += 1 }
        guard at > targetStart, bytes[at] == Bytes.space else { throw .target }
        targetEnd = at
        while bytes[at] == Bytes.space { at += 1 }
        try parseVersion(bytes, from: at)
        try parseTarget(bytes, targetStart..<targetEnd)
    }

    @inline(__always) private static func method(_ bytes: Span<UInt8>, _ end: Int) -> Method {
        @inline(__always) func isMethod(_ literal: StaticString) -> Bool { Bytes.equalExactly(bytes, 0..<end, literal) }
        switch end {
        case 3: return isMethod("GET") ? .get : isMethod("PUT") ? .put : .other
        case 4: return isMethod("POST") ? .post : isMethod("HEAD") ? .head : .other
        case 5: return isMethod("TRACE") ? .trace : isMethod("PATCH") ? .patch : isMethod("QUERY") ? .query : .other
        case 6: return isMethod("DELETE") ? .delete : .other
        case 7: return isMethod("OPTIONS") ? .options : .other
        default: return .other
        }
    }

    private mutating func parseTarget(_ bytes: Span<UInt8>, _ target: Range<Int>) throws(Refusal) {
        if bytes[target.lowerBound] == UInt8(ascii: "/") {
            path = target
            return
        }
        if target.count == 1, bytes[target.lowerBound] == UInt8(ascii: "*") {
            guard method == .options else { throw .targetForm }
            path = target
            return
        }
        // absolute-form: `http://authority[/path]`.
        let start = target.lowerBound
        let schemeEnd: Int
        if target.count > 7, Bytes.equal(bytes, start..<start + 7, "http://") {
            schemeEnd = start + 7
        } else if target.count > 8, Bytes.equal(bytes, start..<start + 8, "https://") {
            schemeEnd = start + 8
            isSecure = true
        } else {
            throw .targetForm
        }
        var at = schemeEnd
        while at < target.upperBound, Bytes.isAuthority(bytes[at]) { at += 1 }
        authority = schemeEnd..<at
        path = at..<target.upperBound
        guard Bytes.isAuthority(bytes, authority) else { throw .authority }
        guard let first = path.first else { return }
        let isPath = bytes[first] == UInt8(ascii: "/") || bytes[first] == UInt8(ascii: "?")
        guard isPath else { throw .authority }
    }

    @inline(__always) private mutating func parseVersion(_ bytes: Span<UInt8>, from start: Int) throws(Refusal) {
        let lineEnd = bytes[start + 8] == Bytes.cr ? start + 9 : start + 8
        guard Bytes.equalExactly(bytes, start..<start + 5, "HTTP/"), Bytes.isDigit(bytes[start + 5]),
            bytes[start + 6] == UInt8(ascii: "."), Bytes.isDigit(bytes[start + 7]), bytes[lineEnd] == Bytes.lf
        else { throw .version }
        guard bytes[start + 5] == UInt8(ascii: "1") else { throw .versionNumber }
        // A higher minor version is treated as 1.1 (RFC 9110, 2.5).
        minorVersion = bytes[start + 7] == UInt8(ascii: "0") ? 0 : 1
        fieldsStart = lineEnd + 1
    }

    // MARK: fields

    @inline(__always) private mutating func parseHost(_ bytes: Span<UInt8>, _ table: FieldTable) throws(Refusal) {
        var count = 0
        for index in 0..<table.count where table[index].name == .host {
            count += 1
            host = table[index].value
        }
        guard count == 1 || count == 0 && minorVersion == 0 else { throw .hostCount }
        // A client sends an empty Host if its target has no authority (RFC 9112, 3.2).
        guard host.isEmpty || Bytes.isAuthority(bytes, host) else { throw .hostValue }
    }

    private mutating func applyFraming(
        _ framing: FieldTable.Framing, bodyMax: UInt64, endsWithLF: Bool
    ) throws(Refusal) {
        keepsAlive = minorVersion == 1 ? !framing.closes : framing.keepsAlive && !framing.closes
        if framing.codingLines > 0 {
            // Transfer-Encoding in HTTP/1.0 or with Content-Length suggests request smuggling (RFC 9112, 6.1).
            guard framing.lengthLines == 0 else { throw .lengthAndCoding }
            guard framing.codingLines == 1 else { throw .codingCount }
            guard minorVersion == 1 else { throw .codingVersion }
            if framing.isLayered { throw .codingLayers }
            guard framing.isChunked else { throw .codingName }
            self.framing = endsWithLF ? .looselyChunked : .chunked
        } else if framing.lengthLines > 0 {
            guard framing.lengthLines == 1 else { throw .lengthCount }
            guard framing.length <= bodyMax else { throw .bodySize }
            self.framing = .length(framing.length)
        }
    }

    @inline(__always) private mutating func noteForLogs(_ bytes: Span<UInt8>, _ field: Field) {
        if Bytes.equal(bytes, field.nameRange, "user-agent") { agent = field.value }
        if Bytes.equal(bytes, field.nameRange, "referer") { referer = field.value }
    }

    @inline(__always) private mutating func parseOptions(
        _ bytes: Span<UInt8>, _ table: FieldTable, _ framing: FieldTable.Framing
    )
        throws(Refusal)
    {
        for index in 0..<table.count {
            let value = table[index].value
            switch table[index].name {
            case .accept: prefersHTML = prefersHTML || Accept.prefersHTML(bytes, value)
            case .maxForwards where method == .options || method == .trace:
                guard maxForwards < 0, let count = Bytes.number(bytes, value, digitsMax: 9) else { throw .maxForwards }
                maxForwards = count
            case .requestID where id.isEmpty: id = value
            case .trace: trace = value
            case .other: noteForLogs(bytes, table[index])
            case .cookie: hasCredentials = true
            case .credentials:
                hasCredentials = true
                signsIn = signsIn || Authentication.isOfConnection(bytes, value)
            case .expect where minorVersion == 1:
                expectsContinue = expectsContinue || Bytes.hasElement(bytes, value, "100-continue")
            case .te where minorVersion == 1:
                acceptsTrailers = acceptsTrailers || Bytes.hasElement(bytes, value, "trailers")
            default: break
            }
        }
        upgrades = framing.upgrades && minorVersion == 1 && table.namesTunnel(bytes)
    }
}
