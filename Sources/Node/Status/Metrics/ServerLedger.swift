// ServerLedger: aggregates all nodes' per-server metrics once a second. Pure. The reporter owns the only instance.

package import Gossip
package import NodeCertificates
package import NodeConfiguration
package import Proxy

/// The control thread's snapshot at the end of a second.
package final class ServerSecond: Sendable {
    package let now: Instant
    /// This node's index in the node list.
    package let node: Int
    package let boot: UInt64
    package let configuration: Configuration
    let servers: ServerList
    package let situation: Situation
    /// The certificates that the cluster has agreed on.
    package let agreed: AgreedState
    /// The time of day, milliseconds since 1970.
    package let wallMs: Int64
    let coverage: Coverage

    package init(
        now: Instant, node: Int, boot: UInt64, configuration: Configuration, servers: ServerList,
        situation: Situation = Situation(), agreed: AgreedState = AgreedState(), wallMs: Int64 = 0,
        coverage: Coverage = Coverage()
    ) {
        self.now = now
        self.node = node
        self.boot = boot
        self.configuration = configuration
        self.servers = servers
        self.situation = situation
        self.agreed = agreed
        self.wallMs = wallMs
        self.coverage = coverage
    }
}

package struct ServerLedger: Sendable {
    package private(set) var metrics: ClusterMetrics
    /// The names of the current servers and backends.
    private var names: [String] = []
    private var backends: [String] = []
    /// This node's metrics of each of them, and their rows. A row is rebuilt only when its metrics change.
    private var counted: [ServerMetrics?] = []
    private var rows: [MetricRow] = []
    private var meters: [String: OutcomeMeter] = [:]
    /// The row that the next bulletin begins with.
    private var nextRow = 0
    private var certificates = CachedCertificateFact()
    package private(set) var lastMinute = LastMinute()
    package var recorder = HourRecorder()

    package init(nodeCount: Int) { metrics = ClusterMetrics(nodeCount: nodeCount) }

    /// Records the server rows of one node.
    package mutating func record(_ rows: [MetricRow], from node: Int, boot: UInt64, at instant: Instant) {
        recorder.record(metrics.record(rows, from: node, boot: boot, now: instant), from: node, now: instant)
    }

    /// Records this node's own metrics.
    /// - Returns: this second's encoded bulletins. Servers are reported in rotation if they don't all fit.
    package mutating func close(_ second: ServerSecond, _ own: Metrics) -> [[UInt8]] {
        lastMinute.record(
            own.frontends, own.totals, unrouted: own.causes[.noRoute], clients: own.frontendClients, now: second.now)
        let proxies = second.configuration.frontends.filter { $0.mode == .http }.map {
            ($0.name, $0.settings.trustedProxies)
        }
        lastMinute.watchProxies(own, trusted: Dictionary(proxies) { first, _ in first })
        let names = second.servers.backends.joined().map(\.name)
        if names != self.names || second.servers.names != backends {
            (self.names, backends) = (names, second.servers.names)
            metrics.keep(names + backends.map(Self.unservedRow))
            metrics.keep(backends: backends)
            meters = meters.filter { own.backends[$0.key] != nil }
            counted = Array(repeating: nil, count: names.count)
            rows = names.map(ServerRow().row)
        }
        for (index, name) in names.enumerated() {
            let latest = own.servers[name]
            guard latest != counted[index] else { continue }
            (counted[index], rows[index]) = (latest, ServerRow(latest ?? ServerMetrics()).row(of: name))
        }
        metrics.forwardedBackends = Set(
            second.configuration.frontends.lazy.filter(\.isForwardedByKernel).map(\.backendName))
        // Outcomes come first: until a node has them, it estimates them from the other rows.
        let rows = outcomeRows(own, second.configuration) + rows + unservedRows(own, node: second.node)
        recorder.close(second, rowCount: rows.count)
        record(rows, from: second.node, boot: second.boot, at: second.now)
        metrics.sample(now: second.now)
        guard !rows.isEmpty else { return [] }
        let (payloads, count) = Bulletin.metrics(of: rows, from: nextRow % rows.count)
        nextRow = (nextRow + count) % rows.count
        return payloads
    }

    private mutating func outcomeRows(_ own: Metrics, _ configuration: Configuration) -> [MetricRow] {
        configuration.backends.flatMap { backend -> [MetricRow] in
            guard let counted = own.backends[backend.name] else { return [] }
            return meters[backend.name, default: OutcomeMeter()].step(counted, hasHTTPCheck: backend.hasHTTPCheck)
                .map { $0.row(of: backend.name) }
        }
    }

    /// The name of the row with a backend's requests that found no server. No server has such a name, so older versions
    /// ignore the row.
    static func unservedRow(of backend: String) -> String { "\(backend)/" }

    private func unservedRows(_ own: Metrics, node: Int) -> [MetricRow] {
        backends.flatMap { backend -> [MetricRow] in
            guard let count = own.backends[backend]?[.unserved], count > 0 else { return [] }
            var row = ServerRow()
            (row[.requests], row[.errors]) = (UInt64(count), UInt64(count))
            let name = Self.unservedRow(of: backend)
            // A first row is only a baseline. Without one of zeros, the first second of an outage wouldn't count.
            return (metrics.metrics(of: name, at: node) == nil ? [ServerRow(), row] : [row]).map { $0.row(of: name) }
        }
    }

    /// Evaluates the current problems.
    package mutating func findings(_ second: ServerSecond) -> Findings {
        let certificates = evaluate(
            second.configuration, second.agreed, wallMs: second.wallMs, now: second.now)
        let backends = second.situation.backends(second.configuration, second.servers, metrics, now: second.now)
        var situation = second.situation
        situation.facts += lastMinute.facts
        var findings = Findings(situation.problems(backends, certificates), backends)
        (findings.shared, findings.shutOut) = (situation.shared(certificates), lastMinute.shutOut)
        findings.busy = lastMinute.busy
        findings.requests = meters.mapValues(\.own)
        return findings
    }

    /// Evaluates the certificates, or returns the cached result.
    package mutating func evaluate(
        _ configuration: Configuration, _ agreed: AgreedState, wallMs: Int64, now: Instant
    ) -> CertificateFact {
        if certificates.isOld(configuration, agreed, now: now) {
            certificates = CachedCertificateFact(configuration, agreed, wallMs: wallMs, now: now)
            lastMinute.lostNames = configuration.lostNames
        }
        return certificates.fact
    }

    /// By name, the load of each backend with `autoscale`, in the unit of its rules.
    package func loads(_ second: ServerSecond) -> [String: Double] {
        var loads: [String: Double] = [:]
        for (backend, servers) in zip(second.configuration.backends, second.servers.backends) {
            guard let rules = backend.autoscale else { continue }
            let totals = servers.lazy.map { metrics.metrics(of: $0.name, now: second.now) }
            switch rules.share {
            case .requests: loads[backend.name] = totals.reduce(0) { $0 + $1.requestsPerSecond }
            case .sessions: loads[backend.name] = totals.reduce(0) { $0 + Double($1.metrics[.sessions]) }
            }
        }
        return loads
    }
}

/// A cached `CertificateFact`. There may be thousands of certificates and they rarely change, so they are evaluated
/// again only after a change or after `keptFor`.
private struct CachedCertificateFact {
    private static let keptFor = Duration.seconds(10)

    private(set) var fact = CertificateFact()
    private var at: Instant?
    private var digest = ""
    /// The digest doesn't cover the top-level certificates.
    private var certificates: [TLSCertificate] = []
    private var agreed: [TLSCertificate] = []
    private var revisions: [String: UInt64] = [:]

    init() {}

    init(_ configuration: Configuration, _ agreed: AgreedState, wallMs: Int64, now: Instant) {
        fact = CertificateFact(
            configuration.servedCertificates, configuration, agreed, now: Int(wallMs / 1000))
        (at, digest, self.agreed) = (now, configuration.digest, configuration.agreedCertificates)
        (revisions, certificates) = (agreed.revisions, configuration.certificates)
    }

    func isOld(_ configuration: Configuration, _ agreed: AgreedState, now: Instant) -> Bool {
        guard let at, at.duration(to: now) < Self.keptFor else { return true }
        return digest != configuration.digest || self.agreed != configuration.agreedCertificates
            || revisions != agreed.revisions || certificates != configuration.certificates
            // New gossip keys change neither the digest nor a revision.
            || fact.hasAged == agreed.aged.isEmpty || fact.unreadable != agreed.unreadable
    }
}
