// MetricsWriter: writes Prometheus' text format (version 0.0.4) line by line: HELP and TYPE for each family, names with
// the prefix `triad_`.

import NodeSupport
import Proxy

package struct MetricsWriter {
    enum Kind: String { case counter, gauge, histogram }

    /// Rendered labels, so that a server's labels are escaped only once for all its samples.
    struct Labels: ExpressibleByDictionaryLiteral {
        fileprivate var bytes: [UInt8] = []

        init(dictionaryLiteral labels: (String, String)...) {
            for (name, value) in labels { append(name, value) }
        }

        var isEmpty: Bool { bytes.isEmpty }

        func with(_ name: String, _ value: String) -> Labels {
            var labels = self
            labels.append(name, value)
            return labels
        }

        func with(_ others: Labels) -> Labels {
            if others.isEmpty { return self }
            var labels = self
            if !isEmpty { labels.bytes.append(UInt8(ascii: ",")) }
            labels.bytes += others.bytes
            return labels
        }

        private mutating func append(_ name: String, _ value: String) {
            if !isEmpty { bytes.append(UInt8(ascii: ",")) }
            bytes += name.utf8
            bytes += "=\"".utf8
            MetricsWriter.escape(value, quotes: true, into: &bytes)
            bytes.append(UInt8(ascii: "\""))
        }
    }

    private(set) var bytes: [UInt8] = []
    private var name = ""
    /// The upper bounds of a histogram's buckets, in seconds.
    private static let bounds =
        LatencyMetrics.boundsUs.map { JSONWriter.text(Double($0) / 1e6, decimals: 6) } + ["+Inf"]

    /// Begins a family: its samples follow, in one group as the format demands.
    @inline(never)
    mutating func family(_ name: String, _ kind: Kind, _ help: String) {
        self.name = "triad_\(name)"
        append("# HELP \(self.name) ")
        Self.escape(help, quotes: false, into: &bytes)
        append("\n# TYPE \(self.name) \(kind.rawValue)\n")
    }

    mutating func sample(_ value: some BinaryInteger, _ labels: Labels = [:]) { line(String(value), labels) }

    mutating func sample(_ value: Double, _ labels: Labels = [:]) {
        line(value.isFinite ? JSONWriter.text(value, decimals: 9) : "NaN", labels)
    }

    mutating func sample(_ flag: Bool, _ labels: Labels = [:]) { line(flag ? "1" : "0", labels) }

    mutating func histogram(_ metrics: LatencyMetrics, _ labels: Labels) {
        var count: UInt64 = 0
        for (bucket, bound) in zip(metrics.counts, Self.bounds) {
            count = count +| bucket
            append(name)
            append("_bucket{")
            bytes += labels.bytes
            append(labels.isEmpty ? "le=\"" : ",le=\"")
            append(bound)
            append("\"} ")
            append(String(count))
            append("\n")
        }
        line(JSONWriter.text(Double(metrics.sumUs) / 1e6, decimals: 6), labels, suffix: "_sum")
        line(String(count), labels, suffix: "_count")
    }

    /// Writes a family for each of `metrics` that has a Prometheus name, with the samples of all subjects.
    mutating func families<Subject>(
        _ metrics: [Metric<Subject>], ofEach subjects: [(subject: Subject, labels: Labels)]
    ) {
        var rest = metrics[...]
        while let first = rest.popFirst() {
            guard let name = first.metric else { continue }
            family(name, first.kind, first.help)
            let others = rest.prefix { $0.metric == nil && !$0.labels.isEmpty }
            for (subject, labels) in subjects {
                sample(first.value(subject), labels, and: first.labels)
                for metric in others { sample(metric.value(subject), labels, and: metric.labels) }
            }
        }
    }

    /// Writes the families of a single subject without labels.
    mutating func families<Subject>(_ metrics: [Metric<Subject>], of subject: Subject) {
        let none: Labels = [:]
        families(metrics, ofEach: [(subject, none)])
    }

    // MARK: - Pieces

    // WHY not inlined: `families` is compiled once for each kind of subject.
    @inline(never)
    private mutating func sample(_ value: MetricValue, _ labels: Labels, and own: Labels) {
        let labels = labels.with(own)
        switch value {
        case .count(let count): sample(count, labels)
        case .number(let number, _): sample(number, labels)
        case .milliseconds(let ms): sample(Double(ms) / 1000, labels)
        case .flag(let flag): sample(flag, labels)
        case .nothing: break
        }
    }

    @inline(never)
    private mutating func line(_ value: String, _ labels: Labels, suffix: String = "") {
        append(name)
        append(suffix)
        if !labels.isEmpty {
            append("{")
            bytes += labels.bytes
            append("}")
        }
        append(" ")
        append(value)
        append("\n")
    }

    private mutating func append(_ text: String) { bytes.append(contentsOf: text.utf8) }

    private static func escape(_ text: String, quotes: Bool, into bytes: inout [UInt8]) {
        for byte in text.utf8 {
            switch byte {
            case UInt8(ascii: "\\"): bytes += "\\\\".utf8
            case UInt8(ascii: "\n"): bytes += "\\n".utf8
            case UInt8(ascii: "\"") where quotes: bytes += "\\\"".utf8
            default: bytes.append(byte)
            }
        }
    }
}
