// SampleTable: the traffic sample of a node, shared by all workers behind one lock. Sources/Node/Rollout/Plan/DESIGN.md
// explains the method.
//
// The table has a section of examples for each level of `SampleKeys`, and two sections of weighted records: this hour's
// and the previous hour's. Each section is set-associative. Memory for records is reserved at start and touched in
// order of first use.
// Unsafe code is allowed in this file (see TidyTests): workers use plain pointers, so that they count no references.

import Glibc
import Synchronization

/// The fixed-size part of a sampled request. Its text is the server name, followed by the head with LF after each line.
struct SampleRecord: BitwiseCopyable {
    var local: SocketAddress
    var sender: SocketAddress
    var peer: SocketAddress
    var traits: SampledRequest.Traits = []
    var serverNameBytes: UInt16 = 0
    /// The status of Triad's own response; 0: the request was forwarded.
    var status: UInt16 = 0
    /// A slot, or `formerBackend`; -1: none.
    var backend: Int16 = -1

    /// Replaces a slot that was given to another backend.
    static var formerBackend: Int16 { -2 }
}

/// Owns the memory of a `SampleTable`.
final class SampleStore: @unchecked Sendable {
    let table = SampleTable()
    /// Counts how often a worker has reported its long-lived connections.
    let reports = Atomic(0)

    deinit { table.free() }
}

struct SampleTable {
    struct Stored: BitwiseCopyable {
        var record: SampleRecord
        var textBytes = 0
        var weight = 0
        var hits = 1
        var firstMs: UInt64
        var lastMs: UInt64
    }

    private struct Cell: BitwiseCopyable {
        /// 0: the cell was never used.
        var key: UInt32
        /// The index in `records` and `texts`.
        var index: UInt16
        /// For an example: the `SampleKeys.client` of its request, and whether its key was seen again.
        var client: UInt8
        var isRepeated: Bool
    }

    private struct State: BitwiseCopyable {
        var used: UInt16 = 0
        var random: UInt64
    }

    static let textBytesMax = 896
    static let hourMs: UInt64 = 3_600_000
    private static let exampleLifetimeMs = 24 * hourMs
    private static let ways = 32
    private static let exampleCells = 2_048
    private static let cellsPerHour = 768
    /// The part of an hour's cells that is for TCP connections. Their few records would be lost among those of
    /// requests.
    private static let connectionCells = 128
    static let capacity = exampleCells + 2 * cellsPerHour
    static let bytesMax = capacity * (MemoryLayout<Cell>.stride + MemoryLayout<Stored>.stride + textBytesMax)

    /// Makes the keys unpredictable for clients.
    let seed = UInt64.random(in: 0 ... .max)
    private let state = UnsafeMutablePointer<Mutex<State>>.allocate(capacity: 1)
    private let cells = UnsafeMutablePointer<Cell>.allocate(capacity: capacity)
    private let records = UnsafeMutablePointer<Stored>.allocate(capacity: capacity)
    private let texts = UnsafeMutablePointer<UInt8>.allocate(capacity: capacity * textBytesMax)
    /// The number of examples by level and `SampleKeys.client`.
    private let held = UnsafeMutablePointer<UInt16>.allocate(capacity: SampleKeys.levelCount * 256)

    fileprivate init() {
        state.initialize(to: Mutex(State(random: seed)))
        cells.initialize(repeating: Cell(key: 0, index: 0, client: 0, isRepeated: false), count: Self.capacity)
        held.initialize(repeating: 0, count: SampleKeys.levelCount * 256)
    }

    fileprivate func free() {
        state.deinitialize(count: 1).deallocate()
        cells.deallocate()
        records.deallocate()
        texts.deallocate()
        held.deallocate()
    }

    private static func section(_ level: Int) -> Range<Int> {
        switch SampleKeys.Level(rawValue: level) {
        case .kind, nil: 0..<256
        case .host: 256..<1_280
        case .directory: 1_280..<1_664
        case .path: 1_664..<1_920
        case .network: 1_920..<exampleCells
        }
    }

    /// The cells of a section in which a key may be.
    private static func set(of key: UInt32, in section: Range<Int>) -> Range<Int> {
        let start = section.lowerBound + Int(key >> 12) % (section.count / ways) * ways
        return start..<start + ways
    }

    // MARK: writing

    /// Keeps a request as the example of each of its keys that has none, and counts it `weight` times.
    func add(_ record: SampleRecord, _ text: Span<UInt8>, keys: SampleKeys, weight: Int, nowMs: UInt64) {
        precondition(text.count <= Self.textBytesMax)
        var stored = Stored(record: record, textBytes: text.count, firstMs: nowMs, lastMs: nowMs)
        var hash = Bytes.mix(seed, UInt64(keys[SampleKeys.Level.kind.rawValue]) << 16 | UInt64(record.traits.rawValue))
        hash = Bytes.mix(Bytes.mix(hash, record.peer.high), record.peer.low)
        hash = Bytes.mix(Bytes.mix(hash, record.local.high ^ record.local.low), record.sender.high ^ record.sender.low)
        let key = max(1, UInt32(truncatingIfNeeded: Bytes.hash(text, 0..<text.count, seed: hash) >> 32))
        state.pointee.withLock { state in
            for level in 0..<SampleKeys.levelCount { keepExample(stored, text, keys, level, &state) }
            stored.weight = weight
            if weight > 0 { count(stored, text, key: key, &state) }
        }
    }

    private func keepExample(
        _ stored: Stored, _ text: Span<UInt8>, _ keys: SampleKeys, _ level: Int, _ state: inout State
    ) {
        let (key, section) = (keys[level], Self.section(level))
        let set = Self.set(of: key, in: section)
        for cell in set where cells[cell].key == key {
            cells[cell].isRepeated = true
            let index = Int(cells[cell].index)
            // An example is replaced every hour, so that no old request stays for as long as its key is in use.
            if records[index].firstMs + Self.hourMs < stored.lastMs { write(stored, text, to: cell, key: key, &state) }
            records[index].lastMs = max(records[index].lastMs, stored.lastMs)
            return
        }
        // The victim is a free cell if there is one. Otherwise it is, in this order of importance, the example of a
        // client that holds more than an eighth of the section, one that was seen only once, and the newest. So a
        // scanner replaces its own examples.
        var (victim, highest) = (set.lowerBound, UInt64(0))
        for cell in set {
            let index = Int(cells[cell].index)
            if cells[cell].key == 0 || records[index].lastMs + Self.exampleLifetimeMs < stored.lastMs {
                victim = cell
                break
            }
            let isGreedy = Int(held[level * 256 + Int(cells[cell].client)]) > section.count / 8
            let score = (isGreedy ? 1 << 63 : 0) | (cells[cell].isRepeated ? 0 : 1 << 62) | records[index].firstMs
            if score >= highest { (victim, highest) = (cell, score) }
        }
        if cells[victim].key != 0 { held[level * 256 + Int(cells[victim].client)] -= 1 }
        held[level * 256 + Int(keys.client)] += 1
        write(stored, text, to: victim, key: key, &state)
        (cells[victim].client, cells[victim].isRepeated) = (keys.client, false)
    }

    /// Unbiased space saving (Ting, 2018): in a full set, the lightest record and the new one become one record with
    /// the sum of their weights. Each survives with a probability in proportion to its weight.
    private func count(_ stored: Stored, _ text: Span<UInt8>, key: UInt32, _ state: inout State) {
        let hour = stored.lastMs / Self.hourMs
        let start = Self.exampleCells + Int(hour % 2) * Self.cellsPerHour
        let (split, end) = (start + Self.connectionCells, start + Self.cellsPerHour)
        let set = Self.set(of: key, in: stored.record.traits.contains(.tcp) ? start..<split : split..<end)
        var (lightest, least) = (set.lowerBound, Int.max)
        for cell in set {
            let index = Int(cells[cell].index)
            let weight = cells[cell].key != 0 && records[index].lastMs / Self.hourMs == hour ? records[index].weight : 0
            if weight > 0, cells[cell].key == key {
                records[index].weight += stored.weight
                records[index].hits += 1
                records[index].lastMs = max(records[index].lastMs, stored.lastMs)
                return
            }
            if weight < least { (lightest, least) = (cell, weight) }
        }
        guard least > 0 else { return write(stored, text, to: lightest, key: key, &state) }
        let (index, sum) = (Int(cells[lightest].index), least + stored.weight)
        let firstMs = min(records[index].firstMs, stored.firstMs)
        state.random = Bytes.mix(state.random, UInt64(key))
        if Int(state.random >> 1) % sum < stored.weight { write(stored, text, to: lightest, key: key, &state) }
        (records[index].weight, records[index].firstMs, records[index].lastMs) = (sum, firstMs, stored.lastMs)
    }

    private func write(_ stored: Stored, _ text: Span<UInt8>, to cell: Int, key: UInt32, _ state: inout State) {
        if cells[cell].key == 0 {
            cells[cell].index = state.used
            state.used += 1
        }
        cells[cell].key = key
        let index = Int(cells[cell].index)
        (records + index).initialize(to: stored)
        text.withUnsafeBytes { source in
            if let start = source.baseAddress { memcpy(texts + index * Self.textBytesMax, start, source.count) }
        }
    }

    /// Keeps the requests of former backends from being attributed to the backends that now have these slots.
    func forget(backends slots: Set<Int>) {
        state.pointee.withLock { state in
            for index in 0..<Int(state.used) where slots.contains(Int(records[index].record.backend)) {
                records[index].record.backend = SampleRecord.formerBackend
            }
        }
    }

    // MARK: reading

    /// The example for a key of the level `host`, even an expired one.
    func example(ofHost key: UInt32) -> (stored: Stored, text: [UInt8])? {
        state.pointee.withLock { _ in
            Self.set(of: key, in: Self.section(SampleKeys.Level.host.rawValue)).first { cells[$0].key == key }.map(copy)
        }
    }

    private func copy(_ cell: Int) -> (stored: Stored, text: [UInt8]) {
        let index = Int(cells[cell].index)
        let text = UnsafeBufferPointer(start: texts + index * Self.textBytesMax, count: records[index].textBytes)
        return (records[index], Array(text))
    }

    /// Calls `body` for each record that has not expired: first the examples of kinds and hosts, then the weighted
    /// records, then the other examples. The lock is held for one record at a time.
    func forEach(nowMs: UInt64, _ body: (Stored, [UInt8]) -> Void) {
        let hostsEnd = Self.section(SampleKeys.Level.host.rawValue).upperBound
        for cell in [0..<hostsEnd, Self.exampleCells..<Self.capacity, hostsEnd..<Self.exampleCells].joined() {
            guard let (stored, text) = state.pointee.withLock({ _ in cells[cell].key == 0 ? nil : copy(cell) }) else {
                continue
            }
            let isCurrent =
                cell < Self.exampleCells
                ? stored.lastMs + Self.exampleLifetimeMs >= nowMs
                : stored.lastMs / Self.hourMs + 1 >= nowMs / Self.hourMs
            if isCurrent { body(stored, text) }
        }
    }

    /// The records as values, with equal requests merged.
    /// - Parameter backends: names by slot.
    func entries(backends: [String], nowMs: UInt64) -> [SampleEntry] {
        var entries: [SampleEntry] = []
        var indexes: [SampledRequest: Int] = [:]
        forEach(nowMs: nowMs) { stored, text in
            let (record, nameBytes) = (stored.record, Int(stored.record.serverNameBytes))
            var request = SampledRequest(local: record.local, client: record.peer, traits: record.traits)
            request.sender = record.sender
            request.serverName = String(decoding: text.prefix(nameBytes), as: UTF8.self)
            let head = String(decoding: text.dropFirst(nameBytes), as: UTF8.self)
            request.head = head.utf8.split(separator: Bytes.lf).map { String(Substring($0)) }
            request.status = Int(record.status)
            if backends.indices.contains(Int(record.backend)) { request.backend = backends[Int(record.backend)] }
            if record.backend == SampleRecord.formerBackend { request.backend = SampledRequest.formerBackend }
            var entry = SampleEntry(
                request, weight: stored.weight, hits: stored.hits, firstMs: stored.firstMs, lastMs: stored.lastMs)
            guard let index = indexes[request] else {
                indexes[request] = entries.count
                return entries.append(entry)
            }
            guard entry.weight > 0 else { return }
            let known = entries[index]
            if known.weight > 0 {
                (entry.weight, entry.hits) = (entry.weight + known.weight, entry.hits + known.hits)
                (entry.firstMs, entry.lastMs) = (min(entry.firstMs, known.firstMs), max(entry.lastMs, known.lastMs))
            }
            entries[index] = entry
        }
        return entries
    }
}
