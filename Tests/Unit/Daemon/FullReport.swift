// FullReport: a report with a unique value per metric, to expose mix-ups: from 100 for the data plane, from 1000 for
// gossiped metrics, and from 3000 for the rest.

import Gossip
import Proxy
import Testing

@testable import ConfigurationTestSupport
@testable import NodeConfiguration
@testable import NodeDaemon
@testable import NodeStatus

struct FullReport {
    private let now = Instant(nanoseconds: 1_000_000_000_000)
    private let configuration: Configuration
    private let servers: ServerList
    private let core: Member

    init() throws {
        let frontend = "{ name: \"http\", port: 80, mode: \"http\", backend: \"api\" }"
        let route = "routes: [{ host: \"static.example\", path: \"/a\", backend: \"api\" }]"
        let example = Example.full.with(
            frontend,
            "{ name: \"http\", port: 80, backend: \"api\", maxConnections: 900, \(route) }, "
                + "{ name: \"other\", port: 81, backend: \"api\" }")
        configuration = try example.load()
        core = Member(
            configuration.clusterConfiguration(me: MemberID(0)), recovered: RecoveredState(), boot: 1, seed: 1, now: now
        )
        servers = ServerList(configuration: configuration, table: core.table)
    }

    /// What this node's data plane counted.
    var metrics: Metrics {
        var metrics = Metrics()
        let own: [WorkerMetric] = [
            .connections, .idle, .inFlight, .accepted, .requests, .responses0, .responses1, .responses2, .responses3,
            .responses4, .responses5, .retries, .retriesDenied, .errors, .refused, .aborted, .bytesIn, .bytesOut,
            .slowHeads, .slowBodies, .slowReaders, .sourceConnections, .sourceConnectionRate, .sourceRequestRate,
            .acceptPaused, .acceptPausesSystem, .acceptPausesFull,
        ]
        for (number, figure) in own.enumerated() { metrics.totals[figure] = 100 + number }
        (metrics.accessLog.written, metrics.accessLog.dropped) = (130, 131)
        for (number, frontend) in configuration.frontends.enumerated() {
            var counted = Tally<FrontendMetric>()
            counted[.connections] = 140 + 10 * number
            counted[.paused] = 141 + 10 * number
            counted[.pauses] = 142 + 10 * number
            counted[.accepted] = 103 + 41 * number
            metrics.frontends[frontend.name] = counted
        }
        var backend = BackendMetrics()
        backend.counted[.queued] = 160
        backend.counted[.everQueued] = 161
        backend.counted[.queueTimeouts] = 162
        backend.counted[.queueFull] = 163
        backend.longestWaitMs = 164
        metrics.backends["api"] = backend
        for (number, server) in servers.backends.joined().enumerated() {
            let first = 200 + 50 * number
            let counted: [ServerMetric] = [.sessions, .connections, .requests, .retries, .errors, .outlier]
            var some = ServerMetrics()
            for (number, figure) in counted.enumerated() { some.counted[figure] = first + number }
            some.errorsInRow = first + 6
            some.latency.sumUs = UInt64(first + 7)
            some.latency.counts = (0..<LatencyMetrics.bucketCount).map { UInt64(first + 10 + $0) }
            metrics.servers[server.name] = some
        }
        return metrics
    }

    /// This node's own metrics row.
    var ownRow: MetricRow {
        var whole = NodeRow(metrics.totals)
        whole[.uptimeMs] = 3000
        whole[.leadsMs] = 3001
        whole[.ownsMs] = 3002
        whole[.leaseLowMs] = 3003
        whole[.stateIndex] = 3004
        whole.stateDigest = 3005 << 32 | 3006
        whole[.datagramsSent] = 3007
        whole[.version] = 3008
        whole[.wireVersion] = 3009
        whole[.linkFaults] = 3010
        whole[.notReceivingFrom] = 3011
        return whole.row
    }

    /// This node's rows for the servers.
    var serverRows: [MetricRow] {
        var ledger = ServerLedger(nodeCount: 3)
        let second = ServerSecond(now: now, node: 0, boot: 1, configuration: configuration, servers: servers)
        return ledger.close(second, metrics).flatMap { payload -> [MetricRow] in
            guard case .metrics(let rows) = Bulletin.decode(payload) else { return [] }
            return rows
        }
    }

    /// Gossiped metrics: empty a second ago, and now a value in every field.
    private var told: ClusterMetrics {
        var told = ClusterMetrics(nodeCount: 3)
        told.keep(servers.backends.joined().map(\.name))
        for node in 0..<3 {
            let places = (0..<40).map { UInt64(1000 * (node + 1) + $0) }
            var rows = [MetricRow(name: "", values: places)]
            for (number, server) in servers.backends.joined().enumerated() {
                var values = places.map { $0 + 100 * UInt64(number + 1) }
                // Retried errors would be a problem, which the recorded reports don't have.
                values[ServerField.retried5.rawValue] = 0
                rows.append(MetricRow(name: server.name, values: values))
            }
            let nothing = rows.map { MetricRow(name: $0.name, values: []) }
            told.record(nothing, from: node, boot: 1, now: now.advanced(by: .milliseconds(-1200)))
            told.record(rows, from: node, boot: 1, now: now.advanced(by: .milliseconds(-200)))
        }
        return told
    }

    private var draft: StatusReport {
        var report = StatusReport(
            node: "n1", cluster: "web", version: "0.1.0", uptimeSeconds: 3020.5, role: "leader", term: 3021,
            leader: "n1", quorum: true,
            state: .init(index: 3022, digest: "d1", configDigest: "c1", wireVersion: 3023))
        report.vips = [
            .init(
                address: "10.0.0.100/32", interface: "eth0", owner: "n1", lastOwner: "n2", heldHere: true,
                sinceSeconds: 3024.5,
                platform: .init(leads: .elsewhere, name: "i-1", sinceSeconds: 3028.5, problem: "refused"))
        ]
        (report.leaseRemainingMs, report.leaseMs, report.leaderSinceSeconds) = (3025, 3026, 3027.5)
        report.nodes = (0..<3).map { node in
            .init(
                id: "n\(node + 1)", url: "http://10.0.0.1\(node + 1):8084/", alive: node < 2,
                lastHeardMs: 3030 + node, rttMs: Double(3040 + node) / 1000, role: "follower",
                index: UInt64(3050 + node), configDigest: "c\(node + 1)", configDiffers: ["limits"],
                draining: node == 1, gate: node == 0, unfit: node == 0 ? [] : ["gateway"],
                sample: told.sample(of: node, now: now), loss: Double(node) / 8, disagrees: node == 2, version: "0.1.0",
                wireVersion: 3060 + node)
        }
        report.nodes[1].vipConnections = 12
        report.events = [.init(atMs: 1_767_225_600_000, node: "n1", kind: "vip-acquired", text: "took it")]
        report.eventsElsewhere = [.init(atMs: 1_767_225_600_001, node: "n2", kind: "vip-released", text: "gave it")]
        report.refusals = [.init(atMs: 1_767_225_600_002, node: "n1", kind: "refusal", text: "refused it")]
        report.eventCounts = [.init(kind: .drain, count: 3070), .init(kind: .reload, count: 3071)]
        report.logLinesDropped = 3072
        (report.fencing, report.forced) = ("wait", true)
        report.unserved = "an outage"
        report.elections = .init(
            campaigns: 3080, won: 3081, leaderChanges: 3082, leaseLapses: 3083, handovers: 3084, vipAcquisitions: 3085,
            vipLosses: 3086, fenceFailures: 3087)
        report.gossip = .init(
            datagramsSent: 3090, bytesSent: 3091, datagramsReceived: 3092, bytesReceived: 3093, sendErrors: 3094,
            drops: [.init(reason: "badMAC", count: 3095), .init(reason: "byKernel", count: 3096)])
        report.storage = .init(writes: 3100, failures: 3101, syncSeconds: 0.003102)
        report.commands = .init(done: 3110, failed: 3111, killed: 3112, dropped: 3113)
        report.process = .init(
            residentBytesMax: 3120, cpuSeconds: 3121.125, cpuLimit: 3124.5, cpuStandstills: 3125, cpuStolen: 3126.5)
        report.control = .init(span: 3_122_000, computed: 3_123_000)
        report.work = told.work(alive: [true, true, false], now: now)
        return report
    }

    var report: StatusReport {
        var draft = draft
        draft.backends = configuration.backends.map {
            .init(
                name: $0.name, balance: "leastconn", stickCookie: "SRV", servers: [], panic: true, slowStartMs: 3130,
                outlier: .init(errors: 3131, statusErrors: true),
                autoscale: .init(
                    min: 3132, max: 3133, perServer: 3134, unit: "sessions", serving: 3135, desired: 3136,
                    reason: "a reason", sinceSeconds: 3137.5, load: 3138.5, problem: nil))
        }
        var prober = Prober(kind: 1)
        prober.setTargets(servers.probeTargets(configuration: configuration), now: now.nanoseconds)
        var report = ReportDraft(
            report: draft, now: now, wallMs: 1_767_225_600_000, configuration: configuration, core: core,
            servers: servers, checks: prober.views, situation: Situation(facts: [KnownFact()])
        ).complete(metrics, told, CertificateFact())
        for number in report.backends[0].servers.indices {
            report.backends[0].servers[number].complete(number)
        }
        return report
    }
}

private struct KnownFact: Fact {
    let problems = [Problem(.outage, .other, quoting: "an outage"), Problem(.warning, .other, quoting: "a problem")]
}

extension StatusReport.Server {
    /// What comes from checks and operators.
    fileprivate mutating func complete(_ number: Int) {
        health = number == 0 ? "up" : "down"
        admin = number == 0 ? "ready" : "drain"
        isBackup = number == 1
        maxConnections = 3140 + number
        reason = "HTTP 200, in time"
        sinceSeconds = 3150.5 + Double(number)
        checkSeconds = 0.0031 + Double(number)
        setAsideBy = ["n\(number + 1)"]
        slowStart = .init(upSeconds: 10, spanMs: 30_000 + number)
    }
}
