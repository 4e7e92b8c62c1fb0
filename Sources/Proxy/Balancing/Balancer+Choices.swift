// Balancer+Choices: the balancing methods that take no turns (random, hash, first), and the fallback to backup servers.
//
// random uses the power of two choices (Mitzenmacher, 2001). It is nearly as even as leastConnections, and nodes that
// don't know of each other's requests don't all pick the same server.
// hash uses bounded loads (Mirrokni, Thorup & Zadimoghaddam, 2018). A key whose server is full goes to the next server
// on the ring, and returns when there is room.

extension Balancer {
    // MARK: random

    /// Draws two servers at random, weighted by share, and returns the less loaded one.
    mutating func drawTwo(_ closed: Closed) -> Int? {
        if areSumsStale { sumShares() }
        let total = sums.last ?? 0
        guard total > 0 else { return nil }
        // Most servers may be excluded, so fall back to the least loaded one after a few tries.
        for _ in 0..<4 {
            let one = drawn(below(total))
            let share = Int64(candidates[one].share)
            var other = one
            if total > share {
                // Skip the first server's range of tickets.
                var ticket = below(total - share)
                if ticket >= sums[one] - share { ticket += share }
                other = drawn(ticket)
            }
            let isOpen = isOpen(one, closed)
            if self.isOpen(other, closed) {
                return isOpen && !isLessLoaded(other, than: one) ? one : other
            }
            if isOpen { return one }
        }
        return leastLoaded(closed, inUse: true)
    }

    private mutating func sumShares() {
        areSumsStale = false
        sums.removeAll(keepingCapacity: true)
        var sum: Int64 = 0
        for index in candidates.indices {
            if isInUse(index) { sum += Int64(candidates[index].share) }
            sums.append(sum)
        }
    }

    /// The candidate that owns a ticket: the first whose cumulative share exceeds it.
    private func drawn(_ ticket: Int64) -> Int {
        var (low, high) = (0, sums.count - 1)
        while low < high {
            let middle = (low + high) / 2
            if sums[middle] > ticket { high = middle } else { low = middle + 1 }
        }
        return low
    }

    /// A random number in 0 ..< `bound`, from SplitMix64.
    mutating func below(_ bound: Int64) -> Int64 {
        let drawn = StableHash.mix(generator)
        generator &+= StableHash.step
        return Int64(drawn.multipliedFullWidth(by: UInt64(bound)).high)
    }

    // MARK: hash

    /// More than the parallel requests of a browser.
    static var boundFloorPerWorker: Int { 16 }

    /// The first server at or after the key on the ring that is eligible and has room.
    mutating func ownerOf(_ key: UInt64, _ closed: Closed) -> Int? {
        guard ring.count > 0 else { return nil }
        var position = ring.position(of: key)
        var open: Int?
        var total: Int?
        for _ in 0..<ring.count {
            if let index = index(of: Int(ring.slot(position))), isOpen(index, closed) {
                if hasRoom(index, total: &total) { return index }
                if open == nil { open = index }
            }
            position += 1
            if position == ring.count { position = 0 }
        }
        return open
    }

    /// - Parameter total: the load of all servers; counted when it is first needed.
    private mutating func hasRoom(_ index: Int, total: inout Int?) -> Bool {
        if boundPercent == 0 { return true }
        let candidate = candidates[index]
        let load = load(index)
        // In slow start the floor grows as the weight does.
        if load * Int(candidate.weight) * 100 < boundFloor * Int(candidate.share) { return true }
        let all = total ?? countTotalLoad()
        total = all
        return load * 100 * shareSum < (all + 1) * boundPercent * Int(candidate.share)
    }

    /// A busy worker counts once a millisecond.
    private mutating func countTotalLoad() -> Int {
        if claims.isBusy, totalLoad.countedMs == nowMs { return totalLoad.requests }
        var requests = 0
        for index in candidates.indices where isInUse(index) { requests += load(index) }
        totalLoad = (requests, nowMs)
        return requests
    }

    // MARK: first, and the rest

    func firstInOrder(_ closed: Closed) -> Int? {
        for index in candidates.indices where isInUse(index) && isOpen(index, closed) {
            return index
        }
        return nil
    }

    /// The least loaded of the first `count` eligible servers, from the candidate `start` on.
    func leastLoaded(_ closed: Closed, inUse: Bool, from start: Int = 0, among count: Int = .max) -> Int? {
        var best: Int?
        var left = count
        for position in start..<start + candidates.count {
            let index = position < candidates.count ? position : position - candidates.count
            guard isInUse(index) == inUse, isOpen(index, closed) else { continue }
            if load(index) == 0 { return index }
            if best.map({ isLessLoaded(index, than: $0) }) ?? true { best = index }
            left -= 1
            if left == 0 { break }
        }
        return best
    }
}
