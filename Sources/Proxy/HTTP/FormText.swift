// FormText: reads the names and values of queries and cookies as applications decode them. Pure.
// WHATWG URL, 5.1 (application/x-www-form-urlencoded); RFC 6265, 4.2.1.

enum FormText {
    /// Reads one byte, which may be written as `%XX`.
    /// - Parameter plusIsSpace: as in a query.
    @inline(__always) static func next(_ bytes: Span<UInt8>, _ at: inout Int, _ end: Int, plusIsSpace: Bool) -> UInt8 {
        let byte = bytes[at]
        at += 1
        if plusIsSpace, byte == UInt8(ascii: "+") { return Bytes.space }
        guard byte == UInt8(ascii: "%"), at + 1 < end, let high = Bytes.hexValue(bytes[at]),
            let low = Bytes.hexValue(bytes[at + 1])
        else { return byte }
        at += 2
        return UInt8(truncatingIfNeeded: high << 4 | low)
    }

    /// Decodes a name or value of a query.
    static func decoded(_ text: String) -> ContiguousArray<UInt8> {
        let bytes = Array(text.utf8)
        var (result, at) = (ContiguousArray<UInt8>(), 0)
        while at < bytes.count { result.append(next(bytes.span, &at, bytes.count, plusIsSpace: true)) }
        return result
    }

    /// Whether a name or value of a query decodes to `text`.
    static func decodes(_ bytes: Span<UInt8>, _ range: Range<Int>, to text: Span<UInt8>) -> Bool {
        var at = range.lowerBound
        for offset in 0..<text.count {
            guard at < range.upperBound, next(bytes, &at, range.upperBound, plusIsSpace: true) == text[offset] else {
                return false
            }
        }
        return at == range.upperBound
    }

    /// Whether some application reads a parameter's name as `name`. ASP.NET ignores case. PHP skips leading spaces,
    /// turns punctuation into `_` and stops at a NUL. PHP, Rails and Express read `name[]` as a list called `name`.
    static func resembles(_ bytes: Span<UInt8>, _ range: Range<Int>, _ name: Span<UInt8>) -> Bool {
        var (at, matched) = (range.lowerBound, 0)
        while at < range.upperBound {
            let byte = next(bytes, &at, range.upperBound, plusIsSpace: true)
            if matched == name.count { return byte == UInt8(ascii: "[") || byte == 0 }
            if matched == 0, byte == Bytes.space, name[0] != Bytes.space { continue }
            guard ClientFields.folded(byte) == ClientFields.folded(name[matched]) else { return false }
            matched += 1
        }
        return matched == name.count
    }

    /// Writes a text with `%XX` decoded, and the octal escapes of Python's cookies, such as `\061`.
    static func write(
        decoding bytes: Span<UInt8>, _ range: Range<Int>, _ pool: borrowing BufferPool, into writer: inout HeadWriter
    ) {
        var at = range.lowerBound
        while at < range.upperBound {
            var byte = next(bytes, &at, range.upperBound, plusIsSpace: false)
            if byte == UInt8(ascii: "\\"), at < range.upperBound {
                let isOctal =
                    at + 2 < range.upperBound && bytes[at] & 0xfc == 0x30 && bytes[at + 1] & 0xf8 == 0x30
                    && bytes[at + 2] & 0xf8 == 0x30
                byte = isOctal ? bytes[at] << 6 | (bytes[at + 1] & 7) << 3 | bytes[at + 2] & 7 : bytes[at]
                at = at +| (isOctal ? 3 : 1)
            }
            writer.append(pool, byte: byte)
        }
    }
}
