// HPACKTables: HPACK's static table and Huffman code (RFC 7541, appendices A and B). Built once, in flat memory that
// never changes.
// Unsafe code is allowed in this file (see TidyTests).

import Glibc

struct HPACKTables: @unchecked Sendable, BitwiseCopyable {
    /// A static table entry: the location of its name, which its value follows.
    struct Known: BitwiseCopyable {
        var start: UInt16 = 0
        var nameBytes: UInt8 = 0
        var valueBytes: UInt8 = 0
    }

    static let shared = HPACKTables()

    /// The number of static table entries. Indexes start at 1.
    static let knownCount = 61

    /// Indexed by the next eight bits: the symbol and its code length, or length 0 if the code is longer.
    private let short: UnsafeMutablePointer<(letter: UInt8, bits: UInt8)>
    /// Indexed by code length: the first code beyond that length, left-aligned in 32 bits, and the offset from a code
    /// to its index in `letters`.
    private let limits: UnsafeMutablePointer<UInt64>
    private let offsets: UnsafeMutablePointer<Int64>
    /// The symbols in the order of their codes.
    private let letters: UnsafeMutablePointer<UInt8>
    private let known: UnsafeMutablePointer<Known>
    private let texts: UnsafeMutablePointer<UInt8>
    /// A hash table with linear probing from names to static table indexes.
    private let names: UnsafeMutablePointer<UInt8>

    private init() {
        short = .allocate(capacity: 256)
        short.initialize(repeating: (0, 0), count: 256)
        limits = .allocate(capacity: 31)
        limits.initialize(repeating: 0, count: 31)
        offsets = .allocate(capacity: 31)
        offsets.initialize(repeating: 0, count: 31)
        letters = .allocate(capacity: 256)
        letters.initialize(repeating: 0, count: 256)
        known = .allocate(capacity: Self.knownCount + 1)
        known.initialize(repeating: Known(), count: Self.knownCount + 1)
        texts = .allocate(capacity: 2_048)
        names = .allocate(capacity: 256)
        names.initialize(repeating: 0, count: 256)
        makeCode()
        makeKnown()
    }

    // MARK: Huffman code

    /// Each symbol's code length, with `a` for 5. The code is canonical: codes count up by length, then by symbol.
    private static let bits: StaticString =
        """
        isxxxxxxxtzxxzxxxxxxxxzxxxxxxxxxbffhibdgffdgdbbbaaabbbbbbbcdkbhfibccccccccccccccccccccccdcdioijb\
        kabababbbaccbbbabcbaabccccckgjixprpprrrsrssssststtrstssssqrsrsstrqprrssqsrrtqrssqqrqsrssprrrsrrs\
        vvporsruvvvwwvtuoqvwwvwtqqvvxwwwptpqrqqsrruuttvsvwvvwwwwwxwwwwwv
        """

    private func makeCode() {
        var code: UInt64 = 0
        var position = 0
        for bits in 5...30 {
            offsets[bits] = Int64(position) - Int64(code)
            for letter in 0..<256 where Int(Self.bits.utf8Start[letter]) - 0x61 + 5 == bits {
                letters[position] = UInt8(letter)
                if bits <= 8 {
                    let first = Int(code) << (8 - bits)
                    for entry in first..<first + 1 << (8 - bits) { short[entry] = (UInt8(letter), UInt8(bits)) }
                }
                position += 1
                code += 1
            }
            limits[bits] = code << UInt64(32 - bits)
            code <<= 1
        }
    }

    /// Decodes one Huffman symbol.
    /// - Parameter window: the next 32 bits, left-aligned.
    /// - Returns: nil for the EOS code.
    @inline(__always) func letter(_ window: UInt32) -> (letter: UInt8, bits: Int)? {
        let entry = short[Int(window >> 24)]
        if entry.bits > 0 { return (entry.letter, Int(entry.bits)) }
        for bits in 10...30 where UInt64(window) < limits[bits] {
            return (letters[Int(Int64(window >> UInt32(32 - bits)) + offsets[bits])], bits)
        }
        return nil
    }

    // MARK: static table

    private static let headers: StaticString =
        """
        :authority|:method=GET|:method=POST|:path=/|:path=/index.html|:scheme=http|:scheme=https|:status=200|:status=204|\
        :status=206|:status=304|:status=400|:status=404|:status=500|accept-charset|accept-encoding=gzip, deflate|\
        accept-language|accept-ranges|accept|access-control-allow-origin|age|allow|authorization|cache-control|\
        content-disposition|content-encoding|content-language|content-length|content-location|content-range|content-type|\
        cookie|date|etag|expect|expires|from|host|if-match|if-modified-since|if-none-match|if-range|if-unmodified-since|\
        last-modified|link|location|max-forwards|proxy-authenticate|proxy-authorization|range|referer|refresh|retry-after|\
        server|set-cookie|strict-transport-security|transfer-encoding|user-agent|vary|via|www-authenticate
        """

    private func makeKnown() {
        var at = 0
        var number = 1
        var isValue = false
        known[1].start = 0
        for letter in UnsafeBufferPointer(start: Self.headers.utf8Start, count: Self.headers.utf8CodeUnitCount) {
            switch letter {
            case UInt8(ascii: "|"):
                number += 1
                isValue = false
                known[number].start = UInt16(at)
            case UInt8(ascii: "="): isValue = true
            default:
                texts[at] = letter
                at += 1
                if isValue { known[number].valueBytes += 1 } else { known[number].nameBytes += 1 }
            }
        }
        for number in (1...Self.knownCount).reversed() {
            let name = name(number)
            var position = Self.hash(name.count, name[0], name[name.count - 1])
            // If entries have the same name, the lowest index wins.
            while names[position] != 0, !name.elementsEqual(self.name(Int(names[position]))) {
                position = (position + 1) & 255
            }
            names[position] = UInt8(number)
        }
    }

    /// - Precondition: `number` is in 1 ... `knownCount`, here and in `text`.
    func name(_ number: Int) -> UnsafeBufferPointer<UInt8> {
        UnsafeBufferPointer(start: texts + Int(known[number].start), count: Int(known[number].nameBytes))
    }

    /// An entry's name followed by its value.
    func text(_ number: Int) -> UnsafeBufferPointer<UInt8> {
        UnsafeBufferPointer(
            start: texts + Int(known[number].start), count: Int(known[number].nameBytes) + Int(known[number].valueBytes)
        )
    }

    private static func hash(_ count: Int, _ first: UInt8, _ last: UInt8) -> Int {
        (count &* 37 &+ Int(first) &* 11 &+ Int(last) &* 5) & 255
    }

    /// The index of the first static table entry with this name, ignoring case; 0 if there is none.
    @inline(__always) func number(ofName bytes: Span<UInt8>, _ range: Range<Int>) -> Int {
        guard !range.isEmpty else { return 0 }
        var position = Self.hash(
            range.count, Bytes.lowercased(bytes[range.lowerBound]), Bytes.lowercased(bytes[range.upperBound - 1]))
        while names[position] != 0 {
            let number = Int(names[position])
            if Bytes.equal(bytes, range, name(number)) { return number }
            position = (position + 1) & 255
        }
        return 0
    }
}
