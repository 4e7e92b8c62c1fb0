// Balancer+Choices: the balancing methods that need no heap (random, hash, first), and the fallback to backup servers.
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

    /// The load bound applies only from this many requests per server and worker, so keys don't move under light load.
    static let boundFloor = 16

    /// The first server at or after the key on the ring that is eligible and has room.
    func ownerOf(_ key: UInt64, _ closed: Closed) -> Int? {
        guard ring.count > 0 else { return nil }
        var position = ring.position(of: key)
        var open: Int?
        for _ in 0..<ring.count {
            if let index = index(of: Int(ring.slot(position))), isOpen(index, closed) {
                if hasRoom(index) { return index }
                if open == nil { open = index }
            }
            position += 1
            if position == ring.count { position = 0 }
        }
        return open
    }

    private func hasRoom(_ index: Int) -> Bool {
        if boundPercent == 0 { return true }
        let candidate = candidates[index]
        // In slow start the floor grows as the weight does.
        let floor = Self.boundFloor * Int(candidate.share)
        if Int(candidate.inFlight) * Int(candidate.weight) * 100 < floor { return true }
        return Int(candidate.inFlight) * 100 * shareSum < (inFlightSum + 1) * boundPercent * Int(candidate.share)
    }

    // MARK: first, and the rest

    func firstInOrder(_ closed: Closed) -> Int? {
        for index in candidates.indices where isInUse(index) && isOpen(index, closed) {
            return index
        }
        return nil
    }

    /// Picks a standby server for a request that failed on all active ones.
    func reserve(_ closed: Closed) -> Int? {
        leastLoaded(closed, inUse: false)
    }

    private func leastLoaded(_ closed: Closed, inUse: Bool) -> Int? {
        var best: Int?
        for index in candidates.indices
        where isInUse(index) == inUse && isOpen(index, closed) {
            if let found = best, !isLessLoaded(index, than: found) { continue }
            best = index
        }
        return best
    }
}
