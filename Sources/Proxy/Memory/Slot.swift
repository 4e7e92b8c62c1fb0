// Slot: a typed index into a slab. The element type keeps an exchange's slot from being used as a connection's.

struct Slot<Element>: BitwiseCopyable, Equatable {
    private let number: Int32

    @inline(__always) init(_ index: Int) { number = Int32(truncatingIfNeeded: index) }

    /// The value that refers to no element.
    static var missing: Self { Self(-1) }

    @inline(__always) var isThere: Bool { number >= 0 }
    @inline(__always) var index: Int { Int(number) }
}
