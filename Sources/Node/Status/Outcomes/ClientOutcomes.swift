// ClientOutcomes: what the clients of one backend got, as a row of a bulletin or as the sum over a span of time. Pure.

import NodeSupport
import Proxy

/// The order is the wire format: only append. `BackendMetric` explains the fields that the data plane counts.
package enum OutcomeField: Int, RowField, CaseIterable {
    case served, refused, failed, abandoned
    /// The part of `abandoned` that counts as a failure: see `WaitWatch`.
    case unanswered
    /// Parts of `failed`: a server's own 5xx, a full queue or its timeout, and no usable server.
    case serverErrors, queueErrors, noServer
    case responses1, responses2, responses3, responses4, responses5
    /// Gauges: the requests that wait for a response, and the part of them that `WaitWatch` finds overdue.
    case waiting, overdue
    /// The part of `failed` that `ClientWatch` attributes to a single client.
    case isolated

    package static let count = allCases.count
    static let counters = allCases.filter { $0 != .waiting && $0 != .overdue }
    package static let statusClasses: [Self] = [.responses1, .responses2, .responses3, .responses4, .responses5]

    package static func limit(_ rowIndex: Int) -> UInt64 { ServerField.limit(rowIndex) }
}

package typealias ClientOutcomes = Row<OutcomeField>

extension ClientOutcomes: OutcomeCounts {
    package static let idle = ClientOutcomes()

    /// The requests that the backend should have served, and that have ended.
    package var requests: UInt64 { self[.served] +| self[.failed] +| self[.abandoned] }
    package var failed: UInt64 { self[.failed] +| self[.unanswered] }

    package mutating func add(_ other: Self) {
        for index in values.indices { values[index] = values[index] +| other.values[index] }
    }
}

extension ClientOutcomes {
    private static let rowSuffix = "//"
    private static let jsonFields: [(name: String, field: OutcomeField)] = [
        ("served", .served), ("refused", .refused), ("failed", .failed), ("abandoned", .abandoned),
        ("unanswered", .unanswered), ("waiting", .waiting), ("overdue", .overdue), ("1xx", .responses1),
        ("2xx", .responses2), ("3xx", .responses3), ("4xx", .responses4), ("5xx", .responses5),
    ]

    /// No server has such a name, so older versions ignore the row.
    func row(of backend: String) -> MetricRow { MetricRow(name: backend + Self.rowSuffix, values: values) }

    static func isOutcomeRow(_ row: MetricRow) -> Bool { row.name.hasSuffix(rowSuffix) }

    /// An estimate from the attempts at servers, where no data plane counts outcomes: on a node of an older version, and
    /// for connections that the kernel forwards.
    init(estimatedFrom attempts: ServerOutcomes) {
        self.init()
        self[.serverErrors] = attempts.responses5 -| attempts.retried5
        let retriedErrors = attempts.retries -| attempts.retried5
        self[.failed] = self[.serverErrors] +| (attempts.errors -| retriedErrors)
        self[.served] = attempts.requests -| attempts.retries -| self[.failed]
    }

    /// The increase of the counters. The gauges are 0.
    func increase(since last: Self) -> Self {
        var increase = Self.idle
        for field in OutcomeField.counters { increase[field] = self[field] -| last[field] }
        return increase
    }

    /// The outcomes that say something about the backend: all but a single client's failures.
    var withoutIsolated: Self {
        guard self[.isolated] > 0 else { return self }
        var rest = self
        rest[.failed] = self[.failed] -| self[.isolated]
        rest[.isolated] = 0
        return rest
    }

    /// The responses with a status below 400.
    var successes: UInt64 { self[.responses1] +| self[.responses2] +| self[.responses3] }

    func write(_ name: String, to writer: inout JSONWriter) {
        writer.object(name) { writer in
            for (name, field) in Self.jsonFields { writer.field(name, self[field]) }
        }
    }

    init(json: JSONValue) {
        self.init()
        for (name, field) in Self.jsonFields { self[field] = json[name].count }
    }
}
