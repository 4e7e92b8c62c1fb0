// IdleLinks: a worker's idle connections to servers, in one list per server, from which other workers may take too.
//
//   in use ── add ──▶ idle ── takeNewest, remove ──▶ in use, or closed by the worker
//                       └── takeFromOthers ──▶ lost ── takeLost ──▶ the worker frees the slot, but not the socket
//
// Each worker has its own lock, which only a worker that takes one of its links ever contends for. The owner must not
// touch the socket of an idle link, because the link may be lost at any moment.
// Unsafe code is allowed in this file (see TidyTests).

import Glibc
import Synchronization

/// What another worker needs to continue with an idle link.
struct IdleLink: BitwiseCopyable {
    let channel: Channel
    /// As in `ServerLink`.
    let sinceMs: UInt64
    let maxMs: Int32
}

/// Owns the idle lists of all workers.
final class IdleLinkTable: @unchecked Sendable {
    fileprivate struct Entry: BitwiseCopyable {
        var link: IdleLink
        /// -1 if the link is lost.
        var server: Int32
        /// The neighbours in the server's list, newest first. `older` also chains the lost links.
        var older: LinkSlot
        var newer: LinkSlot
    }

    /// All bytes zero is an empty list.
    fileprivate struct List: ~Copyable {
        /// These two are read without the lock. The time is the newest link's `sinceMs`, or 0.
        let newestMs: Atomic<UInt64>
        let count: Atomic<Int32>
        var newest: LinkSlot
        var oldest: LinkSlot
    }

    fileprivate struct Pool: ~Copyable {
        // WHY: padding against false sharing. The lock changes with each request.
        let before = SIMD64<UInt8>()
        var lock = pthread_mutex_t()
        /// By link slot.
        let entries: UnsafeMutablePointer<Entry>
        var reactor: Reactor.Remote?
        var tableVersion = 0
        var firstLost = LinkSlot.missing
        /// Read without the lock.
        let hasLost = Atomic(false)
        /// The idle and the lost links. Only the owner uses it.
        var held = 0
        let behind = SIMD64<UInt8>()
    }

    private let workers: Int
    private let linksMax: Int
    private let pools: UnsafeMutablePointer<Pool>
    /// By worker and server slot.
    private let lists: UnsafeMutablePointer<List>

    /// - Parameter linksMax: the capacity of a worker's slab of links.
    init(workers: Int, linksMax: Int) {
        self.workers = workers
        self.linksMax = linksMax
        lists = RatingTable.zeroed(workers * ProxyLimits.serversMax)
        pools = .allocate(capacity: workers)
        for worker in 0..<workers { (pools + worker).initialize(to: Pool(entries: .allocate(capacity: linksMax))) }
    }

    deinit {
        for worker in 0..<workers { pools[worker].entries.deallocate() }
        pools.deinitialize(count: workers)
        pools.deallocate()
        free(lists)
    }

    /// A worker's handle; valid while the table lives.
    /// - Parameter reactor: the reactor with which the worker registers its links.
    func links(ofWorker index: Int, reactor: Reactor.Remote) -> IdleLinks {
        pools[index].reactor = reactor
        return IdleLinks(pools: pools, lists: lists, workers: workers, linksMax: linksMax, index: index)
    }
}

/// One worker's handle to an `IdleLinkTable`, without reference counting.
struct IdleLinks {
    fileprivate let pools: UnsafeMutablePointer<IdleLinkTable.Pool>
    fileprivate let lists: UnsafeMutablePointer<IdleLinkTable.List>
    fileprivate let workers: Int
    fileprivate let linksMax: Int
    fileprivate let index: Int

    // MARK: the worker's own links

    /// No link is idle or lost.
    var isEmpty: Bool { pools[index].held == 0 }

    @inline(__always) func count(of server: Int) -> Int {
        Int(list(server, of: index).pointee.count.load(ordering: .relaxed))
    }

    /// Since when the newest link has been idle; 0 if there is none.
    @inline(__always) func newestMs(of server: Int) -> UInt64 {
        list(server, of: index).pointee.newestMs.load(ordering: .relaxed)
    }

    @inline(__always) func add(_ slot: LinkSlot, _ link: IdleLink, server: Int) {
        let list = list(server, of: index)
        locking(index) {
            let count = list.pointee.count.load(ordering: .relaxed)
            let older = count > 0 ? list.pointee.newest : .missing
            entry(slot, of: index).initialize(
                to: IdleLinkTable.Entry(link: link, server: Int32(server), older: older, newer: .missing))
            if older.isThere { entry(older, of: index).pointee.newer = slot } else { list.pointee.oldest = slot }
            list.pointee.newest = slot
            list.pointee.newestMs.store(link.sinceMs, ordering: .relaxed)
            list.pointee.count.store(count + 1, ordering: .relaxed)
        }
        pools[index].held += 1
    }

    @inline(__always) func takeNewest(of server: Int) -> LinkSlot? {
        guard count(of: server) > 0, let slot = locking(index, { unlinkNewest(server, of: index) }) else { return nil }
        pools[index].held -= 1
        return slot
    }

    /// The link that has been idle for the longest time. It stays in the list.
    func oldest(of server: Int) -> LinkSlot? {
        guard count(of: server) > 0 else { return nil }
        return locking(index) { count(of: server) > 0 ? list(server, of: index).pointee.oldest : nil }
    }

    /// Takes a link out of its list. Returns false if it is lost, or if `keeps` says that it stays.
    /// - Parameter keeps: may use the socket.
    func remove(_ slot: LinkSlot, unless keeps: (Channel) -> Bool = { _ in false }) -> Bool {
        locking(index) {
            let entry = entry(slot, of: index).pointee
            guard entry.server >= 0, !keeps(entry.link.channel) else { return false }
            unlink(slot, of: index)
            pools[index].held -= 1
            return true
        }
    }

    /// The slot of a link that another worker has taken.
    @inline(__always) func takeLost() -> LinkSlot? {
        guard pools[index].hasLost.load(ordering: .relaxed) else { return nil }
        return locking(index) {
            let slot = pools[index].firstLost
            pools[index].firstLost = entry(slot, of: index).pointee.older
            pools[index].hasLost.store(pools[index].firstLost.isThere, ordering: .relaxed)
            pools[index].held -= 1
            return slot
        }
    }

    // MARK: the links of other workers

    /// Records which settings and servers the worker has installed. It must have closed the links that they outdate.
    func setTableVersion(_ version: Int) { locking(index) { pools[index].tableVersion = version } }

    /// The idle links of all workers.
    func countOfAll(of server: Int) -> Int {
        (0..<workers).reduce(0) { $0 + Int(list(server, of: $1).pointee.count.load(ordering: .relaxed)) }
    }

    /// Takes the newest of the other workers' idle links. The link is registered with no reactor afterwards.
    /// - Parameter forUse: take only from a worker with the same settings and servers, whose links suit this one.
    func takeFromOthers(of server: Int, newerThanMs: UInt64 = 0, forUse: Bool) -> IdleLink? {
        while let other = otherWorker(withNewestLinkTo: server, newerThanMs: newerThanMs) {
            var suits = true
            let taken: IdleLink? = locking(other) {
                suits = !forUse || pools[other].tableVersion == pools[index].tableVersion
                guard suits, let slot = unlinkNewest(server, of: other) else { return nil }
                entry(slot, of: other).pointee.server = -1
                entry(slot, of: other).pointee.older = pools[other].firstLost
                pools[other].firstLost = slot
                pools[other].hasLost.store(true, ordering: .relaxed)
                return entry(slot, of: other).pointee.link
            }
            guard suits else { return nil }
            guard let taken else { continue }
            pools[other].reactor?.unregister(taken.channel.descriptor)
            return taken
        }
        return nil
    }

    private func otherWorker(withNewestLinkTo server: Int, newerThanMs: UInt64) -> Int? {
        var found: Int?
        var latestMs = newerThanMs
        for other in 0..<workers where other != index {
            let sinceMs = list(server, of: other).pointee.newestMs.load(ordering: .relaxed)
            guard sinceMs > latestMs else { continue }
            found = other
            latestMs = sinceMs
        }
        return found
    }

    // MARK: the lists

    @inline(__always) private func locking<Result>(_ worker: Int, _ body: () -> Result) -> Result {
        pthread_mutex_lock(&pools[worker].lock)
        defer { pthread_mutex_unlock(&pools[worker].lock) }
        return body()
    }

    @inline(__always) private func list(_ server: Int, of worker: Int) -> UnsafeMutablePointer<IdleLinkTable.List> {
        precondition(0..<ProxyLimits.serversMax ~= server)
        return lists + (worker * ProxyLimits.serversMax + server)
    }

    @inline(__always)
    private func entry(_ slot: LinkSlot, of worker: Int) -> UnsafeMutablePointer<IdleLinkTable.Entry> {
        precondition(slot.isThere && slot.index < linksMax)
        return pools[worker].entries + slot.index
    }

    @inline(__always) private func unlinkNewest(_ server: Int, of worker: Int) -> LinkSlot? {
        let list = list(server, of: worker)
        guard list.pointee.count.load(ordering: .relaxed) > 0 else { return nil }
        let slot = list.pointee.newest
        unlink(slot, of: worker)
        return slot
    }

    @inline(__always) private func unlink(_ slot: LinkSlot, of worker: Int) {
        let older = entry(slot, of: worker).pointee.older
        let newer = entry(slot, of: worker).pointee.newer
        let list = list(Int(entry(slot, of: worker).pointee.server), of: worker)
        if newer.isThere {
            entry(newer, of: worker).pointee.older = older
        } else {
            list.pointee.newest = older
            let sinceMs = older.isThere ? entry(older, of: worker).pointee.link.sinceMs : 0
            list.pointee.newestMs.store(sinceMs, ordering: .relaxed)
        }
        if older.isThere { entry(older, of: worker).pointee.newer = newer } else { list.pointee.oldest = newer }
        list.pointee.count.store(list.pointee.count.load(ordering: .relaxed) - 1, ordering: .relaxed)
    }
}

/// Limits how often a worker looks for other workers' idle links to one backend. Taking one costs two system calls, so a
/// busy worker is better off with a few connections of its own. A token bucket (GCRA). Pure.
struct TakeoverBudget: BitwiseCopyable {
    private static var intervalMs: UInt64 { 10 }
    private static var burst: UInt64 { 256 }

    private var spentUntilMs: UInt64 = 0

    mutating func spend(nowMs: UInt64) -> Bool {
        guard spentUntilMs < nowMs + Self.burst * Self.intervalMs else { return false }
        spentUntilMs = max(spentUntilMs, nowMs) + Self.intervalMs
        return true
    }
}
