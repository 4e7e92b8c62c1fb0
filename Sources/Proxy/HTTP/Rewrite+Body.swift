// Rewrite+Body: the head of a request whose body the proxy has collected, completely or in part. Pure except for buffers.
//
// The proxy has answered `Expect` itself. A complete body gets its length, and loses its trailers (RFC 9112, 7.1.3).

extension Rewrite {
    /// Writes everything that precedes the collected content.
    /// - Parameters:
    ///   - head: a complete head that the proxy wrote, so each line ends with CR LF.
    ///   - rest: the framer after that content. Unless it is done, it is within the content of a body or chunk.
    static func collectedRequest(
        _ head: BufferRange, bodyBytes: UInt64, rest: BodyFramer, _ pool: borrowing BufferPool,
        into writer: inout HeadWriter
    ) {
        pool.bytes(head) { bytes in
            var kept = 0
            var at = HeaderEdits.lineEnd(bytes, from: 0)
            // The empty line has two bytes.
            while at < bytes.count - 2 {
                let end = HeaderEdits.lineEnd(bytes, from: at)
                let name = at..<(Bytes.find(Bytes.colon, bytes, at..<bytes.count) ?? at)
                if Bytes.equal(bytes, name, "expect") || rest.isDone && isFraming(bytes, name) {
                    writer.append(pool, head, kept..<at)
                    kept = end
                }
                at = end
            }
            writer.append(pool, head, kept..<at)
        }
        if rest.isDone {
            writer.append(pool, "Content-Length: ")
            writer.append(pool, number: Int(bodyBytes))
            writer.append(pool, "\r\n")
        }
        writer.append(pool, "\r\n")
        guard rest.kind == .chunked else { return }
        writer.append(pool, hexadecimal: bodyBytes + rest.remaining)
        writer.append(pool, "\r\n")
    }

    private static func isFraming(_ bytes: Span<UInt8>, _ name: Range<Int>) -> Bool {
        Bytes.equal(bytes, name, "content-length") || Bytes.equal(bytes, name, "transfer-encoding")
            || Bytes.equal(bytes, name, "trailer")
    }
}
