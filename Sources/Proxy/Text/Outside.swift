// Outside: bounds-safe access and saturating arithmetic for untrusted input, so that no value can trap.
//
// Clients, servers, peers, DNS servers, CAs and files can supply any bytes, and the same bytes reach all nodes. So an
// out-of-range read yields 0 or nil, and arithmetic saturates. `ByteReader` does the same for gossip messages.

extension Span where Element == UInt8 {
    /// The byte at an index, or 0 (invalid in any protocol text) if the index is out of range. In this module it
    /// shadows Swift's own subscript, which would trap.
    @inline(__always) subscript(place: Int) -> UInt8 {
        UInt(bitPattern: place) < UInt(bitPattern: count) ? self[unchecked: place] : 0
    }
}

extension RandomAccessCollection where Element == UInt8, Index == Int {
    /// The byte at an offset from the start; nil if out of range.
    public func byte(_ offset: Int) -> UInt8? {
        offset >= 0 && offset < count ? self[startIndex + offset] : nil
    }

    /// Up to `count` bytes at an offset from the start.
    public func part(_ offset: Int, count: Int) -> SubSequence {
        dropFirst(Swift.max(0, offset)).prefix(Swift.max(0, count))
    }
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
