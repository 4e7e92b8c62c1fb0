// TrafficStats: what happened to the requests at each HTTP port of one node. `CanaryAnalysis` compares two of these.
// Pure.

import Gossip
import NodeConfiguration
import Proxy

package struct TrafficStats: Sendable, Equatable {
    /// Identifies a frontend as its clients do. Its name may differ between two configurations.
    struct Port: Sendable, Hashable {
        /// Empty: all addresses.
        var address = ""
        var number: UInt16
        var isTLS = false
    }

    package struct Counts: Sendable, Equatable {
        var requests = 0
        /// Responses that the configuration asks for, such as a rule's 403. The plan shows these, so the canary ignores
        /// them.
        var configured = 0
        /// Responses with status 300 to 399, including those of rules.
        var redirected = 0
        /// Other responses with status 400 to 499, and with 500 and above.
        var refused = 0
        var failed = 0
        /// Requests that ended without a response, and those that are waiting for one now. Neither is part of
        /// `requests`.
        var abandoned = 0
        var waiting = 0
        var handshakes = 0
        /// Not counting clients that disconnected or didn't speak TLS.
        var failedHandshakes = 0
        /// Connections to servers that the node may have to open before its latency is normal.
        var coldConnections = 0
        var latency = LatencyMetrics()
        /// The decisions of login services, and the denials among them.
        var logins = 0
        var deniedLogins = 0
        /// `redirected` and `refused` by `ClientGroups`.
        var redirectedByClient = [Int](repeating: 0, count: ClientGroups.count)
        var refusedByClient = [Int](repeating: 0, count: ClientGroups.count)

        package init(
            requests: Int = 0, configured: Int = 0, redirected: Int = 0, refused: Int = 0, failed: Int = 0,
            abandoned: Int = 0, waiting: Int = 0, handshakes: Int = 0, failedHandshakes: Int = 0,
            coldConnections: Int = 0, logins: Int = 0, deniedLogins: Int = 0
        ) {
            (self.requests, self.configured, self.redirected) = (requests, configured, redirected)
            (self.refused, self.failed, self.abandoned) = (refused, failed, abandoned)
            (self.waiting, self.handshakes, self.failedHandshakes) = (waiting, handshakes, failedHandshakes)
            (self.coldConnections, self.logins, self.deniedLogins) = (coldConnections, logins, deniedLogins)
        }

        var unanswered: Int { abandoned +| waiting }
        var received: Int { requests +| unanswered }
        var notRefused: Int { max(0, requests -| refused) }
    }

    var ports: [Port: Counts] = [:]

    func sum(_ count: KeyPath<Counts, Int>) -> Int { ports.values.reduce(0) { $0 +| $1[keyPath: count] } }

    /// The port numbers whose clients could use either node.
    func ports(sharedWith other: TrafficStats) -> [UInt16] {
        let different = Set(ports.keys).symmetricDifference(other.ports.keys)
        return Set(ports.keys.map(\.number)).subtracting(different.map(\.number)).sorted()
    }

    func since(_ before: TrafficStats) -> TrafficStats {
        var grown = self
        for (port, counts) in ports { grown.ports[port] = counts.since(before.ports[port] ?? Counts()) }
        return grown
    }

    /// Like `since`, without the requests that were already waiting, such as those that an earlier canary sent to a
    /// server that hangs. They are taken to be still waiting, or else to have been abandoned or to have failed.
    func begun(after before: TrafficStats) -> TrafficStats {
        var stats = since(before)
        for (port, var counts) in stats.ports {
            var earlier = before.ports[port]?.waiting ?? 0
            counts.requests = max(0, counts.requests -| max(0, earlier -| counts.unanswered))
            for counter in [\Counts.waiting, \.abandoned, \.failed] {
                let share = min(earlier, counts[keyPath: counter])
                (counts[keyPath: counter], earlier) = (counts[keyPath: counter] -| share, earlier -| share)
            }
            stats.ports[port] = counts
        }
        return stats
    }
}

extension TrafficStats {
    /// The counts since the node started. TCP ports are excluded: diverting them would split a service between two sets
    /// of servers.
    init(_ metrics: Metrics, _ configuration: Configuration, workers: Int) {
        let servers = Dictionary(grouping: metrics.servers) { $0.key.prefix { $0 != "/" } }
        let tcp = Set(configuration.frontends.filter { $0.trafficMode == .tcp }.map(\.port))
        for frontend in configuration.frontends where !tcp.contains(frontend.port) && !frontend.isUDP {
            guard let counted = metrics.frontends[frontend.name] else { continue }
            var counts = Counts(counted)
            let clients = metrics.frontendClients[frontend.name] ?? ClientGroups()
            counts.redirectedByClient = clients[.redirected]
            counts.refusedByClient = clients[.refused]
            var backends = Set(frontend.routes.map(\.backend))
            backends.formUnion(frontend.settings.requestRules.flatMap(\.backends))
            if !frontend.backendName.isEmpty { backends.insert(frontend.settings.backend) }
            backends.formUnion(
                backends.filter(configuration.backends.indices.contains).flatMap {
                    configuration.backends[$0].loginBackends
                })
            for index in backends where configuration.backends.indices.contains(index) {
                for (_, server) in servers[configuration.backends[index].name[...]] ?? [] {
                    counts.latency.counts = zip(counts.latency.counts, server.latency.counts).map { $0 +| $1 }
                    counts.coldConnections = counts.coldConnections +| workers
                }
            }
            ports[
                Port(
                    address: frontend.address ?? "", number: UInt16(clamping: frontend.port),
                    isTLS: frontend.tlsOptions != nil)] = counts
        }
    }
}

extension TrafficStats.Counts {
    fileprivate static var counters: [WritableKeyPath<Self, Int>] {
        [\.requests, \.configured, \.refused, \.failed, \.handshakes, \.failedHandshakes, \.abandoned, \.redirected]
    }

    /// Sent after all ports.
    fileprivate static var loginCounters: [WritableKeyPath<Self, Int>] { [\.logins, \.deniedLogins] }

    /// Sent after the logins of all ports.
    fileprivate static var groupCounters: [WritableKeyPath<Self, [Int]>] {
        [\.redirectedByClient, \.refusedByClient]
    }

    /// The counters and the gauges, in the order in which they are sent.
    fileprivate static var wireFields: [WritableKeyPath<Self, Int>] { counters + [\.coldConnections, \.waiting] }

    fileprivate init(_ counted: Tally<FrontendMetric>) {
        func sum(_ metrics: FrontendMetric...) -> Int { metrics.reduce(0) { $0 +| counted[$1] } }
        requests = sum(.responses2, .responses3, .responses4, .responses5)
        redirected = counted[.responses3]
        configured = sum(.ruleResponses4, .ruleResponses5)
        refused = max(0, counted[.responses4] -| counted[.ruleResponses4])
        failed = max(0, counted[.responses5] -| counted[.ruleResponses5])
        (abandoned, waiting) = (counted[.abandoned], max(0, counted[.waiting]))
        (logins, deniedLogins) = (sum(.loginsAllowed, .loginsDenied), counted[.loginsDenied])
        failedHandshakes = max(0, counted[.failedTLS] -| sum(.failedTLSLeft, .failedTLSForeign))
        handshakes = failedHandshakes +| sum(.newTLS12, .resumedTLS12, .newTLS13, .resumedTLS13)
    }

    fileprivate func since(_ before: Self) -> Self {
        var grown = self
        for counter in [Self.counters, Self.loginCounters].joined() {
            grown[keyPath: counter] = max(0, self[keyPath: counter] -| before[keyPath: counter])
        }
        for groups in Self.groupCounters {
            grown[keyPath: groups] = zip(self[keyPath: groups], before[keyPath: groups]).map { max(0, $0 -| $1) }
        }
        grown.latency.counts = zip(latency.counts, before.latency.counts).map { $0 -| $1 }
        return grown
    }
}

// MARK: - Between nodes

extension TrafficStats {
    func write(to writer: inout ByteWriter) {
        writer.varint(ports.count)
        for (port, counts) in ports {
            writer.string(port.address)
            writer.varint(Int(clamping: port.number))
            writer.flag(port.isTLS)
            for counter in Counts.wireFields { writer.varint(counts[keyPath: counter]) }
            for count in counts.latency.counts { writer.varint(count) }
        }
        for (_, counts) in ports {
            for counter in Counts.loginCounters { writer.varint(counts[keyPath: counter]) }
        }
        for (_, counts) in ports {
            for count in Counts.groupCounters.flatMap({ counts[keyPath: $0] }) { writer.varint(count) }
        }
    }

    init(from reader: inout ByteReader) {
        var order: [Port] = []
        for _ in 0..<reader.count(limit: ProxyLimits.frontendsMax) {
            let port = Port(
                address: reader.string(limit: 64), number: UInt16(clamping: reader.count(limit: 65_535)),
                isTLS: reader.flag())
            var counts = Counts()
            for counter in Counts.wireFields {
                counts[keyPath: counter] = reader.count(limit: 1 << 62)
            }
            counts.latency.counts = counts.latency.counts.map { _ in reader.varint() }
            ports[port] = counts
            order.append(port)
        }
        for port in order {
            for counter in Counts.loginCounters { ports[port]?[keyPath: counter] = reader.count(limit: 1 << 62) }
        }
        for port in order {
            for groups in Counts.groupCounters {
                let counts = (0..<ClientGroups.count).map { _ in reader.count(limit: 1 << 62) }
                ports[port]?[keyPath: groups] = counts
            }
        }
    }
}
