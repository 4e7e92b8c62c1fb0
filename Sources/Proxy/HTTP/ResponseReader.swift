// ResponseReader: reads an HTTP response into memory, for health checks and commands. Pure. It accepts the same syntax
// as workers (RFC 9112, 4 and 5), so that no check fails for a flaw that clients never notice, and it ignores most
// headers. Interim 1xx responses are skipped. The body is read only on request, up to a limit. Workers use
// `ResponseHead` instead, which copies nothing.
//
//   head --its end--> body (if its status is one of those asked for) --its end, or the limit--> status

public struct ResponseReader: Sendable {
    public enum Outcome: Equatable, Sendable {
        case needMore
        /// A well-formed response with this status was read as far as requested.
        case status(Int)
        /// The response is malformed or not HTTP/1, for this reason.
        case refused(String)
    }

    private struct Field {
        /// In lower case.
        let name: String
        let value: String
    }

    /// The size limit for all heads of one response together, including interim ones.
    public static let headBytesMax = 16 << 10

    /// The size limit for the body in a health check.
    public static let checkBodyBytesMax = 256 << 10

    /// The body without its framing, as far as it was requested and read.
    public private(set) var body: [UInt8] = []
    /// The body was truncated at the limit.
    public private(set) var isCut = false

    private let readsBodyOf: StatusRanges?
    private let isHead: Bool
    private let bodyBytesMax: Int

    private var incoming = IncomingBytes()
    /// The size of all heads so far.
    private var headBytes = 0
    /// The status of the head being read; nil before its first line.
    private var status: Int?
    /// The fields of that head, and the trailers of a chunked body.
    private var fields: [Field] = []
    private var trailers: [Field] = []
    /// How the body is delimited; nil before its first byte.
    private var framer: BodyFramer?

    /// - Parameters:
    ///   - readsBodyOf: the statuses for which to read the body; nil: none.
    ///   - isHead: the request was HEAD, so there is no body, whatever the headers say (RFC 9112, 6.3).
    ///   - bodyBytesMax: the body is truncated at this size.
    public init(readsBodyOf: StatusRanges? = nil, isHead: Bool = false, bodyBytesMax: Int = checkBodyBytesMax) {
        self.readsBodyOf = readsBodyOf
        self.isHead = isHead
        self.bodyBytesMax = bodyBytesMax
    }

    /// The final head's values for this field name, joined by commas; nil if there are none.
    /// - Parameter name: in lower case.
    public func field(_ name: String) -> String? { Self.value(of: name, in: fields) }

    /// Like `field`, for trailers.
    func trailer(_ name: String) -> String? { Self.value(of: name, in: trailers) }

    private static func value(of name: String, in fields: [Field]) -> String? {
        let values = fields.filter { $0.name == name }.map(\.value)
        return values.isEmpty ? nil : values.joined(separator: ", ")
    }

    /// `X-Triad-State: drain`: the server wants no new requests, if its status is 503.
    public var hasDrainField: Bool {
        fields.contains { $0.name == "x-triad-state" && $0.value.lowercased() == "drain" }
    }

    /// Handles the end of the connection, which completes a body that has no other framing.
    public mutating func end() -> Outcome {
        if framer?.kind == .untilClose, let status { return .status(status) }
        let hasBegun = headBytes > 0 || !incoming.rest.isEmpty
        return .refused(hasBegun ? "the response is truncated" : "closed without a response")
    }

    public mutating func read(_ more: [UInt8]) -> Outcome {
        if framer != nil { return readBody(more[...]) }
        incoming.append(more)
        while true {
            // Another protocol may never send a line end, so reject by the first bytes.
            if status == nil, !Self.beginsLikeHTTP(incoming.rest) { return .refused("the response isn't HTTP") }
            let line = incoming.line()
            headBytes = headBytes +| (line.map { $0.count + 2 } ?? 0)
            guard headBytes +| (line == nil ? incoming.rest.count : 0) <= Self.headBytesMax else {
                return .refused("response headers larger than \(Self.headBytesMax >> 10) KiB")
            }
            guard let line else { return .needMore }
            if let outcome = readHeadLine(line) { return outcome }
        }
    }

    /// Processes one line of a head.
    private mutating func readHeadLine(_ line: ArraySlice<UInt8>) -> Outcome? {
        guard let status else {
            self.status = Self.status(line)
            return self.status == nil ? .refused("the response isn't HTTP") : nil
        }
        if !line.isEmpty {
            guard let field = Self.field(line) else { return .refused("malformed response: invalid header line") }
            fields.append(field)
            return nil
        }
        // 101 is a final response, although the request asked for no upgrade. Let `expect` decide.
        guard status < 200, status != 101 else { return endOfHead(status) }
        self.status = nil
        fields = []
        return nil
    }

    /// The final head is complete.
    private mutating func endOfHead(_ status: Int) -> Outcome {
        guard let framing else {
            let named =
                field("transfer-encoding").map { "Transfer-Encoding \($0)" }
                ?? "Content-Length \(field("content-length") ?? "")"
            return .refused("malformed response: \(Array(named.utf8).printable)")
        }
        // 101, 204 and 304 have no body.
        guard readsBodyOf?.contains(status) == true, !isHead, status >= 200, status != 204, status != 304 else {
            return .status(status)
        }
        framer = framing
        return readBody(incoming.takeAll())
    }

    /// The body's framing according to the headers (RFC 9112, 6.3); nil if they are invalid.
    private var framing: BodyFramer? {
        if let coding = field("transfer-encoding") { return coding.lowercased() == "chunked" ? .looselyChunked : nil }
        guard let text = field("content-length") else { return .untilClose }
        // The same length may be repeated.
        let lengths = Set(text.split(separator: ",", omittingEmptySubsequences: false).map { $0.drop { $0 == " " } })
        guard lengths.count == 1, let digits = lengths.first, digits.utf8.allSatisfy(Bytes.isDigit),
            let length = UInt64(digits)
        else { return nil }
        return .length(length)
    }

    private mutating func readBody(_ more: ArraySlice<UInt8>) -> Outcome {
        guard var framer, let status else { return .needMore }
        let more = Array(more)
        var at = 0
        while at < more.count, !framer.isDone, !framer.isBroken {
            let piece = framer.step(more.span, from: at)
            switch piece.kind {
            case .data:
                let data = more.part(at, count: piece.end -| at)
                let room = max(0, bodyBytesMax -| body.count)
                body.append(contentsOf: data.prefix(room))
                if data.count > room {
                    isCut = true
                    return .status(status)
                }
            case .framing:
                // Chunk-size lines, which don't parse as fields, and trailers.
                incoming.append(more.part(at, count: piece.end -| at))
                while let line = incoming.line() { if let field = Self.field(line) { trailers.append(field) } }
            case .chunkExtension, .bareEnd: break
            }
            at = piece.end
        }
        self.framer = framer
        if framer.isBroken { return .refused("malformed response: invalid chunked encoding") }
        return framer.isDone ? .status(status) : .needMore
    }

    private static func beginsLikeHTTP(_ bytes: ArraySlice<UInt8>) -> Bool {
        zip(bytes, "HTTP/".utf8).allSatisfy { $0 == $1 }
    }

    /// Parses `HTTP/1.x SP 3DIGIT [SP reason]` as leniently as `ResponseHead`: other versions, extra spaces, any reason
    /// or none.
    private static func status(_ line: ArraySlice<UInt8>) -> Int? {
        guard beginsLikeHTTP(line), line.allSatisfy(Bytes.isText), let major = line.byte(5), Bytes.isDigit(major),
            line.byte(6) == UInt8(ascii: "."), let minor = line.byte(7), Bytes.isDigit(minor),
            line.byte(8) == Bytes.space
        else { return nil }
        let rest = line.dropFirst(9).drop { $0 == Bytes.space }
        let digits = rest.prefix(3)
        guard digits.count == 3, digits.allSatisfy(Bytes.isDigit), rest.byte(3) ?? Bytes.space == Bytes.space else {
            return nil
        }
        let status = digits.reduce(0) { $0 &* 10 &+ Int(truncatingIfNeeded: $1 & 0x0f) }
        return 100...599 ~= status ? status : nil
    }

    /// Parses `token ":" value`, with no space before the colon and no folded line. Control characters are replaced,
    /// because a value may end up in a request or a log.
    private static func field(_ line: ArraySlice<UInt8>) -> Field? {
        let name = line.prefix { $0 != Bytes.colon }
        let value = line.dropFirst(name.count +| 1)
        guard !name.isEmpty, name.count < line.count, name.allSatisfy(Bytes.isToken), value.allSatisfy(Bytes.isText)
        else { return nil }
        let end = value.reversed().prefix(while: Bytes.isSpace).count
        let plain = value.dropLast(end).drop(while: Bytes.isSpace).map { Bytes.isValue($0) ? $0 : UInt8(ascii: "?") }
        return Field(
            name: String(decoding: name.map(Bytes.lowercased), as: UTF8.self),
            value: String(decoding: plain, as: UTF8.self))
    }
}
