// Metric: the description of one counter or gauge: its names in `/status`, `/metrics` and `/stats;csv`, whether it is
// sent to the other nodes, and the source of its value. All output formats iterate over the descriptions in
// MetricTables.swift.
//
// WHY `@inline(never)`: inlined into those tables, these functions take the optimizer a fifth of the module's time.

import NodeSupport
import Proxy

/// The current value of a metric.
enum MetricValue: Sendable, Equatable {
    case count(Int)
    /// - decimals: digits after the point in JSON.
    case number(Double, decimals: Int)
    /// Prometheus gets this value in seconds.
    case milliseconds(Int)
    /// true or false in JSON, 1 or 0 for Prometheus.
    case flag(Bool)
    /// No value at present: the JSON field and the sample are omitted, and the CSV cell is empty.
    case nothing
}

/// One metric of a `Subject`, such as a server or a frontend.
struct Metric<Subject>: Sendable {
    let kind: MetricsWriter.Kind
    /// The JSON name: `errors`, or `slow.heads` for a field of a nested object; nil if the metric isn't in the JSON.
    let json: String?
    /// The two parts of `json`.
    let object: String?
    let field: String?
    /// The Prometheus name without `triad_`. If nil, a metric with labels is another sample of the preceding metric,
    /// and one without labels isn't exported.
    let metric: String?
    let help: String
    let value: @Sendable (Subject) -> MetricValue

    private(set) var labels: MetricsWriter.Labels = [:]
    /// The column names in `/stats;csv`.
    private(set) var columns: [String] = []
    /// The index in a bulletin's row; nil if the metric isn't sent to the other nodes.
    private(set) var rowIndex: Int?
    /// The JSON name of the sum over all nodes; nil if the metric isn't summed.
    private(set) var total: String?

    @inline(never) @_semantics("optimize.sil.specialize.generic.never")
    init(
        _ kind: MetricsWriter.Kind, _ json: String?, _ metric: String? = nil, _ help: String = "",
        _ value: @escaping @Sendable (Subject) -> MetricValue
    ) {
        let parts = json?.split(separator: ".").map { String($0) } ?? []
        self.kind = kind
        self.json = json
        object = parts.count > 1 ? parts[0] : nil
        field = parts.last
        self.metric = metric
        self.help = help
        self.value = value
    }

    /// A value that can go up and down.
    @inline(never)
    static func gauge<Number: BinaryInteger & Sendable>(
        _ json: String?, _ metric: String? = nil, _ help: String = "", _ value: @escaping @Sendable (Subject) -> Number
    ) -> Metric { Metric(.gauge, json, metric, help) { .count(Int(clamping: value($0))) } }

    /// A count since the process started.
    @inline(never)
    static func counter<Number: BinaryInteger & Sendable>(
        _ json: String?, _ metric: String? = nil, _ help: String = "", _ value: @escaping @Sendable (Subject) -> Number
    ) -> Metric { Metric(.counter, json, metric, help) { .count(Int(clamping: value($0))) } }

    @inline(never)
    static func flag(
        _ json: String?, _ metric: String? = nil, _ help: String = "", _ value: @escaping @Sendable (Subject) -> Bool
    ) -> Metric { Metric(.gauge, json, metric, help) { .flag(value($0)) } }

    /// Makes this one of several samples of a Prometheus metric. The first of them carries the name.
    @inline(never)
    func labelled(_ name: String, _ value: String) -> Metric { with { $0.labels = [name: value] } }

    @inline(never)
    func labelled(_ labels: MetricsWriter.Labels) -> Metric { with { $0.labels = labels } }

    @inline(never)
    func column(_ names: String...) -> Metric { with { $0.columns = names } }

    /// Sends the metric to the other nodes, at this index of the row.
    @inline(never)
    fileprivate func shared(at rowIndex: Int) -> Metric { with { $0.rowIndex = rowIndex } }

    /// Also reports the sum over all nodes.
    /// - Parameter name: the JSON name of the sum; nil: the metric's own.
    @inline(never)
    func summed(_ name: String? = nil) -> Metric { with { $0.total = name ?? $0.json } }

    private func with(_ change: (inout Metric) -> Void) -> Metric {
        var copy = self
        change(&copy)
        return copy
    }
}

extension Metric<Tally<WorkerMetric>> {
    func shared(_ rowIndex: NodeField) -> Metric { shared(at: rowIndex.rawValue) }
}

extension Metric<ServerMetrics> {
    func shared(_ rowIndex: ServerField) -> Metric { shared(at: rowIndex.rawValue) }
}

extension JSONWriter {
    /// Writes a field for each metric that has a JSON name. The metrics of one nested object must be adjacent.
    mutating func fields<Subject>(_ metrics: [Metric<Subject>], of subject: Subject) {
        var next = 0
        while next < metrics.count {
            guard let object = metrics[next].object else {
                field(metrics[next], of: subject)
                next += 1
                continue
            }
            let rest = metrics[next...]
            let end = rest.firstIndex { $0.object != object && $0.field != nil } ?? rest.endIndex
            self.object(object) { writer in for metric in rest[..<end] { writer.field(metric, of: subject) } }
            next = end
        }
    }

    private mutating func field<Subject>(_ metric: Metric<Subject>, of subject: Subject) {
        guard let name = metric.field else { return }
        switch metric.value(subject) {
        case .count(let count), .milliseconds(let count): field(name, count)
        case .number(let number, let decimals): field(name, number, decimals: decimals)
        case .flag(let flag): field(name, flag)
        case .nothing: break
        }
    }
}
