// PaceTable: how long servers and URLs take, shared by all workers of a node.
//
// The counts of lagging requests are exact. Everything else is updated as in `RatingTable`: by one worker at a time,
// which publishes the results as atomic words.
// Unsafe code is allowed in this file (see TidyTests).

import Glibc
import Synchronization

/// All bytes zero is a valid value of both kinds of cell.
private struct ServerCell: ~Copyable {
    let lagging: Atomic<Int32>
    let usual: Atomic<Float>
    let oddShare: Atomic<Float>
    /// The server's attempts are recorded, so its counts can be compared with others.
    let isCompared: Atomic<Bool>
    /// The last attempt that ended had lagged.
    let hasLagged: Atomic<Bool>
    /// False: `usualLag` and `slowness` have to be initialized before their next use.
    let isCurrent: Atomic<Bool>
    let lostTurnMs: Atomic<UInt64>
    let coldUntilMs: Atomic<UInt64>
    let slowUntilMs: Atomic<UInt64>
    var usualLag: UsualLag
    var slowness: Slowness
}

private struct BackendCell: ~Copyable {
    let lagging: Atomic<Int32>
    var durations: Durations
}

final class PaceTable: @unchecked Sendable {
    /// The handle that threads use; valid while the table lives.
    let paces = Paces(
        servers: RatingTable.zeroed(ProxyLimits.serversMax), backends: RatingTable.zeroed(ProxyLimits.backendsMax),
        urls: RatingTable.zeroed(Paces.urlsMax), lock: UpdateLock())

    deinit {
        free(paces.servers)
        free(paces.backends)
        free(paces.urls)
        paces.lock.free()
    }
}

/// A handle to a `PaceTable`, without reference counting. Servers and backends are named by slot. Thread-safe.
struct Paces {
    /// A URL replaces another in its cell, and the forgotten one counts as slow until its next quick response.
    fileprivate static var urlsMax: Int { 1 << 16 }

    fileprivate let servers: UnsafeMutablePointer<ServerCell>
    fileprivate let backends: UnsafeMutablePointer<BackendCell>
    fileprivate let urls: UnsafeMutablePointer<Atomic<UInt32>>
    fileprivate let lock: UpdateLock

    @inline(__always) private func cell(server: Int) -> UnsafeMutablePointer<ServerCell> {
        precondition(0..<ProxyLimits.serversMax ~= server)
        return servers + server
    }

    @inline(__always) private func cell(backend: Int) -> UnsafeMutablePointer<BackendCell> {
        precondition(0..<ProxyLimits.backendsMax ~= backend)
        return backends + backend
    }

    @inline(__always) private func update(
        _ server: Int, _ backend: Int, nowMs: UInt64,
        _ change: (inout UsualLag, inout Slowness, inout Durations) -> Void
    ) {
        guard lock.tryLock() else { return }
        let own = cell(server: server)
        let shared = cell(backend: backend)
        if !own.pointee.isCurrent.load(ordering: .relaxed) {
            own.pointee.isCurrent.store(true, ordering: .relaxed)
            own.pointee.usualLag = UsualLag(nowMs: nowMs)
            own.pointee.slowness = Slowness(shared.pointee.durations)
        }
        change(&own.pointee.usualLag, &own.pointee.slowness, &shared.pointee.durations)
        own.pointee.usual.store(own.pointee.usualLag.count, ordering: .relaxed)
        own.pointee.oddShare.store(own.pointee.slowness.oddShare, ordering: .relaxed)
        own.pointee.slowUntilMs.store(own.pointee.slowness.reportedUntilMs, ordering: .relaxed)
        lock.unlock()
    }

    // MARK: lagging requests

    @inline(__always) func hasLagging(backend: Int) -> Bool {
        cell(backend: backend).pointee.lagging.load(ordering: .relaxed) > 0
    }

    /// nil if the server isn't compared with others.
    func lag(of server: Int) -> ServerLag? {
        let own = cell(server: server)
        guard own.pointee.isCompared.load(ordering: .relaxed) else { return nil }
        return ServerLag(
            count: Float(own.pointee.lagging.load(ordering: .relaxed)),
            usual: own.pointee.usual.load(ordering: .relaxed),
            oddShare: own.pointee.oddShare.load(ordering: .relaxed),
            lostTurnMs: own.pointee.lostTurnMs.load(ordering: .relaxed),
            coldUntilMs: own.pointee.coldUntilMs.load(ordering: .relaxed))
    }

    /// A request has begun (+1) or ceased (-1) to lag.
    func addLagging(_ change: Int32, server: Int, backend: Int, isAvoided: Bool, nowMs: UInt64) {
        cell(backend: backend).pointee.lagging.add(change, ordering: .relaxed)
        let before = cell(server: server).pointee.lagging.add(change, ordering: .relaxed).oldValue
        let skippedMs = isAvoided ? nowMs : lag(of: server)?.unusualUntilMs ?? nowMs
        update(server, backend, nowMs: nowMs) { usual, _, _ in
            usual.advance(to: nowMs, current: Float(before), skippingUntil: skippedMs)
        }
    }

    func noteLostTurn(_ server: Int, nowMs: UInt64) {
        cell(server: server).pointee.lostTurnMs.store(nowMs, ordering: .relaxed)
    }

    func noteRestart(_ server: Int, nowMs: UInt64) {
        cell(server: server).pointee.coldUntilMs.store(nowMs + ServerLag.coldMs, ordering: .relaxed)
    }

    /// Whether a request lags from its start: the server has just restarted, and its last response was slow.
    @inline(__always) func lagsAtOnce(_ server: Int, nowMs: UInt64) -> Bool {
        let own = cell(server: server)
        return nowMs < own.pointee.coldUntilMs.load(ordering: .relaxed)
            && own.pointee.hasLagged.load(ordering: .relaxed)
    }

    // MARK: durations

    func record(_ quick: Durations, server: Int, backend: Int, nowMs: UInt64) {
        cell(server: server).pointee.hasLagged.store(false, ordering: .relaxed)
        update(server, backend, nowMs: nowMs) { _, slowness, durations in slowness.record(quick, &durations) }
    }

    func record(tookMs: UInt64, isOdd: Bool, client: UInt32, server: Int, backend: Int, nowMs: UInt64) {
        cell(server: server).pointee.hasLagged.store(true, ordering: .relaxed)
        update(server, backend, nowMs: nowMs) { _, slowness, durations in
            slowness.record(tookMs: tookMs, isOdd: isOdd, client: client, nowMs: nowMs, &durations)
        }
    }

    func isSlow(_ server: Int, nowMs: UInt64) -> Bool {
        let own = cell(server: server)
        return own.pointee.isCompared.load(ordering: .relaxed)
            && nowMs < own.pointee.slowUntilMs.load(ordering: .relaxed)
    }

    // MARK: the servers' lives

    func setCompared(_ isCompared: Bool, _ server: Int) {
        let own = cell(server: server)
        // Without `adaptive`, the table's pages stay untouched.
        guard own.pointee.isCompared.load(ordering: .relaxed) != isCompared else { return }
        own.pointee.isCompared.store(isCompared, ordering: .relaxed)
    }

    /// Forgets the slot's former server. The requests that still lag there are subtracted when they end.
    func reset(server: Int) {
        let own = cell(server: server)
        guard own.pointee.isCurrent.load(ordering: .relaxed) else { return }
        own.pointee.isCurrent.store(false, ordering: .relaxed)
        own.pointee.usual.store(0, ordering: .relaxed)
        own.pointee.oddShare.store(0, ordering: .relaxed)
        own.pointee.slowUntilMs.store(0, ordering: .relaxed)
    }

    // MARK: URLs

    /// Records how the latest successful response for a URL has been.
    @inline(__always) func note(url key: UInt64, isQuick: Bool) {
        guard isQuick != self.isQuick(url: key) else { return }
        urls[Self.index(key)].store(isQuick ? Self.fingerprint(key) : 0, ordering: .relaxed)
    }

    @inline(__always) func isQuick(url key: UInt64) -> Bool {
        urls[Self.index(key)].load(ordering: .relaxed) == Self.fingerprint(key)
    }

    @inline(__always) private static func index(_ key: UInt64) -> Int { Int(key % UInt64(urlsMax)) }
    @inline(__always) private static func fingerprint(_ key: UInt64) -> UInt32 { UInt32(key >> 32) | 1 }
}
