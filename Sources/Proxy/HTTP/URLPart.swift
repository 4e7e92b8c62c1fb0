// URLPart: percent-encodes text for a place in a URL or header, so that it stays text there. Pure. RFC 3986, 2 and 3.

enum URLPart: UInt8 {
    case host, path, query
    /// A header value, for text that came from one.
    case header

    /// The part of a URL or path in which text would stand after `start`.
    init(after start: String) {
        let rest = start.firstRange(of: "://").map { start.suffix(from: $0.upperBound) }
        self = start.contains { "?#".contains($0) } ? .query : rest?.contains("/") == false ? .host : .path
    }

    private func allows(_ byte: UInt8) -> Bool {
        if self == .header { return Bytes.isValue(byte) }
        if Bytes.isDigit(byte) || 0x61...0x7a ~= Bytes.lowercased(byte) { return true }
        switch Unicode.Scalar(byte) {
        case "-", ".", "_", "~": return true
        case "/", ":", "@", "!", "$", "'", "(", ")", "*", ",": return self != .host
        case "&", "+", "=": return self == .path
        default: return false
        }
    }

    /// - Parameters:
    ///   - lowercases: write letters in lower case.
    ///   - hasNameSlashes: the text is a reading of a path in which `RequestPath.nameSlash` stands for `%2F`.
    func write(
        _ text: Span<UInt8>, lowercases: Bool = false, hasNameSlashes: Bool = false, _ pool: borrowing BufferPool,
        into writer: inout HeadWriter
    ) {
        let slash = UInt8(ascii: "/")
        var start = 0
        // `/files/{1}` means the same whether or not the group includes its slash.
        if self == .path, writer.at > 0, pool.byte(writer.buffer, writer.at - 1) == slash {
            while text[start] == slash { start += 1 }
        }
        for at in start..<text.count {
            let byte = lowercases ? Bytes.lowercased(text[at]) : text[at]
            if hasNameSlashes, byte == RequestPath.nameSlash {
                writer.append(pool, "%2F")
            } else {
                write(byte: byte, pool, into: &writer)
            }
        }
    }

    /// Writes a part of a path as the client sent it. Within a path, its escapes and parameters stay as they are.
    func write(sent text: Span<UInt8>, _ pool: borrowing BufferPool, into writer: inout HeadWriter) {
        var at = 0
        while at < text.count {
            let start = at
            let byte = RequestPath.next(text, &at, decodes: 1)
            if self == .path, at -| start > 1 || byte == UInt8(ascii: ";") {
                for offset in start..<at { writer.append(pool, byte: text[offset]) }
            } else {
                write(byte: byte, pool, into: &writer)
            }
        }
    }

    private func write(byte: UInt8, _ pool: borrowing BufferPool, into writer: inout HeadWriter) {
        if allows(byte) { return writer.append(pool, byte: byte) }
        writer.append(pool, "%")
        writer.append(pool, byte: Self.digit(byte >> 4))
        writer.append(pool, byte: Self.digit(byte & 15))
    }

    /// Merges the slashes at the start of a written path, which would begin a host name. An empty group leaves two.
    static func mergeLeadingSlashes(from start: Int, _ pool: borrowing BufferPool, in writer: inout HeadWriter) {
        let count = pool.bytes(writer.written(from: start)) { bytes in
            var count = 0
            while bytes[count] == UInt8(ascii: "/") || bytes[count] == UInt8(ascii: "\\") { count += 1 }
            return count
        }
        guard count > 1 else { return }
        let rest = writer.written(from: start +| count)
        writer.rewind(to: start + 1)
        writer.append(pool, rest)
    }

    private static func digit(_ value: UInt8) -> UInt8 { value < 10 ? value + 0x30 : value + 0x37 }
}
