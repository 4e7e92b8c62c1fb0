// RequestHistory: the recent requests of one worker, for `triad requests`. DESIGN.md explains what is kept.
//
// `RequestHistory` is the worker's side, which allocates only at start. `HistoryStore` owns the memory, and any thread
// may read it.

import Synchronization

/// A finished request, without the secrets that its target may have had.
struct HistoryEntry: BitwiseCopyable {
    /// Counts the worker's requests from 1.
    var number: UInt64
    var record: LogRecord
}

enum HistoryLimits {
    static let latest = 512
    static let failed = 448
    static let slow = 320
    static let slowMs: Int32 = 100
    /// How many unanswered requests a worker lists, and after how long.
    static let waiting = 256
    static let waitingMs: UInt64 = 1_000
    static let lifetimeMs: UInt64 = 86_400_000
    /// The most bytes kept of the method and path, and of the whole text.
    static let lineBytes = 256
    static let textBytes = 768
    /// The requests per second that `TopTable` counts one by one. The traffic sample stands in for further ones.
    static let exactPerSecond = 1_024
}

final class HistoryStore: @unchecked Sendable {
    /// The latest requests, followed by the failed and the slow ones.
    let entries = SharedCells<HistoryEntry>(
        count: HistoryLimits.latest + HistoryLimits.failed + HistoryLimits.slow, textBytesMax: HistoryLimits.textBytes)
    /// The numbers of the last request that is complete in `entries`, and of the last failed one.
    let lastNumber = SharedCells<UInt64>(count: 2, textBytesMax: 0)
    let top = SharedCells<TopCounts>(count: TopTable.cellCount, textBytesMax: TopTable.textBytesMax)
    /// The worker's latest list of unanswered requests, and how many lists it has made.
    let waiting = Mutex<(round: Int, found: [(value: HistoryEntry, text: [UInt8])])>((0, []))

    deinit {
        entries.free()
        lastNumber.free()
        top.free()
    }

    /// The kept requests with a number above `known` in order, and the last number that was considered.
    func read(after known: UInt64, failedOnly: Bool = false, nowMs: UInt64) -> (
        found: [(value: HistoryEntry, text: [UInt8])], last: UInt64
    ) {
        guard let last = lastNumber.read(0)?.value, last > known else { return ([], known) }
        var seen: Set<UInt64> = []
        var found: [(value: HistoryEntry, text: [UInt8])] = []
        for cell in 0..<entries.count {
            let entry = entries.read(cell) {
                $0.number > known && $0.number <= last && $0.record.endMs + HistoryLimits.lifetimeMs > nowMs
                    && (!failedOnly || $0.record.isFailed)
            }
            if let entry, seen.insert(entry.value.number).inserted { found.append(entry) }
        }
        return (found.sorted { $0.value.number < $1.value.number }, last)
    }
}

struct RequestHistory {
    private(set) var isOn = false
    private let store: HistoryStore
    private let entries: SharedCells<HistoryEntry>
    private let lastNumber: SharedCells<UInt64>
    /// Makes the hashes unpredictable for clients.
    private let seed: UInt64
    private var failed = FairShare(capacity: HistoryLimits.failed)
    private var slow = FairShare(capacity: HistoryLimits.slow)
    private var top: TopTable
    private var number: UInt64 = 0
    /// The end of the current second, and the last request in it that is counted exactly.
    private var secondEndMs: UInt64 = 0
    private var lastExact: UInt64 = 0

    init(_ store: HistoryStore, seed: UInt64) {
        self.store = store
        self.seed = seed
        entries = store.entries
        lastNumber = store.lastNumber
        top = TopTable(store.top)
    }

    /// All the memory that the history can ever use.
    var bytes: Int { entries.bytes + lastNumber.bytes + failed.bytes + slow.bytes + top.bytes }

    /// Turning the history off erases it.
    mutating func turn(on: Bool) {
        defer { isOn = on }
        guard isOn, !on else { return }
        entries.erase()
        store.top.erase()
        report(waiting: [])
        failed = FairShare(capacity: HistoryLimits.failed)
        slow = FairShare(capacity: HistoryLimits.slow)
        top = TopTable(store.top)
    }

    func report(waiting found: [(value: HistoryEntry, text: [UInt8])]) {
        store.waiting.withLock { $0 = ($0.round + 1, found) }
    }

    /// - Parameter sampleWeight: the request's weight in the traffic sample; 0 if it wasn't drawn.
    @inline(__always) mutating func add(_ record: LogRecord, _ text: Span<UInt8>, sampleWeight: UInt32, nowMs: UInt64) {
        if nowMs >= secondEndMs {
            secondEndMs = nowMs &+ 1_000
            lastExact = number &+ UInt64(HistoryLimits.exactPerSecond)
        }
        number &+= 1
        write(record, text, to: Int(number % UInt64(HistoryLimits.latest)))
        let isNotable = record.isFailed || record.totalMs >= HistoryLimits.slowMs || record.failedAttemptCount > 0
        let weight = isNotable || number <= lastExact ? 1 : sampleWeight
        if weight > 0 { index(record, text, isNotable: isNotable, weight: weight, nowMs: nowMs) }
        lastNumber.write(0, number)
    }

    @inline(never)
    private mutating func index(
        _ record: LogRecord, _ text: Span<UInt8>, isNotable: Bool, weight: UInt32, nowMs: UInt64
    ) {
        let keys = HistoryKeys(record, text, seed: seed)
        let minute = UInt32(truncatingIfNeeded: nowMs / 60_000)
        if !record.isConnection { top.count(record, text, keys, weight: weight, minute: minute) }
        guard isNotable else { return }
        let cell =
            record.isFailed
            ? failed.place(keys, minute: minute) : HistoryLimits.failed + slow.place(keys, minute: minute)
        write(record, text, to: HistoryLimits.latest + cell)
        guard record.isFailed else { return }
        // A reader that sees the new failure must find it.
        lastNumber.write(0, number)
        lastNumber.write(1, number)
    }

    /// Copies a request without its query. If the text doesn't fit, the referer and the user agent are truncated.
    @inline(__always) private mutating func write(_ record: LogRecord, _ text: Span<UInt8>, to cell: Int) {
        let number = number
        let line = 0..<min(Int(record.pathEnd), HistoryLimits.lineBytes)
        let rest = record.lineBytes..<text.count
        let excess = max(0, line.count + rest.count - HistoryLimits.textBytes)
        entries.write(cell, text, line, rest) { entry in
            entry.number = number
            entry.record = record
            if excess > 0 {
                entry.record.refererBytes = UInt8(clamping: Int(record.refererBytes) - excess)
                entry.record.agentBytes -= UInt8(clamping: excess - Int(record.refererBytes))
            }
            entry.record.pathEnd = UInt16(line.count)
            entry.record.textBytes = UInt16(line.count + rest.count - excess)
            if line.count < rest.lowerBound { entry.record.isCut = true }
        }
    }
}

/// Hashes of the properties by which requests are grouped.
struct HistoryKeys {
    let backend, host, path, client, agent: UInt64
    /// The cause and status, or the order of magnitude of a success's duration.
    let outcome: UInt64

    @inline(__always) init(_ record: LogRecord, _ text: Span<UInt8>, seed: UInt64) {
        backend = Bytes.mix(~seed, UInt64(truncatingIfNeeded: record.backend))
        host = Bytes.mix(Bytes.hash(text, record.isConnection ? record.name : record.host, seed: seed), 1)
        path = Bytes.mix(Bytes.hash(text, record.path, seed: host), 2)
        agent = Bytes.mix(Bytes.hash(text, record.agent, seed: seed), 3)
        client = Bytes.mix(Bytes.mix(seed, record.client.high), record.client.low)
        let kind = record.isFailed ? record.error?.rawValue ?? 0 : record.totalMs.leadingZeroBitCount
        outcome = Bytes.mix(Bytes.mix(seed, UInt64(kind)), UInt64(record.status))
    }
}
