// ServedRequests: which clients and resources the servers have lately served or refused. A deploy asks it whether a new
// version's 4xx is news. All workers of a node share one table, because a client may reach any of them.
//
// A key has one cell, which a later key may take over. Workers write without a lock, so an update can be lost.
// Unsafe code is allowed in this file (see TidyTests).

import Glibc
import Synchronization

final class ServedRequestsTable: @unchecked Sendable {
    /// The handle that threads use; valid while the table lives.
    let requests: ServedRequests

    init() {
        guard let memory = calloc(ServedRequests.cellCount, MemoryLayout<Atomic<UInt32>>.stride) else {
            preconditionFailure("no memory for the table of served requests")
        }
        requests = ServedRequests(cells: memory.bindMemory(to: Atomic<UInt32>.self, capacity: ServedRequests.cellCount))
    }

    deinit {
        free(requests.cells)
    }
}

/// A handle to a `ServedRequestsTable`, without reference counting. Clients and resources are given as hashes.
struct ServedRequests {
    /// The responses to one client, or for one resource.
    private struct Record {
        static let streakMax: UInt32 = 63
        static let mask: UInt32 = 0xff

        var wasServed = false
        var wasRefused = false
        /// The responses below 400 since the last 4xx.
        var streak: UInt32 = 0

        @inline(__always) init(bits: UInt32) {
            wasServed = bits & 0x80 != 0
            wasRefused = bits & 0x40 != 0
            streak = bits & Self.streakMax
        }

        @inline(__always) var bits: UInt32 { (wasServed ? 0x80 : 0) | (wasRefused ? 0x40 : 0) | streak }
        var isAlwaysServed: Bool { wasServed && !wasRefused || streak == Self.streakMax }
        var isAlwaysRefused: Bool { wasRefused && !wasServed }
    }

    fileprivate static let cellCount = 1 << 16
    /// A scanner is served the front page before it asks for the missing ones.
    private static let regularStreak: UInt32 = 3

    /// Each has the high bits of its key above the bits of a `Record`.
    fileprivate let cells: UnsafeMutablePointer<Atomic<UInt32>>

    @inline(__always) func record(client: UInt64, resource: UInt64, wasServed: Bool) {
        record(client, wasServed: wasServed)
        record(resource, wasServed: wasServed)
    }

    /// Whether the recorded responses suggest that this request would have been served too.
    func wouldServe(client: UInt64, resource: UInt64) -> Bool {
        let client = self[client]
        let resource = self[resource]
        if client.isAlwaysRefused || resource.isAlwaysRefused { return false }
        if resource.isAlwaysServed { return true }
        return client.streak >= (resource.wasServed ? 1 : Self.regularStreak)
    }

    @inline(__always) private func record(_ key: UInt64, wasServed: Bool) {
        let former = self[key]
        var record = former
        record.wasServed = former.wasServed || wasServed
        record.wasRefused = former.wasRefused || !wasServed
        record.streak = wasServed ? min(former.streak + 1, Record.streakMax) : 0
        // The cell of a busy key stays unchanged, and so in every core's cache.
        if record.bits != former.bits { cells[Self.index(key)].store(Self.tag(key) | record.bits, ordering: .relaxed) }
    }

    private subscript(key: UInt64) -> Record {
        @inline(__always) get {
            let cell = cells[Self.index(key)].load(ordering: .relaxed)
            return Record(bits: cell & ~Record.mask == Self.tag(key) ? cell : 0)
        }
    }

    @inline(__always) private static func index(_ key: UInt64) -> Int { Int(truncatingIfNeeded: key) & (cellCount - 1) }

    @inline(__always) private static func tag(_ key: UInt64) -> UInt32 {
        UInt32(truncatingIfNeeded: key >> 32) & ~Record.mask
    }
}
