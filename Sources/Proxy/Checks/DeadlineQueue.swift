// DeadlineQueue: a priority queue of numbers, ordered by deadline. Pure.
//
// A binary heap with an index of each number's position, so a deadline changes in O(log n). The workers' timer wheel is
// unsuitable for health checks: it is coarse, and sometimes wakes its owner early.

struct DeadlineQueue {
    private struct Entry {
        var deadlineNs: UInt64
        var number: Int32
    }

    private var heap: ContiguousArray<Entry> = []
    /// Each number's position in the heap; -1 if it is not queued.
    private var positions: ContiguousArray<Int32> = []

    var count: Int { heap.count }

    /// The number that is due first, and when.
    var first: (deadlineNs: UInt64, number: Int)? { heap.first.map { ($0.deadlineNs, Int($0.number)) } }

    /// Inserts a number, or changes its deadline.
    mutating func set(_ number: Int, deadlineNs: UInt64) {
        while positions.count <= number { positions.append(-1) }
        let entry = Entry(deadlineNs: deadlineNs, number: Int32(number))
        let position = Int(positions[number])
        if position >= 0 { return move(entry, at: position) }
        heap.append(entry)
        siftUp(entry, from: heap.count - 1)
    }

    /// Removes a number, if it is queued.
    mutating func remove(_ number: Int) {
        guard number < positions.count, positions[number] >= 0, let last = heap.popLast() else { return }
        let position = Int(positions[number])
        positions[number] = -1
        if position < heap.count { move(last, at: position) }
    }

    mutating func removeAll() {
        heap.removeAll(keepingCapacity: true)
        positions.removeAll(keepingCapacity: true)
    }

    /// Sifts an entry up or down from a vacant position.
    private mutating func move(_ entry: Entry, at position: Int) {
        if position > 0, entry.deadlineNs < heap[(position - 1) / 2].deadlineNs {
            siftUp(entry, from: position)
        } else {
            siftDown(entry, from: position)
        }
    }

    private mutating func siftUp(_ entry: Entry, from start: Int) {
        var position = start
        while position > 0, entry.deadlineNs < heap[(position - 1) / 2].deadlineNs {
            put(heap[(position - 1) / 2], at: position)
            position = (position - 1) / 2
        }
        put(entry, at: position)
    }

    private mutating func siftDown(_ entry: Entry, from start: Int) {
        var position = start
        while true {
            var child = 2 * position + 1
            guard child < heap.count else { break }
            if child + 1 < heap.count, heap[child + 1].deadlineNs < heap[child].deadlineNs { child += 1 }
            guard heap[child].deadlineNs < entry.deadlineNs else { break }
            put(heap[child], at: position)
            position = child
        }
        put(entry, at: position)
    }

    private mutating func put(_ entry: Entry, at position: Int) {
        heap[position] = entry
        positions[Int(entry.number)] = Int32(position)
    }
}
