// HeaderDecoder: turns a header block into fields (RFC 7541). Pure but for its list's memory.
//
// An invalid block ends the connection, because no later block could be decoded. So does an oversized block, because
// skipping it would cost as much as decoding it.

struct HeaderDecoder: BitwiseCopyable {
    private var table = HeaderTable()
    private let tables: HPACKTables

    init(_ tables: HPACKTables) { self.tables = tables }

    func free() { table.free() }

    /// Reads a whole block into an empty list.
    mutating func decode(_ block: Span<UInt8>, into list: inout HeaderList) throws(HTTP2Fault) {
        var at = 0
        while at < block.count {
            let first = block[at]
            if first & 0x80 != 0 {
                try copy(try Self.number(block, &at, bits: 7), &list)
            } else if first & 0xe0 == 0x20 {
                // A dynamic table size update is allowed only before the first field (4.2).
                let bytes = try Self.number(block, &at, bits: 5)
                guard list.count == 0, table.resize(bytes) else { throw .headerCode }
            } else {
                let isKept = first & 0x40 != 0
                try read(block, &at, bits: isKept ? 6 : 4, isKept: isKept, &list)
                if first & 0xf0 == 0x10 {
                    let name = list.read { tables.number(ofName: $0, list[list.count - 1].name) }
                    list.neverIndexed |= 1 << UInt64(truncatingIfNeeded: name)
                }
            }
        }
    }

    /// Decodes an indexed field.
    private func copy(_ number: Int, _ list: inout HeaderList) throws(HTTP2Fault) {
        let start = list.end
        let nameBytes = try copyName(number, withValue: true, &list)
        guard list.close(start: start, nameEnd: start &+ nameBytes) else { throw .headBytes }
    }

    private func copyName(_ number: Int, withValue: Bool, _ list: inout HeaderList) throws(HTTP2Fault) -> Int {
        guard number > 0 else { throw .headerCode }
        if number <= HPACKTables.knownCount {
            guard list.append(withValue ? tables.text(number) : tables.name(number)) else { throw .headBytes }
            return tables.name(number).count
        }
        let index = number &- HPACKTables.knownCount - 1
        guard index < table.count else { throw .headerCode }
        guard let count = table.copy(index, withValue: withValue, to: &list) else { throw .headBytes }
        return count
    }

    /// Decodes a literal field, whose name may be indexed.
    /// - Parameter isKept: add the field to the dynamic table.
    private mutating func read(
        _ block: Span<UInt8>, _ at: inout Int, bits: Int, isKept: Bool, _ list: inout HeaderList
    ) throws(HTTP2Fault) {
        let start = list.end
        let number = try Self.number(block, &at, bits: bits)
        if number > 0 {
            _ = try copyName(number, withValue: false, &list)
        } else {
            try readText(block, &at, &list)
        }
        let nameEnd = list.end
        try readText(block, &at, &list)
        guard list.close(start: start, nameEnd: nameEnd) else { throw .headBytes }
        if isKept { table.add(list.bytes(of: list[list.count - 1]), nameBytes: nameEnd &- start) }
    }

    /// Decodes an integer with a prefix of `bits` bits (5.1).
    private static func number(_ block: Span<UInt8>, _ at: inout Int, bits: Int) throws(HTTP2Fault) -> Int {
        let most = 1 << bits - 1
        var value = Int(truncatingIfNeeded: block[at]) & most
        at += 1
        if value < most { return value }
        for shift in stride(from: 0, through: 21, by: 7) {
            guard at < block.count else { throw .headerCode }
            let byte = Int(truncatingIfNeeded: block[at])
            at += 1
            value = value &+ (byte & 0x7f) << shift
            if byte < 0x80 { return value }
        }
        throw .headerCode
    }

    private func readText(_ block: Span<UInt8>, _ at: inout Int, _ list: inout HeaderList) throws(HTTP2Fault) {
        guard at < block.count else { throw .headerCode }
        let isCoded = block[at] & 0x80 != 0
        let count = try Self.number(block, &at, bits: 7)
        guard count <= block.count &- at else { throw .headerCode }
        let text = at..<at &+ count
        at = text.upperBound
        guard isCoded else {
            guard list.append(block, text) else { throw .headBytes }
            return
        }
        try decode(block, text, &list)
    }

    /// Decodes a Huffman string, with codes of 5 to 30 bits (5.2).
    private func decode(_ block: Span<UInt8>, _ text: Range<Int>, _ list: inout HeaderList) throws(HTTP2Fault) {
        var at = text.lowerBound
        /// The next input bits, left-aligned. The first `held` are valid and the rest are zero.
        var window: UInt64 = 0
        var held = 0
        while true {
            while held <= 56, at < text.upperBound {
                window |= UInt64(truncatingIfNeeded: block[at]) << UInt64(truncatingIfNeeded: 56 - held)
                held += 8
                at += 1
            }
            // Extend the input with ones, like the padding at its end.
            let filled = held >= 32 ? window : window | UInt64.max >> UInt64(truncatingIfNeeded: held)
            guard let (letter, bits) = tables.letter(UInt32(truncatingIfNeeded: filled >> 32)), bits <= held else {
                // Valid padding is up to seven ones. Anything else is a truncated code or EOS.
                guard held < 8, at == text.upperBound, filled == .max else { throw .headerCode }
                return
            }
            guard list.append(letter) else { throw .headBytes }
            window <<= UInt64(truncatingIfNeeded: bits)
            held = held &- bits
        }
    }
}
