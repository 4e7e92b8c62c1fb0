// PageTimeline: the latest rows of `triad events` on the status page. The list is also the legend of the charts' marks.

import NodeStatus
import NodeSupport

enum PageTimeline {
    private static let unfoldedMax = 4
    private static let rowsMax = 40
    /// An older row shows its date.
    private static let recentMs: Int64 = 12 * 3_600_000

    static func write(_ report: StatusReport, to page: inout HTMLWriter) {
        let latest = Array(report.timeline.rows(limit: rowsMax).reversed())
        guard !latest.isEmpty else { return }
        page.raw("<section id=\"timeline\"><h2>Timeline <small>latest first, \(HTMLWriter.zone); ")
        page.raw("<code>triad events</code> lists 30 days</small></h2>")
        list(latest.prefix(unfoldedMax), nowMs: report.hour.nowMs, to: &page)
        if latest.count > unfoldedMax {
            page.raw("<details>")
            page.element("summary", "\(latest.count - unfoldedMax) earlier")
            list(latest.dropFirst(unfoldedMax), nowMs: report.hour.nowMs, to: &page)
            page.raw("</details>")
        }
        page.raw("</section>")
    }

    private static func list(_ rows: ArraySlice<Timeline.Row>, nowMs: Int64, to page: inout HTMLWriter) {
        page.raw("<ul class=\"marks\">")
        for row in rows {
            page.open("li")
            page.time(row.atMs, nowMs - row.atMs < recentMs ? .seconds : .date)
            page.raw(" <b class=\"\(row.kind.style)\">\(row.kind.rawValue)</b> ")
            page.sentence(row.sentence)
            page.raw("</li>")
        }
        page.raw("</ul>")
    }
}

extension Timeline.Row {
    /// `details` without the arrow, which screen readers spell out.
    var sentence: String { move.map { "the VIP moved from \($0.from) to \($0.to), \(text)" } ?? text }
}

extension Timeline.Row.Kind {
    static let styles = ["change", "deploy", "handover", "failover", "loss"]

    /// The CSS class of the row and of its line in the charts.
    var style: String {
        switch self {
        case .change: "change"
        case .deploy: "deploy"
        case .handover, .start, .nodeUp, .serverUp: "handover"
        case .failover, .outage: "failover"
        case .nodeDown, .serverDown, .flapping: "loss"
        }
    }
}
