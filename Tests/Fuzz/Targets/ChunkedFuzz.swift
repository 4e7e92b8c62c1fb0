// ChunkedFuzz: chunked bodies. A body's end and content must not depend on how it is split, and must match an
// independent reference parser for RFC 9112, 7.1.

@testable import Proxy

/// Compares the framer's results for whole and split input.
enum FramerPieces {
    @discardableResult
    static func compare(_ framer: BodyFramer, _ bytes: [UInt8]) throws -> (framer: BodyFramer, end: Int) {
        var whole = framer
        let end = whole.consume(bytes.span)
        try require(end >= 0 && end <= bytes.count, "a body of \(end) bytes in \(bytes.count)")
        var pieces = framer
        var division = Division(bytes)
        var at = 0
        while at < bytes.count, !pieces.isDone, !pieces.isBroken {
            let piece = Array(bytes[at..<min(bytes.count, at + division.next(40))])
            at += pieces.consume(piece.span)
        }
        try require(pieces == whole && at == end, "in one piece \(whole) at \(end), in pieces \(pieces) at \(at)")
        return (whole, end)
    }
}

extension BodyFramer {
    /// Consumes the body, including extensions, and returns the number of bytes consumed.
    fileprivate mutating func consume(_ bytes: Span<UInt8>) -> Int {
        var at = advance(bytes)
        while at < bytes.count, !isDone, !isBroken { at = step(bytes, from: at).end }
        return at
    }
}

enum ChunkedFuzz {
    private static var ofRequest: BodyFramer {
        var framer = BodyFramer.chunked
        framer.trailers = .ofRequest
        return framer
    }

    static func run(_ input: [UInt8]) throws {
        try forwardLoosely(input)
        let (framer, end) = try FramerPieces.compare(ofRequest, input)
        var content: [UInt8] = []
        var forwarded: [UInt8] = []
        var stepper = ofRequest
        var at = 0
        while at < input.count, !stepper.isDone, !stepper.isBroken {
            let piece = stepper.step(input.span, from: at)
            try require(piece.end > at && piece.end <= input.count || stepper.isBroken, "a piece \(at)..<\(piece.end)")
            if piece.kind == .data { content += input[at..<piece.end] }
            if piece.kind != .chunkExtension { forwarded += input[at..<piece.end] }
            at = piece.end
        }
        try require(stepper == framer && at == end, "step and advance differ: \(at) and \(end)")
        let plain = PlainBody(input)
        if framer.isDone {
            try require(plain.end == end, "the body ends at \(end), expected \(plain.end ?? -1)")
            try require(plain.content == content, "\(content.count) bytes of content read as \(plain.content.count)")
            let passed = PlainBody(forwarded)
            try require(passed.end == forwarded.count && passed.content == content, "forwarding changes the body")
            try require(!passed.hasExtensions, "an extension is forwarded")
        }
        // A valid body may be rejected only for exceeding a limit.
        if plain.end != nil, framer.isBroken {
            try require(plain.isLong, "a valid body within the limits is rejected")
        }
    }
}

extension ChunkedFuzz {
    /// A body with bare LF line endings must be forwarded with CRLF and the same content.
    private static func forwardLoosely(_ input: [UInt8]) throws {
        var (whole, content, at) = (BodyFramer.looselyChunked, [UInt8](), 0)
        while at < input.count, !whole.isDone, !whole.isBroken {
            let piece = whole.step(input.span, from: at)
            if piece.kind == .data { content += input[at..<piece.end] }
            at = piece.end
        }
        let pool = BufferPool(smallBytes: 4_096, smallMax: 1)
        let (buffer, start) = (pool.acquire(), BodyFramer.roomBytes)
        var (framer, division, forwarded) = (BodyFramer.looselyChunked, Division(input), [UInt8]())
        at = 0
        while at < input.count, !framer.isDone, !framer.isBroken {
            let piece = ContiguousArray(input[at..<min(input.count, at + division.next(200))])
            pool.store(piece, buffer, Int(start))
            var range = BufferRange(buffer: buffer, start: start, end: start + Int32(piece.count))
            var end = pool.bytes(range) { framer.advance($0) }
            if end < piece.count, !framer.isDone {
                end = framer.sift(pool, &range, from: end, keepsFraming: true).kept
            }
            forwarded += pool.bytes(range.part(0..<end)) { bytes in (0..<bytes.count).map { bytes[$0] } }
            at += piece.count
        }
        try require(framer.isDone == whole.isDone, "splitting changes whether the body is complete")
        guard framer.isDone else { return }
        var (strict, passed) = (BodyFramer.chunked, [UInt8]())
        at = 0
        while at < forwarded.count, !strict.isDone, !strict.isBroken {
            let piece = strict.step(forwarded.span, from: at)
            if piece.kind == .data { passed += forwarded[at..<piece.end] }
            at = piece.end
        }
        try require(strict.isDone && at == forwarded.count && passed == content, "forwarding changes the body")
    }
}

/// Reference parser for chunked bodies.
struct PlainBody {
    private(set) var content: [UInt8] = []
    /// nil if the body is incomplete or malformed.
    private(set) var end: Int?
    private(set) var hasExtensions = false
    /// The size lines or trailers exceed their limit.
    private(set) var isLong = false

    private static let namesOfHeads: Set<String> = [
        "content-length", "transfer-encoding", "host", "connection", "upgrade", "expect", "forwarded", "authorization",
        "x-request-id",
    ]

    /// Whether the normalized name is forbidden in trailers.
    private static func isOfHeads(_ name: ArraySlice<UInt8>) -> Bool {
        let letters = String(decoding: name, as: UTF8.self).lowercased().map { $0.isLetter || $0.isNumber ? $0 : "-" }
        let text = String(letters)
        return namesOfHeads.contains(text) || text.hasPrefix("x-forwarded-") || text.hasPrefix("x-client-cert-")
    }

    init(_ bytes: [UInt8]) {
        var at = 0
        /// The next line without its CRLF; nil if it is incomplete or has forbidden bytes.
        func line() -> ArraySlice<UInt8>? {
            var stop = at
            while stop < bytes.count, bytes[stop] != 13 {
                guard bytes[stop] == 9 || bytes[stop] >= 32 && bytes[stop] != 127 else { return nil }
                stop += 1
            }
            guard stop + 1 < bytes.count, bytes[stop + 1] == 10 else { return nil }
            defer { at = stop + 2 }
            return bytes[at..<stop]
        }
        var needless = 0
        while true {
            guard let head = line() else { return }
            let digits = head.prefix { 48...57 ~= $0 || 65...70 ~= $0 || 97...102 ~= $0 }
            if head.count > digits.count { hasExtensions = true }
            needless += head.count
            if needless > BodyFramer.needlessBytesMax { isLong = true }
            let behind = head.dropFirst(digits.count).first { $0 != 32 && $0 != 9 }
            guard let size = UInt64(String(decoding: digits, as: UTF8.self), radix: 16), behind ?? 59 == 59 else {
                return
            }
            if size == 0 { break }
            guard size < UInt64(bytes.count - at), at + Int(size) + 1 < bytes.count else { return }
            content += bytes[at..<at + Int(size)]
            at += Int(size)
            guard bytes[at] == 13, bytes[at + 1] == 10 else { return }
            at += 2
        }
        let trailers = at
        while let field = line() {
            if at - trailers > BodyFramer.chunked.trailerBytesMax { isLong = true }
            if field.isEmpty {
                end = at
                return
            }
            guard let colon = field.firstIndex(of: 58), colon > field.startIndex,
                field[..<colon].allSatisfy(Bytes.isToken),
                !Self.isOfHeads(field[..<colon])
            else { return }
        }
    }
}
