// HeadWriter: writes a message head into a pooled buffer, piece by piece. Pure but for the buffer's bytes.
// Nothing is written past the end: `overflowed` tells that the head didn't fit, and the caller refuses the message.
// Unsafe code is allowed in this file (see TidyTests): every write goes to an address that `claim` has checked.

import Glibc

/// Valid only while its buffer is taken.
struct HeadWriter {
    let buffer: Int32
    private let memory: UnsafeMutableRawPointer
    private(set) var at: Int
    /// The buffer's size; -1 once something hasn't fitted.
    private var end: Int

    @inline(__always) init(_ pool: borrowing BufferPool, _ buffer: Int32, at: Int = 0) {
        precondition(at >= 0)
        self.buffer = buffer
        self.at = at
        memory = pool.base(buffer)
        end = pool.size(buffer)
    }

    /// Appends to a text that begins its buffer, or takes a buffer if the text has none.
    init(_ pool: borrowing BufferPool, continuing text: BufferRange) {
        self.init(pool, text.hasBuffer ? text.buffer : pool.acquire(), at: text.count)
    }

    var overflowed: Bool { end < 0 }

    /// Advances by `count` bytes and returns their address; nil if they don't fit.
    /// - Parameter spare: how many bytes the caller may overwrite after those.
    @inline(__always) private mutating func claim(_ count: Int, spare: Int = 0, _ pool: borrowing BufferPool)
        -> UnsafeMutableRawPointer?
    {
        assert(memory == pool.base(buffer), "the buffer has lost its memory")
        let start = at
        guard _fastPath(start + count + spare <= end) else {
            overflow()
            return nil
        }
        at = start + count
        return memory + start
    }

    /// Copies bytes of another buffer.
    /// Nothing for an empty range, whatever the buffer.
    @inline(__always) mutating func append(_ pool: borrowing BufferPool, _ from: Int32, _ range: Range<Int>) {
        guard !range.isEmpty, let target = claim(range.count, pool) else { return }
        precondition(range.lowerBound >= 0 && range.upperBound <= pool.size(from))
        memmove(target, pool.base(from) + range.lowerBound, range.count)
    }

    @inline(__always) mutating func append(_ pool: borrowing BufferPool, _ text: StaticString) {
        guard let target = claim(text.utf8CodeUnitCount, pool) else { return }
        memcpy(target, text.utf8Start, text.utf8CodeUnitCount)
    }

    mutating func append(_ pool: borrowing BufferPool, _ from: BufferRange) {
        append(pool, from.buffer, Int(from.start)..<Int(from.end))
    }

    mutating func append(_ pool: borrowing BufferPool, _ bytes: ContiguousArray<UInt8>) {
        guard let target = claim(bytes.count, pool) else { return }
        bytes.withUnsafeBytes { UnsafeMutableRawBufferPointer(start: target, count: $0.count).copyMemory(from: $0) }
    }

    @inline(__always) mutating func append(_ pool: borrowing BufferPool, _ bytes: Span<UInt8>) {
        guard let target = claim(bytes.count, pool) else { return }
        bytes.withUnsafeBytes { UnsafeMutableRawBufferPointer(start: target, count: $0.count).copyMemory(from: $0) }
    }

    /// - Parameter word: eight bytes, the lowest first.
    @inline(__always) mutating func append(_ pool: borrowing BufferPool, word: UInt64) {
        claim(8, pool)?.storeBytes(of: word.littleEndian, as: UInt64.self)
    }

    /// Copies bytes of a received head.
    /// - Parameter range: offsets in it.
    @inline(__always) mutating func append(_ pool: borrowing BufferPool, _ head: BufferRange, _ range: Range<Int>) {
        append(pool, head.part(range))
    }

    @inline(__always) mutating func append(_ pool: borrowing BufferPool, _ id: RequestID) {
        // Writes whole words, so the last may extend past the ID.
        let count = id.count
        guard let target = claim(count, spare: -count & 7, pool) else { return }
        for word in id.words.indices where 8 * word < count {
            target.storeBytes(of: id.words[word].littleEndian, toByteOffset: 8 * word, as: UInt64.self)
        }
    }

    /// The bytes that have been written from `start` on.
    func written(from start: Int = 0) -> BufferRange {
        BufferRange(buffer: buffer, start: Int32(start), end: Int32(at))
    }

    /// Discards everything written from `start` on.
    mutating func rewind(to start: Int) {
        precondition(start >= 0)
        at = start
    }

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
    mutating func overflow() { end = -1 }

    /// Removes the empty line that ends a complete head, so that more fields can follow.
    mutating func reopen() { if !overflowed { rewind(to: at - 2) } }

    mutating func append(_ pool: borrowing BufferPool, byte: UInt8) {
        claim(1, pool)?.storeBytes(of: byte, as: UInt8.self)
    }

    /// - Parameter number: not negative.
    mutating func append(_ pool: borrowing BufferPool, number: Int) {
        var count = 1
        var rest = UInt64(number)
        while rest >= 10 {
            rest /= 10
            count += 1
        }
        guard let target = claim(count, pool) else { return }
        rest = UInt64(number)
        for offset in (0..<count).reversed() {
            target.storeBytes(of: Self.digit(rest % 10), toByteOffset: offset, as: UInt8.self)
            rest /= 10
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
        guard let target = claim(0, spare: 4 * 4, pool) else { return }
        let octets = UInt32(truncatingIfNeeded: address.high >> 32).byteSwapped
        var count = 0
        for part in UInt32(0)..<4 {
            let value = octets >> (8 * part) & 0xff
            let zeros = value >= 100 ? 0 : value >= 10 ? 1 : 2
            let text = 0x2e30_3030 | value / 100 | (value % 100 / 10) << 8 | (value % 10) << 16
            target.storeBytes(of: (text &>> (8 * zeros)).littleEndian, toByteOffset: count, as: UInt32.self)
            count += 4 - zeros
        }
        at += count - 1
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
