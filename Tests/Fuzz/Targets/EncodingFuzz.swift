// EncodingFuzz: the headers that decide about compression. The input is tried as an Accept-Encoding list, and as the
// fields of a response.

@testable import Proxy

enum EncodingFuzz {
    static func run(_ input: [UInt8]) throws {
        try negotiate(input)
        try changeHead(Array("HTTP/1.1 200 OK\r\n".utf8) + input + Array("\r\n\r\n".utf8))
    }

    private static func choice(_ lines: [[UInt8]], _ offered: InlineArray<3, ContentEncoding?>) -> ContentEncoding? {
        var accepted = AcceptEncoding()
        for line in lines { accepted.add(line.span, line.indices) }
        return accepted.choice(among: offered)
    }

    private static func negotiate(_ list: [UInt8]) throws {
        let chosen = choice([list], [.zstd, .brotli, .gzip])
        let lines = list.split(separator: Bytes.comma).map { Array($0) }
        try require(choice(lines, [.zstd, .brotli, .gzip]) == chosen, "one line for each element changes the choice")
        let reversed = choice([list], [.gzip, .brotli, .zstd])
        try require((reversed == nil) == (chosen == nil), "the frontend's order decides whether to compress")
        guard let chosen else { return }
        let text = String(decoding: list.map(Bytes.lowercased), as: UTF8.self).utf8
        try require(text.contains(chosen.rawValue.utf8) || text.contains(0x2a), "\(chosen) wasn't listed")
        try require(choice([list], [chosen, nil, nil]) == chosen, "\(chosen) is refused when it is offered alone")
        let refusal = Array("\(chosen.rawValue);q=0".utf8)
        try require(choice([list, refusal], [.zstd, .brotli, .gzip]) != chosen, "\(chosen) is chosen with weight 0")
    }

    /// A forwarded head must stay valid when it is rewritten for compression, and declare the change.
    private static func changeHead(_ received: [UInt8]) throws {
        let pool = BufferPool(smallBytes: 16 << 10, smallMax: 3)
        var fields = FieldTable(max: 2_000)
        var from = BufferRange(buffer: pool.acquire(), start: 0, end: Int32(received.count))
        pool.store(ContiguousArray(received), from.buffer, 0)
        var scan = HeadScan()
        guard case .complete(let count) = scan.advance(pool, from) else { return }
        from.end = Int32(count)
        guard let head = pool.bytes(from, { try? ResponseHead.parse($0, into: &fields, isHead: false) }) else { return }
        var first = HeadWriter(pool, pool.acquire())
        Rewrite.response(IncomingResponse(head: head, from: from, persistence: .stays), fields, pool, into: &first)
        let written = BufferRange(buffer: first.buffer, start: 0, end: Int32(first.at))
        var second = HeadWriter(pool, pool.acquire())
        pool.bytes(written) { CompressibleHead($0) }.write(written, .compress(.zstd), pool, into: &second)
        try require(second.at <= first.at + CompressibleHead.growthMax, "the head grew by \(second.at - first.at)")
        let changed = BufferRange(buffer: second.buffer, start: 0, end: Int32(second.at))
        let parsed = pool.bytes(changed) { try? ResponseHead.parse($0, into: &fields, isHead: false) }
        try require(parsed?.framing.kind == .chunked && parsed?.dropsLength == false, "the head isn't plainly chunked")
        let found = pool.bytes(changed) { CompressibleHead($0) }
        try require(found.isFixed && found.vary != nil && found.strongTag == nil, "the changed head reads as \(found)")
    }
}
