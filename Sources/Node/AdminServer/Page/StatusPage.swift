// StatusPage: renders the page at `/` and `/stats` as one self-contained HTML document. Without JavaScript it reloads
// every two seconds; with it, a stream at `/live` delivers a new <main> (see page.js). All text from a
// configuration, a server or a peer is escaped, and the Content-Security-Policy forbids other scripts.

import Gossip
import NodeStatus
import NodeSupport
import Proxy

enum StatusPage {
    /// Rows of servers that a page shows; `/status` has all.
    static let serversMax = 200
    static let eventsMax = 60
    static let routesMax = 100
    /// The filter appears above this number of servers, rules and routes. Below it, the browser's own search is enough.
    private static let findFrom = 10

    /// The header that allows only the page's own script and style.
    static let policy: String = {
        func hash(_ text: String) -> String { "'sha256-\(Base64.encode(SHA256.digest(Array(text.utf8))))'" }
        return "Content-Security-Policy: default-src 'none'; script-src \(hash(PageFiles.script)); "
            + "style-src \(hash(PageFiles.style)); connect-src 'self'; img-src data:; base-uri 'none'; "
            + "form-action 'none'; frame-ancestors 'none'"
    }()

    /// - Parameter isSignedIn: the browser has sent credentials, so the script needs no token to read requests.
    static func html(_ report: StatusReport, opened: [String] = [], isSignedIn: Bool = false) -> [UInt8] {
        var page = HTMLWriter()
        page.raw(
            "<!DOCTYPE html>\n<html lang=\"en\"><head><meta charset=\"utf-8\">"
                + "<noscript><meta http-equiv=\"refresh\" content=\"2\"></noscript>"
                + "<meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">"
                + "<link rel=\"icon\" href=\"data:image/svg+xml,%3Csvg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 8 8'%3E"
                + "%3Cpath d='M4 0l4 7H0z' fill='%232458d3'/%3E%3C/svg%3E\">")
        page.element("title", title(report))
        page.raw("<style>\(PageFiles.style)</style></head>")
        page.open(
            "body",
            [
                "data-signed-in": isSignedIn ? "yes" : "", "data-opened-max": "\(PageBackends.openedMax)",
                "data-step-ms": "\(Hour.stepMs)",
            ])
        let first = report.isVIPOnly ? "nodes" : "servers"
        page.raw(
            "<a class=\"skip\" href=\"#\(first)\">Skip to the \(first)</a><p id=\"stale\" role=\"alert\" hidden></p>")
        page.raw(main(report, opened: opened))
        page.raw(ask + "<p id=\"reading\" hidden></p>")
        page.raw("<p id=\"done\" role=\"status\"></p>\n<script>\(PageFiles.script)</script>\n</body></html>\n")
        return Array(page.html.utf8)
    }

    /// The <main> element, which is the part that changes, on one line.
    static func main(_ report: StatusReport, opened: [String] = []) -> String {
        var page = HTMLWriter()
        page.open("main", ["data-title": title(report)])
        writeHead(report, to: &page)
        PageRevisions.writeChange(report, to: &page)
        for machine in report.evacuations {
            page.open("div", ["id": "evacuation-\(machine.machine)", "class": "lead odd"])
            page.raw("<p>")
            page.sentence(machine.text)
            page.raw("</p></div>")
        }
        PageDiagram.write(report, to: &page)
        writeFacts(report, to: &page)
        let charts = PageCharts(report.hour, report.timeline)
        if !report.isVIPOnly { charts.writeCluster(to: &page) }
        PageTimeline.write(report, to: &page)
        let rules = report.traffic.frontends.reduce(0) { $0 + $1.rules.count + $1.routes.count }
        if report.backends.reduce(rules, { $0 + $1.servers.count }) > findFrom { page.raw(find) }
        PageBackends.write(report, charts, opened: opened, to: &page)
        if !report.isVIPOnly { PageRequests.write(to: &page) }
        report.writeSites(to: &page)
        PageContainers.write(report, to: &page)
        PageFrontends.write(report, to: &page)
        if !report.isVIPOnly { report.denials.bans.write(to: &page, canChange: report.canChange) }
        PageTables.writeNodes(report, to: &page)
        report.writeChecks(to: &page)
        StatusCertificates.write(report, to: &page)
        PageTables.writeEvents(report, to: &page)
        PageRevisions.write(report, to: &page)
        writeAgreement(report, to: &page)
        page.raw("<footer>")
        page.text("Triad \(report.version), this node up \(StatusText.span(report.uptimeSeconds)); ")
        page.raw("<a href=\"status\">JSON</a>, <a href=\"metrics\">metrics</a>, <a href=\"stats;csv\">CSV</a>")
        page.raw("</footer></main>")
        return page.html
    }

    /// The filter for the tables and the events. It also finds servers that the page omits.
    private static let find =
        "<section id=\"finder\" class=\"act\"><label>Filter by name, host, address, state or reason "
        + "<input id=\"find\" type=\"search\"></label><ul id=\"found\" aria-live=\"polite\"></ul></section>"

    /// The confirmation dialog for admin actions. Enter presses the first submit button, so Cancel must not be one.
    private static let ask = """
        <dialog id="ask" aria-labelledby="ask-title"><form method="dialog"><h2 id="ask-title"></h2><p id="ask-what"></p>
        <label id="ask-weight">Weight, 0 to 256<input name="weight" type="number" min="0" max="256" required></label>
        <label id="ask-address">Address or network<input name="address" required></label>
        <label id="ask-span">Duration, such as 1h; empty for no limit<input name="span" value="1h"></label>
        <label>Admin token<input name="token" type="password" autocomplete="current-password" required></label>
        <p id="ask-problem" role="alert"></p>
        <label id="ask-consent"><input name="consent" type="checkbox" required>Roll back anyway</label>
        <p class="go"><button type="button" name="cancel" value="cancel">Cancel</button>
        <button name="go" value="go">Confirm</button></p></form></dialog>
        """

    private static func title(_ report: StatusReport) -> String {
        if report.isWell { return "✓ \(report.cluster): \(report.leader.map { "leader \($0)" } ?? "") – Triad" }
        let worst = report.worst
        return "\(worst?.level == .outage ? "✗" : "⚠") \(report.cluster): \(worst?.what ?? "no quorum") – Triad"
    }

    // MARK: - The summary at the top

    private static func writeHead(_ report: StatusReport, to page: inout HTMLWriter) {
        page.raw("<header><h1><span class=\"brand\">Triad</span> ")
        page.text(report.cluster)
        page.raw("</h1><nav aria-label=\"Sections\">")
        let sections = [
            ("Timeline", !report.timeline.rows(limit: 1).isEmpty), ("Servers", !report.isVIPOnly),
            ("Requests", !report.isVIPOnly),
            ("Frontends", !report.traffic.frontends.isEmpty),
            ("Bans", report.denials.bans.count > 0 && !report.isVIPOnly), ("Nodes", true),
            ("Checks", !report.checks.isEmpty),
            ("Certificates", !report.certificates.isEmpty), ("Log", true),
            ("Configuration", !report.revisions.isEmpty), ("Details", true),
        ]
        for (name, isShown) in sections where isShown { page.element("a", name, ["href": "#\(name.lowercased())"]) }
        page.raw("</nav><p class=\"soft\">seen from <b>")
        page.text(report.node)
        page.raw("</b> (")
        page.text(report.forced ? "serves alone" : report.role == "follower" ? "standby" : report.role)
        page.raw(")</p></header>")
        let worst = report.worst
        page.open("div", ["class": "lead \(report.isWell ? "" : worst?.level == .outage ? "bad" : "odd")"])
        page.raw("<p aria-live=\"polite\">")
        if let worst {
            write(worst, in: "strong", to: &page)
        } else {
            page.element("strong", report.isWell ? "All is well" : "No quorum")
        }
        page.raw("</p>")
        page.element("p", state(report), ["class": "soft"])
        page.raw("</div>")
        let rest = report.problems.filter { $0 != worst }
        guard !rest.isEmpty else { return }
        page.raw("<ul class=\"problems\" role=\"alert\">")
        for problem in rest {
            page.open("li", ["class": problem.level.rawValue])
            write(problem, in: "b", to: &page)
            page.close("li")
        }
        page.raw("</ul>")
    }

    private static func write(_ problem: Problem, in tag: String, to page: inout HTMLWriter) {
        page.element(tag, problem.what)
        // The cause and the remedy each get a line.
        for part in problem.why.split(separator: "; ") {
            page.raw(" <span>")
            page.sentence(String(part))
            page.raw("</span>")
        }
        guard let requests = problem.requests else { return }
        page.raw(" ")
        page.element(
            "a", requests.areFailed ? "Show the failed requests" : "Show the requests",
            [
                "class": "act", "href": "#requests", "data-backend": requests.backend ?? "",
                "data-failed": requests.areFailed ? "yes" : "",
            ])
    }

    /// A summary of the leader, the quorum and the usable servers.
    private static func state(_ report: StatusReport) -> String {
        var parts: [String] = []
        if let leader = report.leader {
            let span = report.leaderSinceSeconds.map { " (for \(StatusText.span($0)))" } ?? ""
            let owned = report.vips.filter { $0.owner == leader }.map(\.host)
            parts.append("\(leader) is the leader\(span)\(owned.isEmpty ? "" : " and owns \(owned.listed)")")
        } else {
            parts.append("no leader")
        }
        if !report.quorum { parts.append("no quorum") }
        if report.lacksRedundancy { parts.append("no redundancy: no other node can take over") }
        let servers = report.backends.flatMap(\.servers)
        let serving = report.backends.reduce(0) { $0 + $1.serving }
        let idle = [.standby, .spare].map { (kind: StatusReport.Idleness) in (kind, servers.count { $0.idle == kind }) }
        let resting = idle.filter { $0.1 > 0 }.map { ", \($0.1) \($0.0.rawValue)" }.joined()
        if !report.isVIPOnly, !report.servesOnlyFiles {
            parts.append("\(serving) of \(StatusText.count(servers.count, "server")) usable\(resting)")
        }
        return parts.joined(separator: "; ")
    }

    private static func writeFacts(_ report: StatusReport, to page: inout HTMLWriter) {
        let isForced = report.forced && !report.servesAlone
        if report.isVIPOnly, !isForced { return }
        page.raw("<dl class=\"facts\">")
        defer { page.raw("</dl>") }
        if isForced { fact("FORCED", "owner without a quorum", bad: true, to: &page) }
        if report.isVIPOnly { return }
        let work = report.work
        fact("requests/s, all nodes", StatusText.rate(work.requestsPerSecond), to: &page) {
            $0.spark(work.trace, "Requests per second")
        }
        let failed = report.outcomes.failedShare ?? 0
        fact("failed, \(ServerOutcomes.windowName)", StatusText.share(failed), bad: failed >= 0.01, to: &page) {
            $0.element("small", "of the requests to all backends")
            guard work[.errors] + work[.retries] > 0 else { return }
            $0.element(
                "small",
                "total: \(StatusText.short(work[.errors])) without a response, \(StatusText.short(work[.retries])) retried"
            )
        }
        let lately = ServerOutcomes(sum: report.backends.flatMap(\.servers).map(\.work.lately)).latency
        if !report.servesOnlyFiles {
            fact("median response time", LatencyBucket.text(lately.percentile(0.5)), to: &page) { page in
                guard let most = lately.percentile(0.99) else { return }
                page.element("small", "p99 \(LatencyBucket.text(most))")
            }
        }
        fact("clients", String(work[.connections]), to: &page) {
            $0.element("small", "\(StatusText.count(work[.inFlight], "request")) in flight")
        }
    }

    /// The lease, the agreed state and the fencing mode.
    private static func writeAgreement(_ report: StatusReport, to page: inout HTMLWriter) {
        page.raw("<details id=\"details\"><summary>Details: lease, agreed state, fencing</summary><dl class=\"facts\">")
        writeLease(report, to: &page)
        fact("agreed state", String(report.state.index), to: &page) {
            $0.element("small", "digest \(report.state.digest.prefix(8)), term \(report.term)")
        }
        if let fencing = report.fencing { fact("fencing", fencing, to: &page) }
        page.raw("</dl>")
        PageTables.writeStates(report, to: &page)
        page.raw("</details>")
    }

    /// How close the lease came to expiring in the last second, as the leader reports it.
    private static func writeLease(_ report: StatusReport, to page: inout HTMLWriter) {
        guard let sample = report.nodes.first(where: { $0.id == report.leader })?.sample,
            sample.metrics[.leaseLowMs] > 0
        else { return }
        let (low, whole) = (sample.metrics[.leaseLowMs], max(report.leaseMs, 1))
        fact("lease", "≥ \(StatusText.age(Int(clamping: low)))", bad: low * 4 < UInt64(whole), to: &page) {
            $0.bar(Double(low) / Double(whole), isLow: low * 4 < UInt64(whole))
            $0.element("small", "left of \(StatusText.age(whole)) before each renewal")
        }
    }

    private static func fact(
        _ name: String, _ value: String, bad: Bool = false, to page: inout HTMLWriter,
        _ more: (inout HTMLWriter) -> Void = { _ in }
    ) {
        page.raw("<div>")
        page.element("dt", name, ["title": PageTerms[name]])
        page.open("dd", ["class": bad ? "bad" : ""])
        page.text(value)
        more(&page)
        page.raw("</dd></div>")
    }
}
