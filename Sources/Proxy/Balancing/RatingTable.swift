// RatingTable: the verdicts of adaptive balancing on servers and queues, which all workers of a node share.
//
// One worker at a time updates the ratings, and publishes the results as atomic words that any thread reads. A worker
// never blocks: if another one was preempted during an update, outcomes are dropped until it continues. A reader may
// see words of two consecutive results, which misdirects at most one request.
// Unsafe code is allowed in this file (see TidyTests).

import Glibc
import Synchronization

/// All bytes zero is a valid value of both kinds of cell.
private struct ServerCell: ~Copyable {
    let untilMs: Atomic<UInt64>
    let probeAtMs: Atomic<UInt64>
    let silentSinceMs: Atomic<UInt64>
    let lastResortUntilMs: Atomic<UInt64>
    /// As in `LastResort`.
    let firstSentMs: Atomic<UInt64>
    let lastSentMs: Atomic<UInt64>
    let lastStartMs: Atomic<UInt64>
    let lastRoomMs: Atomic<UInt64>
    let cause: Atomic<UInt8>
    let ignoresLaterRequests: Atomic<Bool>
    let isReported: Atomic<Bool>
    /// False: `rating` has to be initialized before its next use.
    let isCurrent: Atomic<Bool>
    var rating: ServerRating
}

private struct BackendCell: ~Copyable {
    let medianMs: Atomic<UInt64>
    let restrictedUntilMs: Atomic<UInt64>
    let repeatableUntilMs: Atomic<UInt64>
    let reversedUntilMs: Atomic<UInt64>
    /// As in `RetryYield`.
    let retriedMs: Atomic<UInt64>
    let futileRetries: Atomic<Int>
    let keepsAlive: Atomic<Bool>
    var baseline: BackendBaseline
    var queueOrder: QueueOrder
}

/// Lets one worker at a time update a table. A worker that finds it taken drops its update.
struct UpdateLock {
    private let isTaken: UnsafeMutablePointer<Atomic<Bool>> = RatingTable.zeroed(1)

    /// Tries for about as long as an update takes.
    func tryLock() -> Bool {
        for _ in 0..<64 where !isTaken.pointee.exchange(true, ordering: .acquiring) { return true }
        return false
    }

    @inline(__always) func unlock() { isTaken.pointee.store(false, ordering: .releasing) }

    func free() { Glibc.free(isTaken) }
}

final class RatingTable: @unchecked Sendable {
    /// The handle that threads use; valid while the table lives.
    let ratings = Ratings(
        servers: zeroed(ProxyLimits.serversMax), backends: zeroed(ProxyLimits.backendsMax), lock: UpdateLock())

    deinit {
        free(ratings.servers)
        free(ratings.backends)
        ratings.lock.free()
    }

    /// The kernel supplies zeroed pages lazily, so unused cells cost no memory.
    static func zeroed<Cell: ~Copyable>(_ count: Int) -> UnsafeMutablePointer<Cell> {
        guard let memory = calloc(count, MemoryLayout<Cell>.stride) else {
            preconditionFailure("no memory for the rating table")
        }
        return memory.bindMemory(to: Cell.self, capacity: count)
    }
}

/// A handle to a `RatingTable`, without reference counting. Servers and backends are named by slot. Thread-safe.
struct Ratings {
    fileprivate let servers: UnsafeMutablePointer<ServerCell>
    fileprivate let backends: UnsafeMutablePointer<BackendCell>
    fileprivate let lock: UpdateLock

    @inline(__always) private func cell(server: Int) -> UnsafeMutablePointer<ServerCell> {
        precondition(0..<ProxyLimits.serversMax ~= server)
        return servers + server
    }

    @inline(__always) private func cell(backend: Int) -> UnsafeMutablePointer<BackendCell> {
        precondition(0..<ProxyLimits.backendsMax ~= backend)
        return backends + backend
    }

    // MARK: servers

    @inline(__always)
    func update(server: Int, backend: Int, _ change: (inout ServerRating, inout BackendBaseline) -> Void) {
        guard lock.tryLock() else { return }
        let own = cell(server: server)
        let shared = cell(backend: backend)
        let isCurrent = own.pointee.isCurrent.load(ordering: .relaxed)
        if !isCurrent {
            own.pointee.isCurrent.store(true, ordering: .relaxed)
            own.pointee.rating = ServerRating()
        }
        let before = own.pointee.rating.restriction
        change(&own.pointee.rating, &shared.pointee.baseline)
        let after = own.pointee.rating.restriction
        if after != before || !isCurrent { publish(after, own, shared) }
        shared.pointee.medianMs.store(shared.pointee.baseline.medianMs, ordering: .relaxed)
        lock.unlock()
    }

    private func publish(
        _ restriction: Restriction, _ own: UnsafeMutablePointer<ServerCell>, _ shared: UnsafeMutablePointer<BackendCell>
    ) {
        own.pointee.probeAtMs.store(restriction.probeAtMs, ordering: .relaxed)
        own.pointee.silentSinceMs.store(restriction.silentSinceMs, ordering: .relaxed)
        own.pointee.ignoresLaterRequests.store(restriction.ignoresLaterRequests, ordering: .relaxed)
        own.pointee.isReported.store(restriction.isReported, ordering: .relaxed)
        own.pointee.untilMs.store(restriction.untilMs, ordering: .relaxed)
        own.pointee.cause.store(restriction.cause?.rawValue ?? 0, ordering: .releasing)
        shared.pointee.restrictedUntilMs.max(restriction.untilMs, ordering: .relaxed)
    }

    func restriction(of server: Int) -> Restriction {
        let own = cell(server: server)
        guard let cause = Avoidance(rawValue: own.pointee.cause.load(ordering: .acquiring)) else {
            return Restriction()
        }
        return Restriction(
            cause: cause, untilMs: own.pointee.untilMs.load(ordering: .relaxed),
            probeAtMs: own.pointee.probeAtMs.load(ordering: .relaxed),
            silentSinceMs: own.pointee.silentSinceMs.load(ordering: .relaxed),
            ignoresLaterRequests: own.pointee.ignoresLaterRequests.load(ordering: .relaxed),
            isReported: own.pointee.isReported.load(ordering: .relaxed))
    }

    /// Makes a request that goes to this server its probe, if one is due.
    func claimProbe(server: Int, backend: Int, isRepeatable: Bool, nowMs: UInt64) {
        let restriction = restriction(of: server)
        guard !restriction.isOnProbation, nowMs >= restriction.probeAtMs else { return }
        update(server: server, backend: backend) { rating, _ in
            rating.beginProbe(isRepeatable: isRepeatable, nowMs: nowMs)
        }
    }

    /// Forgets the server's outcomes.
    func reset(server: Int) {
        let own = cell(server: server)
        guard own.pointee.isCurrent.load(ordering: .relaxed) else { return }
        own.pointee.isCurrent.store(false, ordering: .relaxed)
        own.pointee.cause.store(0, ordering: .relaxed)
    }

    // MARK: servers that fail their health check

    func lastResort(_ server: Int) -> LastResort {
        let own = cell(server: server)
        return LastResort(
            firstSentMs: own.pointee.firstSentMs.load(ordering: .relaxed),
            lastSentMs: own.pointee.lastSentMs.load(ordering: .relaxed))
    }

    func noteLastResortRequest(_ server: Int, nowMs: UInt64) {
        let own = cell(server: server)
        own.pointee.lastSentMs.store(nowMs, ordering: .relaxed)
        _ = own.pointee.firstSentMs.compareExchange(expected: 0, desired: nowMs, ordering: .relaxed)
    }

    func noteLastResortResponse(_ server: Int, hasServed: Bool, nowMs: UInt64) {
        let own = cell(server: server)
        own.pointee.firstSentMs.store(0, ordering: .relaxed)
        if hasServed { own.pointee.lastResortUntilMs.store(nowMs + ServerRating.memoryMs, ordering: .relaxed) }
    }

    func noteLastResortFault(_ server: Int) {
        cell(server: server).pointee.lastResortUntilMs.store(0, ordering: .relaxed)
    }

    /// Forgets a server that is no last resort any more.
    func resetLastResort(_ server: Int) {
        noteLastResortFault(server)
        cell(server: server).pointee.firstSentMs.store(0, ordering: .relaxed)
    }

    func servesAsLastResort(_ server: Int, nowMs: UInt64) -> Bool {
        nowMs < cell(server: server).pointee.lastResortUntilMs.load(ordering: .relaxed)
    }

    // MARK: backends

    /// Forgets what was learned about a removed backend, which no worker may use any more.
    func reset(backend: Int) {
        let own = cell(backend: backend)
        own.pointee.baseline = BackendBaseline()
        own.pointee.queueOrder = QueueOrder()
        own.pointee.medianMs.store(0, ordering: .relaxed)
        own.pointee.keepsAlive.store(false, ordering: .relaxed)
        updateRetryYield(of: backend) { $0 = RetryYield() }
    }

    @inline(__always) func medianMs(of backend: Int) -> UInt64 {
        cell(backend: backend).pointee.medianMs.load(ordering: .relaxed)
    }

    /// False if no server of the backend is avoided.
    @inline(__always) func mayRestrict(_ backend: Int, nowMs: UInt64) -> Bool {
        nowMs < cell(backend: backend).pointee.restrictedUntilMs.load(ordering: .relaxed)
    }

    /// Records that the backend gets requests that can be repeated, so that no others have to serve as probes.
    func noteRepeatable(_ backend: Int, nowMs: UInt64) {
        guard !getsRepeatable(backend, nowMs: nowMs + 4_000) else { return }
        cell(backend: backend).pointee.repeatableUntilMs.store(nowMs + 5_000, ordering: .relaxed)
    }

    func getsRepeatable(_ backend: Int, nowMs: UInt64) -> Bool {
        nowMs < cell(backend: backend).pointee.repeatableUntilMs.load(ordering: .relaxed)
    }

    /// Records whether a server has kept a new connection open after its first response.
    func note(keepsAlive: Bool, _ backend: Int) {
        guard keepsAlive != isKnownToKeepAlive(backend) else { return }
        cell(backend: backend).pointee.keepsAlive.store(keepsAlive, ordering: .relaxed)
    }

    func isKnownToKeepAlive(_ backend: Int) -> Bool {
        cell(backend: backend).pointee.keepsAlive.load(ordering: .relaxed)
    }

    func retryYield(of backend: Int) -> RetryYield {
        let own = cell(backend: backend)
        return RetryYield(
            futile: own.pointee.futileRetries.load(ordering: .relaxed),
            triedMs: own.pointee.retriedMs.load(ordering: .relaxed))
    }

    /// An update that races with another may be lost, which costs one retry.
    func updateRetryYield(of backend: Int, _ change: (inout RetryYield) -> Void) {
        var yield = retryYield(of: backend)
        change(&yield)
        cell(backend: backend).pointee.futileRetries.store(yield.futile, ordering: .relaxed)
        cell(backend: backend).pointee.retriedMs.store(yield.triedMs, ordering: .relaxed)
    }

    // MARK: queues

    @inline(__always) func updateQueueOrder(of backend: Int, _ change: (inout QueueOrder) -> Void) {
        guard lock.tryLock() else { return }
        let own = cell(backend: backend)
        change(&own.pointee.queueOrder)
        own.pointee.reversedUntilMs.store(own.pointee.queueOrder.reversedUntilMs, ordering: .relaxed)
        lock.unlock()
    }

    /// Records that the server has begun a request.
    func noteStart(on server: Int, nowMs: UInt64) {
        guard lastStartMs(of: server) < nowMs else { return }
        cell(server: server).pointee.lastStartMs.store(nowMs, ordering: .relaxed)
    }

    func lastStartMs(of server: Int) -> UInt64 { cell(server: server).pointee.lastStartMs.load(ordering: .relaxed) }

    /// Records that the server has got a request that didn't have to wait.
    func noteRoom(of server: Int, nowMs: UInt64) {
        if lastRoomMs(of: server) < nowMs { cell(server: server).pointee.lastRoomMs.store(nowMs, ordering: .relaxed) }
    }

    func lastRoomMs(of server: Int) -> UInt64 { cell(server: server).pointee.lastRoomMs.load(ordering: .relaxed) }

    func servingOrder(_ backend: Int, nowUs: UInt64) -> ServingOrder {
        let reversedUntilMs = cell(backend: backend).pointee.reversedUntilMs.load(ordering: .relaxed)
        return nowUs / 1_000 < reversedUntilMs ? .newestFirst(nowUs: nowUs) : .oldestFirst
    }
}
