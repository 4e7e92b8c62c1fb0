// FIFO: first in, first out, in one array. Allocates nothing once it has grown.

struct FIFO<Element> {
    private var elements: ContiguousArray<Element> = []
    /// The index of the first element. Earlier elements have been popped.
    private var start = 0

    var count: Int { elements.count - start }
    var isEmpty: Bool { start == elements.count }
    var first: Element? { isEmpty ? nil : elements[start] }

    mutating func reserveCapacity(_ count: Int) { elements.reserveCapacity(count) }

    mutating func append(_ element: Element) { elements.append(element) }

    mutating func popFirst() -> Element? {
        guard let first else { return nil }
        start += 1
        // Compact when half of the elements have been popped, so each element is moved about once.
        if start * 2 > elements.count {
            elements.removeFirst(start)
            start = 0
        }
        return first
    }
}
