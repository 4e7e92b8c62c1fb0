// BodyFramer+Sifting: rewrites an HTTP body's framing inside the receive buffer before the body is forwarded. No I/O.
//
// Bytes that the peer must not get are removed. Chunk lines that end in a bare LF need a CR, but the buffer has no room
// to insert thousands of them. So from the first bare LF on, the body is re-chunked with one chunk per buffer:
//
//   asTheyCame ─▶ announced   the size of a chunk was forwarded: it goes on to its end
//              ─▶ own         each buffer's content is a chunk
//              ─▶ ended       the last chunk was forwarded: only the empty line is missing; trailers are dropped

extension BodyFramer {
    enum Chunks: UInt8 { case asTheyCame, announced, own, ended }

    /// The headroom needed before received chunked data, because added bytes are written ahead of the read position.
    static let roomBytes: Int32 = 32

    /// Normalizes the body bytes that follow the first `from` bytes, which are kept unchanged.
    /// - Parameters:
    ///   - range: the received bytes. Its start may move.
    ///   - keepsFraming: false removes the chunked coding.
    /// - Returns: the number of bytes kept from the new start on, and the number of received bytes consumed.
    mutating func sift(
        _ pool: borrowing BufferPool, _ range: inout BufferRange, from: Int, keepsFraming: Bool
    ) -> (kept: Int, seen: Int) {
        let received = range
        let firstByte = Int(truncatingIfNeeded: received.start)
        if allowsBareLF, keepsFraming, !isBroken {
            guard range.start >= Self.roomBytes else {
                fail(.chunkLine)
                return (from, from)
            }
            range.start &-= Self.roomBytes
        }
        let start = Int(truncatingIfNeeded: range.start)
        if start < firstByte { pool.copy(received.buffer, firstByte, to: received.buffer, start, count: from) }
        var writer = HeadWriter(pool, received.buffer, at: start &+ from)
        /// The offset of the chunk that this call is writing.
        var chunk: Int?
        var seen = from
        while seen < received.count, !isDone, !isBroken {
            let piece = pool.bytes(received) { step($0, from: seen) }
            let bytes = received.part(seen..<piece.end)
            seen = piece.end
            switch piece.kind {
            case .data:
                if chunks == .own, chunk == nil {
                    chunk = writer.at
                    writer.append(pool, "00000\r\n")
                }
                writer.append(pool, bytes)
            case .framing where chunks == .asTheyCame:
                if keepsFraming { writer.append(pool, bytes) }
            case .bareEnd where chunks == .asTheyCame && keepsFraming:
                writer.append(pool, "\r\n")
                if !isDone { chunks = state == .data ? .announced : state == .size ? .own : .ended }
            case .framing, .bareEnd:
                guard chunks == .announced else { break }
                writer.append(pool, "\r\n")
                chunks = .own
            case .chunkExtension: break
            }
        }
        if let chunk {
            Self.storeSizeLine(writer.at &- chunk &- Self.sizeLineBytes, pool, received.buffer, at: chunk)
            writer.append(pool, "\r\n")
        }
        if isDone, chunks != .asTheyCame { writer.append(pool, chunks == .own ? "0\r\n\r\n" : "\r\n") }
        return (writer.at &- start, seen)
    }

    /// All content has been read. The trailers of a chunked body may still follow.
    var isContentOver: Bool { isDone || kind == .chunked && state.rawValue >= ChunkState.trailerStart.rawValue }

    /// Removes the framing from received bytes in place, and returns the content.
    /// - Parameter range: the received bytes. Afterwards it holds those that follow the end of the content.
    mutating func extractContent(_ pool: borrowing BufferPool, from range: inout BufferRange) -> BufferRange {
        var content = range.part(0..<0)
        while !range.isEmpty, !isContentOver, !isBroken {
            let isData = kind != .chunked || state == .data
            // Framing is read byte by byte, so that the loop stops before the trailers.
            let count = pool.bytes(isData ? range : range.part(0..<1)) { step($0, from: 0).end }
            if isData {
                if content.end < range.start {
                    pool.copy(range.buffer, Int(range.start), to: range.buffer, Int(content.end), count: count)
                }
                content.end += Int32(count)
            }
            range.start += Int32(count)
        }
        return content
    }

    static let sizeLineBytes = 7

    /// Writes a chunk-size line of five hexadecimal digits.
    static func storeSizeLine(_ size: Int, _ pool: borrowing BufferPool, _ buffer: Int32, at position: Int) {
        for index in 0..<5 {
            let digit = UInt8(truncatingIfNeeded: size >> (16 &- 4 &* index) & 0xf)
            pool.store(digit < 10 ? 0x30 | digit : 0x57 &+ digit, buffer, position &+ index)
        }
        pool.store("\r\n", buffer, position &+ 5)
    }
}
