// Counters: one worker's figures, written by that worker and read by the control thread without a lock. Figures.swift lists
// them.
//
// Each is an atomic word that one thread writes (a relaxed load, an addition and a relaxed store: plain
// instructions) and any thread reads, so a reading may be a moment old and its parts may differ by a request.
// Unsafe code is allowed in this file (see TidyTests).

import Glibc
import Synchronization

/// A fixed block of figures, shared by its writer and its readers for as long as either lives.
final class Counters: @unchecked Sendable {
    /// In words.
    private static let cacheLine = 8
    private static let serversAt = aligned(WorkerFigure.allCases.count)
    /// Of a server's words.
    fileprivate static let latencyAt = ServerFigure.allCases.count
    /// A server's figures, the sum of its answers' times, and the buckets of those. Whole cache lines: a request counts in
    /// two of them, and with many servers they come from memory.
    fileprivate static let perServer = aligned(latencyAt + 1 + LatencyFigures.bucketCount)
    private static let frontendsAt = serversAt + perServer * ProxyLimits.serversMax
    private static let backendsAt = frontendsAt + FrontendFigure.allCases.count * ProxyLimits.frontendsMax
    private static let count = backendsAt + BackendFigure.allCases.count * ProxyLimits.backendsMax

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

    fileprivate static func index(_ figure: ServerFigure, _ slot: Int) -> Int {
        serversAt + slot * perServer + figure.rawValue
    }

    /// The sum of a server's times, and its buckets behind it.
    fileprivate static func latency(ofServer slot: Int) -> Int { serversAt + slot * perServer + latencyAt }

    fileprivate static func index(_ figure: FrontendFigure, _ slot: Int) -> Int {
        frontendsAt + slot * FrontendFigure.allCases.count + figure.rawValue
    }

    fileprivate static func index(_ figure: BackendFigure, _ slot: Int) -> Int {
        backendsAt + slot * BackendFigure.allCases.count + figure.rawValue
    }

    // WHY: acquiring and releasing, so that what the worker counted before it took new settings is seen with them.
    func read(_ figure: WorkerFigure) -> Int { words[figure.rawValue].load(ordering: .acquiring) }

    func read(_ figure: ServerFigure, slot: Int) -> Int {
        precondition(slot < ProxyLimits.serversMax)
        return words[Self.index(figure, slot)].load(ordering: .relaxed)
    }

    func read(_ figure: FrontendFigure, frontend slot: Int) -> Int {
        precondition(slot < ProxyLimits.frontendsMax)
        return words[Self.index(figure, slot)].load(ordering: .relaxed)
    }

    func read(_ figure: BackendFigure, backend slot: Int) -> Int {
        precondition(slot < ProxyLimits.backendsMax)
        return words[Self.index(figure, slot)].load(ordering: .relaxed)
    }

    /// Adds this block's own figures to `totals`.
    func add(to totals: inout Tally<WorkerFigure>) {
        for figure in WorkerFigure.allCases { totals[figure] += read(figure) }
    }

    /// Adds a frontend's figures to `counted`.
    func add(to counted: inout Tally<FrontendFigure>, frontend slot: Int) {
        for figure in FrontendFigure.allCases { counted[figure] += read(figure, frontend: slot) }
    }

    /// Adds a backend's figures to `counted`.
    func add(to counted: inout Tally<BackendFigure>, backend slot: Int) {
        for figure in BackendFigure.allCases { counted[figure] += read(figure, backend: slot) }
    }

    /// Adds a server's figures to `counted`.
    func add(to counted: inout Tally<ServerFigure>, slot: Int) {
        for figure in ServerFigure.allCases { counted[figure] += read(figure, slot: slot) }
    }

    /// Adds a server's times to `figures`.
    func add(to figures: inout LatencyFigures, slot: Int) {
        precondition(slot < ProxyLimits.serversMax)
        let place = Self.latency(ofServer: slot)
        figures.sumUs += UInt64(words[place].load(ordering: .relaxed))
        for bucket in 0..<LatencyFigures.bucketCount {
            figures.counts[bucket] += UInt64(words[place + 1 + bucket].load(ordering: .relaxed))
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

    @inline(__always) func add(_ figure: WorkerFigure, _ amount: Int = 1) { add(figure.rawValue, amount) }

    /// - Parameter slot: below `ProxyLimits.serversMax`.
    @inline(__always) func add(_ figure: ServerFigure, slot: Int, _ amount: Int = 1) {
        add(Counters.index(figure, slot), amount)
    }

    /// - Parameter frontend: a slot below `ProxyLimits.frontendsMax`.
    @inline(__always) func add(_ figure: FrontendFigure, frontend: Int, _ amount: Int = 1) {
        add(Counters.index(figure, frontend), amount)
    }

    /// - Parameter backend: a slot below `ProxyLimits.backendsMax`.
    @inline(__always) func add(_ figure: BackendFigure, backend: Int, _ amount: Int = 1) {
        add(Counters.index(figure, backend), amount)
    }

    @inline(__always) func set(_ figure: FrontendFigure, frontend: Int, _ value: Int) {
        words[Counters.index(figure, frontend)].store(value, ordering: .relaxed)
    }

    /// Counts an answer of a server, by its status and by how long it took.
    @inline(__always) func answered(slot: Int, status: Int, us: UInt64) {
        let place = Counters.latency(ofServer: slot)
        add(place, Int(us))
        add(place + 1 + LatencyFigures.bucket(us: us), 1)
        add(Counters.index(ServerFigure.responses1, slot) + Self.kind(of: status) - 1, 1)
    }

    func set(_ figure: WorkerFigure, _ value: Int) { words[figure.rawValue].store(value, ordering: .releasing) }

    /// Counts a response to a frontend's client by its status.
    @inline(__always) func response(status: Int, frontend: Int32) {
        let kind = Self.kind(of: status)
        add(WorkerFigure.responses0.rawValue + kind, 1)
        add(Counters.index(FrontendFigure.responses1, Int(frontend)) + kind - 1, 1)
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
