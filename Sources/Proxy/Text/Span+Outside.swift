// Span+Outside: a subscript for untrusted bytes that can't trap. It must stay in this module: only here does it
// shadow Swift's own.

extension Span where Element == UInt8 {
    /// The byte at an index, or 0 (invalid in any protocol text) if the index is out of range. In this module it
    /// shadows Swift's own subscript, which would trap.
    @inline(__always) subscript(place: Int) -> UInt8 {
        UInt(bitPattern: place) < UInt(bitPattern: count) ? self[unchecked: place] : 0
    }
}
