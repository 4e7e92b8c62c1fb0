// HeadWriter: writes a message head into a pooled buffer, piece by piece. Pure but for the buffer's bytes.
// Nothing is written past the end: `overflowed` tells that the head didn't fit, and the caller refuses the message.

struct HeadWriter {
    let buffer: Int32
    private(set) var at: Int
    private let end: Int
    private(set) var overflowed = false

    init(_ pool: borrowing BufferPool, _ buffer: Int32, at: Int = 0) {
        self.buffer = buffer
        self.at = at
        end = pool.size(buffer)
    }

    /// Appends to a text that begins its buffer, or takes a buffer if the text has none.
    init(_ pool: borrowing BufferPool, continuing text: BufferRange) {
        self.init(pool, text.hasBuffer ? text.buffer : pool.acquire(), at: text.count)
    }

    private mutating func hasRoom(_ count: Int) -> Bool {
        if overflowed || at + count > end { overflowed = true }
        return !overflowed
    }

    /// Copies bytes of another buffer.
    /// Nothing for an empty range, whatever the buffer.
    @inline(__always) mutating func append(_ pool: borrowing BufferPool, _ from: Int32, _ range: Range<Int>) {
        guard !range.isEmpty, hasRoom(range.count) else { return }
        pool.copy(from, range.lowerBound, to: buffer, at, count: range.count)
        at += range.count
    }

    @inline(__always) mutating func append(_ pool: borrowing BufferPool, _ text: StaticString) {
        guard hasRoom(text.utf8CodeUnitCount) else { return }
        pool.store(text, buffer, at)
        at += text.utf8CodeUnitCount
    }

    mutating func append(_ pool: borrowing BufferPool, _ from: BufferRange) {
        append(pool, from.buffer, Int(from.start)..<Int(from.end))
    }

    mutating func append(_ pool: borrowing BufferPool, _ bytes: ContiguousArray<UInt8>) {
        guard hasRoom(bytes.count) else { return }
        pool.store(bytes, buffer, at)
        at += bytes.count
    }

    /// Copies bytes of a received head.
    /// - Parameter range: offsets in it.
    mutating func append(_ pool: borrowing BufferPool, _ head: BufferRange, _ range: Range<Int>) {
        append(pool, head.part(range))
    }

    @inline(__always) mutating func append(_ pool: borrowing BufferPool, _ id: RequestID) {
        // Writes whole words, so the last may extend past the ID.
        guard hasRoom((id.count + 7) & ~7) else { return }
        for word in 0..<(id.count + 7) / 8 { pool.store(word: id.words[word], buffer, at + 8 * word) }
        at += id.count
    }

    /// The bytes that have been written from `start` on.
    func written(from start: Int = 0) -> BufferRange {
        BufferRange(buffer: buffer, start: Int32(start), end: Int32(at))
    }

    /// Discards everything written from `start` on.
    mutating func rewind(to start: Int) { at = start }

    /// Replaces everything from `start` on with what `write` makes of it in another buffer.
    @inline(__always) mutating func rewrite(
        from start: Int = 0, _ pool: borrowing BufferPool, write: (BufferRange, inout HeadWriter) -> Void
    ) {
        if overflowed { return }
        var changed = HeadWriter(pool, pool.acquire())
        write(written(from: start), &changed)
        rewind(to: start)
        if changed.overflowed { overflow() } else { append(pool, changed.written()) }
        pool.release(changed.buffer)
    }

    /// Marks the head as too large for the buffer.
    mutating func overflow() { overflowed = true }

    /// Removes the empty line that ends a complete head, so that more fields can follow.
    mutating func reopen() { if !overflowed { at -= 2 } }

    mutating func append(_ pool: borrowing BufferPool, byte: UInt8) {
        guard hasRoom(1) else { return }
        pool.store(byte, buffer, at)
        at += 1
    }

    /// - Parameter number: not negative.
    mutating func append(_ pool: borrowing BufferPool, number: Int) {
        var divisor = 1
        while number / divisor >= 10 { divisor *= 10 }
        while divisor > 0 {
            append(pool, byte: Self.digit(UInt64(number / divisor % 10)))
            divisor /= 10
        }
    }

    mutating func append(_ pool: borrowing BufferPool, hexadecimal number: UInt64) {
        for shift in stride(from: 60, through: 0, by: -4) where shift == 0 || number >> shift > 0 {
            append(pool, byte: Self.digit(number >> shift & 0xf))
        }
    }

    /// An address without its port, as in X-Forwarded-For: `10.0.0.1`, `2001:db8::1` (RFC 5952).
    mutating func append(_ pool: borrowing BufferPool, _ address: SocketAddress) {
        if address.isIPv6 { return appendIPv6(pool, address) }
        // Write three digits and a dot as one word, with leading zeros shifted out. The last word may extend past the
        // text.
        guard hasRoom(3 * 4 + 8) else { return }
        for part in UInt64(0)..<4 {
            let value = address.high >> (56 - 8 * part) & 0xff
            let zeros = value >= 100 ? 0 : value >= 10 ? 1 : 2
            let text = 0x2e30_3030 + value / 100 + value / 10 % 10 * 0x100 + value % 10 * 0x1_0000
            pool.store(word: text >> UInt64(8 * zeros), buffer, at)
            at += 4 - zeros
        }
        at -= 1
    }

    private mutating func appendIPv6(_ pool: borrowing BufferPool, _ address: SocketAddress) {
        func group(_ index: Int) -> UInt64 {
            (index < 4 ? address.high : address.low) >> UInt64(48 - 16 * (index % 4)) & 0xffff
        }
        // The longest run of two or more zero groups, the first of equals, becomes `::`.
        var run = 0..<0
        var start = 0
        for index in 0...8 {
            if index < 8, group(index) == 0 { continue }
            if index - start >= 2, index - start > run.count { run = start..<index }
            start = index + 1
        }
        var index = 0
        while index < 8 {
            if index == run.lowerBound, !run.isEmpty {
                append(pool, "::")
                index = run.upperBound
                continue
            }
            if index > 0, index != run.upperBound || run.isEmpty { append(pool, byte: Bytes.colon) }
            let value = group(index)
            if value >= 0x1000 { append(pool, byte: Self.digit(value >> 12)) }
            if value >= 0x100 { append(pool, byte: Self.digit(value >> 8 & 0xf)) }
            if value >= 0x10 { append(pool, byte: Self.digit(value >> 4 & 0xf)) }
            append(pool, byte: Self.digit(value & 0xf))
            index += 1
        }
    }

    private static func digit(_ value: UInt64) -> UInt8 {
        UInt8(value < 10 ? value + 0x30 : value - 10 + 0x61)
    }
}
