// FileRequest: what a request's fields ask of a published file: an encoding, conditions and a range. Pure.
// RFC 9110, 8.8.3 (entity tags), 13.1 and 13.2.2 (conditions and their order), 14.1.2 and 14.2 (ranges).
//
// A file has no modification date, so If-Modified-Since and If-Unmodified-Since are ignored, and a date in If-Range never
// matches. A Range that is invalid or lists several ranges is ignored, and so gets the whole file.

/// The strong validator of a content. Its text is 32 hexadecimal digits in quotes.
struct EntityTag: BitwiseCopyable, Equatable {
    let high: UInt64
    let low: UInt64

    /// Whether `bytes[range]` is this tag with its quotes.
    func isWritten(_ bytes: Span<UInt8>, _ range: Range<Int>) -> Bool {
        let (start, quote) = (range.lowerBound, UInt8(ascii: "\""))
        guard range.count == 34, bytes[start] == quote, bytes[start + 33] == quote else { return false }
        for position in 0..<32 {
            let word = Self.digits(part(position / 8))
            if bytes[start &+ position &+ 1] != UInt8(truncatingIfNeeded: word >> (position % 8 &* 8)) { return false }
        }
        return true
    }

    /// Writes the digits.
    @inline(__always) func write(_ pool: borrowing BufferPool, into writer: inout HeadWriter) {
        for number in 0..<4 { writer.append(pool, word: Self.digits(part(number))) }
    }

    /// A quarter of the tag, the highest first.
    @inline(__always) private func part(_ number: Int) -> UInt32 {
        UInt32(truncatingIfNeeded: (number < 2 ? high : low) >> (number % 2 == 0 ? 32 : 0))
    }

    /// Eight digits, the first in the lowest byte.
    @inline(__always) private static func digits(_ value: UInt32) -> UInt64 {
        var spread = UInt64(truncatingIfNeeded: value)
        spread = (spread | spread << 16) & 0x0000_ffff_0000_ffff
        spread = (spread | spread << 8) & 0x00ff_00ff_00ff_00ff
        spread = (spread | spread << 4) & 0x0f0f_0f0f_0f0f_0f0f
        let letters = ((spread &+ 0x0606_0606_0606_0606) >> 4) & 0x0101_0101_0101_0101
        return (spread &+ 0x3030_3030_3030_3030 &+ letters &* 0x27).byteSwapped
    }
}

/// The part of a content that a response carries.
enum FilePortion: Equatable {
    case whole
    case part(Range<Int>)
    case notModified, preconditionFailed, unsatisfiable
}

struct FileRequest {
    /// One range, before the content's length is known.
    private enum ByteRange {
        /// The last byte is included.
        case from(Int, through: Int)
        case last(Int)
    }

    private var accepted = AcceptEncoding()
    private var range: ByteRange?
    private var hasConditions = false

    /// WHY not an initializer: that would consume `fields`, and so count a reference.
    mutating func read(_ bytes: Span<UInt8>, _ fields: FieldTable, isGet: Bool) {
        var rangeLines = 0
        for index in 0..<fields.count where fields[index].name == .other {
            let name = fields[index].nameRange
            if Bytes.equal(bytes, name, "accept-encoding") {
                accepted.add(bytes, fields[index].value)
            } else if Bytes.equal(bytes, name, "range") {
                rangeLines += 1
                range = isGet && rangeLines == 1 ? Self.range(bytes, fields[index].value) : nil
            } else if Bytes.equal(bytes, name.prefix(3), "if-") {
                hasConditions = true
            }
        }
    }

    /// Whether Accept lists `text/html` by name.
    static func namesHTML(_ bytes: Span<UInt8>, _ fields: FieldTable) -> Bool {
        for index in 0..<fields.count where fields[index].name == .accept {
            var cursor = fields[index].value.lowerBound
            while let element = Bytes.nextElement(bytes, &cursor, fields[index].value.upperBound) {
                let nameEnd = Bytes.find(UInt8(ascii: ";"), bytes, element) ?? element.upperBound
                guard Bytes.equal(bytes, Bytes.trimmed(bytes, element.lowerBound..<nameEnd), "text/html") else {
                    continue
                }
                if Accept.quality(bytes, nameEnd..<element.upperBound) > 0 { return true }
            }
        }
        return false
    }

    /// nil: the uncompressed content, to which a range always refers.
    @inline(__always) func encoding(among encodings: InlineArray<3, ContentEncoding?>) -> ContentEncoding? {
        range == nil && encodings[0] != nil ? accepted.choice(among: encodings) : nil
    }

    /// - Parameter bytes: the head that `read` has seen.
    @inline(__always) func portion(ofLength length: Int, tag: EntityTag, _ bytes: Span<UInt8>, _ fields: FieldTable)
        -> FilePortion
    {
        if hasConditions, let decided = Self.evaluateConditions(tag, bytes, fields) { return decided }
        switch range {
        case nil: return .whole
        case .from(let first, let last):
            return first < length ? .part(first..<min(last +| 1, length)) : .unsatisfiable
        case .last(let count):
            // An empty content has no range that Content-Range could name.
            return count == 0 ? .unsatisfiable : length == 0 ? .whole : .part(max(length -| count, 0)..<length)
        }
    }

    // MARK: conditions

    /// Returns nil if the conditions leave the decision to the range.
    private static func evaluateConditions(_ tag: EntityTag, _ bytes: Span<UInt8>, _ fields: FieldTable) -> FilePortion?
    {
        var (hasMatchList, isMatched) = (false, false)
        var (isCached, isRangeOutdated) = (false, false)
        for index in 0..<fields.count where fields[index].name == .other {
            let (name, value) = (fields[index].nameRange, fields[index].value)
            if Bytes.equal(bytes, name, "if-none-match") {
                if lists(tag, bytes, value, acceptsWeak: true) { isCached = true }
            } else if Bytes.equal(bytes, name, "if-match") {
                hasMatchList = true
                if lists(tag, bytes, value, acceptsWeak: false) { isMatched = true }
            } else if Bytes.equal(bytes, name, "if-range"), !tag.isWritten(bytes, value) {
                isRangeOutdated = true
            }
        }
        if hasMatchList, !isMatched { return .preconditionFailed }
        if isCached { return .notModified }
        return isRangeOutdated ? .whole : nil
    }

    private static func lists(_ tag: EntityTag, _ bytes: Span<UInt8>, _ list: Range<Int>, acceptsWeak: Bool) -> Bool {
        if Bytes.equalExactly(bytes, list, "*") { return true }
        var cursor = list.lowerBound
        while let element = Bytes.nextElement(bytes, &cursor, list.upperBound) {
            let isWeak = acceptsWeak && Bytes.equalExactly(bytes, element.prefix(2), "W/")
            if tag.isWritten(bytes, isWeak ? element.dropFirst(2) : element) { return true }
        }
        return false
    }

    // MARK: ranges

    private static func range(_ bytes: Span<UInt8>, _ value: Range<Int>) -> ByteRange? {
        guard Bytes.equal(bytes, value.prefix(6), "bytes=") else { return nil }
        var cursor = value.lowerBound + 6
        guard let element = Bytes.nextElement(bytes, &cursor, value.upperBound),
            Bytes.nextElement(bytes, &cursor, value.upperBound) == nil,
            let dash = Bytes.find(UInt8(ascii: "-"), bytes, element)
        else { return nil }
        let (before, after) = (element.lowerBound..<dash, dash + 1..<element.upperBound)
        if before.isEmpty { return position(bytes, after).map { .last($0) } }
        guard let first = position(bytes, before), let last = after.isEmpty ? .max : position(bytes, after),
            first <= last
        else { return nil }
        return .from(first, through: last)
    }

    /// A number that is too large becomes `Int.max`.
    private static func position(_ bytes: Span<UInt8>, _ digits: Range<Int>) -> Int? {
        var value = 0
        for at in digits {
            guard Bytes.isDigit(bytes[at]) else { return nil }
            value = value *| 10 +| Int(truncatingIfNeeded: bytes[at] - 0x30)
        }
        return digits.isEmpty ? nil : value
    }
}
