// Agenda: the future events of a simulation, in a binary heap. Events of the same time keep their order.

final class Agenda {
    private struct Event {
        let time: Double
        let number: Int
        let action: () -> Void

        func precedes(_ other: Event) -> Bool { time == other.time ? number < other.number : time < other.time }
    }

    private(set) var now: Double
    private var heap: [Event] = []
    private var count = 0

    init(start: Double) { now = start }

    func at(_ time: Double, _ action: @escaping () -> Void) {
        count += 1
        heap.append(Event(time: max(time, now), number: count, action: action))
        var position = heap.count - 1
        while position > 0, heap[position].precedes(heap[(position - 1) / 2]) {
            heap.swapAt(position, (position - 1) / 2)
            position = (position - 1) / 2
        }
    }

    func run(until end: Double) {
        while let first = heap.first, first.time <= end {
            removeFirst()
            now = first.time
            first.action()
        }
        now = end
    }

    /// Drops the remaining events, which hold on to their simulation.
    func cancel() { heap = [] }

    private func removeFirst() {
        heap.swapAt(0, heap.count - 1)
        heap.removeLast()
        var position = 0
        while 2 * position + 1 < heap.count {
            var child = 2 * position + 1
            if child + 1 < heap.count, heap[child + 1].precedes(heap[child]) { child += 1 }
            guard heap[child].precedes(heap[position]) else { return }
            heap.swapAt(position, child)
            position = child
        }
    }
}
