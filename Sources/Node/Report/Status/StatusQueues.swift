// StatusQueues: what is told of requests for which there is no place at a server, and of full frontends.

import Proxy

extension StatusReport.Backend {
    /// For people; nil when nobody waits.
    var queueText: String? {
        let waiting = queue[.queued]
        return waiting == 0 ? nil : "\(waiting) waiting for a place, the first for \(queue.longestWaitMs) ms"
    }
}

extension StatusMetrics {
    static func writeQueues(_ report: StatusReport, to writer: inout MetricsWriter) {
        writer.families(MetricTables.backend, ofEach: report.backends.map { ($0, ["backend": $0.name]) })
        writer.family(
            "server_sessions_max", .gauge, "Requests this node may have under way at the server; 0: any number.")
        for backend in report.backends {
            for server in backend.servers {
                writer.sample(server.maxConnections, ["backend": backend.name, "server": server.id])
            }
        }
        writer.families(MetricTables.frontend, ofEach: report.traffic.frontends.map { ($0, ["frontend": $0.name]) })
    }
}
