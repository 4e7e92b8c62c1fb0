// Balancer+Heap: the heap that orders servers for roundRobin, leastConnections and hash without a key.
//
// In virtual time, a server of weight w has w turns per `round` (weighted fair queuing with requests of equal cost:
// Demers, Keshav & Shenker, 1989). The next server is at the root. Ineligible servers stay in the heap, and a search
// descends only past them.
//
// With many servers, cache misses dominate the cost of a choice. So each entry holds its own sort key and has four
// children, in one or two cache lines: a thousand servers take five levels and 16 KiB.

extension Balancer {
    /// A server in the heap.
    struct Turn: BitwiseCopyable {
        /// The server's next turn in virtual time.
        var turn: Int64
        /// The candidate's index and share.
        let index: Int32
        let share: Int32
    }

    /// The virtual time between two turns of a server with a share of 1.
    static let round: Int64 = 1 << 40
    /// Virtual time is reset when it passes this value.
    private static let timeMax: Int64 = 1 << 61
    /// Children per entry.
    private static let width = 4

    private var hasHeap: Bool { balance != .random && balance != .first }

    @inline(__always) private func precedes(_ left: Turn, _ right: Turn) -> Bool {
        if balance == .leastConnections {
            let leftLoad = Int(candidates[Int(left.index)].inFlight) * Int(right.share)
            let rightLoad = Int(candidates[Int(right.index)].inFlight) * Int(left.share)
            if leftLoad != rightLoad { return leftLoad < rightLoad }
        }
        return left.turn == right.turn ? left.index < right.index : left.turn < right.turn
    }

    // WHY: mutating, because the compiler otherwise copies the balancer for each comparison while the heap is being
    // changed.
    @inline(__always) private mutating func isNext(_ left: Turn, before right: Turn) -> Bool { precedes(left, right) }

    /// Rebuilds the heap from the current candidates.
    mutating func rebuildHeap() {
        guard hasHeap else { return }
        heap.removeAll(keepingCapacity: true)
        positions.removeAll(keepingCapacity: true)
        for index in candidates.indices {
            positions.append(isInUse(index) ? Int32(heap.count) : -1)
            guard isInUse(index) else { continue }
            heap.append(Turn(turn: candidates[index].turn, index: Int32(index), share: candidates[index].share))
        }
        for position in (0..<(heap.count + Self.width - 2) / Self.width).reversed() {
            siftDown(heap[position], from: position)
        }
    }

    /// Copies the turns from the heap back to the candidates. Call it before reading a candidate's `turn`.
    mutating func collectTurns() {
        for entry in heap { candidates[Int(entry.index)].turn = entry.turn }
    }

    /// Returns the next eligible server and advances its turn.
    mutating func nextInTurn(_ closed: Closed) -> Int? {
        guard !heap.isEmpty else { return nil }
        var best = -1
        search(0, closed, &best)
        guard best >= 0 else { return nil }
        var entry = heap[best]
        // A server gets no extra turns for the time in which it was ineligible.
        let now = max(entry.turn, virtualTime + 1)
        virtualTime = now
        entry.turn = now + Self.round / Int64(entry.share)
        siftDown(entry, from: best)
        if now > Self.timeMax { rewind() }
        return Int(entry.index)
    }

    /// Searches a subtree for an eligible server that precedes `best`. Both arguments are heap positions.
    private func search(_ position: Int, _ closed: Closed, _ best: inout Int) {
        if best >= 0, !precedes(heap[position], heap[best]) { return }
        if isOpen(Int(heap[position].index), closed) {
            best = position
            return
        }
        let first = Self.width * position + 1
        for child in first..<max(min(first + Self.width, heap.count), first) { search(child, closed, &best) }
    }

    private mutating func rewind() {
        collectTurns()
        for index in candidates.indices { candidates[index].turn = max(candidates[index].turn - virtualTime, 0) }
        virtualTime = 0
        rebuildHeap()
    }

    /// Moves a candidate in the heap after its load has changed.
    mutating func reorder(_ index: Int) {
        let position = Int(positions[index])
        if position >= 0 { move(heap[position], from: position) }
    }

    /// Where a candidate is in the heap; nil when it isn't there.
    func heapPosition(_ index: Int) -> Int? {
        if balance == .leastConnections { return positions[index] < 0 ? nil : Int(positions[index]) }
        return heap.firstIndex { $0.index == index }
    }

    /// Replaces the entry at a heap position with the candidate's current values.
    mutating func replace(at position: Int, by index: Int) {
        let candidate = candidates[index]
        move(Turn(turn: candidate.turn, index: Int32(index), share: candidate.share), from: position)
    }

    private mutating func move(_ entry: Turn, from position: Int) {
        if position > 0, isNext(entry, before: heap[(position - 1) / Self.width]) {
            siftUp(entry, from: position)
        } else {
            siftDown(entry, from: position)
        }
    }

    private mutating func siftUp(_ entry: Turn, from start: Int) {
        var position = start
        while position > 0 {
            let parent = (position - 1) / Self.width
            guard isNext(entry, before: heap[parent]) else { break }
            put(heap[parent], at: position)
            position = parent
        }
        put(entry, at: position)
    }

    private mutating func siftDown(_ entry: Turn, from start: Int) {
        var position = start
        while true {
            let first = Self.width * position + 1
            guard first < heap.count else { break }
            var child = first
            for other in first + 1..<max(min(first + Self.width, heap.count), first + 1)
            where isNext(heap[other], before: heap[child]) {
                child = other
            }
            guard isNext(heap[child], before: entry) else { break }
            put(heap[child], at: position)
            position = child
        }
        put(entry, at: position)
    }

    @inline(__always) private mutating func put(_ entry: Turn, at position: Int) {
        heap[position] = entry
        // Only leastConnections tracks positions, because a change of load moves the server.
        if balance == .leastConnections { positions[Int(entry.index)] = Int32(position) }
    }
}
