// Counters: one worker's metrics, written by that worker and read by the control thread without a lock. Metrics.swift lists
// them.
//
// Each is an atomic word that one thread writes (a relaxed load, an addition and a relaxed store: plain
// instructions) and any thread reads, so a reading may be a moment old and its parts may differ by a request.
// Unsafe code is allowed in this file (see TidyTests).

import Glibc
import Synchronization

/// A fixed block of metrics, shared by its writer and its readers for as long as either lives.
final class Counters: @unchecked Sendable {
    /// In words.
    private static let cacheLine = 8
    private static let serversAt = aligned(WorkerMetric.allCases.count)
    /// Of a server's words.
    fileprivate static let latencyAt = ServerMetric.allCases.count
    /// A server's metrics, the sum of its answers' times, and the buckets of those. Whole cache lines: a request counts in
    /// two of them, and with many servers they come from memory.
    fileprivate static let perServer = aligned(latencyAt + 1 + LatencyMetrics.bucketCount)
    private static let frontendsAt = serversAt + perServer * ProxyLimits.serversMax
    private static let backendsAt = frontendsAt + FrontendMetric.allCases.count * ProxyLimits.frontendsMax
    private static let count = backendsAt + BackendMetric.allCases.count * ProxyLimits.backendsMax

    private let block: UnsafeMutableRawPointer
    private let words: UnsafeMutablePointer<Atomic<Int>>

    init() {
        // Zeroed by the kernel page by page as they are used: most servers' places never are.
        guard let block = calloc(Self.count + Self.cacheLine, MemoryLayout<Atomic<Int>>.stride) else {
            preconditionFailure("no memory for counters")
        }
        self.block = block
        words = block.alignedUp(toMultipleOf: Self.cacheLine * MemoryLayout<Atomic<Int>>.stride)
            .bindMemory(to: Atomic<Int>.self, capacity: Self.count)
    }

    deinit {
        free(block)
    }

    private static func aligned(_ words: Int) -> Int { (words + cacheLine - 1) / cacheLine * cacheLine }

    /// What the writing thread uses; valid while the block lives.
    var writer: CounterWriter { CounterWriter(words: words) }

    fileprivate static func index(_ figure: ServerMetric, _ slot: Int) -> Int {
        serversAt + slot * perServer + figure.rawValue
    }

    /// The sum of a server's times, and its buckets behind it.
    fileprivate static func latency(ofServer slot: Int) -> Int { serversAt + slot * perServer + latencyAt }

    fileprivate static func index(_ figure: FrontendMetric, _ slot: Int) -> Int {
        frontendsAt + slot * FrontendMetric.allCases.count + figure.rawValue
    }

    fileprivate static func index(_ figure: BackendMetric, _ slot: Int) -> Int {
        backendsAt + slot * BackendMetric.allCases.count + figure.rawValue
    }

    // WHY: acquiring and releasing, so that what the worker counted before it took new settings is seen with them.
    func read(_ figure: WorkerMetric) -> Int { words[figure.rawValue].load(ordering: .acquiring) }

    func read(_ figure: ServerMetric, slot: Int) -> Int {
        precondition(slot < ProxyLimits.serversMax)
        return words[Self.index(figure, slot)].load(ordering: .relaxed)
    }

    func read(_ figure: FrontendMetric, frontend slot: Int) -> Int {
        precondition(slot < ProxyLimits.frontendsMax)
        return words[Self.index(figure, slot)].load(ordering: .relaxed)
    }

    func read(_ figure: BackendMetric, backend slot: Int) -> Int {
        precondition(slot < ProxyLimits.backendsMax)
        return words[Self.index(figure, slot)].load(ordering: .relaxed)
    }

    /// Adds this block's own metrics to `totals`.
    func add(to totals: inout Tally<WorkerMetric>) {
        for figure in WorkerMetric.allCases { totals[figure] += read(figure) }
    }

    /// Adds a frontend's metrics to `counted`.
    func add(to counted: inout Tally<FrontendMetric>, frontend slot: Int) {
        for figure in FrontendMetric.allCases { counted[figure] += read(figure, frontend: slot) }
    }

    /// Adds a backend's metrics to `counted`.
    func add(to counted: inout Tally<BackendMetric>, backend slot: Int) {
        for figure in BackendMetric.allCases { counted[figure] += read(figure, backend: slot) }
    }

    /// Adds a server's metrics to `counted`.
    func add(to counted: inout Tally<ServerMetric>, slot: Int) {
        for figure in ServerMetric.allCases { counted[figure] += read(figure, slot: slot) }
    }

    /// Adds a server's times to `metrics`.
    func add(to metrics: inout LatencyMetrics, slot: Int) {
        precondition(slot < ProxyLimits.serversMax)
        let place = Self.latency(ofServer: slot)
        metrics.sumUs += UInt64(words[place].load(ordering: .relaxed))
        for bucket in 0..<LatencyMetrics.bucketCount {
            metrics.counts[bucket] += UInt64(words[place + 1 + bucket].load(ordering: .relaxed))
        }
    }
}

/// The writing end: no reference, so that counting touches no reference count. One thread only.
struct CounterWriter {
    fileprivate let words: UnsafeMutablePointer<Atomic<Int>>

    @inline(__always) private func add(_ index: Int, _ amount: Int) {
        let value = words[index].load(ordering: .relaxed)
        words[index].store(value &+ amount, ordering: .relaxed)
    }

    @inline(__always) func add(_ figure: WorkerMetric, _ amount: Int = 1) { add(figure.rawValue, amount) }

    /// - Parameter slot: below `ProxyLimits.serversMax`.
    @inline(__always) func add(_ figure: ServerMetric, slot: Int, _ amount: Int = 1) {
        add(Counters.index(figure, slot), amount)
    }

    /// - Parameter frontend: a slot below `ProxyLimits.frontendsMax`.
    @inline(__always) func add(_ figure: FrontendMetric, frontend: Int, _ amount: Int = 1) {
        add(Counters.index(figure, frontend), amount)
    }

    /// - Parameter backend: a slot below `ProxyLimits.backendsMax`.
    @inline(__always) func add(_ figure: BackendMetric, backend: Int, _ amount: Int = 1) {
        add(Counters.index(figure, backend), amount)
    }

    @inline(__always) func set(_ figure: FrontendMetric, frontend: Int, _ value: Int) {
        words[Counters.index(figure, frontend)].store(value, ordering: .relaxed)
    }

    /// Counts an answer of a server, by its status and by how long it took.
    @inline(__always) func answered(slot: Int, status: Int, us: UInt64) {
        let place = Counters.latency(ofServer: slot)
        add(place, Int(us))
        add(place + 1 + LatencyMetrics.bucket(us: us), 1)
        add(Counters.index(ServerMetric.responses1, slot) + Self.kind(of: status) - 1, 1)
    }

    func set(_ figure: WorkerMetric, _ value: Int) { words[figure.rawValue].store(value, ordering: .releasing) }

    /// Counts a response to a frontend's client by its status.
    @inline(__always) func response(status: Int, frontend: Int32) {
        let kind = Self.kind(of: status)
        add(WorkerMetric.responses0.rawValue + kind, 1)
        add(Counters.index(FrontendMetric.responses1, Int(frontend)) + kind - 1, 1)
    }

    /// Counts a response that the frontend's rules or limits demand, in addition to `response`.
    @inline(__always) func ruleResponse(status: Int, frontend: Int32) {
        if status >= 400 { add(status < 500 ? .ruleResponses4 : .ruleResponses5, frontend: Int(frontend)) }
    }

    /// The class of a status, 1 to 5; anything outside 100 ... 599 counts as 5xx.
    @inline(__always) private static func kind(of status: Int) -> Int {
        let kind = status / 100
        return 1...5 ~= kind ? kind : 5
    }
}
