// StatusMetrics: renders a report for Prometheus: base units, `_total` for counters. Most metrics come from
// MetricTables.swift. This file has those with their own labels, and defines the overall order.

import Proxy

package enum StatusMetrics {
    /// The maximum number of problems that get a time series.
    private static let problemsMax = 50

    package static func text(_ report: StatusReport) -> [UInt8] {
        var writer = MetricsWriter()
        writeNode(report, to: &writer)
        writeMembers(report, to: &writer)
        writeProcessors(report, to: &writer)
        report.writeKernelMetrics(to: &writer)
        report.writeChecks(to: &writer)
        report.writeEvacuations(to: &writer)
        if !report.isVIPOnly {
            writeServers(report, to: &writer)
            writeShares(report, to: &writer)
            writeQueues(report, to: &writer)
            writeScaling(report, to: &writer)
            writer.families(MetricTables.traffic, of: report.traffic.totals)
            writer.family("request_errors_total", .counter, "Requests and connections that failed, by cause.")
            for cause in ErrorCause.allCases { writer.sample(report.traffic.causes[cause], ["cause": cause.name]) }
            writer.families(MetricTables.accessLog, of: report.traffic.accessLog)
        }
        // The status port may have certificates.
        if !report.isVIPOnly || !report.certificates.isEmpty { StatusCertificates.write(report, to: &writer) }
        if !report.isVIPOnly { report.denials.write(to: &writer) }
        writer.families(MetricTables.elections, of: report.elections)
        writer.families(MetricTables.gossip, of: report.gossip)
        writer.family("gossip_dropped_datagrams_total", .counter, "Datagrams refused, by reason.")
        for drop in report.gossip.drops { writer.sample(drop.count, ["reason": drop.reason]) }
        writeProcess(report, to: &writer)
        return writer.bytes
    }

    private static func writeNode(_ report: StatusReport, to writer: inout MetricsWriter) {
        writer.family("info", .gauge, "Always 1, labelled with the cluster, node and version.")
        writer.sample(1, ["cluster": report.cluster, "node": report.node, "version": report.version])
        writer.families(MetricTables.node, of: report)
        writer.family("problem_info", .gauge, "1 for each current problem, by severity, headline, kind and subject.")
        var known: Set<String> = []
        for problem in report.problems.prefix(problemsMax) where known.insert(problem.what).inserted {
            writer.sample(
                1,
                [
                    "level": problem.level.rawValue, "what": problem.what, "kind": problem.id.kind.name,
                    "subject": problem.id.scope.printable,
                ])
        }
        writer.family("vip_held", .gauge, "1 while the address is on this node's interface.")
        for vip in report.vips { writer.sample(vip.heldHere, ["address": vip.address, "interface": vip.interface]) }
        writePlatforms(report, to: &writer)
        writer.families(MetricTables.state, of: report.state)
    }

    private static func writeMembers(_ report: StatusReport, to writer: inout MetricsWriter) {
        let nodes = report.nodes
        writer.family("node_alive", .gauge, "1 when the peer is reachable from this node.")
        for node in nodes { writer.sample(node.alive, ["peer": node.id]) }
        writer.family("node_last_heard_seconds", .gauge, "Time since this node last received gossip from the peer.")
        for node in nodes {
            if let ms = node.lastHeardMs { writer.sample(Double(ms) / 1000, ["peer": node.id]) }
        }
        writer.family("node_round_trip_seconds", .gauge, "Last measured round-trip time to the peer.")
        for node in nodes { if let ms = node.rttMs { writer.sample(ms / 1000, ["peer": node.id]) } }
        writer.family("node_state_index", .gauge, "Index of the agreed state that the peer last reported.")
        for node in nodes { writer.sample(node.index, ["peer": node.id]) }
        writer.family("node_config_agrees", .gauge, "1 when the peer uses the same configuration as this node.")
        for node in nodes { writer.sample(node.configDigest == report.state.configDigest, ["peer": node.id]) }
        writer.family("node_state_disagrees", .gauge, "1 when the peer has a different state at the same index.")
        for node in nodes { writer.sample(node.disagrees, ["peer": node.id]) }
        writer.family("node_gossip_loss_ratio", .gauge, "Packet loss of the peer's gossip to this node, 0 to 1.")
        for node in nodes { if let loss = node.loss { writer.sample(loss, ["peer": node.id]) } }
        writer.family("node_figures_age_seconds", .gauge, "Age of the latest metrics received from the peer.")
        for node in nodes {
            if let sample = node.sample { writer.sample(Double(sample.ageMs) / 1000, ["peer": node.id]) }
        }
        writer.family(
            "node_gate", .gauge,
            "1 when the peer's VIP is guarded by the gate (nftables rules that expire with the lease).")
        for node in nodes { if let gate = node.gate { writer.sample(gate, ["peer": node.id]) } }
        writer.family("node_unfit", .gauge, "1 while the peer is unfit to be the leader, by reason.")
        for node in nodes where node.alive {
            for what in StatusReport.Peer.faults {
                writer.sample(node.unfit.contains(what), ["peer": node.id, "what": what])
            }
        }
        writer.family("node_wire_version", .gauge, "Wire version that the peer supports.")
        for node in nodes { if let version = node.wireVersion { writer.sample(version, ["peer": node.id]) } }
        writer.family("node_draining", .gauge, "1 while the peer serves connections of a VIP that it has handed over.")
        for node in nodes { writer.sample(node.draining, ["peer": node.id]) }
        writer.family("node_vip_connections", .gauge, "Client connections that the peer serves at the VIPs.")
        for node in nodes { if let count = node.vipConnections { writer.sample(count, ["peer": node.id]) } }
    }

    /// Exports every node's CPU metrics, because a node that is short of CPU time may fail its own scrapes.
    private static func writeProcessors(_ report: StatusReport, to writer: inout MetricsWriter) {
        // A limit of 0 means that the node doesn't send these metrics.
        let reported = report.nodes.compactMap { node -> (ProcessorFact, MetricsWriter.Labels)? in
            node.sample.flatMap { $0.metrics[.cpuLimit] > 0 ? ($0.metrics.processor, ["peer": node.id]) : nil }
        }
        writer.family("node_cpu_limit", .gauge, "CPUs that the peer's process may use.")
        for (processor, labels) in reported { writer.sample(processor.limit, labels) }
        writer.family("node_cpu_standstills_total", .counter, "Times the peer was throttled at its CPU limit.")
        for (processor, labels) in reported { writer.sample(processor.standstills, labels) }
        writer.family("node_cpu_short", .gauge, "1 while the peer's CPU limit delays requests.")
        for (processor, labels) in reported { writer.sample(processor.isShort, labels) }
        writer.family("node_cpu_stolen_ratio", .gauge, "Recent CPU steal time of the peer's machine, 0 to 1.")
        for (processor, labels) in reported { writer.sample(processor.stolen, labels) }
    }

    private static func writeServers(_ report: StatusReport, to writer: inout MetricsWriter) {
        // A 0 for a backend with `files` would raise alerts.
        let pools = report.backends.filter { !$0.servesFiles }
        writer.family("backend_servers", .gauge, "Servers of a backend.")
        for backend in pools { writer.sample(backend.servers.count, ["backend": backend.name]) }
        writer.family(
            "backend_servers_up", .gauge, "Usable servers of a backend: up, ready, and with a weight above 0.")
        for backend in pools {
            writer.sample(backend.serving, ["backend": backend.name])
        }
        let servers = labelled(report)
        writer.family("server_up", .gauge, "1 when the server's agreed health is up.")
        for (server, labels) in servers { writer.sample(server.health == "up", labels) }
        writer.family(
            "server_idle", .gauge,
            "1 when the server gets no requests by design: a standby, a spare, or down on an evacuated machine.")
        for (server, labels) in servers { writer.sample(server.idle != nil, labels) }
        writer.selections(of: report.backends)
        writer.deploys(of: report.backends)
        writer.family("server_view_up", .gauge, "1 when the node named by the view label sees the server as up.")
        let silent = Set(report.nodes.lazy.filter { !$0.alive }.map(\.id))
        for (server, labels) in servers {
            for view in server.views where !silent.contains(view.node) {
                writer.sample(view.health == "up", labels.with("view", view.node))
            }
        }
        writer.family("server_admin_state", .gauge, "1 for the server's current admin state: ready, drain or maint.")
        for (server, labels) in servers { writer.sample(1, labels.with("state", server.admin)) }
        writer.family(
            "server_slow", .gauge, "1 while the server responds much more slowly than the others in its backend.")
        for (server, labels) in servers { writer.sample(server.isSlow, labels) }
        writer.family("server_weight", .gauge, "The server's weight, 0 to 256.")
        for (server, labels) in servers { writer.sample(server.weight, labels) }
        writer.family("server_check_duration_seconds", .gauge, "Duration of this node's last check of the server.")
        for (server, labels) in servers { if let seconds = server.checkSeconds { writer.sample(seconds, labels) } }
        let metrics = servers.map { (subject: $0.metrics, labels: $1) }
        writer.families(MetricTables.server, ofEach: metrics)
        writer.family(
            "server_response_seconds", .histogram,
            "Time from selecting the server to receiving its response headers, including connecting.")
        for (metrics, labels) in metrics { writer.histogram(metrics.latency, labels) }
    }

    /// All servers, each with the labels of its samples.
    private static func labelled(_ report: StatusReport) -> [(StatusReport.Server, MetricsWriter.Labels)] {
        var servers: [(StatusReport.Server, MetricsWriter.Labels)] = []
        for backend in report.backends {
            for server in backend.servers { servers.append((server, ["backend": backend.name, "server": server.id])) }
        }
        return servers
    }

    private static func writeProcess(_ report: StatusReport, to writer: inout MetricsWriter) {
        writer.families(MetricTables.storage, of: report.storage)
        if let seconds = report.storage.syncSeconds {
            writer.family("storage_sync_seconds", .gauge, "Duration of the last durable write.")
            writer.sample(seconds)
        }
        writer.family("events_total", .counter, "Events on this node, by kind.")
        for event in report.eventCounts { writer.sample(event.count, ["kind": event.kind.rawValue]) }
        writer.family("log_dropped_total", .counter, "Log lines dropped because standard error was full.")
        writer.sample(report.logLinesDropped)
        writer.families(MetricTables.commands, of: report.commands)
        writer.families(MetricTables.process, of: report.process)
        writer.families(MetricTables.control, of: report.control)
        writer.families(MetricTables.statusPort, of: report.statusPort)
    }
}
