// PageCharts: the status page's charts of the last hour: requests, failures and response time, with marks for events.
//
// A chart's SVG is stretched to its box, and has one unit per second. Its labels are HTML, so they keep their size.

import NodeStatus
import NodeSupport

struct PageCharts {
    /// The axis has the fewest of these steps that hold all data, so that a new cluster's charts aren't a sliver.
    private static let spans = [10, 30, 60]
    private static let stepSeconds = Int(Hour.stepMs / 1_000)
    private static let marksMax = 256
    private static let stepMarksMax = 8

    private let hour: Hour
    private let steps: Range<Int>
    private let marks: [Timeline.Row]

    init(_ hour: Hour, _ timeline: Timeline = Timeline()) {
        let recorded = hour.observedMs.drop { $0 == 0 }.count
        let first = Hour.stepCount - (Self.spans.first { $0 >= recorded } ?? Hour.stepCount)
        (self.hour, steps) = (hour, first..<Hour.stepCount)
        marks = timeline.rows(sinceMs: hour.startMs(ofStep: first), limit: Self.marksMax)
    }

    func writeCluster(to page: inout HTMLWriter) {
        page.raw(
            "<section id=\"hour\"><h2>Last hour <small>all backends, \(HTMLWriter.zone); grey: missing data</small></h2>"
        )
        write(hour.cluster, marks, to: &page)
        page.raw("</section>")
    }

    func write(backend: String, to page: inout HTMLWriter) {
        guard let samples = hour.backends[backend] else {
            return page.element("p", "No requests were recorded in the last hour.", ["class": "soft"])
        }
        write(samples, marks.filter { $0.backend.isEmpty || $0.backend == backend }, to: &page)
    }

    // MARK: One row of charts

    private struct Axis {
        /// Evenly spaced values, from the top down, without the 0 at the bottom.
        let ticks: [String]
        /// A value's height, from 0 to 1.
        let height: (Double) -> Double
    }

    private enum Scale {
        /// `topMin` is the least value at the top of the axis.
        case linear(topMin: Double)
        /// Each latency bucket has the same height, so that a slow p99 doesn't flatten the median.
        case buckets
    }

    private struct Chart {
        let title: String
        let summary: String
        let scale: Scale
        let format: (Double) -> String
        /// By CSS class, the value of a step, if it has one.
        let lines: KeyValuePairs<String, (Int) -> Double?>
    }

    private func write(_ samples: [Hour.Sample], _ marks: [Timeline.Row], to page: inout HTMLWriter) {
        func seconds(_ value: Float) -> Double? { value > 0 ? Double(value) : nil }
        let charts = [
            Chart(
                title: "Requests", summary: "\(samples.total(\.requests)) in total", scale: .linear(topMin: 0.1),
                format: Self.perSecond, lines: ["requests": { rate(samples, $0) }]),
            Chart(
                title: "Failures", summary: "\(samples.total(\.failures)) in total", scale: .linear(topMin: 0.01),
                format: StatusText.share, lines: ["failures": { samples[$0].failedShare }]),
            Chart(
                title: "Response time", summary: "median and p99, log scale", scale: .buckets,
                format: { LatencyBucket($0).text },
                lines: ["p99": { seconds(samples[$0].p99) }, "p50": { seconds(samples[$0].p50) }]),
        ]
        let overlay = overlay(marks)
        // The script shows the text of the step under the pointer.
        let readings = steps.map { reading(samples, $0, marks) }.joined(separator: "|")
        let startMs = hour.startMs(ofStep: steps.lowerBound)
        page.open("div", ["class": "charts", "data-start": String(startMs), "data-steps": readings])
        for chart in charts { write(chart, overlay, to: &page) }
        page.close("div")
    }

    private func rate(_ samples: [Hour.Sample], _ step: Int) -> Double {
        Double(samples[step].requests) * 1_000 / Double(hour.observedMs[step])
    }

    private static func perSecond(_ rate: Double) -> String {
        (rate < 1 ? JSONWriter.text(rate, decimals: 2) : StatusText.rate(rate)) + "/s"
    }

    private func reading(_ samples: [Hour.Sample], _ step: Int, _ marks: [Timeline.Row]) -> String {
        let (sample, startMs) = (samples[step], hour.startMs(ofStep: step))
        var parts = [hour.observedMs[step] > 0 ? Self.perSecond(rate(samples, step)) : "no data"]
        if sample.failures > 0 {
            parts.append("\([sample].total(\.failures)) failed (\(StatusText.share(sample.failedShare ?? 0)))")
        }
        if sample.p50 > 0 {
            parts.append(
                "median \(LatencyBucket.text(Double(sample.p50))), p99 \(LatencyBucket.text(Double(sample.p99)))")
        }
        let events = marks.filter { $0.atMs >= startMs && $0.atMs < startMs + Hour.stepMs }
        var lines = [parts.joined(separator: ", ")]
        lines += events.prefix(Self.stepMarksMax).map {
            $0.kind == .deploy ? $0.text : "\($0.kind.rawValue): \($0.sentence)"
        }
        if events.count > Self.stepMarksMax { lines.append("and \(events.count - Self.stepMarksMax) more") }
        let text = lines.joined(separator: " – ")
        return events.isEmpty ? text : text.filter { $0 != "|" }
    }

    private func write(_ chart: Chart, _ overlay: String, to page: inout HTMLWriter) {
        let lines = chart.lines.map { line in
            (name: line.key, values: steps.map { hour.observedMs[$0] > 0 ? line.value($0) : nil })
        }
        let peak = lines.flatMap(\.values).compactMap(\.self).max()
        let axis = Self.axis(of: chart, peak: peak ?? 0)
        page.raw("<figure><figcaption><b>\(chart.title)</b> \(chart.summary)</figcaption>")
        page.raw("<div class=\"y\">")
        for tick in axis.ticks + ["0"] { page.element("span", tick) }
        page.close("div")
        page.open(
            "svg",
            [
                "viewBox": "0 0 \(steps.count * Self.stepSeconds) 100", "preserveAspectRatio": "none", "role": "img",
                "aria-label": "\(chart.title): \(peak.map { "peak \(chart.format($0))" } ?? "no data")",
            ])
        for line in lines {
            // Rounding up keeps the smallest value above the axis.
            let heights = line.values.map { $0.map { Int((axis.height($0) * 100).rounded(.up)) } }
            page.raw(Self.path(line.name, Self.outline(heights)))
        }
        page.raw(overlay + "</svg><div class=\"x\">")
        for index in [0, steps.count / 2, steps.count] {
            page.time(hour.startMs(ofStep: steps.lowerBound + index), .seconds)
        }
        page.raw("</div></figure>")
    }

    private static func axis(of chart: Chart, peak: Double) -> Axis {
        switch chart.scale {
        case .linear(let topMin):
            // The slack keeps the axis still when the traffic wavers around a round number.
            let top = roundUp(peak * 0.97, from: topMin)
            return Axis(ticks: [chart.format(top)]) { $0 / top }
        case .buckets:
            let middle = LatencyBucket(peak).index / 2 + 1
            let top = min(2 * middle, LatencyBucket.edges.count - 1)
            let ticks = [top, middle].map { StatusText.latency(LatencyBucket.edges[$0]) }
            return Axis(ticks: ticks) { LatencyBucket($0).position / Double(top) }
        }
    }

    /// The least round number that is at least `value`. `unit` is a power of ten.
    private static func roundUp(_ value: Double, from unit: Double) -> Double {
        [1, 1.5, 2, 3, 5, 8].map { $0 * unit }.first { $0 >= value } ?? roundUp(value, from: unit * 10)
    }

    // MARK: Paths

    private static func path(_ name: String, _ data: String) -> String {
        data.isEmpty ? "" : "<path class=\"\(name)\" d=\"\(data)\"></path>"
    }

    /// One area for each run of steps that have a height.
    private static func outline(_ heights: [Int?]) -> String {
        var (data, last) = ("", Int?.none)
        for (index, height) in (heights + [nil]).enumerated() where height != last {
            data += last == nil ? "M\(index * stepSeconds) 100" : "H\(index * stepSeconds)"
            data += "V\(100 - (height ?? 0))"
            last = height
        }
        return data
    }

    /// The gaps and the marks, which all charts of a row share. A step that was mostly unobserved is a gap too, or an
    /// outage would look shorter than it was. The current step lags by a second.
    private func overlay(_ marks: [Timeline.Row]) -> String {
        let gaps = steps.map { step -> Int? in
            let elapsedMs = min(Hour.stepMs, hour.nowMs - hour.startMs(ofStep: step))
            return Int64(hour.observedMs[step]) * 2 + 1_500 < elapsedMs ? 100 : nil
        }
        let startMs = hour.startMs(ofStep: steps.lowerBound)
        let shown = marks.filter { $0.atMs >= startMs && $0.atMs < hour.startMs(ofStep: Hour.stepCount) }
        return Timeline.Row.Kind.styles.reduce(Self.path("gap", Self.outline(gaps))) { paths, style in
            let lines = shown.filter { $0.kind.style == style }.map { "M\(($0.atMs - startMs) / 1_000) -6V106" }
            return paths + Self.path(style, lines.joined())
        }
    }
}

extension Hour.Sample {
    /// An abandoned request may count as a failure only in a later step.
    fileprivate var failedShare: Double? { requests + failures > 0 ? Double(failures / max(requests, failures)) : nil }
}

extension [Hour.Sample] {
    func total(_ count: (Hour.Sample) -> Float) -> String {
        StatusText.short(UInt64(exactly: reduce(0.0) { $0 + Double(count($1)) }.rounded()) ?? .max)
    }
}
