// Balancer: chooses the server for a request. Each worker has one per backend. Turns, loads and backoffs are the node's
// (`SharedBalancing`). It has no clock of its own and allocates nothing per choice; its generator starts from a seed.
//
//   roundRobin        in turn. Over as many choices as the weights' sum each server has exactly its weight, spread evenly
//   leastConnections  the fewest requests in flight per weight; among equals as roundRobin
//   random            two are drawn by weight, the one with fewer requests in flight per weight gets it
//   hash              consistent hashing (`HashRing`) with a bound on each server's load; without a key, roundRobin
//   first             the first in order
//   single            like first; the server table leaves at most one server usable
//
// The first two are in Balancer+Rotation, the others in Balancer+Choices.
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
        /// When the server came up, and when its slow start ends (0 if it has ended).
        var upSinceMs: Int64
        var rampEndMs: UInt64 = 0
    }

    let balance: Balance
    /// The backend's slot.
    let backend: Int
    let shared: SharedBalancing
    /// The usable servers, in the table's order.
    var candidates: ContiguousArray<Candidate> = []
    /// The candidates' slots in a compact array, because with many servers a chosen candidate is rarely in the CPU
    /// cache.
    private var slots: ContiguousArray<Int32> = []
    /// The active servers' turns, computed on demand.
    var order = TurnOrder()
    var isOrderStale = true
    var claims = TurnClaims()
    /// Backup servers are active, because no other server is usable.
    private(set) var usesBackups = false
    /// Whether the last `choose` failed because the eligible servers were at their concurrency limit.
    var isFull = false
    private var hasReserve = false
    /// A hash table of the candidates' indices, by server slot; -1: empty. A backend's slots may lie far apart.
    private var indices: ContiguousArray<Int32> = [-1]
    /// The time of the current choice.
    private(set) var nowMs: UInt64 = 0
    /// No weight grows before this time.
    private var dueMs = UInt64.max
    /// The slow start period; 0: servers get their full weight at once.
    private(set) var slowStartMs: UInt64 = 0
    /// For `hash`: the most load that a server may have, in percent of its fair share; 0: unbounded.
    var boundPercent = 125
    /// The bound applies only from this many requests on a server, so keys don't move under light load.
    var boundFloor = Self.boundFloorPerWorker
    /// Use only the first usable backup, and only while no other server is usable.
    /// Takes effect with the next `update`.
    var usesOneBackup = false

    var ring = HashRing()
    /// For `hash`: the requests in flight on all active servers, and when they were counted.
    var totalLoad: (requests: Int, countedMs: UInt64) = (0, .max)
    /// The sum over the active servers.
    var shareSum = 0
    /// For `random`: the cumulative shares of the candidates, computed on demand.
    var sums: ContiguousArray<Int64> = []
    var areSumsStale = true
    var generator: UInt64

    init(_ balance: Balance, backend: Int, shared: SharedBalancing, seed: UInt64) {
        self.balance = balance
        self.backend = backend
        self.shared = shared
        generator = seed
    }

    /// Whether choices depend on the servers' requests in flight, which must then be counted.
    var needsLoads: Bool { balance.comparesLoads || balance.usesKey && boundPercent > 0 }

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
        usesBackups = !servers.contains { $0.isReady && !$0.isBackup }
        var updated: ContiguousArray<Candidate> = []
        updated.reserveCapacity(servers.count)
        let firstBackup = usesOneBackup ? servers.first { $0.isReady && $0.isBackup }?.slot : nil
        for server in servers where server.isReady {
            if usesOneBackup, server.isBackup, !usesBackups || server.slot != firstBackup { continue }
            updated.append(candidate(server, nowMs: nowMs, wallMs: wallMs))
        }
        candidates = updated
        slots.removeAll(keepingCapacity: true)
        for candidate in candidates { slots.append(candidate.slot) }
        hasReserve = candidates.contains { $0.isBackup != usesBackups }
        indexSlots()
        recount(nowMs)
        guard balance.usesKey else { return }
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
        guard !balance.usesKey, server.isReady, let index = index(of: server.slot),
            candidates[index].key == server.key, candidates[index].isBackup == server.isBackup
        else { return false }
        let old = candidates[index]
        candidates[index] = candidate(server, nowMs: nowMs, wallMs: wallMs)
        if isInUse(index) { shareSum += Int(candidates[index].share) - Int(old.share) }
        if candidates[index].rampEndMs != 0 { dueMs = min(dueMs, nowMs + rampStepMs) }
        areSumsStale = true
        isOrderStale = true
        return true
    }

    private func candidate(_ server: Server, nowMs: UInt64, wallMs: Int64) -> Candidate {
        var fresh = Candidate(
            slot: Int32(server.slot), isBackup: server.isBackup, cohort: server.cohort, key: server.key,
            weight: Int32(server.weight), share: 0, upSinceMs: server.upSinceMs)
        let known = index(of: server.slot).flatMap { candidates[$0].key == server.key ? candidates[$0] : nil }
        if let known, known.upSinceMs == server.upSinceMs {
            fresh.rampEndMs = known.rampEndMs
        } else if slowStartMs > 0, server.upSinceMs > 0 {
            let upMs = UInt64(max(wallMs - server.upSinceMs, 0))
            if upMs < slowStartMs { fresh.rampEndMs = nowMs + slowStartMs - upMs }
        }
        fresh.share = share(fresh, nowMs)
        if known == nil { shared.endBackoff(server.slot) }
        return fresh
    }

    private mutating func indexSlots() {
        indices.removeAll(keepingCapacity: true)
        indices.append(contentsOf: repeatElement(-1, count: 2 * candidates.count + 1))
        for index in candidates.indices { indices[bucket(of: Int(candidates[index].slot))] = Int32(index) }
    }

    /// Recomputes what depends on the shares of all candidates.
    private mutating func recount(_ nowMs: UInt64) {
        shareSum = 0
        dueMs = .max
        for index in candidates.indices {
            if candidates[index].rampEndMs != 0 { dueMs = nowMs + rampStepMs }
            if isInUse(index) { shareSum += Int(candidates[index].share) }
        }
        areSumsStale = true
        isOrderStale = true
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
        let avoids = shared.mayAvoid(backend: backend, nowMs: nowMs) && !areAllAvoided()
        let areAllEligible = !avoids && tried.isEmpty && concurrency == nil && shunned == nil && !candidates.isEmpty
        if balance == .roundRobin, areAllEligible, preferred < 0 {
            claims.noteChoice(nowMs: nowMs)
            return Int(slots[takeTurn(shunned: nil)])
        }
        var closed = Closed(tried: tried, avoids: avoids, concurrency: concurrency, cohort: shunned)
        if preferred >= 0, keeps(preferred, closed, nowMs: nowMs) { return Int(preferred) }
        closed.isPinned = pins(key: key)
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
        return leastLoaded(closed, inUse: false).map { Int(slots[$0]) }
    }

    mutating func choose(_ key: UInt64, _ closed: Closed) -> Int? {
        claims.noteChoice(nowMs: nowMs)
        switch balance {
        case .roundRobin: return nextInTurn(closed)
        case .leastConnections: return leastLoadedInTurn(closed)
        case .random: return drawTwo(closed)
        case .first, .single: return firstInOrder(closed)
        case .hash: return key == 0 ? nextInTurn(closed) : ownerOf(key, closed)
        }
    }

    /// Whether the server in this slot takes the requests that are pinned to it.
    @inline(__always) mutating func keeps(_ slot: Int32, _ closed: Closed, nowMs: UInt64) -> Bool {
        advance(to: nowMs)
        guard let index = index(of: Int(slot)), isInUse(index) else { return false }
        var closed = closed
        closed.isPinned = true
        return isOpen(index, closed)
    }

    private func areAllAvoided() -> Bool {
        for slot in slots where !shared.isAvoided(Int(slot), isPinned: true, nowMs: nowMs) { return false }
        return true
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
        /// See `SharedBalancing.isAvoided`.
        var isPinned = false
    }

    /// Whether the server in this slot currently gets requests.
    func serves(_ slot: Int32) -> Bool { index(of: Int(slot)).map { isInUse($0) } ?? false }

    @inline(__always) func isInUse(_ index: Int) -> Bool { candidates[index].isBackup == usesBackups }

    /// Why a request may not use a server that is in service.
    enum Obstacle {
        /// After a failed connection, a run of errors (`outlier`), or a close without a response.
        case backoff
        case otherCohort, tried
        /// The server fails its check, and has left the requests that it got anyway unanswered.
        case silentLastResort
        /// Adaptive balancing avoids the server, for all requests or for writes.
        case rating, writeRating
        case full
    }

    /// Answers whether a request may use this candidate, and if not, gives the first reason.
    @inline(__always) func obstacle(_ index: Int, _ closed: Closed) -> Obstacle? {
        let server = Int(slots[index])
        if closed.avoids, shared.isAvoided(server, isPinned: closed.isPinned, nowMs: nowMs) { return .backoff }
        if let cohort = closed.cohort, candidates[index].cohort == cohort { return .otherCohort }
        if !closed.tried.isEmpty, closed.tried.contains(slots[index]) { return .tried }
        if let filter = closed.filter {
            if !filter.admitsLastResort(server) { return .silentLastResort }
            // A deploy needs enough requests to judge its servers.
            let isJudged = candidates[index].cohort != .new
            if isJudged, !filter.admits(server) { return .rating }
            if isJudged, !filter.admitsWrite(server) { return .writeRating }
        }
        return closed.concurrency?.hasRoom(server: server) == false ? .full : nil
    }

    @inline(__always) func isOpen(_ index: Int, _ closed: Closed) -> Bool { obstacle(index, closed) == nil }

    /// Whether some server is excluded only because it is full, or has just got room. Valid only if none was eligible.
    func hasFull(_ closed: Closed) -> Bool {
        candidates.indices.contains { isInUse($0) && obstacle($0, closed) ?? .full == .full }
    }

    /// The slot of the first server that is excluded only because it is full.
    mutating func firstFull(_ closed: Closed) -> Int? {
        candidates.indices.first { isInUse($0) && obstacle($0, closed) == .full }.map { Int(slots[$0]) }
    }

    /// The slot of the first backup that a retry could use, whether it is full or not.
    mutating func firstReserve(after tried: TriedServers) -> Int? {
        guard !tried.isEmpty else { return nil }
        let closed = Closed(tried: tried, avoids: false)
        return candidates.indices.first { !isInUse($0) && isOpen($0, closed) }.map { Int(slots[$0]) }
    }

    /// Whether an eligible server has no request in its own queue that has waited since this time.
    mutating func hasServer(outside closed: Closed, withoutWaiterSinceUs sinceUs: UInt64, nowMs: UInt64) -> Bool {
        advance(to: nowMs)
        for index in candidates.indices where isInUse(index) && isOpen(index, closed) {
            if shared.concurrency.first(.server(Int(slots[index])))?.sinceUs ?? .max > sinceUs { return true }
        }
        return false
    }

    /// Whether `left` has fewer requests in flight per share than `right`. Cross-multiplies to avoid a division.
    @inline(__always) func isLessLoaded(_ left: Int, than right: Int) -> Bool {
        load(left) * Int(candidates[right].share) < load(right) * Int(candidates[left].share)
    }

    /// A candidate's requests in flight from all workers. Valid if `needsLoads`, or if the server has a limit.
    @inline(__always) func load(_ index: Int) -> Int { shared.concurrency.count(.server(Int(slots[index]))) }

    // MARK: time

    @inline(__always) mutating func advance(to nowMs: UInt64) {
        self.nowMs = nowMs
        if nowMs >= dueMs { advanceSlowStart() }
    }

    private mutating func advanceSlowStart() {
        for index in candidates.indices where candidates[index].rampEndMs != 0 {
            if candidates[index].rampEndMs <= nowMs { candidates[index].rampEndMs = 0 }
            candidates[index].share = share(candidates[index], nowMs)
        }
        recount(nowMs)
    }

    private var rampStepMs: UInt64 { max(slowStartMs / 90, 20) }

    private func share(_ candidate: Candidate, _ nowMs: UInt64) -> Int32 {
        guard candidate.rampEndMs > nowMs, slowStartMs > 0 else { return candidate.weight * 100 }
        let left = min(candidate.rampEndMs - nowMs, slowStartMs)
        return candidate.weight * Int32(SlowStart.percent(leftMs: left, of: slowStartMs))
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
