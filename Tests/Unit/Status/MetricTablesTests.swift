// MetricTablesTests: metric descriptions are consistent, and every counter is exposed.

import Proxy
import Testing

@testable import NodeStatus

@Suite struct MetricTablesTests {
    /// Metrics that only the data plane, the canary or `OutcomeMeter` reads.
    private static let inner: Set<String> = [
        "responses0", "generation", "listens", "looks", "reopenings", "BackendMetric.inFlight", "ruleResponses4",
        "ruleResponses5", "FrontendMetric.waiting", "FrontendMetric.abandoned", "sessionLease", "gaveUp",
        "promptResponses", "lateResponses", "BackendMetric.responses1", "BackendMetric.responses2",
        "BackendMetric.responses3", "BackendMetric.responses4", "BackendMetric.responses5",
    ]

    /// Increments each metric, and checks that a description exposes it.
    private func expectShown<Name: RawRepresentable<Int> & CaseIterable & Sendable>(
        _ names: Name.Type, _ isSeen: (Tally<Name>) -> Bool
    ) {
        for name in names.allCases where !Self.inner.contains("\(name)") && !Self.inner.contains("\(names).\(name)") {
            var tally = Tally<Name>()
            tally[name] = 77
            let isShown = isSeen(tally)
            #expect(isShown, "\(names).\(name) is counted and not shown: describe it in MetricTables.swift")
        }
    }

    @Test func everyCounterAppearsInAMetricTable() {
        expectShown(WorkerMetric.self) { tally in
            MetricTables.traffic.contains { $0.value(tally) == .count(77) }
        }
        expectShown(FrontendMetric.self) { tally in
            let frontend = StatusReport.Frontend(name: "", address: "", backend: "", metrics: tally)
            return MetricTables.frontend.contains { $0.value(frontend) == .count(77) }
        }
        expectShown(BackendMetric.self) { tally in
            var backend = StatusReport.Backend(name: "", servers: [])
            backend.queue.counted = tally
            return MetricTables.backend.contains { $0.value(backend) == .count(77) }
        }
        expectShown(ServerMetric.self) { tally in
            var server = ServerMetrics()
            server.counted = tally
            return MetricTables.server.contains { $0.value(server) == .count(77) }
        }
    }

    @Test func placesOfRowsAreTakenOnce() {
        let node = MetricTables.traffic.compactMap(\.rowIndex)
        #expect(Set(node).count == node.count)
        let server = MetricTables.server.compactMap(\.rowIndex)
        #expect(Set(server).count == server.count)
        // The latency fields have room for all buckets.
        #expect(ServerField.errorsInRow.rawValue == ServerField.latency.rawValue + LatencyMetrics.bucketCount)
        #expect(ServerField.count <= Bulletin.Limit.values && NodeField.count <= Bulletin.Limit.values)
    }

    @Test func columnsAreThoseOfHaproxy() {
        let columns =
            MetricTables.traffic.flatMap(\.columns) + MetricTables.frontend.flatMap(\.columns)
            + MetricTables.backend.flatMap(\.columns) + MetricTables.server.flatMap(\.columns)
        #expect(columns.count > 15)
        for column in columns { #expect(StatusCSV.columns.contains(column), "\(column)") }
    }
}
