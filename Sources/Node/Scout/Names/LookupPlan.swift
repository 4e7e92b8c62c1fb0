// LookupPlan: schedules DNS lookups, and decides when to start another lookup thread. Pure.
//
// A thread resolves names one at a time, and exits when none is due. If no lookup makes progress while names are due, a
// name server is assumed to be unresponsive, and another thread takes over the rest. So it delays only its own names.

import NodeSupport
import Proxy

struct LookupPlan {
    /// The interval between two lookups of a name.
    static let intervalMs: UInt64 = 3_000
    /// How long a lookup may block the others before another thread starts.
    static let stallMs: UInt64 = 50
    /// The maximum number of concurrent lookups. Names that were slow last time may use only `slowMax` of them.
    static let threadsMax = 64
    static let slowMax = 48
    /// A lookup that takes this long marks its name as slow.
    private static let quickMs: UInt64 = 1_000

    private struct Entry {
        /// `.max` while a lookup is in progress.
        var dueMs: UInt64 = 0
        var isQuick = false
    }
    private struct Lookup {
        let beganMs: UInt64
        let isQuick: Bool
    }

    private var entries: [HostName: Entry] = [:]
    private var inFlight: [HostName: Lookup] = [:]
    /// The names that are due. The last one is next.
    private var queue: [HostName] = []
    private var threads = 0
    /// When a lookup last began or ended.
    private var movedMs: UInt64 = 0

    /// Replaces the set of names.
    /// - Parameter isAfresh: discard the schedule and resolve all names again, for example because the resolvers
    ///   changed.
    mutating func setNames(_ names: Set<HostName>, isAfresh: Bool) {
        var next: [HostName: Entry] = [:]
        for name in names { next[name] = isAfresh ? Entry() : entries[name] ?? Entry() }
        entries = next
        queue = []
    }

    /// Returns whether the caller should start a thread now, and counts that thread as running.
    mutating func beginsThread(nowMs: UInt64) -> Bool {
        let isStuck = threads == 0 || nowMs >= movedMs +| Self.stallMs
        guard isStuck, threads < Self.threadsMax, hasWork(nowMs) else { return false }
        threads += 1
        movedMs = nowMs
        return true
    }

    /// The delay until `beginsThread` should be called again.
    func waitMs(nowMs: UInt64) -> UInt64 {
        if hasWork(nowMs) { return Self.stallMs }
        let due = entries.values.lazy.map(\.dueMs).filter { $0 > nowMs }.min() ?? .max
        return min(Self.intervalMs, due -| nowMs)
    }

    /// Returns the next name for a thread to resolve; nil if the thread should exit.
    mutating func begin(nowMs: UInt64) -> HostName? {
        if queue.isEmpty {
            let due = entries.filter { $0.value.dueMs <= nowMs && inFlight[$0.key] == nil }
            queue = due.sorted {
                ($0.value.isQuick ? 0 : 1, $0.value.dueMs) > ($1.value.isQuick ? 0 : 1, $1.value.dueMs)
            }
            .map(\.key)
        }
        while let name = queue.popLast() {
            guard let entry = entries[name], canBegin(name, entry, nowMs) else { continue }
            entries[name]?.dueMs = .max
            inFlight[name] = Lookup(beganMs: nowMs, isQuick: entry.isQuick)
            movedMs = nowMs
            return name
        }
        threads -= 1
        return nil
    }

    /// Call when the thread that `beginsThread` requested couldn't be started.
    mutating func threadFailed() { threads -= 1 }

    /// Records that the lookup of this name has finished.
    /// - Returns: whether the name is still watched.
    mutating func end(_ name: HostName, nowMs: UInt64) -> Bool {
        movedMs = nowMs
        let began = inFlight.removeValue(forKey: name)?.beganMs ?? nowMs
        guard var entry = entries[name] else { return false }
        entry.isQuick = nowMs -| began < Self.quickMs
        // If the entry was reset during the lookup, it stays due.
        if entry.dueMs == .max { entry.dueMs = nowMs +| Self.intervalMs }
        entries[name] = entry
        return true
    }

    private func hasWork(_ nowMs: UInt64) -> Bool { entries.contains { canBegin($0.key, $0.value, nowMs) } }

    private func canBegin(_ name: HostName, _ entry: Entry, _ nowMs: UInt64) -> Bool {
        guard entry.dueMs <= nowMs, inFlight[name] == nil else { return false }
        return entry.isQuick || inFlight.values.count { !$0.isQuick } < Self.slowMax
    }
}
