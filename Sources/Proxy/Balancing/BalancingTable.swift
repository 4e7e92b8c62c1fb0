// BalancingTable: what the balancers of all workers share, so that a node balances as one: each backend's next turn, and
// each server's backoff after a failed connection. Every update is one atomic operation, so no worker waits for another.
// Unsafe code is allowed in this file (see TidyTests).

import Glibc
import Synchronization

final class BalancingTable: @unchecked Sendable {
    /// Its counts of requests in flight are the servers' loads.
    private let concurrency: ConcurrencyTable
    /// The handle that threads use; valid while the table lives.
    let shared: SharedBalancing

    init(_ concurrency: ConcurrencyTable) {
        self.concurrency = concurrency
        shared = SharedBalancing(concurrency: concurrency.limits, words: RatingTable.zeroed(SharedBalancing.wordCount))
    }

    deinit { free(shared.words) }
}

/// A handle to a `BalancingTable`, without reference counting. Servers and backends are named by slot. Thread-safe.
struct SharedBalancing {
    static var backoffMs: UInt64 { 250 }
    static var backoffMsMax: UInt64 { 4_000 }
    /// Silences end after this long, so that a server that doesn't tolerate them gets a request again.
    static var silencesMs: UInt64 { 60_000 }
    /// A server that has responded after a close is believed for this long, so that a scanner delays few other clients.
    static var trustMs: UInt64 { 2_000 }

    // Layout. Per backend: its turn counters, on cache lines of their own. Then per backend: the end of its servers'
    // last backoff. Then per server: its backoff, likewise that for unpinned requests, its run of closed connections,
    // that run's last client and its silences, and the start of its oldest unanswered request.
    private static var turnWords: Int { 16 }
    private static var backendsAt: Int { turnWords * ProxyLimits.backendsMax }
    private static var backoffsAt: Int { backendsAt + ProxyLimits.backendsMax }
    private static var unpinnedBackoffsAt: Int { backoffsAt + ProxyLimits.serversMax }
    private static var closesAt: Int { unpinnedBackoffsAt + ProxyLimits.serversMax }
    private static var closedClientsAt: Int { closesAt + ProxyLimits.serversMax }
    private static var silencesAt: Int { closedClientsAt + ProxyLimits.serversMax }
    private static var oldestAt: Int { silencesAt + ProxyLimits.serversMax }
    fileprivate static var wordCount: Int { oldestAt + ProxyLimits.serversMax }
    /// A backoff's word has its end in milliseconds, above this many bits for the failures in a row. A run's word has
    /// the time of its last failure in microseconds there. The silences' word has its expiry above a byte for their length.
    private static var failureBits: UInt64 { 4 }
    private static var failuresMax: UInt64 { 1 << failureBits - 1 }

    let concurrency: ConcurrencyLimits
    fileprivate let words: UnsafeMutablePointer<Atomic<UInt64>>

    @inline(__always) private func checked(backend: Int) -> Int {
        precondition(0..<ProxyLimits.backendsMax ~= backend)
        return backend
    }

    @inline(__always) private func checked(server: Int) -> Int {
        precondition(0..<ProxyLimits.serversMax ~= server)
        return server
    }

    // MARK: turns

    /// - Parameter rotation: below `TurnClaims.rotations`.
    @inline(__always) func claimTurns(_ count: Int, rotation: Int, backend: Int) -> Range<UInt64> {
        let (first, end) = words[checked(backend: backend) * Self.turnWords + rotation]
            .wrappingAdd(UInt64(count), ordering: .relaxed)
        return first..<end
    }

    /// Makes the next backend in this slot begin with its first server.
    func reset(backend: Int) {
        for rotation in 0..<TurnClaims.rotations {
            words[checked(backend: backend) * Self.turnWords + rotation].store(0, ordering: .relaxed)
        }
    }

    // MARK: backoffs

    /// False if no server of the backend is in its backoff.
    @inline(__always) func mayAvoid(backend: Int, nowMs: UInt64) -> Bool {
        nowMs < words[Self.backendsAt + checked(backend: backend)].load(ordering: .relaxed)
    }

    /// - Parameter isPinned: the request belongs to one server, by a cookie, a hash or the servers' order.
    @inline(__always) func isAvoided(_ server: Int, isPinned: Bool = false, nowMs: UInt64) -> Bool {
        nowMs < words[Self.backoffsAt + checked(server: server)].load(ordering: .relaxed) >> Self.failureBits
            || !isPinned && nowMs < words[Self.unpinnedBackoffsAt + server].load(ordering: .relaxed)
    }

    /// Begins a backoff of twice the last one's length. Further failures during a backoff don't count.
    func backOff(_ server: Int, backend: Int, nowMs: UInt64) {
        let at = Self.backoffsAt + checked(server: server)
        let seen = words[at].load(ordering: .relaxed)
        guard seen >> Self.failureBits <= nowMs else { return }
        let failures = seen & Self.failuresMax
        let endMs = nowMs + min(Self.backoffMs << failures, Self.backoffMsMax)
        let next = endMs << Self.failureBits | min(failures + 1, Self.failuresMax)
        _ = words[at].compareExchange(expected: seen, desired: next, ordering: .relaxed)
        words[Self.backendsAt + checked(backend: backend)].max(endMs, ordering: .relaxed)
    }

    @inline(__always) func endBackoff(_ server: Int) {
        let at = Self.backoffsAt + checked(server: server)
        if words[at].load(ordering: .relaxed) != 0 { words[at].store(0, ordering: .relaxed) }
    }

    // MARK: closed connections

    /// Begins a backoff that pinned requests ignore.
    func backOffUnpinned(_ server: Int, backend: Int, nowMs: UInt64) {
        words[Self.unpinnedBackoffsAt + checked(server: server)].max(nowMs + Self.backoffMs, ordering: .relaxed)
        words[Self.backendsAt + checked(backend: backend)].max(nowMs + Self.backoffMs, ordering: .relaxed)
    }

    /// Counts a connection that the server has closed without a response, and returns how many it has closed since its
    /// last response. Requests that were in flight together count as one, because one crash ends them all. So do
    /// consecutive requests of one client, which may be a scanner.
    /// - Returns: 0 if this connection doesn't count.
    func countClose(by server: Int, client: UInt64, sentUs: UInt64, nowUs: UInt64) -> Int {
        let at = Self.closesAt + checked(server: server)
        let seen = words[at].load(ordering: .relaxed)
        let isSameClient = words[Self.closedClientsAt + server].exchange(client, ordering: .relaxed) == client
        guard seen == 0 || !isSameClient && sentUs >= seen >> Self.failureBits else { return 0 }
        let closes = min((seen & Self.failuresMax) + 1, Self.failuresMax)
        _ = words[at].compareExchange(expected: seen, desired: nowUs << Self.failureBits | closes, ordering: .relaxed)
        return Int(closes)
    }

    /// Makes new connections to the server stay silent for this long, until its run of closed connections ends.
    func beginSilences(of silenceMs: UInt8, for server: Int, nowMs: UInt64) {
        let at = Self.silencesAt + checked(server: server)
        let seen = words[at].load(ordering: .relaxed)
        let isTrusted = UInt8(truncatingIfNeeded: seen) == 0 && nowMs < seen >> UInt8.bitWidth
        if isTrusted { return }
        words[at].store((nowMs + Self.silencesMs) << UInt8.bitWidth | UInt64(silenceMs), ordering: .relaxed)
    }

    /// 0 if a new connection sends its request at once.
    @inline(__always) func silenceMs(for server: Int, nowMs: UInt64) -> UInt8 {
        if words[Self.closesAt + checked(server: server)].load(ordering: .relaxed) == 0 { return 0 }
        let word = words[Self.silencesAt + server].load(ordering: .relaxed)
        return nowMs < word >> UInt8.bitWidth ? UInt8(truncatingIfNeeded: word) : 0
    }

    @inline(__always) func forgetCloses(by server: Int, nowMs: UInt64) {
        let at = Self.closesAt + checked(server: server)
        if words[at].load(ordering: .relaxed) == 0 { return }
        words[at].store(0, ordering: .relaxed)
        words[Self.silencesAt + server].store((nowMs + Self.trustMs) << UInt8.bitWidth, ordering: .relaxed)
    }

    // MARK: the request that may block a server

    /// Higher for an older request, and above the 0 that means no request.
    private static func seniority(_ sinceUs: UInt64) -> UInt64 { UInt64(Int64.max) - sinceUs }

    /// Reports a request that has waited for the server's response since `sinceUs`. `withdrawWaiting` must follow.
    func reportWaiting(on server: Int, sinceUs: UInt64) {
        words[Self.oldestAt + checked(server: server)].max(Self.seniority(sinceUs), ordering: .relaxed)
    }

    /// Whether no worker has reported an older request.
    func isOldestWaiting(on server: Int, sinceUs: UInt64) -> Bool {
        words[Self.oldestAt + checked(server: server)].load(ordering: .relaxed) <= Self.seniority(sinceUs)
    }

    func withdrawWaiting(on server: Int, sinceUs: UInt64) {
        _ = words[Self.oldestAt + checked(server: server)]
            .compareExchange(expected: Self.seniority(sinceUs), desired: 0, ordering: .relaxed)
    }
}
