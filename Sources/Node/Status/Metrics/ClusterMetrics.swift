// ClusterMetrics: the latest metrics from every node, with their age and the rates derived from them.
// Pure: rows and `now` in, metrics out.
//
// Counters start at 0 with a node's process, so a sum over all nodes drops when one restarts. Rates and graphs are
// computed from per-node differences and aren't affected.

package import Gossip
import Proxy

/// The latest row that one node sent about itself or about one server.
package struct PeerRow<Field: RowField>: Sendable, Equatable {
    package var metrics: Row<Field>
    var at: Instant
    var requestsPerSecond = 0.0
    var errorsPerSecond = 0.0

    package func age(now: Instant) -> Duration { max(.zero, at.duration(to: now)) }

    package func ageMs(now: Instant) -> Int { Int(clamping: age(now: now).nanoseconds / 1_000_000) }

    package func isFresh(now: Instant) -> Bool { age(now: now) <= ClusterMetrics.freshFor }
}

package struct ClusterMetrics: Sendable {
    /// A node's rates, sessions and connections are left out of the totals when its row is older than this.
    package static let freshFor = Duration.seconds(3)
    /// The interval between two samples of the graphs.
    package static let samplePeriod = Duration.seconds(2)

    /// The traffic between two rows that one node sent about a server or a backend.
    package struct Increase {
        let backend: String
        var outcomes = ClientOutcomes.idle
        var latency: LatencyMetrics?
        let since: Instant
    }

    private struct NodeRows: Sendable {
        var boot: UInt64 = 0
        var totals: PeerRow<NodeField>?
        var servers: [String: PeerRow<ServerField>] = [:]
        var backends: [String: PeerRow<OutcomeField>] = [:]
    }

    private var nodes: [NodeRows]
    private(set) var total = Trace()
    private(set) var traces: [String: Trace] = [:]
    private var recent: [String: RecentWork] = [:]
    private var histories: [String: OutcomeHistory] = [:]
    /// The backends that get connections from the kernel, which no worker counts.
    var forwardedBackends: Set<String> = []
    /// The outcomes of all backends together.
    private(set) var outcomeTrace = Trace()
    private var sampledAt: Instant?

    package init(nodeCount: Int) { nodes = Array(repeating: NodeRows(), count: nodeCount) }

    /// Records rows that a node has just sent. Rows of unconfigured servers are ignored (see `keep`).
    @discardableResult
    package mutating func record(_ rows: [MetricRow], from node: Int, boot: UInt64, now: Instant) -> [Increase] {
        guard nodes.indices.contains(node), boot >= nodes[node].boot else { return [] }
        if boot != nodes[node].boot { nodes[node] = NodeRows(boot: boot) }
        var increases: [Increase] = []
        for row in rows {
            if row.name.isEmpty {
                record(NodeRow(row), from: node, now: now)
            } else if let increase = record(row, from: node, now: now) {
                increases.append(increase)
                guard increase.outcomes != .idle else { continue }
                histories[increase.backend]?.add(increase.outcomes, from: node, at: now)
                outcomeTrace.add(requests: increase.outcomes.requests, errors: increase.outcomes.failed)
            }
        }
        return increases
    }

    private mutating func record(_ metrics: NodeRow, from node: Int, now: Instant) {
        let last = nodes[node].totals
        var latest = PeerRow(metrics: metrics, at: now)
        let requests = Self.grown(metrics[.requests], last?.metrics[.requests])
        let errors = Self.grown(metrics[.errors], last?.metrics[.errors])
        latest.pace(requests, errors, since: last)
        nodes[node].totals = latest
        total.add(requests: requests, errors: errors)
    }

    private mutating func record(_ row: MetricRow, from node: Int, now: Instant) -> Increase? {
        if ClientOutcomes.isOutcomeRow(row) { return recordOutcomes(row, from: node, now: now) }
        guard traces[row.name] != nil else { return nil }
        let metrics = ServerRow(row)
        let last = nodes[node].servers[row.name]
        var latest = PeerRow(metrics: metrics, at: now)
        let requests = Self.grown(metrics[.requests], last?.metrics[.requests])
        let errors = Self.grown(metrics[.errors], last?.metrics[.errors])
        latest.pace(requests, errors, since: last)
        nodes[node].servers[row.name] = latest
        guard let last, metrics != last.metrics else { return nil }
        let outcomes = ServerOutcomes(metrics, since: last.metrics)
        traces[row.name]?.add(requests: requests, errors: outcomes.failed)
        recent[row.name, default: RecentWork()].add(outcomes, at: now)
        var increase = Increase(backend: row.backend, latency: outcomes.latency, since: last.at)
        let countsOutcomes = nodes[node].backends[increase.backend] != nil
        if !countsOutcomes { increase.outcomes = ClientOutcomes(estimatedFrom: outcomes) }
        return increase
    }

    private mutating func recordOutcomes(_ row: MetricRow, from node: Int, now: Instant) -> Increase? {
        let backend = row.backend
        guard histories[backend] != nil, !forwardedBackends.contains(backend) else {
            nodes[node].backends[backend] = nil
            return nil
        }
        let totals = ClientOutcomes(row)
        let last = nodes[node].backends.updateValue(PeerRow(metrics: totals, at: now), forKey: backend)
        guard let last, totals != last.metrics else { return nil }
        return Increase(backend: backend, outcomes: totals.increase(since: last.metrics), since: last.at)
    }

    /// The increase of a counter. A lower value than before means that the counter was reset.
    static func grown(_ count: UInt64, _ last: UInt64?) -> UInt64 {
        guard let last else { return 0 }
        return count >= last ? count &- last : count
    }

    /// Keeps metrics of these servers, and forgets all others'.
    mutating func keep(_ names: [String]) {
        let wanted = Set(names)
        traces = traces.filter { wanted.contains($0.key) }
        recent = recent.filter { wanted.contains($0.key) }
        for name in names where traces[name] == nil { traces[name] = Trace() }
        for node in nodes.indices { nodes[node].servers = nodes[node].servers.filter { wanted.contains($0.key) } }
    }

    /// Keeps the outcomes of these backends, and forgets all others'.
    mutating func keep(backends: [String]) {
        let wanted = Set(backends)
        histories = histories.filter { wanted.contains($0.key) }
        for name in backends where histories[name] == nil { histories[name] = OutcomeHistory() }
        for node in nodes.indices { nodes[node].backends = nodes[node].backends.filter { wanted.contains($0.key) } }
    }

    /// Adds a sample to the graphs when one is due. Call it about once a second.
    package mutating func sample(now: Instant) {
        guard let last = sampledAt else {
            sampledAt = now
            return
        }
        let spanMs = last.duration(to: now).milliseconds
        guard spanMs >= Self.samplePeriod.milliseconds - 100 else { return }
        sampledAt = now
        total.sample(seconds: spanMs / 1000)
        outcomeTrace.sample(seconds: spanMs / 1000)
        for name in traces.keys { traces[name]?.sample(seconds: spanMs / 1000) }
    }

    // MARK: - Queries

    /// A server's recent outcomes on all nodes together; nil if it has had no activity yet.
    func recent(of server: String, now: Instant) -> RecentWork? {
        var work = recent[server]
        work?.rotate(now)
        return work
    }

    /// What the clients of a backend get on all nodes together.
    func outcomes(of backend: String, now: Instant) -> OutcomeSummary {
        var summary = histories[backend]?.summary(now: now) ?? OutcomeSummary()
        for node in nodes {
            guard let row = node.backends[backend], row.isFresh(now: now) else { continue }
            summary.lately[.waiting] &+= row.metrics[.waiting]
            summary.lately[.overdue] &+= row.metrics[.overdue]
        }
        return summary
    }

    package func totals(of node: Int) -> PeerRow<NodeField>? { nodes[node].totals }

    /// The run of a node that its rows are from.
    package func boot(of node: Int) -> UInt64 { nodes[node].boot }

    func metrics(of server: String, at node: Int) -> PeerRow<ServerField>? { nodes[node].servers[server] }

    /// The rows that the nodes have just sent about a server.
    func freshRows(of server: String, now: Instant) -> [ServerRow] {
        nodes.compactMap { $0.servers[server] }.filter { $0.isFresh(now: now) }.map(\.metrics)
    }

    /// All nodes' metrics of a server, added up.
    func metrics(of server: String, now: Instant) -> ServerTotal {
        var total = ServerTotal()
        let rows = nodes.compactMap { $0.servers[server] }
        for latest in rows { total.metrics.add(latest.metrics, .server, isFresh: latest.isFresh(now: now)) }
        let fresh = rows.filter { $0.isFresh(now: now) }
        total.requestsPerSecond = fresh.map(\.requestsPerSecond).reduce(0, +)
        total.errorsPerSecond = fresh.map(\.errorsPerSecond).reduce(0, +)
        return total
    }
}

/// A server's metrics, summed over all nodes.
struct ServerTotal: Sendable, Equatable {
    var metrics = ServerRow()
    var requestsPerSecond = 0.0
    var errorsPerSecond = 0.0
}

extension MetricRow {
    fileprivate var backend: String { String(name.prefix { $0 != "/" }) }
}

extension PeerRow {
    /// Sets the rates from the counters' increase since the previous row.
    fileprivate mutating func pace(_ requests: UInt64, _ errors: UInt64, since last: PeerRow?) {
        guard let last else { return }
        let seconds = last.at.duration(to: at).milliseconds / 1000
        // Rows that arrive almost together give no reliable rate.
        guard seconds >= 0.1 else {
            (requestsPerSecond, errorsPerSecond) = (last.requestsPerSecond, last.errorsPerSecond)
            return
        }
        requestsPerSecond = Double(requests) / seconds
        errorsPerSecond = Double(errors) / seconds
    }
}

/// Requests and errors per second over the last two minutes, oldest first.
package struct Trace: Sendable, Equatable {
    package static let samplesMax = 60

    package private(set) var requests: [Float] = []
    package private(set) var errors: [Float] = []
    private var newRequests: UInt64 = 0
    private var newErrors: UInt64 = 0

    mutating func add(requests: UInt64, errors: UInt64) {
        newRequests = newRequests +| requests
        newErrors = newErrors +| errors
    }

    /// Replaces the errors with those of a trace that ends at the same time.
    mutating func adoptErrors(of other: Trace) {
        errors = Array([requests.map { _ in 0 }, other.errors].joined().suffix(requests.count))
    }

    mutating func sample(seconds: Double) {
        guard seconds > 0 else { return }
        requests.append(Float(Double(newRequests) / seconds))
        errors.append(Float(Double(newErrors) / seconds))
        if requests.count > Self.samplesMax { requests.removeFirst() }
        if errors.count > Self.samplesMax { errors.removeFirst() }
        newRequests = 0
        newErrors = 0
    }
}
