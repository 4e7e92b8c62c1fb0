// Balancer: chooses the server for a request. Pure: no clock of its own, no allocation per choice; the generator for
// `random` starts from a seed.
//
//   roundRobin        weighted fair queuing: a server's next turn is 1/weight after its last, and the earliest wins.
//                     Over as many choices as the weights' sum each server has exactly its weight, spread evenly
//   leastConnections  the fewest requests in flight per weight; among equals as roundRobin
//   random            two are drawn by weight, the one with fewer requests in flight per weight gets it
//   hash              consistent hashing (`HashRing`) with a bound on each server's load; without a key, roundRobin
//   first             the first in order
//   single            like first; the server table leaves at most one server usable
//
// The first two keep a heap of the active servers (Balancer+Heap), so a choice takes O(log n); the others are in
// Balancer+Choices. Backup servers are active only while no other server is usable, but a request that failed on all
// others may try them.
//
// A server whose connection just failed is avoided for a while, as long as another one is left. So a dead server costs
// only a few retries a second, whatever the load, until the health checks agree that it is down.
//
// Slow start: a server that came up begins at a tenth of its weight, and reaches full weight at the end of the period.

struct Balancer {
    /// A server as the routing table describes it.
    struct Server: BitwiseCopyable {
        var slot: Int
        /// The hash of the server's ID.
        var key: UInt64 = 0
        /// 0 ... 256; a server with weight 0 gets no requests.
        var weight = 1
        var isUsable = true
        var isBackup = false
        /// Requests in flight from this worker.
        var inFlight: Int32 = 0
        /// When the server came up, in milliseconds since 1970; 0: unknown.
        var upSinceMs: Int64 = 0
        var cohort = Cohort.both

        var isReady: Bool { isUsable && weight > 0 }
    }

    /// A server that may get requests.
    struct Candidate: BitwiseCopyable {
        let slot: Int32
        let isBackup: Bool
        let cohort: Cohort
        let key: UInt64
        let weight: Int32
        /// The effective weight after slow start, times 100.
        var share: Int32
        /// The next turn in virtual time, as of the last heap rebuild.
        var turn: Int64 = 0
        /// Requests in flight from this worker.
        var inFlight: Int32
        /// The server is avoided until this time, in milliseconds; 0 if it isn't avoided.
        var avoidUntilMs: UInt64 = 0
        /// Failed connections in a row.
        var failures: UInt8 = 0
        /// When the server came up, and when its slow start ends (0 if it has ended).
        var upSinceMs: Int64
        var rampEndMs: UInt64 = 0
    }

    static let avoidMs: UInt64 = 250
    static let avoidMsMax: UInt64 = 4_000

    let balance: Balance
    /// The usable servers, in the table's order.
    var candidates: ContiguousArray<Candidate> = []
    /// The candidates' slots in a compact array, because with many servers a chosen candidate is rarely in the CPU
    /// cache.
    private var slots: ContiguousArray<Int32> = []
    /// The active servers; empty for methods that need no heap.
    var heap: ContiguousArray<Turn> = []
    /// Each candidate's position in the heap, or -1. Kept current only for `leastConnections`; otherwise as of the last
    /// rebuild.
    var positions: ContiguousArray<Int32> = []
    /// Backup servers are active, because no other server is usable.
    private(set) var usesBackups = false
    /// Whether the last `choose` failed because the eligible servers were at their concurrency limit.
    var isFull = false
    private var hasReserve = false
    /// A hash table of the candidates' indices, by server slot; -1: empty. A backend's slots may lie far apart.
    private var indices: ContiguousArray<Int32> = [-1]
    /// The turn of the last choice.
    var virtualTime: Int64 = 0
    var avoided = 0
    /// No avoidance ends and no weight grows before this time.
    private var dueMs = UInt64.max
    /// The slow start period; 0: servers get their full weight at once.
    private(set) var slowStartMs: UInt64 = 0
    /// For `hash`: the most load that a server may have, in percent of its fair share; 0: unbounded.
    var boundPercent = 125
    /// Use only the first usable backup, and only while no other server is usable.
    /// Takes effect with the next `update`.
    var usesOneBackup = false

    var ring = HashRing()
    /// Sums over the active servers.
    var inFlightSum = 0
    var shareSum = 0
    /// For `random`: the cumulative shares of the candidates, computed on demand.
    var sums: ContiguousArray<Int64> = []
    var areSumsStale = true
    var generator: UInt64

    init(_ balance: Balance, seed: UInt64 = 0) {
        self.balance = balance
        generator = seed
    }

    // MARK: the table

    /// Sets the slow start period. Ramps in progress are recomputed with the next `update`.
    mutating func setSlowStart(ms: UInt64) {
        guard ms != slowStartMs else { return }
        slowStartMs = ms
        for index in candidates.indices { candidates[index].upSinceMs = -1 }
    }

    /// Replaces the servers, which must be in the same order on every node. Remaining servers keep their state.
    /// - Parameter wallMs: wall-clock time in milliseconds since 1970, used to compute how long a server has been up.
    mutating func update(_ servers: ContiguousArray<Server>, nowMs: UInt64, wallMs: Int64) {
        collectTurns()
        usesBackups = !servers.contains { $0.isReady && !$0.isBackup }
        var updated: ContiguousArray<Candidate> = []
        updated.reserveCapacity(servers.count)
        let firstBackup = usesOneBackup ? servers.first { $0.isReady && $0.isBackup }?.slot : nil
        for server in servers where server.isReady {
            if usesOneBackup, server.isBackup, !usesBackups || server.slot != firstBackup { continue }
            updated.append(candidate(server, number: updated.count, nowMs: nowMs, wallMs: wallMs))
        }
        candidates = updated
        slots.removeAll(keepingCapacity: true)
        for candidate in candidates { slots.append(candidate.slot) }
        hasReserve = candidates.contains { $0.isBackup != usesBackups }
        indexSlots()
        recount(nowMs)
        rebuildHeap()
        areSumsStale = true
        guard balance == .hash else { return }
        var members: ContiguousArray<HashRing.Member> = []
        members.reserveCapacity(servers.count)
        for server in servers where server.weight > 0 && server.isBackup == usesBackups {
            members.append(
                HashRing.Member(slot: Int32(server.slot), key: server.key, weight: Int32(server.weight)))
        }
        ring.update(members)
    }

    /// Applies a change to one ready server, such as a new weight, without visiting the others.
    /// - Returns: false, with nothing changed, if the change affects other servers. Call `update` in that case.
    mutating func reweigh(_ server: Server, nowMs: UInt64, wallMs: Int64) -> Bool {
        guard balance != .hash, server.isReady, let index = index(of: server.slot),
            candidates[index].key == server.key, candidates[index].isBackup == server.isBackup
        else { return false }
        let position = heapPosition(index)
        if let position { candidates[index].turn = heap[position].turn }
        let old = candidates[index]
        candidates[index] = candidate(server, number: index, nowMs: nowMs, wallMs: wallMs)
        candidates[index].inFlight = old.inFlight
        if isInUse(index) { shareSum += Int(candidates[index].share) - Int(old.share) }
        if candidates[index].rampEndMs != 0 { dueMs = min(dueMs, nowMs + rampStepMs) }
        areSumsStale = true
        if let position { replace(at: position, by: index) }
        return true
    }

    private func candidate(_ server: Server, number: Int, nowMs: UInt64, wallMs: Int64) -> Candidate {
        var fresh = Candidate(
            slot: Int32(server.slot), isBackup: server.isBackup, cohort: server.cohort, key: server.key,
            weight: Int32(server.weight),
            share: 0, inFlight: server.inFlight, upSinceMs: server.upSinceMs)
        let known = index(of: server.slot).flatMap { candidates[$0].key == server.key ? candidates[$0] : nil }
        if let known, known.upSinceMs == server.upSinceMs {
            fresh.rampEndMs = known.rampEndMs
        } else if slowStartMs > 0, server.upSinceMs > 0 {
            let upMs = UInt64(max(wallMs - server.upSinceMs, 0))
            if upMs < slowStartMs { fresh.rampEndMs = nowMs + slowStartMs - upMs }
        }
        fresh.share = share(fresh, nowMs)
        let stride = Self.round / Int64(fresh.share)
        if let known {
            fresh.avoidUntilMs = known.avoidUntilMs
            fresh.failures = known.failures
            fresh.turn = known.turn
            if known.share != fresh.share { fresh.turn = moved(known.turn, from: known.share, to: fresh.share) }
        } else {
            // Spread first turns over the stride, so that servers of equal weight don't all have theirs at once.
            let part = Int64((StableHash.step &* UInt64(number + 1)) >> 44)
            fresh.turn = virtualTime + 1 + ((stride - 1) * part) >> 20
        }
        return fresh
    }

    /// Rescales the distance to a future turn for a new share.
    private func moved(_ turn: Int64, from old: Int32, to new: Int32) -> Int64 {
        turn <= virtualTime ? turn : virtualTime + max((turn - virtualTime) * Int64(old) / Int64(new), 1)
    }

    private mutating func indexSlots() {
        indices.removeAll(keepingCapacity: true)
        indices.append(contentsOf: repeatElement(-1, count: 2 * candidates.count + 1))
        for index in candidates.indices { indices[bucket(of: Int(candidates[index].slot))] = Int32(index) }
    }

    /// Recomputes the totals over all candidates.
    private mutating func recount(_ nowMs: UInt64) {
        avoided = 0
        inFlightSum = 0
        shareSum = 0
        dueMs = .max
        for index in candidates.indices {
            let candidate = candidates[index]
            if candidate.avoidUntilMs != 0 {
                avoided += 1
                dueMs = min(dueMs, candidate.avoidUntilMs)
            }
            if candidate.rampEndMs != 0 { dueMs = min(dueMs, nowMs + rampStepMs) }
            if isInUse(index) {
                inFlightSum += Int(candidate.inFlight)
                shareSum += Int(candidate.share)
            }
        }
    }

    // MARK: choosing

    /// The slot of the server for the next request; nil when every one is in `tried`, or full (then `isFull`).
    /// - Parameters:
    ///   - key: the key for `hash`; 0: none.
    ///   - preferred: the slot of the server to use if it is eligible; -1: none.
    ///   - concurrency: tells which servers are at their limit; nil: no limits.
    ///   - shunned: the cohort to use only if no other server works.
    mutating func choose(
        nowMs: UInt64, tried: TriedServers, key: UInt64 = 0, preferred: Int32 = -1,
        concurrency: ConcurrencyLimits? = nil, shunned: Cohort? = nil
    ) -> Int? {
        advance(to: nowMs)
        isFull = false
        var closed = Closed(
            tried: tried, avoids: avoided > 0 && avoided < candidates.count, concurrency: concurrency, cohort: shunned)
        if preferred >= 0, let index = index(of: Int(preferred)), isInUse(index), isOpen(index, closed) {
            return Int(preferred)
        }
        if let found = choose(key, closed) { return Int(slots[found]) }
        // Waiting for a full server is better than trying a failing server or a backup.
        if concurrency != nil, hasFull(closed) {
            isFull = true
            return nil
        }
        if shunned != nil {
            return choose(nowMs: nowMs, tried: tried, key: key, preferred: preferred, concurrency: concurrency)
        }
        if closed.avoids {
            closed.avoids = false
            if let found = choose(key, closed) { return Int(slots[found]) }
            if concurrency != nil, hasFull(closed) { isFull = true }
        }
        guard !isFull, hasReserve, !tried.isEmpty else { return nil }
        return reserve(closed).map { Int(slots[$0]) }
    }

    mutating func choose(_ key: UInt64, _ closed: Closed) -> Int? {
        switch balance {
        case .roundRobin, .leastConnections: return nextInTurn(closed)
        case .random: return drawTwo(closed)
        case .first, .single: return firstInOrder(closed)
        case .hash: return key == 0 ? nextInTurn(closed) : ownerOf(key, closed)
        }
    }

    /// The servers that are excluded for a request.
    struct Closed {
        let tried: TriedServers
        /// Exclude servers whose connection just failed.
        var avoids: Bool
        /// Exclude servers at their concurrency limit.
        var concurrency: ConcurrencyLimits?
        /// Exclude the servers of this cohort.
        var cohort: Cohort?
        /// Exclude the servers that adaptive balancing avoids.
        var filter: RatingFilter?
    }

    /// Whether the server in this slot currently gets requests.
    func serves(_ slot: Int32) -> Bool { index(of: Int(slot)).map { isInUse($0) } ?? false }

    @inline(__always) func isInUse(_ index: Int) -> Bool { candidates[index].isBackup == usesBackups }

    @inline(__always) func isOpen(_ index: Int, _ closed: Closed) -> Bool {
        if closed.avoids && candidates[index].avoidUntilMs != 0 { return false }
        if let cohort = closed.cohort, candidates[index].cohort == cohort { return false }
        if !closed.tried.isEmpty, closed.tried.contains(candidates[index].slot) { return false }
        if let filter = closed.filter, !filter.admits(candidates[index]) { return false }
        guard let concurrency = closed.concurrency else { return true }
        return !concurrency.isFull(.server(Int(candidates[index].slot)))
    }

    /// Whether some server is excluded only because it is full. Valid only if no server is eligible.
    func hasFull(_ closed: Closed) -> Bool {
        var others = closed
        others.concurrency = nil
        return candidates.indices.contains { isInUse($0) && isOpen($0, others) }
    }

    /// Whether `left` has fewer requests in flight per share than `right`. Cross-multiplies to avoid a division.
    @inline(__always) func isLessLoaded(_ left: Int, than right: Int) -> Bool {
        Int(candidates[left].inFlight) * Int(candidates[right].share)
            < Int(candidates[right].inFlight) * Int(candidates[left].share)
    }

    // MARK: time

    @inline(__always) mutating func advance(to nowMs: UInt64) {
        if nowMs >= dueMs { catchUp(nowMs) }
    }

    /// Ends expired avoidances, and advances slow start.
    private mutating func catchUp(_ nowMs: UInt64) {
        var hasGrown = false
        collectTurns()
        for index in candidates.indices {
            let until = candidates[index].avoidUntilMs
            if until != 0, until <= nowMs { candidates[index].avoidUntilMs = 0 }
            guard candidates[index].rampEndMs != 0 else { continue }
            if candidates[index].rampEndMs <= nowMs { candidates[index].rampEndMs = 0 }
            let (old, new) = (candidates[index].share, share(candidates[index], nowMs))
            candidates[index].turn = moved(candidates[index].turn, from: old, to: new)
            candidates[index].share = new
            hasGrown = true
        }
        recount(nowMs)
        if hasGrown {
            rebuildHeap()
            areSumsStale = true
        }
    }

    private var rampStepMs: UInt64 { max(slowStartMs / 90, 20) }

    private func share(_ candidate: Candidate, _ nowMs: UInt64) -> Int32 {
        guard candidate.rampEndMs > nowMs, slowStartMs > 0 else { return candidate.weight * 100 }
        let left = min(candidate.rampEndMs - nowMs, slowStartMs)
        return candidate.weight * Int32(SlowStart.percent(leftMs: left, of: slowStartMs))
    }

    // MARK: outcomes

    /// A request to this server started (+1) or ended (-1).
    mutating func count(_ slot: Int, _ change: Int32) {
        guard balance != .roundRobin, balance != .first, let index = index(of: slot) else { return }
        candidates[index].inFlight += change
        if isInUse(index) { inFlightSum += Int(change) }
        if balance == .leastConnections { reorder(index) }
    }

    /// Records a failed connection. Further failures while the server is avoided don't count.
    mutating func failed(_ slot: Int, nowMs: UInt64) {
        guard let index = index(of: slot), candidates[index].avoidUntilMs <= nowMs else { return }
        if candidates[index].avoidUntilMs == 0 { avoided += 1 }
        let span = min(Self.avoidMs << UInt64(min(candidates[index].failures, 8)), Self.avoidMsMax)
        candidates[index].avoidUntilMs = nowMs + span
        dueMs = min(dueMs, nowMs + span)
        if candidates[index].failures < .max { candidates[index].failures += 1 }
    }

    /// This server accepted a connection.
    mutating func connected(_ slot: Int) {
        guard let index = index(of: slot), candidates[index].failures > 0 else { return }
        candidates[index].failures = 0
        if candidates[index].avoidUntilMs != 0 { avoided -= 1 }
        candidates[index].avoidUntilMs = 0
    }

    @inline(__always) func index(of slot: Int) -> Int? {
        let index = indices[bucket(of: slot)]
        return index < 0 ? nil : Int(index)
    }

    /// The position in `indices` that has this slot's candidate, or the empty one at which it belongs.
    @inline(__always) private func bucket(of slot: Int) -> Int {
        let hash = UInt64(truncatingIfNeeded: slot) &* StableHash.step
        var position = Int(hash.multipliedFullWidth(by: UInt64(indices.count)).high)
        while indices[position] >= 0, candidates[Int(indices[position])].slot != slot {
            position = position + 1 == indices.count ? 0 : position + 1
        }
        return position
    }
}

/// The servers that one request was tried on.
struct TriedServers: BitwiseCopyable, Equatable {
    // WHY: a vector is compared with a slot in one instruction, and copied as a plain value.
    private var low: SIMD8<Int32> = SIMD8(repeating: -1)
    private(set) var count = 0

    var isEmpty: Bool { count == 0 }

    func contains(_ slot: Int32) -> Bool { any(low .== slot) }

    /// - Precondition: fewer than `ProxyLimits.attemptsMax` so far.
    mutating func insert(_ slot: Int32) {
        low[count] = slot
        count += 1
    }
}
