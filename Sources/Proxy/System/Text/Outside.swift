// Outside: bounds-safe access and saturating arithmetic for untrusted input, so that no value can trap.
//
// Clients, servers, peers, DNS servers, CAs and files can supply any bytes, and the same bytes reach all nodes. So an
// out-of-range read yields 0 or nil, and arithmetic saturates. `ByteReader` does the same for gossip messages.

extension RandomAccessCollection where Element == UInt8, Index == Int {
    /// The byte at an offset from the start; nil if out of range.
    @inlinable public func byte(_ offset: Int) -> UInt8? {
        offset >= 0 && offset < count ? self[startIndex + offset] : nil
    }

    /// Up to `count` bytes at an offset from the start.
    @inlinable public func part(_ offset: Int, count: Int) -> SubSequence {
        dropFirst(Swift.max(0, offset)).prefix(Swift.max(0, count))
    }

    /// Reads a big-endian number of `count` bytes at `offset`; nil if there are too few.
    /// - Parameter count: at most 7.
    @inlinable public func number(_ offset: Int, count: Int) -> Int? {
        let bytes = part(offset, count: count)
        return bytes.count == count ? bytes.reduce(0) { $0 << 8 | Int(truncatingIfNeeded: $1) } : nil
    }

    /// Untrusted bytes as one short line that is safe to log.
    public var printable: String { Printable.text(String(decoding: prefix(200), as: UTF8.self)) }
}

infix operator +| : AdditionPrecedence
infix operator -| : AdditionPrecedence
infix operator *| : MultiplicationPrecedence

extension FixedWidthInteger {
    /// Saturating addition.
    @inlinable public static func +| (left: Self, right: Self) -> Self {
        let (sum, isPast) = left.addingReportingOverflow(right)
        return isPast ? (right < 0 ? .min : .max) : sum
    }

    /// Saturating subtraction.
    @inlinable public static func -| (left: Self, right: Self) -> Self {
        let (rest, isPast) = left.subtractingReportingOverflow(right)
        return isPast ? (right < 0 ? .max : .min) : rest
    }

    /// Saturating multiplication.
    @inlinable public static func *| (left: Self, right: Self) -> Self {
        let (product, isPast) = left.multipliedReportingOverflow(by: right)
        return isPast ? ((left < 0) == (right < 0) ? .max : .min) : product
    }
}
