// StatusOverview: the cluster-wide parts of a report and their JSON: each node's latest metrics, their sums and their
// age. Field names are stable (see StatusReport), and counters have the same names as for a single node.

import NodeSupport
import Proxy

extension StatusReport {
    /// The latest metrics that a node sent about itself.
    package struct PeerSample: Sendable, Equatable {
        package var ageMs: Int
        package var metrics: NodeRow
        package var requestsPerSecond: Double
        var errorsPerSecond: Double
    }

    /// The latest metrics that a node sent about one server.
    struct ServerSample: Sendable, Equatable {
        var node: String
        var ageMs: Int
        var metrics: ServerRow
        var requestsPerSecond: Double
    }

    /// One server's totals over all nodes. Counters run from each node's start; unreachable nodes add their last
    /// values.
    package struct ServerWork: Sendable, Equatable {
        var metrics = ServerRow()
        package var requestsPerSecond = 0.0
        var errorsPerSecond = 0.0
        /// Response time percentiles for the last ten to twenty seconds; nil without responses.
        package var p50Seconds: Double?
        package var p99Seconds: Double?
        /// In the last ten to twenty seconds, and in the last minute.
        package var lately = ServerOutcomes()
        package var minute = ServerOutcomes()
        /// For the page's graph.
        package var trace = Trace()
        var byNode: [ServerSample] = []

        package subscript(position: ServerField) -> UInt64 { metrics[position] }
    }

    /// Traffic totals over all nodes.
    package struct ClusterWork: Sendable, Equatable {
        var metrics = NodeRow()
        package var requestsPerSecond = 0.0
        package var errorsPerSecond = 0.0
        /// The age of the oldest row in the totals; nil if a reachable node hasn't sent one yet.
        package var ageMs: Int?
        package var trace = Trace()

        package subscript(position: NodeField) -> UInt64 { metrics[position] }
    }
}

extension StatusReport {
    /// The recent outcomes of all backends together.
    package var outcomes: ClientOutcomes { ClientOutcomes(sum: backends.map(\.clients.lately)) }

    /// The cluster has no second node that could take over.
    package var lacksRedundancy: Bool { nodes.count { !$0.votesOnly } == 1 }
}

extension StatusReport.PeerSample {
    /// The fields, named as in `traffic`. Each rate follows its counter.
    private static let counted: [Metric<Self>] =
        NodeRow.metrics(MetricTables.traffic, named: \.json).flatMap { reported -> [Metric<Self>] in
            let count = Metric<Self>(reported.kind, reported.json) { reported.value($0.metrics) }
            return [count] + rates.filter { $0.of == reported.json }.map { $0.rate }
        }

    private static let rates: [(of: String, rate: Metric<Self>)] = [
        ("requests", Metric(.gauge, "requestsPerSecond") { .number($0.requestsPerSecond, decimals: 1) }),
        ("errors", Metric(.gauge, "errorsPerSecond") { .number($0.errorsPerSecond, decimals: 1) }),
    ]

    func write(to writer: inout JSONWriter) {
        writer.object("figures") { writer in
            writer.field("ageMs", ageMs)
            writer.field("uptimeSeconds", Double(metrics[.uptimeMs]) / 1000, decimals: 1)
            writer.field("leaseLowMs", metrics[.leaseLowMs])
            writer.fields(Self.counted, of: self)
            writer.field("stateIndex", metrics[.stateIndex])
            writer.field("cpuLimit", metrics.processor.limit, decimals: 3)
            writer.field("cpuStandstills", metrics.processor.standstills)
            writer.field("cpuStolen", metrics.processor.stolen, decimals: 3)
        }
    }
}

extension StatusReport.ServerWork {
    private static let counted = ServerRow.metrics(MetricTables.server, named: \.total)

    func write(to writer: inout JSONWriter) {
        writer.object("cluster") { writer in
            writer.fields(Self.counted, of: metrics)
            writer.field("requestsPerSecond", requestsPerSecond, decimals: 1)
            writer.field("errorsPerSecond", errorsPerSecond, decimals: 1)
            for (name, value) in [("p50Ms", p50Seconds), ("p99Ms", p99Seconds)] {
                writer.field(name, value.map { $0 * 1000 }, decimals: 3)
            }
            minute.write("lastMinute", to: &writer)
            lately.write("recent", to: &writer)
        }
        writer.object("byNode") { writer in
            for sample in byNode { writer.object(sample.node) { sample.write(to: &$0) } }
        }
    }
}

extension ServerOutcomes {
    fileprivate func write(_ name: String, to writer: inout JSONWriter) {
        writer.object(name) { writer in
            writer.field("requests", requests)
            writer.field("retries", retries)
            writer.field("errors", errors)
            writer.field("responses5xx", responses5)
            writer.field("retried5xx", retried5)
        }
    }

    init(_ json: JSONValue) {
        (requests, retries) = (json["requests"].count, json["retries"].count)
        (errors, responses5) = (json["errors"].count, json["responses5xx"].count)
        retried5 = json["retried5xx"].count
    }
}

extension StatusReport.Backend {
    package mutating func record(slow ids: [String]) {
        for id in ids {
            if let position = servers.firstIndex(where: { $0.id == id }) { servers[position].isSlow = true }
        }
    }
}

extension StatusReport.ServerSample {
    private static let counted = ServerRow.metrics(MetricTables.server, named: \.json)

    fileprivate func write(to writer: inout JSONWriter) {
        writer.field("ageMs", ageMs)
        writer.fields(Self.counted, of: metrics)
        writer.field("errorsInRow", metrics[.errorsInRow])
        writer.field("requestsPerSecond", requestsPerSecond, decimals: 1)
    }
}

extension StatusReport.ClusterWork {
    private static let counted = NodeRow.metrics(MetricTables.traffic, named: \.total)

    func write(to writer: inout JSONWriter) {
        writer.object("clusterTraffic") { writer in
            writer.fields(Self.counted, of: metrics)
            writer.field("requestsPerSecond", requestsPerSecond, decimals: 1)
            writer.field("errorsPerSecond", errorsPerSecond, decimals: 1)
            writer.field("ageMs", ageMs)
        }
    }
}
