// PageTables: the status page's tables of nodes and servers, and its event timeline.

import NodeConfiguration
import NodeStatus
import NodeSupport

enum PageTables {
    // MARK: - Nodes

    static func writeNodes(_ report: StatusReport, to page: inout HTMLWriter) {
        page.raw("<h2 id=\"nodes\">Nodes</h2>")
        var titles = [
            ("node", ""), ("state", ""), ("last seen", "n"), ("round trip", "n"), ("gossip loss", "n"),
            ("version", ""), ("configuration", ""),
        ]
        if !report.isVIPOnly { titles += [("requests/s", "n"), ("clients", "n"), ("stats age", "n")] }
        titles.append(("", "acts"))
        page.table("Nodes", titles) { page in
            for node in report.nodes { writeNode(node, report, to: &page) }
        }
    }

    private static func writeNode(_ node: StatusReport.Peer, _ report: StatusReport, to page: inout HTMLWriter) {
        let isSelf = node.id == report.node
        let isAlone = report.ownsWithoutQuorum(node)
        page.open("tr", ["id": "node-\(node.id)", "role": "row", "class": isAlone ? "odd" : node.isLost ? "bad" : ""])
        page.open("th", ["role": "rowheader", "scope": "row"])
        if let url = node.url, !isSelf {
            page.element("a", node.id, ["href": url])
        } else {
            page.text(isSelf ? "\(node.id) (this node)" : node.id)
        }
        page.close("th")
        page.cell("state") { page in
            page.mark(
                node.isIsolated ? "isolated" : node.alive ? "alive" : "unreachable",
                isAlone ? "odd" : node.isLost ? "down" : node.alive ? "up" : "")
            if node.isEvacuated { page.mark("evacuated", "odd") }
            if node.votesOnly { page.mark("witness", "") }
            if node.alive, node.role != "follower" { page.mark(node.role, "") }
            if node.draining { page.mark("draining", "odd") }
            if node.draining, let count = node.vipConnections { page.mark(StatusText.count(count, "connection"), "") }
            if let flows = node.kernelFlows {
                page.mark(StatusText.count(flows.count, "flow") + flows.lagText, flows.isLate ? "odd" : "")
            }
            if node.gate == false { page.mark("no gate", "odd") }
            for fault in node.unfit { page.mark("unfit: \(fault)", "down") }
        }
        page.cell("last seen", isSelf ? "–" : node.lastHeardMs.map { "\(StatusText.age($0)) ago" } ?? "never", "n")
        page.cell("round trip", isSelf ? "–" : node.rttMs.map { StatusText.latency($0 / 1000) } ?? "–", "n")
        page.cell("gossip loss", node.loss.map(StatusText.share) ?? "–", (node.loss ?? 0) > 0.02 ? "n odd" : "n")
        // The wire version is shown only if it differs from the cluster's.
        let wire = node.wireVersion.flatMap { $0 == report.state.wireVersion ? nil : ", wire \($0)" } ?? ""
        page.cell("version", (node.version ?? "–") + wire, node.version == report.version ? "" : "odd")
        writeConfiguration(node, report, to: &page)
        if !report.isVIPOnly {
            let sample = (node.sample?.ageMs ?? .max) > 3000 ? nil : node.sample
            page.cell("requests/s", sample.map { StatusText.rate($0.requestsPerSecond) } ?? "–", "n")
            page.cell("clients", sample.map { String($0.metrics[.connections]) } ?? "–", "n")
            let age = node.sample.map { StatusText.span(Double($0.ageMs) / 1000) + " old" } ?? "none yet"
            page.cell("stats age", age, (node.sample?.ageMs ?? .max) > 3000 ? "n bad" : "n")
        }
        page.cell("", "acts") { page in
            guard node.alive, !node.isIsolated, node.id != report.leader, node.unfit.isEmpty, !node.votesOnly,
                !node.isEvacuated
            else {
                return
            }
            page.raw("<span class=\"act\">")
            page.button(
                "Make \(node.id) the leader",
                [
                    "data-act": "handover", "data-to": node.id, "aria-disabled": report.canChange ? "false" : "true",
                ])
            page.raw("</span>")
        }
        page.close("tr")
    }

    /// Each node's position in the replicated log.
    static func writeStates(_ report: StatusReport, to page: inout HTMLWriter) {
        page.table("Agreed state of each node", [("node", ""), ("state index", ""), ("digest", "")]) { page in
            for node in report.nodes {
                page.raw("<tr role=\"row\">")
                page.element("th", node.id, ["role": "rowheader", "scope": "row"])
                page.cell(
                    "state index", String(node.index), node.alive && node.index != report.state.index ? "odd" : "")
                writeDigest(node, report, to: &page)
                page.close("tr")
            }
        }
    }

    private static func writeDigest(_ node: StatusReport.Peer, _ report: StatusReport, to page: inout HTMLWriter) {
        guard let sample = node.sample, sample.metrics.stateDigest > 0 else { return page.cell("digest", "–") }
        let digits = String(sample.metrics.stateDigest, radix: 16)
        let text = String(repeating: "0", count: 16 - digits.count) + digits
        page.cell("digest", "\(text.prefix(8))", node.disagrees ? "bad" : "")
    }

    private static func writeConfiguration(_ node: StatusReport.Peer, _ report: StatusReport, to page: inout HTMLWriter)
    {
        if node.configDigest.isEmpty { return page.cell("configuration", "–") }
        if node.configDigest == report.state.configDigest { return page.cell("configuration", "same") }
        let what = node.configDiffers.isEmpty ? "" : ": \(node.configDiffers.joined(separator: ", "))"
        page.cell("configuration", "differs\(what)", "bad")
    }

    // MARK: - Servers

    static func writeHeading(_ backend: StatusReport.Backend, to page: inout HTMLWriter) {
        page.open("h2")
        page.text("Backend \(backend.name)")
        let cookie = backend.stickCookie.map { ", cookie \($0)" } ?? ""
        let failed =
            backend.clients.lately.failedShare.map {
                ", \(StatusText.share($0)) failed in the \(ServerOutcomes.windowName)"
            }
            ?? ""
        let count = StatusText.count(backend.servers.count, "server")
        let kind = backend.servesFiles ? "files" : "\(count), \(backend.balance)\(cookie)\(Self.rules(backend))"
        page.element("small", " \(kind)\(failed)")
        if backend.panic { page.mark("panic: health checks are ignored", "down") }
        if backend.failsOpen { page.mark("all checks fail, but requests are served", "odd") }
        if backend.clients.only4xx != nil { page.mark("went from 2xx to only 4xx", "odd") }
        page.raw("</h2>")
        PageOutcomes.write(backend.clients.lately, to: &page)
        if let scaling = backend.autoscale {
            page.element("p", scaling.text, ["class": scaling.problem == nil ? "soft" : "odd"])
        }
        if let text = backend.deployText { page.element("p", text, ["class": "soft"]) }
        if let text = backend.selectionText { page.element("p", text, ["class": "soft"]) }
        if let waiting = backend.queueText { page.element("p", waiting, ["class": "odd"]) }
    }

    static func writeServers(
        _ backend: StatusReport.Backend, _ report: StatusReport, rows: Int, to page: inout HTMLWriter
    ) {
        let titles = [
            ("server", ""), ("health", ""), ("requests/s", "n"), ("last 2 min", ""), ("p50", "n"), ("p99", "n"),
            ("sessions", "n"), ("requests", "n"), ("failed", "n"), ("last check", ""), ("weight", "n"),
            ("state", "acts"),
        ]
        page.table("Servers of \(backend.name)", titles) { page in
            for server in backend.worstFirst.prefix(rows) {
                writeServer(server, of: backend, canChange: report.canChange, to: &page)
            }
        }
        guard backend.servers.count > rows else { return }
        page.element("p", "… and \(backend.servers.count - rows) more: see JSON.", ["class": "soft"])
    }

    /// The backend's other settings that affect which servers get requests.
    private static func rules(_ backend: StatusReport.Backend) -> String {
        let slow = backend.slowStartMs.map { ", slow start \(StatusText.span(Double($0) / 1000))" }
        let outlier = backend.outlier.map { ", set aside after \(StatusText.count($0.errors, "error")) in a row" }
        return (backend.isAdaptive ? ", adaptive" : "") + (slow ?? "") + (outlier ?? "")
    }

    private static func writeServer(
        _ server: StatusReport.Server, of backend: StatusReport.Backend, canChange: Bool, to page: inout HTMLWriter
    ) {
        let name = "\(backend.name)/\(server.id)"
        let kind = server.mark == "bad" || server.isFailed ? "bad" : server.isOdd ? "odd" : ""
        page.open("tr", ["id": "server-\(name)", "role": "row", "class": kind])
        page.open("th", ["role": "rowheader", "scope": "row"])
        page.text(server.id)
        if let label = backend.deployLabel(of: server) { page.mark(label, label) }
        page.element("small", server.address, ["class": "soft"])
        if let origin = server.origin {
            let label = "origin: \(origin)"
            page.element("small", label, ["class": "soft", "title": PageTerms[label]])
        }
        page.close("th")
        writeHealth(server, to: &page)
        let work = server.work
        page.cell("requests/s", StatusText.rate(work.requestsPerSecond), "n")
        page.cell("last 2 min", "wide") { $0.spark(work.trace, "Requests per second") }
        page.cell("p50", LatencyBucket.text(work.p50Seconds), server.isSlow ? "n bad" : "n")
        page.cell("p99", LatencyBucket.text(work.p99Seconds), "n")
        let isFull = server.maxConnections > 0 && server.metrics[.sessions] >= server.maxConnections
        page.cell("sessions", isFull ? "n odd" : "n") { page in
            page.text(String(work[.sessions]))
            if server.maxConnections > 0 {
                page.element("small", "this node: \(server.metrics[.sessions]) of \(server.maxConnections)")
            }
        }
        page.cell("requests", "n") { page in
            page.text(StatusText.short(work[.requests]))
            if work[.retries] > 0 { page.element("small", "\(StatusText.short(work[.retries])) retried") }
        }
        let failed = work.lately.failedShare
        page.cell("failed", "n \((failed ?? 0) >= 0.5 ? "bad" : (failed ?? 0) > 0 ? "odd" : "")") { page in
            page.text(failed.map(StatusText.share) ?? "–")
            let all = work[.errors] + work[.responses5]
            if all > 0 { page.element("small", "\(StatusText.short(all)) total") }
        }
        page.cell("last check", server.reason, "why wide")
        writeActions(server, name, isLast: backend.isLast(server.id), canChange: canChange, to: &page)
        page.close("tr")
    }

    /// The agreed health, and each node's own view if the views differ.
    private static func writeHealth(_ server: StatusReport.Server, to page: inout HTMLWriter) {
        func tone(_ health: String) -> String { ["up", "down"].contains(health) ? health : "odd" }
        page.cell("health") { page in
            page.mark(server.healthText, server.idle == nil ? tone(server.health) : "")
            page.element("span", "for \(StatusText.shortSpan(server.sinceSeconds))", ["class": "soft"])
            if let share = server.shareText { page.element("small", share, ["class": server.isAside ? "odd" : ""]) }
            for view in server.views where server.isSeenDifferently && view.health != "unknown" {
                let sign = view.health == "up" ? "✓" : view.health == "down" ? "✗" : "~"
                page.open(
                    "span",
                    [
                        "class": "mark \(tone(view.health))", "title": "\(view.node): \(view.health)",
                        "aria-label": "\(view.node) sees it \(view.health)",
                    ])
                page.text("\(view.node) \(sign)")
                page.close("span")
            }
        }
    }

    /// - Parameters:
    ///   - isLast: this is the backend's last usable server, so the dialog warns before taking it away.
    ///   - canChange: false without a quorum. The buttons are then disabled, not removed, since elections are brief.
    private static func writeActions(
        _ server: StatusReport.Server, _ name: String, isLast: Bool, canChange: Bool, to page: inout HTMLWriter
    ) {
        page.cell("weight", "n") { page in
            page.raw("<span class=\"act\">")
            page.button(
                "\(server.weight)",
                [
                    "data-act": "weight", "data-server": name, "data-weight": "\(server.weight)",
                    "data-last": isLast ? "yes" : "", "aria-disabled": canChange ? "false" : "true",
                    "aria-label": "Weight of \(name): \(server.weight), change",
                ])
            page.raw("</span><noscript>\(server.weight)</noscript>")
        }
        page.cell("state", "acts-state") { page in
            if server.admin != "ready" { page.mark(server.admin, "odd") }
            if server.isEvacuated { page.mark("evacuated", "odd") }
            if server.isBackup { page.element("small", "backup") }
            // The id lets the script match this element when a badge is inserted before it.
            page.open(
                "span", ["id": "act-\(name)", "class": "act", "role": "group", "aria-label": "Admin state of \(name)"])
            for (label, verb) in [("Ready", "ready"), ("Drain", "drain"), ("Maint", "maint")] {
                let isOn = server.admin == verb
                page.button(
                    label,
                    [
                        "data-act": verb, "data-server": name, "data-last": isLast ? "yes" : "",
                        "aria-pressed": isOn ? "true" : "false", "aria-disabled": canChange ? "false" : "true",
                    ])
            }
            page.close("span")
        }
    }

    // MARK: - The nodes' events

    private static let unfoldedEventsMax = 6

    /// One line of the list: an event that one or more nodes logged at about the same time.
    struct Moment {
        var event: StatusEvent
        var nodes: [String]
    }

    static func moments(_ report: StatusReport) -> [Moment] {
        var moments: [Moment] = []
        for event in (report.events + report.eventsElsewhere).sorted(by: { $0.atMs > $1.atMs }) {
            let near = moments.suffix(24).lastIndex {
                $0.event.kind == event.kind && $0.event.subject == event.subject && !$0.nodes.contains(event.node)
                    && $0.event.atMs - event.atMs < 3000
            }
            if let near {
                moments[near].nodes.append(event.node)
                moments[near].event.atMs = event.atMs
            } else {
                moments.append(Moment(event: event, nodes: [event.node]))
            }
        }
        return moments
    }

    static func writeEvents(_ report: StatusReport, to page: inout HTMLWriter) {
        page.raw(
            "<h2 id=\"events\"><span id=\"log\">Log</span> <small>latest first, \(HTMLWriter.zone)</small></h2><ol class=\"events\">"
        )
        // The script matches lines by id, so events of one kind in the same millisecond need distinct ids.
        var alike: [String: Int] = [:]
        let listed = moments(report).prefix(StatusPage.eventsMax)
        for (index, moment) in listed.enumerated() {
            if index == unfoldedEventsMax {
                page.raw("</ol><details id=\"earlier\">")
                page.element("summary", "\(listed.count - index) earlier")
                page.raw("<ol class=\"events\">")
            }
            let event = moment.event
            let id = "event-\(event.atMs)-\(event.kind)-\(moment.nodes[0])"
            let number = alike[id, default: 0]
            alike[id] = number + 1
            page.open("li", ["id": number == 0 ? id : "\(id)-\(number)"])
            page.time(event.atMs, .milliseconds)
            page.element("b", moment.nodes.sorted().joined(separator: " "))
            page.raw("<span>")
            page.mark(event.kind, tone(event.kind), meaning: PageTerms[event: event.kind])
            page.raw("</span>")
            page.raw("<span>")
            page.sentence(event.text)
            page.raw("</span>")
            page.close("li")
        }
        page.raw("</ol>")
        if listed.count > unfoldedEventsMax { page.close("details") }
    }

    private static func tone(_ kind: String) -> String {
        switch EventKind(rawValue: kind)?.tone {
        case .bad: "down"
        case .good: "up"
        case .odd: "odd"
        case .plain, nil: ""
        }
    }
}

extension StatusEvent {
    /// The part of the text by which events are merged. The numbers in a problem's message differ between nodes.
    fileprivate var subject: String {
        switch EventKind(rawValue: kind) {
        case .problem: Problem(.notice, .other, text).what
        case .problemOver: Problem(.notice, .other, text).why
        default: text
        }
    }
}

extension StatusReport.Server {
    /// The server is down, and not by design.
    var isFailed: Bool { health == "down" && idle == nil }

    /// The server needs attention, even if it isn't down.
    var isOdd: Bool {
        health != "up" && idle == nil || isSeenDifferently || admin != "ready" || isAside || isSlow
    }
}

extension StatusReport.Backend {
    /// Servers that are down come first. The rest keep their order, so that a row doesn't jump after an admin action.
    fileprivate var worstFirst: [StatusReport.Server] {
        servers.filter(\.isFailed) + servers.filter { !$0.isFailed }
    }
}
