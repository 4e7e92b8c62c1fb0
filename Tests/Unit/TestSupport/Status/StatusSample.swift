// StatusSample: a report with something in every field, for the tests of what is made from reports.

import Proxy

@testable import NodeStatus

extension StatusReport {
    static func sample() -> StatusReport {
        var totals = Tally<WorkerMetric>()
        (totals[.requests], totals[.responses2], totals[.responses4], totals[.responses5]) = (1234, 1200, 30, 4)
        var report = StatusReport(
            node: "n1", cluster: "web", version: "0.1.0", uptimeSeconds: 12.34, role: "leader", term: 3, leader: "n1",
            quorum: true, state: State(index: 42, digest: "d1", configDigest: "c1"))
        report.vips = [VIP(address: "10.0.0.100/32", interface: "eth0", owner: "n1", heldHere: true)]
        report.leaseRemainingMs = 120
        report.nodes = [
            Peer(
                id: "n1", alive: true, lastHeardMs: 0, rttMs: 0, role: "leader", index: 42, configDigest: "c1",
                gate: true),
            Peer(
                id: "n2", alive: true, lastHeardMs: 12, rttMs: 0.2, role: "follower", index: 42, configDigest: "c2",
                configDiffers: ["backends", "limits"], draining: true, gate: false, unfit: ["gateway"]),
            Peer(id: "n3", alive: false, lastHeardMs: nil, rttMs: nil, role: "unknown", index: 0, configDigest: ""),
        ]
        report.backends = [
            Backend(
                name: "api", balance: "roundrobin",
                servers: [server("api_1", "up"), server("api_2", "down", admin: "drain")])
        ]
        report.events = [
            StatusEvent(atMs: 1_767_225_600_000, node: "n1", kind: "vip-acquired", text: "took 10.0.0.100/32")
        ]
        (report.fencing, report.forced) = ("wait", true)
        report.problems = [Problem(.warning, .other, "node n3 is silent")]
        report.gossip = Gossip(datagramsSent: 7, drops: [Drop(reason: "badMAC", count: 2)])
        report.traffic = StatusReport.Traffic(totals: totals)
        return report
    }

    static func server(_ id: String, _ health: String, admin: String = "ready") -> Server {
        var metrics = ServerMetrics()
        metrics.counted[.requests] = 1234
        return Server(
            id: id, address: "10.0.0.21:8080", health: health, admin: admin, weight: 1,
            reason: health == "up" ? "HTTP 200 in 1 ms" : "connection refused", sinceSeconds: 10.1,
            views: [View(node: "n1", health: health), View(node: "n2", health: health)], metrics: metrics,
            checkSeconds: 0.0012)
    }
}
