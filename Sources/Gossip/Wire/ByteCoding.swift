// ByteCoding: this module's binary encoding, for the wire and the disk.
//
// Integers are LEB128 varints, or big-endian if the name gives a width. A reader never traps. Reading past the end, an
// overlong varint or a length above the limit sets `failed`, and every later read returns zeros. The caller checks once
// at the end.
//
// WHY `@inline(never)`: the optimizer takes seconds for each encoder that has these loops inlined.

public struct ByteWriter: Sendable {
    public private(set) var bytes: [UInt8]

    public init(reserving capacity: Int = 256) {
        bytes = []
        bytes.reserveCapacity(capacity)
    }

    @inline(never)
    public mutating func byte(_ value: UInt8) { bytes.append(value) }

    @inline(never)
    public mutating func fixed64(_ value: UInt64) {
        for shift in stride(from: UInt64(56), through: 0, by: -8) {
            bytes.append(UInt8(truncatingIfNeeded: value >> shift))
        }
    }

    @inline(never)
    public mutating func varint(_ value: UInt64) {
        var rest = value
        while rest >= 0x80 {
            bytes.append(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        bytes.append(UInt8(truncatingIfNeeded: rest))
    }

    /// A negative number counts as 0.
    public mutating func varint(_ value: Int) { varint(UInt64(clamping: value)) }

    @inline(never)
    public mutating func flag(_ value: Bool) { bytes.append(value ? 1 : 0) }

    /// Raw bytes without a length: the reader knows how many.
    public mutating func raw(_ value: some Sequence<UInt8>) { bytes.append(contentsOf: value) }

    /// Bytes with their length in front.
    public mutating func block(_ value: some Collection<UInt8>) {
        varint(value.count)
        bytes.append(contentsOf: value)
    }

    @inline(never)
    public mutating func string(_ value: String) { block(value.utf8) }
}

public struct ByteReader: Sendable {
    private let bytes: ArraySlice<UInt8>
    private var position: Int
    /// The input was truncated or invalid. Values returned since then are meaningless.
    public private(set) var failed = false

    public init(_ bytes: ArraySlice<UInt8>) {
        self.bytes = bytes
        position = bytes.startIndex
    }

    public init(_ bytes: [UInt8]) { self.init(bytes[...]) }

    /// Bytes not read yet.
    public var remaining: Int { bytes.endIndex &- position }
    /// The whole input was read without an error.
    public var finished: Bool { !failed && remaining == 0 }

    /// Marks the input as invalid, for errors that the caller detects.
    public mutating func fail() { failed = true }

    public mutating func byte() -> UInt8 {
        guard !failed, remaining >= 1 else {
            failed = true
            return 0
        }
        defer { position += 1 }
        return bytes[position]
    }

    public mutating func flag() -> Bool {
        let value = byte()
        if value > 1 { failed = true }
        return value == 1
    }

    @inline(never)
    public mutating func fixed64() -> UInt64 {
        var value: UInt64 = 0
        for _ in 0..<8 { value = value << 8 | UInt64(truncatingIfNeeded: byte()) }
        return failed ? 0 : value
    }

    @inline(never)
    public mutating func varint() -> UInt64 {
        var value: UInt64 = 0
        for shift in stride(from: UInt64(0), to: 70, by: 7) {
            let next = UInt64(truncatingIfNeeded: byte())
            if failed { return 0 }
            if shift == 63, next > 1 { break }
            value |= (next & 0x7f) << shift
            if next < 0x80 { return value }
        }
        failed = true
        return 0
    }

    /// A term, index, round, version or time: below 2^62, so that adding to it never overflows.
    public mutating func ordinal() -> UInt64 {
        let value = varint()
        if value >= 1 << 62 { failed = true }
        return failed ? 0 : value
    }

    /// A count or length that may not exceed `limit`.
    public mutating func count(limit: Int) -> Int {
        guard let value = Int(exactly: varint()), !failed, value <= limit else {
            failed = true
            return 0
        }
        return value
    }

    @inline(never)
    public mutating func raw(_ count: Int) -> [UInt8] {
        guard !failed, count >= 0, remaining >= count else {
            failed = true
            return []
        }
        defer { position &+= count }
        return Array(bytes.suffix(from: position).prefix(count))
    }

    public mutating func block(limit: Int) -> [UInt8] {
        let length = count(limit: limit)
        return raw(length)
    }

    /// A UTF-8 string of at most `limit` bytes.
    @inline(never)
    public mutating func string(limit: Int) -> String {
        guard let text = String(validating: block(limit: limit), as: UTF8.self) else {
            failed = true
            return ""
        }
        return text
    }
}

extension ByteWriter {
    /// Writes the count, then each element.
    public mutating func list<Element>(_ elements: [Element], _ write: (inout ByteWriter, Element) -> Void) {
        varint(elements.count)
        for element in elements { write(&self, element) }
    }

    /// nil is written as 0.
    public mutating func member(_ member: MemberID?) { varint(member.map { $0.index + 1 } ?? 0) }

    /// Writes microseconds. A negative duration is written as 0.
    public mutating func span(_ value: Duration) { varint(UInt64(clamping: value.nanoseconds / 1000)) }
}

extension ByteReader {
    /// At most `limit` elements, and at most as many as bytes are left: each takes at least one.
    public mutating func list<Element>(limit: Int = .max, _ read: (inout ByteReader) -> Element) -> [Element] {
        let count = count(limit: min(limit, remaining))
        var elements: [Element] = []
        while elements.count < count, !failed { elements.append(read(&self)) }
        return elements
    }

    public mutating func member() -> MemberID? {
        let number = count(limit: Limits.memberSlotsMax)
        return number == 0 ? nil : MemberID(number - 1)
    }

    mutating func span() -> Duration { .microseconds(min(varint(), 1 << 50)) }
}
