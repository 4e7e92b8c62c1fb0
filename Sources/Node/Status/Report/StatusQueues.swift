// StatusQueues: reports requests that are queued because all servers are at `maxConnections`, and frontend limits.

import NodeSupport
import Proxy

extension StatusReport.Backend {
    /// The queue's state for display; nil if it is empty.
    package var queueText: String? {
        let waiting = queue[.queued]
        if waiting == 0 { return nil }
        return "\(StatusText.count(waiting, "request")) queued, the oldest for \(StatusText.age(queue.longestWaitMs))"
    }
}

extension StatusMetrics {
    static func writeQueues(_ report: StatusReport, to writer: inout MetricsWriter) {
        writer.families(MetricTables.backend, ofEach: report.backends.map { ($0, ["backend": $0.name]) })
        writer.family(
            "server_sessions_max", .gauge,
            "Limit on requests in flight from this node to the server; 0 means unlimited.")
        for backend in report.backends {
            for server in backend.servers {
                writer.sample(server.maxConnections, ["backend": backend.name, "server": server.id])
            }
        }
        writer.families(MetricTables.frontend, ofEach: report.traffic.frontends.map { ($0, ["frontend": $0.name]) })
    }
}
