// SourceTable: a fixed-size table of connection counts and rates by client address, shared by all workers of a node.
//
// The table is shared because the kernel may put many of a client's connections on one worker, where a limit divided
// among workers would cut the client off. Updates use compare-and-swap and never block.
//
// The table is eight-way set-associative. A source's keyed 64-bit hash selects the set and identifies the source. In a
// full set, a new source evicts the least recently active source that has no connections. If all have connections, the
// new source isn't counted. So an attacker with a million addresses can only make the table forget sources. Forgotten
// sources are admitted, and no client is refused because of another.
//
// Races also fail open. A count carries part of its source's hash, so it can't be raised for another source. A rate
// word that two sources briefly share is off by one event. Two workers that insert the same source at once may give it
// two slots. Lookups then find the first, and the second is free again when its connections have ended. That is why a
// connection is released in the slot where it was counted.
// Unsafe code is allowed in this file (see TidyTests).

import Glibc
import Synchronization

final class SourceTable: @unchecked Sendable {
    /// The capacity for all frontends together. Each source takes 32 bytes, and untouched slots cost no memory.
    static let sourcesMax = 65_536

    private let words: UnsafeMutablePointer<Atomic<UInt64>>
    private let count: Int
    let sets: Int

    /// - Parameter sources: a power of two, at least 8.
    init(sources: Int = sourcesMax) {
        precondition(sources >= SourceCounts.ways && sources & (sources - 1) == 0)
        sets = sources / SourceCounts.ways
        count = sources * SourceCounts.wordsPerSource
        // The kernel supplies zeroed pages lazily, so a slot costs memory only after its first use.
        guard let memory = calloc(count, MemoryLayout<Atomic<UInt64>>.stride) else {
            preconditionFailure("no memory for \(sources) sources")
        }
        words = memory.bindMemory(to: Atomic<UInt64>.self, capacity: count)
    }

    deinit { free(words) }

    /// The handle that workers use; valid while the table lives.
    var counts: SourceCounts { SourceCounts(words: words, setMask: UInt64(sets - 1)) }

    /// The number of occupied slots.
    var used: Int {
        var used = 0
        for set in 0..<sets {
            for way in 0..<SourceCounts.ways
            where words[set * SourceCounts.wordsPerSet + way].load(ordering: .relaxed) != 0 { used += 1 }
        }
        return used
    }
}

/// A handle to a `SourceTable`. It is a struct, so counting causes no reference counting. Thread-safe.
struct SourceCounts {
    static let ways = 8
    static let wordsPerSource = 4
    static let wordsPerSet = ways * wordsPerSource

    /// Selects a rate. The raw value is the position of its words in a set, after the connection counts.
    enum Rate: Int {
        case connections = 2
        case requests = 3
    }

    /// A counted connection, and the slot that counted it.
    struct Connection: BitwiseCopyable, Equatable {
        fileprivate let source: UInt64
        fileprivate let slot: Int32
    }

    /// How an attempt to open a connection ended.
    enum Opening: Equatable {
        case counted(Connection)
        case refused
        /// The source has no slot, and the connection is admitted anyway.
        case uncounted
    }

    // Layout of a set: eight source hashes, their connection counts (tagged with part of the hash), then their two
    // rates.
    fileprivate let words: UnsafeMutablePointer<Atomic<UInt64>>
    fileprivate let setMask: UInt64

    // MARK: connections

    /// Counts a connection of a source, unless it has `max` already.
    func open(_ source: UInt64, max: Int, nowNs: UInt64) -> Opening {
        guard let slot = slot(of: source, nowNs: nowNs) else { return .uncounted }
        let word = words + slot + Self.ways
        var seen = word.pointee.load(ordering: .relaxed)
        while true {
            var count = seen
            if seen >> 32 != source >> 32 {
                // The count belongs to the slot's previous source, or to one that lost a race for the slot.
                guard seen & 0xffff_ffff == 0, words[slot].load(ordering: .relaxed) == source else {
                    return .uncounted
                }
                count = (source >> 32) << 32
            }
            if Int(count & 0xffff_ffff) >= max { return .refused }
            let (exchanged, original) = word.pointee.compareExchange(
                expected: seen, desired: count + 1, ordering: .relaxed)
            if exchanged { return .counted(Connection(source: source, slot: Int32(slot))) }
            seen = original
        }
    }

    /// Releases a connection that `open` counted. Call it once per connection.
    func close(_ connection: Connection) {
        let word = words + Int(connection.slot) + Self.ways
        var seen = word.pointee.load(ordering: .relaxed)
        // The count is 0 if the source was evicted and has returned meanwhile.
        while seen >> 32 == connection.source >> 32, seen & 0xffff_ffff > 0 {
            let (exchanged, original) = word.pointee.compareExchange(
                expected: seen, desired: seen - 1, ordering: .relaxed)
            if exchanged { return }
            seen = original
        }
    }

    func connections(_ source: UInt64) -> Int {
        guard let slot = find(source) else { return 0 }
        let word = words[slot + Self.ways].load(ordering: .relaxed)
        return word >> 32 == source >> 32 ? Int(word & 0xffff_ffff) : 0
    }

    // MARK: rates

    /// Counts an event of a source. Returns nil if it is within the rate, or else the time to wait in nanoseconds.
    func charge(_ source: UInt64, _ kind: Rate, _ rate: SourceRate, nowNs: UInt64) -> UInt64? {
        guard let slot = slot(of: source, nowNs: nowNs) else { return nil }
        let word = words + slot + kind.rawValue * Self.ways
        var seen = word.pointee.load(ordering: .relaxed)
        while true {
            guard let next = rate.admit(paidUntilNs: seen, nowNs: nowNs) else {
                return rate.waitNs(paidUntilNs: seen, nowNs: nowNs)
            }
            let (exchanged, original) = word.pointee.compareExchange(expected: seen, desired: next, ordering: .relaxed)
            if exchanged { return nil }
            seen = original
        }
    }

    // MARK: slots

    /// The offset of the source's set.
    private func set(of source: UInt64) -> Int { Int(source & setMask) * Self.wordsPerSet }

    private func find(_ source: UInt64) -> Int? {
        let set = set(of: source)
        for slot in set..<set + Self.ways where words[slot].load(ordering: .relaxed) == source { return slot }
        return nil
    }

    /// Finds or allocates a source's slot; nil if none is available.
    private func slot(of source: UInt64, nowNs: UInt64) -> Int? {
        if let slot = find(source) { return slot }
        // Retry a few times, because another worker may claim the same slot first.
        for _ in 0..<4 {
            guard let victim = victim(in: set(of: source)) else { return nil }
            if let claim = claim(victim, for: source) { return reset(claim) }
            if let slot = find(source) { return slot }
        }
        return nil
    }

    /// A slot that holds a new source's hash, and its previous connection count.
    struct Claim {
        fileprivate let source: UInt64
        fileprivate let slot: Int
        fileprivate let count: UInt64
    }

    /// Claims a slot; nil if another worker was faster.
    func claim(_ slot: Int, for source: UInt64) -> Claim? {
        let former = words[slot].load(ordering: .relaxed)
        let count = words[slot + Self.ways].load(ordering: .relaxed)
        let exchanged = words[slot].compareExchange(
            expected: former, desired: source, ordering: .sequentiallyConsistent
        ).exchanged
        return exchanged ? Claim(source: source, slot: slot, count: count) : nil
    }

    /// Resets a claimed slot's counters for its new source. Other workers may already find the slot and count in it.
    func reset(_ claim: Claim) -> Int {
        let (source, slot) = (claim.source, claim.slot)
        _ = words[slot + Self.ways].compareExchange(
            expected: claim.count, desired: (source >> 32) << 32, ordering: .relaxed)
        words[slot + Rate.connections.rawValue * Self.ways].store(0, ordering: .relaxed)
        words[slot + Rate.requests.rawValue * Self.ways].store(0, ordering: .relaxed)
        // If the source has two slots, lookups find the first, so release the later one.
        for first in set(of: source)..<slot where words[first].load(ordering: .sequentiallyConsistent) == source {
            _ = words[slot].compareExchange(expected: source, desired: 0, ordering: .sequentiallyConsistent)
            return first
        }
        return slot
    }

    /// Returns a free slot of the set, or else that of the least recently active source without connections; nil if all
    /// have connections.
    private func victim(in set: Int) -> Int? {
        var oldest: Int?
        var oldestNs = UInt64.max
        for slot in set..<set + Self.ways {
            if words[slot].load(ordering: .relaxed) == 0 { return slot }
            guard words[slot + Self.ways].load(ordering: .relaxed) & 0xffff_ffff == 0 else { continue }
            let last = max(
                words[slot + Rate.connections.rawValue * Self.ways].load(ordering: .relaxed),
                words[slot + Rate.requests.rawValue * Self.ways].load(ordering: .relaxed))
            if last < oldestNs {
                oldest = slot
                oldestNs = last
            }
        }
        return oldest
    }
}
