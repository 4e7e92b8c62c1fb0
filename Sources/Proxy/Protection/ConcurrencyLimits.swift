// ConcurrencyLimits: counts the requests of each limited server and the clients of each limited frontend on this node,
// and tracks which workers are waiting for a free slot.
//
// Frontends without a limit aren't counted, nor are servers whose limit and balancing method don't need the count.
//
// Waiters are in a *line* (a queue): one per backend, for requests that found all servers full, one per server, for
// those that want that one, and one per frontend, for listeners that stopped accepting.
// Each worker publishes since when its oldest waiter has waited, so that a worker
// that frees a slot can wake the one whose turn it is. A waiter publishes and then looks for a slot; a releaser frees
// the slot and then looks for waiters. These steps are sequentially consistent, so at least one side sees the other. A
// wakeup can still be lost if the waiter has just given up, which costs one tick (`queueTickMs`).
//
// The table also holds each server's open connections (Worker+Pools) and consecutive errors (`outlier`), and each
// backend's consecutive scheme mistakes (Worker+Schemes).
// Unsafe code is allowed in this file (see TidyTests).

import Glibc
import Synchronization

final class ConcurrencyTable: @unchecked Sendable {
    private let words: UnsafeMutablePointer<Atomic<Int>>
    private let workers: Int

    init(workers: Int) {
        self.workers = workers
        let count = ConcurrencyLimits.linesAt + ConcurrencyLimits.lines * (1 + 2 * workers)
        // The kernel supplies zeroed pages lazily, so unused counters cost no memory.
        guard let memory = calloc(count, MemoryLayout<Atomic<Int>>.stride) else {
            preconditionFailure("no memory for the concurrency table")
        }
        words = memory.bindMemory(to: Atomic<Int>.self, capacity: count)
    }

    deinit { free(words) }

    /// The handle that threads use; valid while the table lives.
    var limits: ConcurrencyLimits { ConcurrencyLimits(words: words, workers: workers) }
}

/// A handle to a `ConcurrencyTable`. It is a struct, so counting causes no reference counting. Thread-safe.
struct ConcurrencyLimits {
    /// A server or frontend with a concurrency limit.
    enum Owner {
        /// The values are slot numbers, below `ProxyLimits.serversMax` and `frontendsMax`.
        case server(Int)
        case frontend(Int)
    }

    /// A queue of requests or listeners that wait for capacity.
    enum Line {
        /// The values are slot numbers, below `ProxyLimits.backendsMax`, `serversMax` and `frontendsMax`.
        case backend(Int)
        case server(Int)
        case frontend(Int)
    }

    private static let owners = ProxyLimits.serversMax + ProxyLimits.frontendsMax
    private static let runsAt = 2 * owners
    private static let connectionsAt = runsAt + ProxyLimits.serversMax
    private static let mistakesAt = connectionsAt + ProxyLimits.serversMax
    fileprivate static let linesAt = mistakesAt + ProxyLimits.backendsMax
    fileprivate static let lines = ProxyLimits.backendsMax + ProxyLimits.frontendsMax + ProxyLimits.serversMax

    // Layout. Per owner: the current count and the limit. Then per server: its consecutive errors, and likewise its
    // connections. Then per backend: its scheme mistakes. Then per line: the number of waiting workers, since when each
    // one's oldest waiter has waited, and the same for the newest.
    fileprivate let words: UnsafeMutablePointer<Atomic<Int>>
    fileprivate let workers: Int
    /// See `forRequest`.
    fileprivate var requestSinceUs = UInt64.max
    fileprivate var order = ServingOrder.oldestFirst

    @inline(__always) private func at(_ owner: Owner) -> Int {
        switch owner {
        case .server(let slot):
            precondition(slot < ProxyLimits.serversMax)
            return 2 * slot
        case .frontend(let slot):
            precondition(slot < ProxyLimits.frontendsMax)
            return 2 * (ProxyLimits.serversMax + slot)
        }
    }

    @inline(__always) private func at(_ line: Line) -> Int {
        let number: Int
        switch line {
        case .backend(let slot):
            precondition(slot < ProxyLimits.backendsMax)
            number = slot
        case .frontend(let slot):
            precondition(slot < ProxyLimits.frontendsMax)
            number = ProxyLimits.backendsMax + slot
        case .server(let slot):
            precondition(slot < ProxyLimits.serversMax)
            number = ProxyLimits.backendsMax + ProxyLimits.frontendsMax + slot
        }
        return Self.linesAt + number * (1 + 2 * workers)
    }

    // MARK: limits

    /// Sets an owner's limit; 0 means unlimited.
    func limit(_ owner: Owner, to maximum: Int) { words[at(owner) + 1].store(maximum, ordering: .relaxed) }

    @inline(__always) func isFull(_ owner: Owner) -> Bool {
        let offset = at(owner)
        let most = words[offset + 1].load(ordering: .relaxed)
        return most > 0 && words[offset].load(ordering: .sequentiallyConsistent) >= most
    }

    /// Whether the server has a free slot, and the next request in the server's own line isn't older.
    @inline(__always) func hasRoom(server slot: Int) -> Bool {
        if isFull(.server(slot)) { return false }
        guard isAwaited(.server(slot)), let next = next(.server(slot), order) else { return true }
        return next.sinceUs >= requestSinceUs
    }

    /// A handle whose `hasRoom` is that for a queued request. With other handles, every waiter goes first.
    @inline(__always) func forRequest(waitingSinceUs: UInt64, _ order: ServingOrder) -> ConcurrencyLimits {
        var limits = self
        limits.requestSinceUs = waitingSinceUs
        limits.order = order
        return limits
    }

    /// The acquired slots.
    @inline(__always) func count(_ owner: Owner) -> Int { words[at(owner)].load(ordering: .relaxed) }

    /// Acquires a slot; false if none is free.
    func acquire(_ owner: Owner) -> Bool { increment(at: at(owner), upToLimitOf: owner) }

    @inline(__always) private func increment(at offset: Int, upToLimitOf owner: Owner) -> Bool {
        var seen = words[offset].load(ordering: .relaxed)
        while true {
            let most = words[at(owner) + 1].load(ordering: .relaxed)
            if most > 0 && seen >= most { return false }
            let (exchanged, original) = words[offset].compareExchange(
                expected: seen, desired: seen + 1, ordering: .sequentiallyConsistent)
            if exchanged { return true }
            seen = original
        }
    }

    /// Counts a request or client that arrived before the limit was set.
    func add(_ owner: Owner) { words[at(owner)].add(1, ordering: .sequentiallyConsistent) }

    /// Releases an acquired slot.
    func release(_ owner: Owner) { words[at(owner)].subtract(1, ordering: .sequentiallyConsistent) }

    // MARK: connections

    func addConnections(_ change: Int, server slot: Int) {
        words[connections(slot)].add(change, ordering: .sequentiallyConsistent)
    }

    /// Counts a connection; false if the server has as many as its limit.
    func addConnectionWithinLimit(server slot: Int) -> Bool {
        increment(at: connections(slot), upToLimitOf: .server(slot))
    }

    func connectionCount(server slot: Int) -> Int { words[connections(slot)].load(ordering: .sequentiallyConsistent) }

    /// The server's limit minus its connections.
    func spareConnections(server slot: Int) -> Int {
        let most = words[at(Owner.server(slot)) + 1].load(ordering: .relaxed)
        return most == 0 ? .max : most - connectionCount(server: slot)
    }

    private func connections(_ slot: Int) -> Int {
        precondition(slot < ProxyLimits.serversMax)
        return Self.connectionsAt + slot
    }

    // MARK: consecutive errors

    /// Counts an error of a server, and returns its consecutive errors including this one.
    func failed(server slot: Int) -> Int { words[run(slot)].add(1, ordering: .relaxed).newValue }

    /// A server's consecutive errors.
    @inline(__always) func failures(server slot: Int) -> Int { words[run(slot)].load(ordering: .relaxed) }

    func succeeded(server slot: Int) { words[run(slot)].store(0, ordering: .relaxed) }

    @inline(__always) private func run(_ slot: Int) -> Int {
        precondition(slot < ProxyLimits.serversMax)
        return Self.runsAt + slot
    }

    /// Counts a scheme mistake of a backend, and returns its consecutive ones including this one.
    func addSchemeMistake(backend slot: Int) -> Int { words[mistakes(slot)].add(1, ordering: .relaxed).newValue }

    @inline(__always) func forgetSchemeMistakes(backend slot: Int) {
        if words[mistakes(slot)].load(ordering: .relaxed) > 0 { words[mistakes(slot)].store(0, ordering: .relaxed) }
    }

    @inline(__always) private func mistakes(_ slot: Int) -> Int {
        precondition(slot < ProxyLimits.backendsMax)
        return Self.mistakesAt + slot
    }

    // MARK: queues

    /// Publishes since when a worker's oldest waiter has waited.
    /// - Parameter sinceUs: microseconds of the boot clock; 0: nobody waits.
    func announce(_ line: Line, worker: Int, sinceUs: UInt64) {
        let offset = at(line)
        let before = words[offset + 1 + worker].load(ordering: .relaxed)
        // Raise the count first and lower it last, so that a reader never misses a waiter.
        if before == 0, sinceUs > 0 { words[offset].add(1, ordering: .sequentiallyConsistent) }
        words[offset + 1 + worker].store(Int(sinceUs), ordering: .sequentiallyConsistent)
        if before > 0, sinceUs == 0 { words[offset].subtract(1, ordering: .sequentiallyConsistent) }
    }

    /// Publishes since when a worker's oldest and newest waiter have waited.
    func announce(_ line: Line, worker: Int, _ ages: (oldestUs: UInt64, newestUs: UInt64)) {
        words[at(line) + 1 + workers + worker].store(Int(ages.newestUs), ordering: .relaxed)
        announce(line, worker: worker, sinceUs: ages.oldestUs)
    }

    /// The waiter whose turn it is; nil if there are no waiters.
    func next(_ line: Line, _ order: ServingOrder) -> (worker: Int, sinceUs: UInt64, isNewest: Bool)? {
        guard let first = first(line) else { return nil }
        guard order.isReversed(oldestUs: first.sinceUs) else { return (first.worker, first.sinceUs, false) }
        let last = newest(line) ?? first
        return (last.worker, last.sinceUs, true)
    }

    /// Since when the oldest and the newest waiter of all workers have waited; nil if there are no waiters.
    func ages(in line: Line) -> (oldestUs: UInt64, newestUs: UInt64)? {
        first(line).map { ($0.sinceUs, newest(line)?.sinceUs ?? $0.sinceUs) }
    }

    private func newest(_ line: Line) -> (worker: Int, sinceUs: UInt64)? {
        var newest: (worker: Int, sinceUs: UInt64)?
        for worker in 0..<workers {
            let since = UInt64(words[at(line) + 1 + workers + worker].load(ordering: .relaxed))
            if since > newest?.sinceUs ?? 0 { newest = (worker, since) }
        }
        return newest
    }

    /// Whether any worker has a waiter in this line.
    @inline(__always) func isAwaited(_ line: Line) -> Bool {
        words[at(line)].load(ordering: .sequentiallyConsistent) > 0
    }

    /// The worker with the oldest waiter, and since when it has waited; nil if there are no waiters.
    func first(_ line: Line) -> (worker: Int, sinceUs: UInt64)? {
        let offset = at(line)
        var first: (worker: Int, sinceUs: UInt64)?
        for worker in 0..<workers {
            let since = UInt64(words[offset + 1 + worker].load(ordering: .sequentiallyConsistent))
            if since > 0, since < first?.sinceUs ?? .max { first = (worker, since) }
        }
        return first
    }
}
