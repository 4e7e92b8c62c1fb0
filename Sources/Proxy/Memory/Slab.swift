// Slab: a table of fixed capacity whose elements are identified by slot and generation. One thread only.
//
// Memory is reserved for the whole capacity but touched only on use, so an unused slot costs nothing. Removing an
// element increments its slot's generation, which identifies later events for that element as stale.
// Unsafe code is allowed in this file (see TidyTests).

struct Slab<Element: BitwiseCopyable>: ~Copyable {
    let capacity: Int
    /// The number of slots that have ever been used. All valid slots are below it.
    private(set) var highWater = 0
    private(set) var count = 0
    private let elements: UnsafeMutablePointer<Element>
    /// Even: free. Odd: taken.
    private let generations: UnsafeMutablePointer<UInt32>
    private let nextFree: UnsafeMutablePointer<Int32>
    private var firstFree: Int32 = -1

    init(capacity: Int) {
        self.capacity = capacity
        elements = .allocate(capacity: capacity)
        generations = .allocate(capacity: capacity)
        nextFree = .allocate(capacity: capacity)
    }

    deinit {
        elements.deallocate()
        generations.deallocate()
        nextFree.deallocate()
    }

    var isFull: Bool { count == capacity }

    /// All slots that have ever been used, whether taken or free.
    var slots: some Sequence<Slot<Element>> { (0..<highWater).lazy.map { Slot($0) } }

    /// - Precondition: not full.
    @inline(__always) mutating func insert(_ element: Element) -> Slot<Element> { insert(making: { element }) }

    /// Lets the compiler build a large element in its slot, instead of copying it there.
    @inline(__always) mutating func insert(making element: () -> Element) -> Slot<Element> {
        let slot = takeSlot()
        (elements + slot).initialize(to: element())
        return Slot(slot)
    }

    @inline(__always) private mutating func takeSlot() -> Int {
        let slot: Int
        if firstFree >= 0 {
            slot = Int(firstFree)
            firstFree = nextFree[slot]
        } else {
            precondition(highWater < capacity)
            slot = highWater
            highWater += 1
            (generations + slot).initialize(to: 0)
            (nextFree + slot).initialize(to: -1)
        }
        generations[slot] &+= 1
        count += 1
        return slot
    }

    /// - Precondition: the slot is taken.
    @inline(__always) mutating func remove(_ slot: Slot<Element>) {
        precondition(isOccupied(slot))
        generations[slot.index] &+= 1
        nextFree[slot.index] = firstFree
        firstFree = Int32(slot.index)
        count -= 1
    }

    func isOccupied(_ slot: Slot<Element>) -> Bool {
        slot.isThere && slot.index < highWater && generations[slot.index] & 1 == 1
    }

    func generation(_ slot: Slot<Element>) -> UInt32 { generations[checked(slot)] }

    /// Whether the slot still holds the element that had this generation.
    func isCurrent(_ slot: Slot<Element>, _ generation: UInt32) -> Bool {
        slot.index < highWater && generations[slot.index] == generation
    }

    subscript(slot: Slot<Element>) -> Element {
        @inline(__always) unsafeAddress { UnsafePointer(elements + checked(slot)) }
        @inline(__always) nonmutating unsafeMutableAddress { elements + checked(slot) }
    }

    @inline(__always) private func checked(_ slot: Slot<Element>) -> Int {
        // A missing slot becomes a number above any capacity, so one comparison tests both bounds.
        let index = Int(UInt32(truncatingIfNeeded: slot.index))
        precondition(index < highWater)
        return index
    }
}
