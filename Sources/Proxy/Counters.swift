// Counters: one worker's metrics, written by that worker and read by the control thread without a lock. Metrics.swift
// lists them.
//
// Each metric is an atomic word with a single writer (a relaxed load, an addition and a relaxed store, all plain
// instructions). Any thread may read it. A snapshot can be slightly out of date, and its values can differ by a
// request.
// Unsafe code is allowed in this file (see TidyTests).

import Glibc
import Synchronization

/// A fixed block of metrics, shared by its writer and its readers for as long as either lives.
final class Counters: @unchecked Sendable {
    /// In words.
    private static let cacheLine = 8
    fileprivate static let causesAt = WorkerMetric.allCases.count
    private static let serversAt = aligned(WorkerMetric.allCases.count + ErrorCause.allCases.count)
    /// The offset of the latency histogram in a server's words.
    fileprivate static let latencyAt = ServerMetric.allCases.count + AttemptCounter.allCases.count
    /// The words per server: its metrics, its latency sum and its latency buckets. Aligned to cache lines, because a
    /// request writes to two of them, and with many servers both are cache misses.
    fileprivate static let perServer = aligned(latencyAt + 1 + LatencyMetrics.bucketCount)
    private static let frontendsAt = serversAt + perServer * ProxyLimits.serversMax
    private static let backendsAt = frontendsAt + FrontendMetric.allCases.count * ProxyLimits.frontendsMax
    private static let groupsAt = aligned(backendsAt + BackendMetric.allCases.count * ProxyLimits.backendsMax)
    private static let count = groups(ofBackend: ProxyLimits.backendsMax)

    private let block: UnsafeMutableRawPointer
    private let words: UnsafeMutablePointer<Atomic<Int>>

    init() {
        // The kernel zeroes pages on first use, and most server slots are never used.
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

    /// The writing thread's handle. Valid for as long as this object lives.
    var writer: CounterWriter { CounterWriter(words: words) }

    fileprivate static func index(_ metric: ServerMetric, _ slot: Int) -> Int {
        serversAt + slot * perServer + metric.rawValue
    }

    fileprivate static func index(_ counter: AttemptCounter, _ slot: Int) -> Int {
        latency(ofServer: slot) - 1 - counter.rawValue
    }

    /// The index of a server's latency sum, which its buckets follow.
    fileprivate static func latency(ofServer slot: Int) -> Int { serversAt + slot * perServer + latencyAt }

    fileprivate static func index(_ metric: FrontendMetric, _ slot: Int) -> Int {
        frontendsAt + slot * FrontendMetric.allCases.count + metric.rawValue
    }

    fileprivate static func index(_ metric: BackendMetric, _ slot: Int) -> Int {
        backendsAt + slot * BackendMetric.allCases.count + metric.rawValue
    }

    /// The index of the first counter of a frontend's `ClientGroups`.
    fileprivate static func groups(ofFrontend slot: Int) -> Int { groupsAt + slot * ClientGroups.words }

    fileprivate static func groups(ofBackend slot: Int) -> Int { groups(ofFrontend: ProxyLimits.frontendsMax + slot) }

    // WHY acquire and release: a reader that sees a new `generation` must also see everything that the worker counted
    // before.
    func read(_ metric: WorkerMetric) -> Int { words[metric.rawValue].load(ordering: .acquiring) }

    func read(_ metric: ServerMetric, slot: Int) -> Int {
        precondition(slot < ProxyLimits.serversMax)
        return words[Self.index(metric, slot)].load(ordering: .relaxed)
    }

    func read(_ metric: FrontendMetric, frontend slot: Int) -> Int {
        precondition(slot < ProxyLimits.frontendsMax)
        return words[Self.index(metric, slot)].load(ordering: .relaxed)
    }

    func read(_ metric: BackendMetric, backend slot: Int) -> Int {
        precondition(slot < ProxyLimits.backendsMax)
        return words[Self.index(metric, slot)].load(ordering: .relaxed)
    }

    func reset(server slot: Int) {
        let gauges = [
            Self.index(ServerMetric.sessions, slot), Self.index(ServerMetric.connections, slot),
            Self.index(AttemptCounter.waiting, slot),
        ]
        let start = Self.serversAt + slot * Self.perServer
        reset((start..<start + Self.perServer).filter { !gauges.contains($0) })
    }

    func reset(frontend slot: Int) {
        let gauges: [FrontendMetric] = [.connections, .paused, .listens, .waiting]
        reset(FrontendMetric.allCases.filter { !gauges.contains($0) }.map { Self.index($0, slot) })
        resetGroups(at: Self.groups(ofFrontend: slot))
    }

    func reset(backend slot: Int) {
        let gauges: [BackendMetric] = [.inFlight, .queued, .waiting]
        reset(BackendMetric.allCases.filter { !gauges.contains($0) }.map { Self.index($0, slot) })
        resetGroups(at: Self.groups(ofBackend: slot))
    }

    /// Writes only to counters that were used, so that the other pages take no memory.
    private func resetGroups(at start: Int) {
        reset((start..<start + ClientGroups.words).filter { words[$0].load(ordering: .relaxed) != 0 })
    }

    /// The control thread's only write, to a slot that the worker has stopped using. Gauges are excluded: they return to
    /// zero anyway, and a worker that is just ending the last request would make them negative.
    private func reset(_ indices: [Int]) {
        for index in indices { words[index].store(0, ordering: .relaxed) }
    }

    /// Adds this block's own metrics to `totals`.
    func add(to totals: inout Tally<WorkerMetric>) {
        for metric in WorkerMetric.allCases { totals[metric] += read(metric) }
    }

    func add(to causes: inout Tally<ErrorCause>) {
        for cause in ErrorCause.allCases {
            causes[cause] += words[Self.causesAt + cause.rawValue].load(ordering: .relaxed)
        }
    }

    /// Adds a frontend's metrics to `counted`.
    func add(to counted: inout Tally<FrontendMetric>, frontend slot: Int) {
        for metric in FrontendMetric.allCases { counted[metric] += read(metric, frontend: slot) }
    }

    /// Adds a backend's metrics to `counted`.
    func add(to counted: inout Tally<BackendMetric>, backend slot: Int) {
        for metric in BackendMetric.allCases { counted[metric] += read(metric, backend: slot) }
    }

    func add(to groups: inout ClientGroups, frontend slot: Int) {
        add(ClientEvent.allCases, to: &groups, at: Self.groups(ofFrontend: slot))
    }

    func add(to groups: inout ClientGroups, backend slot: Int) {
        add(ClientEvent.ofBackends, to: &groups, at: Self.groups(ofBackend: slot))
    }

    private func add(_ events: [ClientEvent], to groups: inout ClientGroups, at start: Int) {
        for event in events {
            for group in 0..<ClientGroups.count {
                let counted = words[start + ClientGroups.offset(of: event, group: group)].load(ordering: .relaxed)
                if counted != 0 { groups[event, group: group] += counted }
            }
        }
    }

    /// Adds a server's metrics to `counted`.
    func add(to counted: inout Tally<ServerMetric>, slot: Int) {
        for metric in ServerMetric.allCases { counted[metric] += read(metric, slot: slot) }
    }

    /// Adds a server's share to `traffic`.
    func add(to traffic: inout ServerTraffic, slot: Int) {
        func load(_ counter: AttemptCounter) -> Int { words[Self.index(counter, slot)].load(ordering: .relaxed) }
        traffic.sessions += read(.sessions, slot: slot)
        traffic.waiting += load(.waiting)
        traffic.requests += read(.requests, slot: slot)
        // Most errors leave their request unanswered too.
        traffic.failures += read(.responses5, slot: slot) + max(read(.errors, slot: slot), load(.unanswered))
        let good = read(.responses1, slot: slot) + read(.responses2, slot: slot) + read(.responses3, slot: slot)
        traffic.goodResponses += good
        traffic.responses += good + read(.responses4, slot: slot) + read(.responses5, slot: slot)
        traffic.strayResponses += load(.strayResponses)
        traffic.latencyUs &+= words[Self.latency(ofServer: slot)].load(ordering: .relaxed)
        traffic.clients |= UInt32(truncatingIfNeeded: load(.clients))
        traffic.failedClients |= UInt32(truncatingIfNeeded: load(.clients) >> 32)
    }

    /// Adds a server's latency histogram to `metrics`.
    func add(to metrics: inout LatencyMetrics, slot: Int) {
        precondition(slot < ProxyLimits.serversMax)
        let start = Self.latency(ofServer: slot)
        metrics.sumUs += UInt64(words[start].load(ordering: .relaxed))
        for bucket in 0..<LatencyMetrics.bucketCount {
            metrics.counts[bucket] += UInt64(words[start + 1 + bucket].load(ordering: .relaxed))
        }
    }
}

/// The writing side of `Counters`. Holds a plain pointer, so counting causes no reference counting. One thread only.
struct CounterWriter {
    fileprivate let words: UnsafeMutablePointer<Atomic<Int>>

    @inline(__always) private func add(_ index: Int, _ amount: Int) {
        let value = words[index].load(ordering: .relaxed)
        words[index].store(value &+ amount, ordering: .relaxed)
    }

    @inline(__always) func add(_ metric: WorkerMetric, _ amount: Int = 1) { add(metric.rawValue, amount) }

    func add(cause: ErrorCause) { add(Counters.causesAt + cause.rawValue, 1) }

    /// - Parameter slot: below `ProxyLimits.serversMax`.
    @inline(__always) func add(_ metric: ServerMetric, slot: Int, _ amount: Int = 1) {
        add(Counters.index(metric, slot), amount)
    }

    @inline(__always) func add(attempts counter: AttemptCounter, slot: Int, _ amount: Int = 1) {
        add(Counters.index(counter, slot), amount)
    }

    /// Sets the client's bit in `AttemptCounter.clients`.
    func mark(client hash: UInt64, hasFailed: Bool, slot: Int) {
        let index = Counters.index(AttemptCounter.clients, slot)
        let bits: Int = (hasFailed ? 0x1_0000_0001 : 1) &<< Int(hash >> 59)
        words[index].store(words[index].load(ordering: .relaxed) | bits, ordering: .relaxed)
    }

    func forgetClients(slot: Int) { words[Counters.index(AttemptCounter.clients, slot)].store(0, ordering: .relaxed) }

    /// - Parameter frontend: a slot below `ProxyLimits.frontendsMax`.
    @inline(__always) func add(_ metric: FrontendMetric, frontend: Int, _ amount: Int = 1) {
        add(Counters.index(metric, frontend), amount)
    }

    /// - Parameter backend: a slot below `ProxyLimits.backendsMax`.
    @inline(__always) func add(_ metric: BackendMetric, backend: Int, _ amount: Int = 1) {
        add(Counters.index(metric, backend), amount)
    }

    @inline(__always) func add(_ event: ClientEvent, of client: SocketAddress, frontend: Int) {
        add(Counters.groups(ofFrontend: frontend) + ClientGroups.offset(of: event, client: client), 1)
    }

    @inline(__always) func add(_ event: ClientEvent, of client: SocketAddress, backend: Int) {
        add(Counters.groups(ofBackend: backend) + ClientGroups.offset(of: event, client: client), 1)
    }

    @inline(__always) func set(_ metric: FrontendMetric, frontend: Int, _ value: Int) {
        words[Counters.index(metric, frontend)].store(value, ordering: .relaxed)
    }

    /// Counts a server's response by status class and latency.
    @inline(__always) func answered(slot: Int, status: Int, us: UInt64) {
        let start = Counters.latency(ofServer: slot)
        add(start, Int(us))
        add(start + 1 + LatencyMetrics.bucket(us: us), 1)
        add(Counters.index(ServerMetric.responses1, slot) + Self.kind(of: status) - 1, 1)
    }

    func set(_ metric: WorkerMetric, _ value: Int) { words[metric.rawValue].store(value, ordering: .releasing) }

    /// Counts a response to a frontend's client by its status.
    @inline(__always) func response(status: Int, frontend: Int32) {
        let kind = Self.kind(of: status)
        add(WorkerMetric.responses0.rawValue + kind, 1)
        add(Counters.index(FrontendMetric.responses1, Int(frontend)) + kind - 1, 1)
    }

    @inline(__always) func response(status: Int, backend: Int) {
        add(Counters.index(BackendMetric.responses1, backend) + Self.kind(of: status) - 1, 1)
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
