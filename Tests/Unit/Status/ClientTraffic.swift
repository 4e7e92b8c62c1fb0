// ClientTraffic: turns a test's requests into a node's problems and the rows of its timeline.

import Gossip
import Proxy

@testable import NodeStatus

/// One frontend and its backend, whose clients are known by their groups.
struct ClientTraffic {
    /// False: the counters don't tell clients apart, as the control of a comparison.
    var knowsClients = true
    private var backend = BackendMetrics()
    private var frontend = Tally<FrontendMetric>()
    private var frontendClients = ClientGroups()
    private var meter = OutcomeMeter()
    private var metrics = ClusterMetrics(nodeCount: 1)
    private var lastMinute = LastMinute()
    private var now = Instant(nanoseconds: 1_000_000_000_000)
    private var watch = OutageWatch(node: "n1")
    private var events: [KeptEvent] = []
    /// A test's first second ends at 0.
    private var wallMs: Int64 = -1_000
    private(set) var problems: [Problem] = []

    /// The events pass through their stored form.
    var rows: [Timeline.Row] {
        Timeline(events.compactMap { KeptEvent(payload: $0.payload, node: $0.node, atMs: $0.atMs) }).rows()
    }

    var hasOutage: Bool { problems.contains { $0.level == .outage } }

    init(knowsClients: Bool = true) {
        self.knowsClients = knowsClients
        metrics.keep(backends: ["web"])
        endSecond()
    }

    mutating func add(_ event: ClientEvent, _ count: Int, from client: Int) {
        let counted: [ClientEvent: [BackendMetric]] = [
            .served: [.served, .responses2, .promptResponses], .failed: [.failed, .serverErrors, .responses5],
            .gaveUp: [.abandoned, .gaveUp],
        ]
        for metric in counted[event] ?? [] { backend.counted[metric] += count }
        if event == .served { frontend[.newTLS13] += min(1, count) }
        if event == .rejected { frontend[.failedTLSRefused] += count }
        let group = knowsClients ? client : 0
        if event != .rejected { backend.clients[event, group: group] += count }
        if event == .served || event == .rejected { frontendClients[event, group: group] += count }
    }

    mutating func addNotFound(_ count: Int, from client: Int) {
        add(.served, count, from: client)
        backend.counted[.responses2] -= count
        backend.counted[.responses4] += count
    }

    mutating func setWaiting(_ count: Int) { backend.counted[.waiting] = count }

    mutating func failLogins(_ count: Int, from client: Int) {
        frontend[.loginsFailed] += count
        frontendClients[.failed, group: client] += count
    }

    mutating func endSecond() {
        now = now.advanced(by: .seconds(1))
        metrics.record(meter.step(backend, hasHTTPCheck: true).map { $0.row(of: "web") }, from: 0, boot: 1, now: now)
        lastMinute.record(["https": frontend], clients: ["https": frontendClients], now: now)
        var fact = BackendFact(name: "web", servers: [])
        fact.clients = metrics.outcomes(of: "web", now: now)
        problems = fact.problems + lastMinute.facts.flatMap { $0.problems }
        var findings = Findings(problems, [fact])
        findings.requests["web"] = meter.own
        events += watch.step(findings, hasClients: true, nowMs: wallMs)
        wallMs += 1_000
    }
}
