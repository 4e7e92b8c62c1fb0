// Metric: one thing that is counted or measured, described once: what it is called in `/status`, `/metrics` and `/stats;csv`,
// whether the other nodes are told of it, and where its value comes from. The descriptions stand in MetricTables.swift;
// whatever shows metrics walks those tables.

import Proxy
import NodeBase

/// What a figure says now.
enum MetricValue: Sendable, Equatable {
    case count(Int)
    /// - decimals: digits after the point in JSON.
    case number(Double, decimals: Int)
    /// In the metric it becomes seconds.
    case milliseconds(Int)
    /// true and false in JSON, 1 and 0 in the metric.
    case flag(Bool)
    /// There is none now: no field, no sample, an empty cell.
    case nothing
}

/// One figure of a `Subject`, such as a server or a frontend.
struct Metric<Subject>: Sendable {
    let kind: MetricsWriter.Kind
    /// In JSON: `errors`, or `slow.heads` for one in an object of its own; nil: not there.
    let json: String?
    /// The two parts of `json`.
    let object: String?
    let field: String?
    /// Without `triad_`; nil: it has none, or it is labelled and a further sample of the metric before.
    let metric: String?
    let help: String
    let value: @Sendable (Subject) -> MetricValue

    private(set) var labels: MetricsWriter.Labels = [:]
    /// Of `/stats;csv`.
    private(set) var columns: [String] = []
    /// In a row of a bulletin; nil: the other nodes aren't told.
    private(set) var place: Int?
    /// What the sum over all nodes is called in JSON; nil: there is none.
    private(set) var total: String?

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

    /// What is now: it goes up and down.
    static func gauge<Number: BinaryInteger & Sendable>(
        _ json: String?, _ metric: String? = nil, _ help: String = "", _ value: @escaping @Sendable (Subject) -> Number
    ) -> Metric { Metric(.gauge, json, metric, help) { .count(Int(clamping: value($0))) } }

    /// What was counted since the process started.
    static func counter<Number: BinaryInteger & Sendable>(
        _ json: String?, _ metric: String? = nil, _ help: String = "", _ value: @escaping @Sendable (Subject) -> Number
    ) -> Metric { Metric(.counter, json, metric, help) { .count(Int(clamping: value($0))) } }

    static func flag(
        _ json: String?, _ metric: String? = nil, _ help: String = "", _ value: @escaping @Sendable (Subject) -> Bool
    ) -> Metric { Metric(.gauge, json, metric, help) { .flag(value($0)) } }

    /// One of several samples of a metric, which the first of them names.
    func labelled(_ name: String, _ value: String) -> Metric { with { $0.labels = [name: value] } }

    func labelled(_ labels: MetricsWriter.Labels) -> Metric { with { $0.labels = labels } }

    func column(_ names: String...) -> Metric { with { $0.columns = names } }

    /// The other nodes are told, and show it for this one.
    fileprivate func told(at place: Int) -> Metric { with { $0.place = place } }

    /// All nodes' values are added up, too.
    /// - Parameter name: what the sum is called; nil: like the figure.
    func summed(_ name: String? = nil) -> Metric { with { $0.total = name ?? $0.json } }

    private func with(_ change: (inout Metric) -> Void) -> Metric {
        var figure = self
        change(&figure)
        return figure
    }
}

extension Metric<Tally<WorkerMetric>> {
    func told(_ place: NodePlace) -> Metric { told(at: place.rawValue) }
}

extension Metric<ServerMetrics> {
    func told(_ place: ServerPlace) -> Metric { told(at: place.rawValue) }
}

extension JSONWriter {
    /// The metrics that have a name in JSON, as fields. Those of an object stand together.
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
            self.object(object) { writer in for figure in rest[..<end] { writer.field(figure, of: subject) } }
            next = end
        }
    }

    private mutating func field<Subject>(_ figure: Metric<Subject>, of subject: Subject) {
        guard let name = figure.field else { return }
        switch figure.value(subject) {
        case .count(let count), .milliseconds(let count): field(name, count)
        case .number(let number, let decimals): field(name, number, decimals: decimals)
        case .flag(let flag): field(name, flag)
        case .nothing: break
        }
    }
}
