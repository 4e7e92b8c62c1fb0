// FilePath: the paths of published files, in their usual reading (READINGS.md). Pure except for buffers.

enum FilePath {
    private static let slash = UInt8(ascii: "/")

    /// Writes the usual reading of a target's path to the start of a buffer. Returns nil if it doesn't fit.
    /// - Parameter prefix: the start of the target, which a rule has written.
    @inline(__always) static func read(
        prefix: BufferRange = BufferRange(), _ target: BufferRange, into buffer: Int32, _ pool: borrowing BufferPool
    ) -> BufferRange? {
        var writer = HeadWriter(pool, buffer)
        let start = prefix.isEmpty ? target : prefix
        if start.isEmpty || pool.bytes(start, { $0[0] != slash }) { writer.append(pool, "/") }
        writer.append(pool, prefix)
        writer.append(pool, target)
        guard !writer.overflowed else { return nil }
        let whole = writer.written()
        let (plainEnd, end) = pool.bytes(whole) { bytes in
            let plainEnd = RequestPath.skipPlain(bytes, from: 0)
            return (plainEnd, Bytes.find(UInt8(ascii: "?"), bytes, plainEnd..<bytes.count) ?? bytes.count)
        }
        if plainEnd == end { return whole.part(0..<end) }
        return whole.part(0..<pool.change(whole.part(0..<end)) { RequestPath.normalize(&$0).end })
    }

    @inline(__always) static func endsWithSlash(_ path: BufferRange, _ pool: borrowing BufferPool) -> Bool {
        pool.bytes(path) { $0[$0.count - 1] == slash }
    }

    /// Whether the last segment is `index.html`.
    @inline(__always) static func isIndex(_ path: BufferRange, _ pool: borrowing BufferPool) -> Bool {
        pool.bytes(path) { Bytes.equalExactly($0, (0..<$0.count).suffix(11), "/index.html") }
    }

    /// Writes the other path of a folder's page: `/a/index.html` for `/a/`, and the reverse. Writes nothing for other paths.
    static func writeTwin(of path: BufferRange, _ pool: borrowing BufferPool, into writer: inout HeadWriter) {
        if isIndex(path, pool) { return writer.append(pool, path, 0..<path.count - 10) }
        guard endsWithSlash(path, pool) else { return }
        writer.append(pool, path)
        writer.append(pool, "index.html")
    }

    /// Writes the path that a rule would rewrite to `file`, given that it has rewritten `before` to `after`. What those two
    /// don't share at their ends are the prefixes that the rule exchanges. If no such path exists, this writes `file`.
    static func writeOrigin(
        of file: BufferRange, before: BufferRange, after: BufferRange, _ pool: borrowing BufferPool,
        into writer: inout HeadWriter
    ) {
        let (removed, added) = pool.bytes(before) { old in pool.bytes(after) { prefixes(old, $0) } }
        let hasPrefix = pool.bytes(file) { $0[added] == slash && pool.equals($0, 0..<added, after.part(0..<added)) }
        guard hasPrefix else { return writer.append(pool, file) }
        writer.append(pool, before, 0..<removed)
        writer.append(pool, file, added..<file.count)
    }

    /// The lengths of two paths without the segments that they share at their ends, and without a final slash.
    private static func prefixes(_ first: Span<UInt8>, _ second: Span<UInt8>) -> (Int, Int) {
        var firstAt = first[first.count - 1] == slash ? first.count - 1 : first.count
        var secondAt = second[second.count - 1] == slash ? second.count - 1 : second.count
        var found = (firstAt, secondAt)
        while firstAt > 0, secondAt > 0, first[firstAt - 1] == second[secondAt - 1] {
            firstAt -= 1
            secondAt -= 1
            if first[firstAt] == slash { found = (firstAt, secondAt) }
        }
        return found
    }
}
