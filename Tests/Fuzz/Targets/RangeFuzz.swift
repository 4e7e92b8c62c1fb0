// RangeFuzz: what a request asks of a published file. The input is tried as the fields of a request, as the value of
// Range, and as a path.

@testable import Proxy

enum RangeFuzz {
    private static let tag = EntityTag(high: 0x0123_4567_89ab_cdef, low: 0xfedc_ba98_7654_3210)
    private static let tagText = "\"0123456789abcdeffedcba9876543210\""

    static func run(_ input: [UInt8]) throws {
        for length in [0, 1, 1_000, Int.max] {
            try readFields(input, length: length)
            try readRange(input, length: length)
        }
        try readPath(input)
    }

    private static func portion(_ lines: [UInt8], length: Int, isGet: Bool = true) -> FilePortion? {
        let head = Array("GET / HTTP/1.1\r\nHost: a\r\n".utf8) + lines + Array("\r\n\r\n".utf8)
        var fields = FieldTable(max: 2_000)
        guard let end = Bytes.findEmptyLine(head.span, from: 0) else { return nil }
        let bytes = Array(head.prefix(end))
        guard (try? RequestHead.parse(bytes.span, into: &fields, bodyMax: .max)) != nil else { return nil }
        var request = FileRequest()
        request.read(bytes.span, fields, isGet: isGet)
        _ = FileRequest.namesHTML(bytes.span, fields)
        return request.portion(ofLength: length, tag: tag, bytes.span, fields)
    }

    private static func readFields(_ input: [UInt8], length: Int) throws {
        switch portion(input, length: length) {
        case .part(let range)?:
            try require(!range.isEmpty && range.lowerBound >= 0 && range.upperBound <= length, "\(range) of \(length)")
            try require(portion(input, length: length, isGet: false) == .whole, "HEAD has a range")
            let outdated = Array("If-Range: \"other\"\r\n".utf8) + input
            try require(portion(outdated, length: length) == .whole, "a range of another content is sent")
        case .notModified?:
            try require(input.contains(tagText.utf8) || input.contains(UInt8(ascii: "*")), "304 without the tag")
        default: break
        }
    }

    /// Compares with a reader that knows only the plain forms.
    private static func readRange(_ input: [UInt8], length: Int) throws {
        let found = portion(Array("Range: bytes=".utf8) + input, length: length)
        let parts = input.split(separator: UInt8(ascii: "-"), omittingEmptySubsequences: false)
        guard parts.count == 2, parts.joined().allSatisfy(Bytes.isDigit) else { return }
        let numbers = parts.map { $0.isEmpty ? nil : Int(String(decoding: $0, as: UTF8.self)) ?? .max }
        let expected: FilePortion =
            switch (numbers[0], numbers[1]) {
            case (nil, nil): .whole
            case (nil, 0?): .unsatisfiable
            case (nil, let count?): length == 0 ? .whole : .part(length - min(count, length)..<length)
            case (let first?, let last?) where last < first: .whole
            case (let first?, let last):
                first >= length ? .unsatisfiable : .part(first..<min(last ?? .max, length - 1) + 1)
            }
        try require(found == expected, "\(String(describing: found)) instead of \(expected), of \(length)")
    }

    /// The key of a file is the reading that guards examine, and a redirect to it stays on the host.
    private static func readPath(_ input: [UInt8]) throws {
        let target = [UInt8(ascii: "/")] + input.filter(Bytes.isTarget)
        let pool = BufferPool(smallBytes: 16 << 10, smallMax: 3)
        var sent = HeadWriter(pool, pool.acquire())
        sent.append(pool, ContiguousArray(target))
        guard let path = FilePath.read(sent.written(), into: pool.acquire(), pool) else {
            throw FuzzFinding(description: "the path doesn't fit")
        }
        var usual = Array(target.prefix { $0 != UInt8(ascii: "?") })
        var span = usual.mutableSpan
        let end = RequestPath.normalize(&span).end
        try require(pool.equals(usual.span, 0..<end, path), "the key isn't the usual reading")
        var location = HeadWriter(pool, pool.acquire())
        pool.bytes(path) { URLPart.path.write($0, pool, into: &location) }
        let text = (0..<location.at).map { pool.byte(location.buffer, $0) }
        let isPlain = text.allSatisfy { 0x21...0x7e ~= $0 && $0 != UInt8(ascii: "\\") }
        try require(isPlain && text.starts(with: "/".utf8) && !text.starts(with: "//".utf8), "the redirect leaves")
    }
}
