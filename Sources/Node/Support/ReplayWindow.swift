// ReplayWindow: accepts each number once, in bounded memory. Pure.
//
// A full window drops its lowest number, and from then on refuses everything up to that number. A recorded request therefore stays
// invalid however many requests follow it. Senders must choose numbers that grow over time, but need not send them in order.

package struct ReplayWindow: Sendable {
    private let capacity: Int
    /// Sorted.
    private var seen: [UInt64] = []
    private var floor: UInt64 = 0

    package init(capacity: Int) { self.capacity = capacity }

    /// False if the number was accepted before, or is too old to tell.
    package mutating func accept(_ number: UInt64) -> Bool {
        var (low, high) = (0, seen.count)
        while low < high {
            let middle = (low + high) / 2
            if seen[middle] < number { low = middle + 1 } else { high = middle }
        }
        guard number > floor, low == seen.count || seen[low] != number else { return false }
        seen.insert(number, at: low)
        if seen.count > capacity { floor = seen.removeFirst() }
        return true
    }
}
