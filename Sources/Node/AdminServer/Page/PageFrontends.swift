// PageFrontends: the status page's table of frontends. It has a row for each rule and route in evaluation order, and a
// last row for the default.

import NodeStatus
import Proxy

enum PageFrontends {
    static func write(_ report: StatusReport, to page: inout HTMLWriter) {
        let frontends = report.traffic.frontends
        guard !frontends.isEmpty else { return }
        page.raw("<h2 id=\"frontends\">Frontends</h2>")
        let titles = [("frontend", ""), ("requests for", ""), ("go to", ""), ("clients on this node", "n")]
        var room = StatusPage.routesMax
        var hidden = 0
        page.raw("<div class=\"rows\">")
        page.table("Frontends", titles) { page in
            for frontend in frontends {
                let routes = frontend.routes.map {
                    StatusReport.Rule(asked: ($0.host ?? "") + ($0.path ?? ""), outcome: "", backend: $0.backend)
                }
                let rules = frontend.rules + routes
                for (index, rule) in (rules.prefix(room) + [frontend.rest]).enumerated() {
                    writeRow(rule, of: frontend, isFirst: index == 0, to: &page)
                }
                hidden += max(0, rules.count - room)
                room = max(0, room - rules.count)
            }
        }
        page.close("div")
        if hidden > 0 { page.element("p", "… and \(hidden) more rules and routes: see JSON.", ["class": "soft"]) }
    }

    /// The requests that the frontend's rate limits, regular expressions and login services have stopped.
    private static func refusals(of frontend: StatusReport.Frontend) -> String {
        let kinds: [(metric: FrontendMetric, text: String)] = [
            (.rateLimited, "over a rate limit"), (.patternLimits, "over a pattern's limit"),
            (.loginsDenied, "denied by a login service"), (.loginsFailed, "failed at a login service"),
        ]
        return kinds.filter { frontend.metrics[$0.metric] > 0 }.map { "\(frontend.metrics[$0.metric]) \($0.text)" }
            .joined(separator: ", ")
    }

    private static func writeRow(
        _ rule: StatusReport.Rule, of frontend: StatusReport.Frontend, isFirst: Bool, to page: inout HTMLWriter
    ) {
        page.open("tr", ["role": "row", "class": isFirst ? "" : "again"])
        page.open("th", ["role": "rowheader", "scope": "row"])
        page.text("\(frontend.name) ")
        page.element("span", frontend.address, ["class": "soft"])
        if isFirst, let names = frontend.certifiedNames {
            let certified = names.isEmpty ? "TLS without a certificate yet" : "TLS for \(names.listed(atMost: 3))"
            page.element("small", certified, ["class": "soft"])
        }
        if isFirst, case let refusals = Self.refusals(of: frontend), !refusals.isEmpty {
            page.element("small", "on this node: \(refusals)", ["class": "soft"])
        }
        page.close("th")
        page.cell("requests for", rule.asked)
        page.cell("go to") { page in
            if let backend = rule.backend { page.element("a", backend, ["href": "#backend-\(backend)"]) }
            page.text(rule.backend == nil || rule.outcome.isEmpty ? rule.outcome : ", \(rule.outcome)")
        }
        page.cell("clients on this node", "n") { page in
            page.text(String(frontend.metrics[.connections]))
            if frontend.maxConnections > 0 { page.element("small", "of \(frontend.maxConnections)") }
        }
        page.close("tr")
    }
}
