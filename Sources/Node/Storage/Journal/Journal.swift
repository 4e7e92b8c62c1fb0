// Journal: a set of records of bounded size. Nodes copy records to each other in any order, and as often as they like.
// Pure. See DESIGN.md.

import NodeSupport

package struct Journal: Sendable {
    /// The raw values are a wire format.
    package enum Kind: UInt8, Sendable, CaseIterable {
        case events, requests

        /// The limit in memory. The file has at most twice as much.
        package var bytesMax: Int { self == .events ? 2 << 20 : 4 << 20 }
        package var fileName: String { (self == .events ? StateFile.events : .failedRequests).rawValue }
    }

    package struct Record: Sendable, Equatable {
        /// Records with the same key describe the same thing. The highest rank wins, and then the earliest time.
        package var key: String
        package var rank: UInt64 = 0
        /// The node that made the record.
        package var origin: String
        /// Milliseconds since 1970.
        package var atMs: Int64
        /// Hashes of the groups that share the room, the broadest first: see `FairOrder`.
        package var groups: [UInt16]
        package var payload: [UInt8]

        package init(key: String, rank: UInt64 = 0, origin: String, atMs: Int64, groups: [String], payload: [UInt8]) {
            self.key = key
            self.rank = rank
            self.origin = origin
            self.atMs = atMs
            self.groups = groups.map { UInt16(truncatingIfNeeded: CRC32C.checksum(Array($0.utf8))) }
            self.payload = payload
        }

        /// More than the record takes in a file, and about as much as it takes in memory.
        package var size: Int { key.utf8.count + origin.utf8.count + payload.count + 160 }

        fileprivate func supersedes(_ other: Record) -> Bool {
            rank == other.rank ? (atMs, origin) < (other.atMs, other.origin) : rank > other.rank
        }
    }

    private struct Entry: Sendable {
        let record: Record
        let number: UInt64
        /// The record was read from this node's file.
        let isStored: Bool
    }

    package let kind: Kind
    /// Counts the records that were added. A reader continues after the last number that it has seen.
    package private(set) var lastNumber: UInt64 = 0
    /// Grows when records are erased, so that the file gets rewritten without them.
    package private(set) var erasures = 0
    package private(set) var size = 0
    /// No record is older.
    package private(set) var oldestMs = Int64.max
    private var entries: [String: Entry] = [:]

    package init(_ kind: Kind) { self.kind = kind }

    /// Oldest first.
    package var records: [Record] { entries.values.map(\.record).sorted { ($0.atMs, $0.key) < ($1.atMs, $1.key) } }

    /// The records that were added after this number, in that order.
    package func records(after number: UInt64, includingStored: Bool = true) -> [Record] {
        entries.values.filter { $0.number > number && (includingStored || !$0.isStored) }
            .sorted { $0.number < $1.number }.map(\.record)
    }

    /// - Parameter expiryMs: older records are the first to make room.
    package mutating func add(_ records: [Record], isStored: Bool = false, expiryMs: Int64) {
        for record in records where entries[record.key].map({ record.supersedes($0.record) }) ?? true {
            lastNumber += 1
            let entry = Entry(record: record, number: lastNumber, isStored: isStored)
            size += record.size - (entries.updateValue(entry, forKey: record.key)?.record.size ?? 0)
            oldestMs = min(oldestMs, record.atMs)
        }
        if size > kind.bytesMax { expire(before: expiryMs) }
        if size > kind.bytesMax { makeRoom() }
    }

    package mutating func expire(before expiryMs: Int64) { if oldestMs < expiryMs { keep { $0.atMs >= expiryMs } } }

    /// Removes records from memory, and with the next save from the file.
    package mutating func erase(where isErased: (Record) -> Bool) {
        let count = entries.count
        keep { !isErased($0) }
        if entries.count < count { erasures += 1 }
    }

    /// Frees an eighth, so that a flood doesn't sort all records for each new one.
    private mutating func makeRoom() {
        let all = records
        var room = kind.bytesMax / 8 * 7
        var kept: Set<String> = []
        for index in FairOrder.priorities(all.map(\.groups)) {
            room -= all[index].size
            if room < 0 { break }
            kept.insert(all[index].key)
        }
        keep { kept.contains($0.key) }
    }

    private mutating func keep(where isKept: (Record) -> Bool) {
        entries = entries.filter { isKept($0.value.record) }
        size = entries.values.reduce(0) { $0 + $1.record.size }
        oldestMs = entries.values.lazy.map(\.record.atMs).min() ?? .max
    }
}
