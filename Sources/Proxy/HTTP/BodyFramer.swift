// BodyFramer: finds the end of a message body in a byte stream, and validates chunked framing on the way. Pure.
//
// RFC 9112, 6 (message body), 7.1 (chunked), 7.1.2 (trailers). Servers pad chunk sizes with spaces and zeros, and some
// end lines with a bare LF. Unambiguous input is accepted and forwarded in normal form (`sift`): with CR LF, without
// spaces, and without chunk extensions, which are hop-by-hop (7.1.1). Input that could make two parties disagree about
// the end of a body is rejected: sizes beyond 63 bits, a bare CR, anything but a line end after a chunk, control bytes
// in extensions, and malformed trailer fields. In requests a bare LF is also rejected, unless all header lines end that
// way. Padding and extensions are limited in size.
//
// Request trailers must not contain fields that belong in the header (RFC 9110, 6.5.1): a server that merges them with
// the headers might frame, route or attribute the message differently. For the same reason trailers are dropped where
// rules change request headers.

/// A run of body bytes of one kind.
struct BodyPiece: Equatable {
    enum Kind: UInt8 {
        /// Content.
        case data
        /// Chunk framing or trailers.
        case framing
        /// Not forwarded: leading zeros of a chunk size, spaces and extensions after it, and dropped trailers.
        case chunkExtension
        /// LF where CR LF belongs.
        case bareEnd
    }
    var kind: Kind
    /// The piece ends before this index.
    var end: Int
}

struct BodyFramer: BitwiseCopyable, Equatable {
    enum Kind: UInt8 {
        /// No body (or no more of it).
        case empty
        case length
        case chunked
        /// A response that ends with its connection, or an upgraded connection.
        case untilClose
        /// The chunked framing was violated.
        case broken
    }

    /// The next expected part of a chunked body.
    enum ChunkState: UInt8 {
        case size, sizeOrEnd, extensionStart, chunkExtension, sizeLF, data, dataCR, dataLF
        case trailerStart, trailerName, trailerValue, trailerLF, finalLF
    }

    enum Trailers: UInt8 {
        case ofResponse, ofRequest
        /// Not forwarded.
        case leftOut
    }

    private(set) var kind: Kind
    private(set) var state: ChunkState = .size
    var trailers = Trailers.ofResponse
    /// Lines may end with LF alone.
    let allowsBareLF: Bool
    /// Whether the peer gets the original chunks or re-chunked ones.
    var chunks = Chunks.asTheyCame
    /// The size limit for all trailers together.
    var trailerBytesMax: UInt32 = 16 << 10
    private var trailerBytes: UInt32 = 0
    /// Dropped bytes that chunk content has not yet offset.
    private var needlessBytes: UInt32 = 0
    /// Why the body is invalid. Meaningful only if `isBroken`.
    private(set) var refusal = Refusal.chunkSize
    /// The bytes left in the body or chunk. While reading a trailer name: its hash so far.
    private(set) var remaining: UInt64

    /// The limit on extensions, zeros and spaces, beyond one byte per byte of content and `paddingBytes` per chunk.
    static let needlessBytesMax: UInt32 = 8 << 10
    private static let paddingBytes: UInt64 = 16

    private init(kind: Kind, remaining: UInt64 = 0, allowsBareLF: Bool = false) {
        self.kind = kind
        self.remaining = remaining
        self.allowsBareLF = allowsBareLF
    }

    static let empty = BodyFramer(kind: .empty)
    static let chunked = BodyFramer(kind: .chunked)
    /// A chunked body whose lines may end with a bare LF.
    static let looselyChunked = BodyFramer(kind: .chunked, allowsBareLF: true)
    static let untilClose = BodyFramer(kind: .untilClose)
    @inline(__always) static func length(_ count: UInt64) -> BodyFramer {
        count == 0 ? empty : BodyFramer(kind: .length, remaining: count)
    }

    /// The whole body has been seen.
    @inline(__always) var isDone: Bool { kind == .empty }
    @inline(__always) var isBroken: Bool { kind == .broken }

    /// Advances over the bytes in `bytes[from...]` that can be forwarded unchanged, and returns where they end. Check
    /// `isDone` and `isBroken` afterwards. If neither is set and bytes remain, they need `sift`. Bytes after the body
    /// belong to the next message.
    mutating func advance(_ bytes: Span<UInt8>, from: Int = 0) -> Int {
        guard chunks == .asTheyCame else { return from }
        var at = from
        while at < bytes.count, kind != .empty, kind != .broken, !isLeftOut(bytes[at]), !isBareEnd(bytes[at]) {
            at = step(bytes, from: at).end
        }
        return at
    }

    /// The next piece: never empty unless the body is done or broken.
    mutating func step(_ bytes: Span<UInt8>, from: Int) -> BodyPiece {
        switch kind {
        case .empty, .broken:
            return BodyPiece(kind: .framing, end: from)
        case .untilClose:
            return BodyPiece(kind: .data, end: bytes.count)
        case .length, .chunked:
            if kind == .chunked, state != .data { return framing(bytes, from: from) }
            let count = min(UInt64(clamping: bytes.count &- from), remaining)
            skip(count)
            return BodyPiece(kind: .data, end: from &+ Int(truncatingIfNeeded: count))
        }
    }

    /// The number of this body's content bytes in `bytes`, which come next. The framer doesn't advance.
    func contentBytes(in bytes: Span<UInt8>) -> UInt64 {
        var framer = self
        var at = 0
        var count: UInt64 = 0
        while at < bytes.count, !framer.isDone, !framer.isBroken {
            let piece = framer.step(bytes, from: at)
            if piece.kind == .data { count = count +| UInt64(clamping: piece.end &- at) }
            at = piece.end
        }
        return count
    }

    /// The number of content bytes known to follow without any framing.
    @inline(__always) var plainBytes: UInt64 {
        kind == .length || kind == .chunked && state == .data && chunks == .asTheyCame ? remaining : 0
    }

    /// Skips `count` of the `plainBytes` without reading them.
    mutating func skip(_ count: UInt64) {
        remaining = remaining -| count
        guard remaining == 0 else { return }
        if kind == .length { kind = .empty } else { state = .dataCR }
    }

    private mutating func framing(_ bytes: Span<UInt8>, from: Int) -> BodyPiece {
        if isBareEnd(bytes[from]) {
            // A dropped trailer's line end is dropped too.
            let isLeftOut = state == .trailerValue && trailers == .leftOut
            readFramingByte(Bytes.cr)
            readFramingByte(Bytes.lf)
            return BodyPiece(kind: isLeftOut ? .chunkExtension : .bareEnd, end: from + 1)
        }
        var at = from
        let isLeftOut = isLeftOut(bytes[from])
        while at < bytes.count, kind == .chunked, state != .data, self.isLeftOut(bytes[at]) == isLeftOut,
            !isBareEnd(bytes[at]), readFramingByte(bytes[at])
        {
            at += 1
        }
        return BodyPiece(kind: isLeftOut ? .chunkExtension : .framing, end: at)
    }

    /// Whether the next byte is dropped: padding or an extension in a chunk-size line, or part of a dropped trailer.
    @inline(__always) private func isLeftOut(_ byte: UInt8) -> Bool {
        guard kind == .chunked else { return false }
        switch state {
        case .sizeOrEnd:
            return byte != Bytes.cr && (Bytes.hexValue(byte) == nil || remaining == 0 && byte == UInt8(ascii: "0"))
        case .extensionStart, .chunkExtension: return byte != Bytes.cr
        case .trailerStart: return byte != Bytes.cr && trailers == .leftOut || Bytes.isSpace(byte)
        case .trailerName, .trailerValue, .trailerLF: return trailers == .leftOut
        default: return false
        }
    }

    @inline(__always) private func isBareEnd(_ byte: UInt8) -> Bool {
        guard byte == Bytes.lf, allowsBareLF, kind == .chunked else { return false }
        switch state {
        case .sizeOrEnd, .extensionStart, .chunkExtension, .dataCR, .trailerStart, .trailerValue: return true
        default: return false
        }
    }

    /// Consumes a byte of framing; false if it makes the body invalid.
    @discardableResult private mutating func readFramingByte(_ byte: UInt8) -> Bool {
        let before = state
        let isRight = state.rawValue < ChunkState.trailerStart.rawValue ? chunk(byte) : trailer(byte)
        if !isRight { fail(fault(in: before, at: byte)) }
        return isRight
    }

    mutating func fail(_ reason: Refusal) { (kind, refusal) = (.broken, reason) }

    private func fault(in state: ChunkState, at byte: UInt8) -> Refusal {
        switch state {
        case .size: .chunkSize
        case .sizeOrEnd: Bytes.hexValue(byte) != nil ? .chunkSize : byte == Bytes.lf ? .chunkLine : .chunkExtension
        case .extensionStart, .chunkExtension: byte == Bytes.lf ? .chunkLine : .chunkExtension
        case .sizeLF: .chunkLine
        case .data, .dataCR, .dataLF: .chunkEnd
        case .trailerName where (byte == Bytes.colon || Bytes.isToken(byte)) && trailerBytes <= trailerBytesMax:
            .trailerName
        case .trailerStart, .trailerName, .trailerValue, .trailerLF, .finalLF:
            trailerBytes > trailerBytesMax ? .trailerSize : .trailerLine
        }
    }

    /// Consumes a byte of a chunk-size line or chunk terminator; false if it is invalid.
    private mutating func chunk(_ byte: UInt8) -> Bool {
        switch state {
        case .size, .sizeOrEnd:
            guard let value = Bytes.hexValue(byte) else { return state == .sizeOrEnd && afterSize(byte) }
            let isNeedless = isLeftOut(byte)
            guard remaining >> 59 == 0 else { return false }
            remaining = remaining << 4 | value
            state = .sizeOrEnd
            return !isNeedless || countNeedless()
        case .extensionStart:
            return afterSize(byte)
        case .chunkExtension:
            if byte == Bytes.cr {
                state = .sizeLF
                return true
            }
            return Bytes.isValue(byte) && countNeedless()
        case .sizeLF:
            needlessBytes = needlessBytes -| UInt32(clamping: remaining +| Self.paddingBytes)
            state = remaining == 0 ? .trailerStart : .data
            return byte == Bytes.lf
        case .dataCR:
            state = .dataLF
            return byte == Bytes.cr
        default:
            // dataLF
            state = .size
            return byte == Bytes.lf
        }
    }

    /// Consumes the byte after a chunk size: CR, a space, or the start of an extension.
    private mutating func afterSize(_ byte: UInt8) -> Bool {
        switch byte {
        case Bytes.cr:
            state = .sizeLF
            return true
        case Bytes.space, Bytes.tab: state = .extensionStart
        case UInt8(ascii: ";"): state = .chunkExtension
        default: return false
        }
        return countNeedless()
    }

    private mutating func countNeedless() -> Bool {
        needlessBytes += 1
        return needlessBytes <= Self.needlessBytesMax
    }

    /// Consumes a byte of the trailer section.
    private mutating func trailer(_ byte: UInt8) -> Bool {
        trailerBytes += 1
        guard trailerBytes <= trailerBytesMax else { return false }
        switch state {
        case .trailerStart:
            if Bytes.isSpace(byte) {
                // A folded line. Its beginning may already be forwarded, so drop the rest of it and all later trailers.
                guard trailers != .ofRequest else { return false }
                trailers = .leftOut
                state = .trailerValue
                return true
            }
            state = byte == Bytes.cr ? .finalLF : .trailerName
            remaining = byte == Bytes.cr ? 0 : Self.hash(byte, after: Self.hashStart)
            return byte == Bytes.cr || Bytes.isToken(byte)
        case .trailerName:
            guard byte == Bytes.colon else {
                remaining = Self.hash(byte, after: remaining)
                return Bytes.isToken(byte) && !(trailers == .ofRequest && Self.isIn(Self.familiesOfHeads, remaining))
            }
            state = .trailerValue
            defer { remaining = 0 }
            return !(trailers == .ofRequest && Self.isIn(Self.namesOfHeads, remaining))
        case .trailerValue:
            if byte == Bytes.cr { state = .trailerLF }
            return byte == Bytes.cr || Bytes.isValue(byte) || trailers != .ofRequest && Bytes.isText(byte)
        case .trailerLF:
            state = .trailerStart
            return byte == Bytes.lf
        default:
            // finalLF
            kind = .empty
            return byte == Bytes.lf
        }
    }

    // MARK: - Names that trailers of requests may not have

    private static let namesOfHeads: InlineArray<10, UInt64> = [
        hash("content-length"), hash("transfer-encoding"), hash("host"), hash("connection"), hash("upgrade"),
        hash("expect"), hash("forwarded"), hash("authorization"), hash("x-request-id"), hash(ClientFields.realIP),
    ]
    /// Hashes of forbidden name prefixes.
    private static let familiesOfHeads: InlineArray<2, UInt64> = [
        hash(ClientFields.forwarded), hash(ClientFields.certificate),
    ]

    @inline(__always) private static func isIn<let count: Int>(_ names: InlineArray<count, UInt64>, _ name: UInt64)
        -> Bool
    {
        for index in names.indices where names[index] == name { return true }
        return false
    }

    /// FNV-1a over a folded name (`ClientFields`). WHY: a name may arrive in pieces and isn't stored. A collision
    /// rejects a harmless name, but never admits a forbidden one.
    private static let hashStart: UInt64 = 0xcbf2_9ce4_8422_2325

    private static func hash(_ byte: UInt8, after hash: UInt64) -> UInt64 {
        (hash ^ UInt64(truncatingIfNeeded: ClientFields.folded(byte))) &* 0x100_0000_01b3
    }

    private static func hash(_ name: StaticString) -> UInt64 {
        name.withUTF8Buffer { $0.reduce(hashStart) { hash($1, after: $0) } }
    }
}
