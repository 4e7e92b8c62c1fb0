// Words: scans, hashes and compares HTTP header bytes up to sixteen at a time (SIMD). Pure.
// Unsafe code is allowed in this file (see TidyTests): each load follows a bounds check. For the same reason additions
// are unchecked: an offset below a length can't overflow.

import CLinux

extension Bytes {
    private typealias Block = SIMD16<UInt8>
    private typealias Marks = SIMDMask<SIMD16<Int8>>

    // MARK: searching

    /// Returns the index of the first byte that is not allowed in a field value (`isValue`). Like all `skip` functions,
    /// it returns the end of the range if there is none.
    @inline(__always) static func skipValue(_ bytes: Span<UInt8>, _ range: Range<Int>) -> Int {
        skip(bytes, range, while: { isValue($0) }) { ($0 .< all(0x20)) .& ($0 .!= all(tab)) .| ($0 .== all(0x7f)) }
    }

    /// Skips visible ASCII bytes.
    @inline(__always) static func skipVisible(_ bytes: Span<UInt8>, _ range: Range<Int>) -> Int {
        skip(bytes, range, while: { 0x21...0x7e ~= $0 }) { ($0 .< all(0x21)) .| ($0 .> all(0x7e)) }
    }

    /// Skips token bytes (`isToken`).
    @inline(__always) static func skipToken(_ bytes: Span<UInt8>, _ range: Range<Int>) -> Int {
        skip(bytes, range, while: { isToken($0) }, isExact: false) { .!(letters($0 | all(0x20)) .| marks($0)) }
    }

    /// Skips token bytes other than upper-case letters.
    @inline(__always) static func skipSmallToken(_ bytes: Span<UInt8>, _ range: Range<Int>) -> Int {
        skip(bytes, range, while: { isToken($0) && !(0x41...0x5a ~= $0) }, isExact: false) {
            .!(letters($0) .| marks($0))
        }
    }

    /// Skips letters, digits, `-` and `.`.
    @inline(__always) static func skipPlain(_ bytes: Span<UInt8>, _ range: Range<Int>) -> Int {
        skip(bytes, range, while: { isPlain($0) }) { .!(letters($0 | all(0x20)) .| marks($0)) }
    }

    /// Skips the part of a URL before its query, fragment or path parameters, all of which may hold secrets.
    @inline(__always) static func skipPath(_ bytes: Span<UInt8>, _ range: Range<Int>) -> Int {
        // Setting this bit turns `;` into `?`.
        skip(bytes, range, while: { !endsPath($0) }) { (($0 | all(0x04)) .== all(0x3f)) .| ($0 .== all(0x23)) }
    }

    /// Skips the bytes of a request-target (`isTarget`) that stand for themselves in a path segment: all but `/?;%\`.
    @inline(__always) static func skipSegment(_ bytes: Span<UInt8>, _ range: Range<Int>) -> Int {
        skip(bytes, range, while: { isSegment($0) }, isExact: false) { block in
            let low: Marks = (block .< all(0x26)) .| (block .== all(0x2f))
            let high: Marks = (block .== all(0x5c)) .| (block .== all(0x7f))
            return low .| high .| ((block | all(0x04)) .== all(0x3f))
        }
    }

    @inline(__always) private static func isSegment(_ byte: UInt8) -> Bool {
        switch byte {
        case UInt8(ascii: "/"), UInt8(ascii: "?"), UInt8(ascii: ";"), UInt8(ascii: "%"), UInt8(ascii: "\\"): false
        default: isTarget(byte)
        }
    }

    /// The index of the first occurrence of a byte in a range.
    @inline(__always) static func find(_ byte: UInt8, _ bytes: Span<UInt8>, _ range: Range<Int>) -> Int? {
        let place = skip(bytes, range, while: { $0 != byte }) { $0 .== all(byte) }
        return place < range.upperBound ? place : nil
    }

    /// The offset after the first empty line that follows an LF at or after `start`.
    @inline(__always) static func findEmptyLine(_ bytes: Span<UInt8>, from start: Int) -> Int? {
        var at = max(start, 0)
        while at &+ 16 < bytes.count {
            // Only an LF before a control character can precede an empty line.
            let marked = bits((block(bytes, at) .== all(lf)) .& (block(bytes, at &+ 1) .< all(cr + 1)))
            if marked == 0 {
                at &+= 16
                continue
            }
            at &+= marked.trailingZeroBitCount &+ 1
            if let end = endOfEmptyLine(bytes, at: at) { return end }
        }
        while at < bytes.count, let lineEnd = find(lf, bytes, at..<bytes.count) {
            at = lineEnd &+ 1
            if let end = endOfEmptyLine(bytes, at: at) { return end }
        }
        return nil
    }

    /// The offset after the line that begins at `start`, if that line is empty.
    @inline(__always) static func endOfEmptyLine(_ bytes: Span<UInt8>, at start: Int) -> Int? {
        let last = bytes[start] == cr ? start + 1 : start
        return bytes[last] == lf ? last + 1 : nil
    }

    private static func isPlain(_ byte: UInt8) -> Bool {
        isDigit(byte) || 0x61...0x7a ~= lowercased(byte) || byte == 0x2d || byte == 0x2e
    }

    @inline(__always) private static func letters(_ small: Block) -> Marks { small &- all(0x61) .< all(26) }

    /// Digits, `-` and `.`.
    @inline(__always) private static func marks(_ block: Block) -> Marks {
        (block &- all(0x2d) .< all(13)) .& (block .!= all(0x2f))
    }

    /// WHY: Swift compares a block with a single byte in sixteen steps, and with another block in one.
    @inline(__always) private static func all(_ byte: UInt8) -> Block { Block(repeating: byte) }

    /// The caller has checked that sixteen bytes follow the offset.
    @inline(__always) private static func block(_ bytes: Span<UInt8>, _ offset: Int) -> Block {
        bytes.bytes.unsafeLoadUnaligned(fromUncheckedByteOffset: offset, as: Block.self)
    }

    /// One bit for each byte, the first byte in the lowest.
    @inline(__always) private static func bits(_ marks: Marks) -> UInt32 {
        UInt32(truncatingIfNeeded: clinux_marked_bytes(unsafeBitCast(marks, to: SIMD16<Int8>.self)))
    }

    /// - Parameters:
    ///   - belongs: the exact test for one byte.
    ///   - isExact: false if `isOdd` also marks some bytes that belong.
    ///   - isOdd: a fast test that marks the bytes of a block that don't belong.
    @inline(__always) private static func skip(
        _ bytes: Span<UInt8>, _ range: Range<Int>, while belongs: (UInt8) -> Bool, isExact: Bool = true,
        isOdd: (Block) -> Marks
    ) -> Int {
        let end = range.upperBound
        var at = range.lowerBound
        // Nothing matches in a range that is out of bounds.
        guard at >= 0, end <= bytes.count else { return at }
        // A block may include bytes after the range, and the last block some before `at`. Both are ignored.
        let lastStart = bytes.count &- 16
        while at < end {
            let odd: UInt32
            if _fastPath(at <= lastStart) {
                odd = bits(isOdd(block(bytes, at)))
            } else if lastStart >= 0 {
                odd = bits(isOdd(block(bytes, lastStart))) &>> UInt32(truncatingIfNeeded: at &- lastStart)
            } else {
                while at < end, belongs(bytes[at]) { at &+= 1 }
                return at
            }
            if odd == 0 {
                at &+= 16
                continue
            }
            at &+= odd.trailingZeroBitCount
            if isExact || !belongs(bytes[at]) { break }
            at &+= 1
        }
        return min(at, end)
    }

    // MARK: hashing

    /// A fast hash of a range. It is not cryptographic: use it only where a collision does little harm.
    @inline(__always) static func hash(
        _ bytes: Span<UInt8>, _ range: Range<Int>, seed: UInt64, ignoresCase: Bool = false
    ) -> UInt64 {
        let caseBits: UInt64 = ignoresCase ? 0x2020_2020_2020_2020 : 0
        var at = range.lowerBound
        let end = range.upperBound
        guard at >= 0, end <= bytes.count else { return mix(seed, 0) }
        func word<Word: FixedWidthInteger & BitwiseCopyable>(_ offset: Int, _: Word.Type) -> UInt64 {
            UInt64(truncatingIfNeeded: bytes.bytes.unsafeLoadUnaligned(fromUncheckedByteOffset: offset, as: Word.self))
        }
        let count = range.count
        var hash = seed &+ UInt64(truncatingIfNeeded: count) &* 0x9e37_79b9_7f4a_7c15
        // The last word overlaps the previous one if the length is not a multiple of the word size.
        var last: UInt64 = 0
        if count >= 8 {
            while at &+ 8 < end {
                hash = mix(hash, word(at, UInt64.self) | caseBits)
                at &+= 8
            }
            last = word(end &- 8, UInt64.self)
        } else if count >= 4 {
            last = word(at, UInt32.self) << 32 | word(end &- 4, UInt32.self)
        } else if count >= 1 {
            last = word(at, UInt8.self) << 16 | word(at &+ count / 2, UInt8.self) << 8 | word(end &- 1, UInt8.self)
        }
        return mix(mix(hash, last | caseBits), 0)
    }

    /// Adds a word to a hash.
    @inline(__always) static func mix(_ hash: UInt64, _ word: UInt64) -> UInt64 {
        let (high, low) = (hash ^ word ^ 0xa076_1d64_78bd_642f).multipliedFullWidth(by: 0x9e37_79b9_7f4a_7c15)
        return high ^ low
    }

    // MARK: comparing

    /// Whether `bytes[range]` equals `literal`, ignoring case. `literal` must be in lower case.
    @inline(__always) static func equal(_ bytes: Span<UInt8>, _ range: Range<Int>, _ literal: StaticString) -> Bool {
        equal(bytes, range, UnsafeBufferPointer(start: literal.utf8Start, count: literal.utf8CodeUnitCount))
    }

    @inline(__always)
    static func equal(_ bytes: Span<UInt8>, _ range: Range<Int>, _ small: UnsafeBufferPointer<UInt8>) -> Bool {
        matches(bytes, range, small) { word, wanted in
            (word ^ wanted) & ~caseBits(wanted) == 0
        }
    }

    @inline(__always) static func equal(_ bytes: Span<UInt8>, _ range: Range<Int>, lowercase text: Span<UInt8>) -> Bool
    {
        text.isEmpty ? range.isEmpty : text.withUnsafeBufferPointer { equal(bytes, range, $0) }
    }

    /// Whether `bytes[range]` is `literal`, case included.
    @inline(__always)
    static func equalExactly(_ bytes: Span<UInt8>, _ range: Range<Int>, _ literal: StaticString) -> Bool {
        let text = UnsafeBufferPointer(start: literal.utf8Start, count: literal.utf8CodeUnitCount)
        return matches(bytes, range, text, by: ==)
    }

    /// Compares a word at a time. The last word overlaps the previous one if the length is not a multiple of the word
    /// size.
    @inline(__always) private static func matches(
        _ bytes: Span<UInt8>, _ range: Range<Int>, _ text: UnsafeBufferPointer<UInt8>,
        by isSame: (UInt64, UInt64) -> Bool
    ) -> Bool {
        let count = text.count
        guard range.count == count, let start = text.baseAddress, range.lowerBound >= 0, range.upperBound <= bytes.count
        else { return false }
        let (own, wanted) = (bytes.bytes, UnsafeRawPointer(start))
        func isEqual<Word: FixedWidthInteger & UnsignedInteger & BitwiseCopyable>(_ at: Int, _: Word.Type) -> Bool {
            isSame(
                UInt64(
                    truncatingIfNeeded: Word(
                        littleEndian: own.unsafeLoadUnaligned(
                            fromUncheckedByteOffset: range.lowerBound &+ at, as: Word.self))),
                UInt64(truncatingIfNeeded: Word(littleEndian: wanted.loadUnaligned(fromByteOffset: at, as: Word.self))))
        }
        switch count {
        case 0: return true
        case 1: return isEqual(0, UInt8.self)
        case 2...3: return isEqual(0, UInt16.self) && isEqual(count - 2, UInt16.self)
        case 4...7: return isEqual(0, UInt32.self) && isEqual(count - 4, UInt32.self)
        default:
            var at = 0
            while at &+ 8 < count {
                if !isEqual(at, UInt64.self) { return false }
                at &+= 8
            }
            return isEqual(count - 8, UInt64.self)
        }
    }

    /// Returns a mask with the case bit (0x20) set in each byte that is a lower-case letter.
    @inline(__always) private static func caseBits(_ word: UInt64) -> UInt64 {
        // Each byte's result lands in its top bit. The top bits are cleared first, so no sum carries into the next
        // byte.
        let (ones, tops): (UInt64, UInt64) = (0x0101_0101_0101_0101, 0x8080_8080_8080_8080)
        let low = word & ~tops
        let isFromA = low &+ (0x80 - 0x61) &* ones
        let isBehindZ = low &+ (0x80 - 0x7b) &* ones
        return (isFromA & ~isBehindZ & ~word & tops) >> 2
    }
}
