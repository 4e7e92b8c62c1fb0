// PageDiagram: the request flow diagram at the top of the status page: clients, VIP, nodes, backends and servers, with
// traffic and errors on the edges. It is a tree of lists, which the CSS draws left to right, or top down on a phone.

import NodeStatus
import NodeSupport
import Proxy

enum PageDiagram {
    /// Limits of the diagram. The tables show the rest.
    static let backendsMax = 8
    private static let serversMax = 6
    private static let hostsMax = 2

    /// The traffic on one edge.
    private struct Flow {
        var perSecond: Double
        /// The error rate in the last ten to twenty seconds, 0 to 1.
        var failed: Double?
        /// No traffic can pass.
        var isCut = false
    }

    static func write(_ report: StatusReport, to page: inout HTMLWriter) {
        page.raw("<section class=\"way\" aria-label=\"Request flow\">")
        hop("Clients", report.isVIPOnly ? "" : "\(report.work[.connections]) connected", "", to: &page)
        if report.vips.isEmpty {
            list(report.nodes, to: &page) { node, page in
                writeNode(node, report, isOwner: node.alive, to: &page)
            }
        } else {
            let owner = report.vips.compactMap(\.owner).first
            page.raw("<ul><li>")
            let platforms = report.vips.compactMap(\.platform)
            let strayed = platforms.first { $0.leads != .here }
            let isBlocked = report.problems.contains { $0.level == .outage && $0.id.kind == .portBlocked }
            let isCut = owner == nil || strayed != nil || isBlocked
            write(Flow(perSecond: report.work.requestsPerSecond, isCut: isCut), to: &page)
            let state =
                owner == nil
                ? " owner: \(report.vips[0].missingOwner(hasQuorum: report.quorum))"
                : isBlocked ? ", a port is blocked" : (strayed ?? platforms.first).map { ", \($0.text)" } ?? ""
            hop(report.vips.map(\.host).listed(atMost: 2), "VIP\(state)", isCut ? "bad" : "", to: &page)
            // Without an owner, the backends are drawn behind the leader, or else behind this node.
            let shown = owner ?? report.leader ?? report.node
            list(report.nodes.filter { $0.id == shown }, to: &page) { node, page in
                writeNode(
                    node, report, isOwner: node.id == owner, others: report.nodes.filter { $0.id != shown }, to: &page)
            }
            page.raw("</li></ul>")
        }
        page.raw("</section>")
    }

    private static func list<Element>(
        _ elements: [Element], to page: inout HTMLWriter, _ body: (Element, inout HTMLWriter) -> Void
    ) {
        page.raw("<ul>")
        for element in elements { body(element, &page) }
        page.raw("</ul>")
    }

    private static func hop(
        _ name: String, _ more: String, _ kind: String, _ target: String = "", hosts: [String] = [],
        badge: String? = nil, to page: inout HTMLWriter
    ) {
        let tag = target.isEmpty ? "div" : "a"
        page.open(tag, ["class": "hop \(kind)", "href": target.isEmpty ? "" : "#\(target)", "title": PageTerms[more]])
        page.element("b", name)
        if let badge { page.mark(badge, badge) }
        for host in hosts.prefix(hostsMax) { page.element("small", host, ["class": "host", "title": host]) }
        if hosts.count > hostsMax { page.element("small", "and \(hosts.count - hostsMax) more") }
        if !more.isEmpty { page.element("small", more) }
        page.close(tag)
    }

    private static func write(_ flow: Flow, to page: inout HTMLWriter) {
        let failed = flow.isCut ? 0 : flow.failed ?? 0
        let kind = flow.isCut ? "cut" : failed >= 0.5 ? "bad" : failed >= 0.01 ? "odd" : ""
        let width =
            flow.perSecond < 0.05 ? "idle" : flow.perSecond < 10 ? "" : flow.perSecond < 1000 ? "wide" : "widest"
        page.open("span", ["class": "flow \(kind) \(width)"])
        page.element("span", flow.perSecond < 0.05 ? "" : "\(StatusText.rate(flow.perSecond))/s")
        page.raw("<i></i>")
        page.element(
            "span", failed >= 0.001 ? "\(StatusText.share(failed)) fail" : "",
            ["class": "failed", "title": PageTerms["failed"]])
        page.close("span")
    }

    // MARK: Nodes

    /// - Parameter others: the standby nodes; nil without a VIP, where the backends are drawn behind the local node.
    private static func writeNode(
        _ node: StatusReport.Peer, _ report: StatusReport, isOwner: Bool, others: [StatusReport.Peer]? = nil,
        to page: inout HTMLWriter
    ) {
        let sample = (node.sample?.ageMs ?? .max) > 3000 ? nil : node.sample
        page.open("li", ["id": "way-\(node.id)"])
        write(Flow(perSecond: sample?.requestsPerSecond ?? 0, isCut: !isOwner), to: &page)
        page.raw("<div class=\"nodes\">")
        write(
            node, report, others == nil ? "serving" : isOwner ? "owns the VIP" : nil, isOwner ? "owner" : "", to: &page)
        page.raw("<div class=\"others\">")
        for other in others ?? [] {
            write(other, report, nil, other.alive && !other.isIsolated && other.unfit.isEmpty ? "spare" : "", to: &page)
        }
        page.raw("</div></div>")
        if !report.isVIPOnly, others != nil || node.id == report.node {
            writeBackends(report, isReached: isOwner, to: &page)
        }
        page.close("li")
    }

    /// - Parameter state: the label of an active node; nil for a standby.
    private static func write(
        _ node: StatusReport.Peer, _ report: StatusReport, _ state: String?, _ kind: String, to page: inout HTMLWriter
    ) {
        let mark = report.ownsWithoutQuorum(node) ? "odd" : node.isLost ? "bad" : node.unfit.isEmpty ? "" : "odd"
        let role = node.isIsolated ? "isolated" : !node.unfit.isEmpty ? "unfit" : node.votesOnly ? "witness" : "standby"
        let what = node.isEvacuated ? state ?? "evacuated" : node.alive ? state ?? role : "unreachable"
        hop(node.id, what, "\(mark) \(kind)", "node-\(node.id)", to: &page)
    }

    // MARK: Backends

    private static func writeBackends(_ report: StatusReport, isReached: Bool, to page: inout HTMLWriter) {
        // Sorted so that backends with problems aren't the ones that are omitted.
        let sorted = report.worstFirst
        page.raw("<ul>")
        for backend in sorted.prefix(backendsMax) {
            let kind = backend.mark
            page.open("li", ["id": "way-backend-\(backend.name)", "class": kind.isEmpty ? "well" : "ill"])
            let rate =
                backend.servesFiles
                ? backend.clients.requestsPerSecond : backend.servers.reduce(0) { $0 + $1.work.requestsPerSecond }
            write(Flow(perSecond: rate, failed: backend.clients.lately.failedShare, isCut: !isReached), to: &page)
            let needed = backend.servers.count { $0.idle == nil && !$0.isEvacuated }
            let serving =
                backend.serving >= needed && needed > 0 ? "" : "\(backend.serving) of \(backend.servers.count) usable"
            let label = backend.servesFiles ? "files" : serving
            hop(backend.name, label, kind, "backend-\(backend.name)", hosts: backend.hosts, to: &page)
            if !backend.servesFiles { writeServers(backend, isReached: isReached, to: &page) }
            page.close("li")
        }
        if sorted.count > backendsMax {
            page.element(
                "li", "and \(StatusText.count(sorted.count - backendsMax, "more backend"))", ["class": "more soft"])
        }
        page.raw("</ul>")
    }

    private static func writeServers(
        _ backend: StatusReport.Backend, isReached: Bool, to page: inout HTMLWriter
    ) {
        let marked = backend.servers.map { (server: $0, kind: $0.mark) }
        let sorted = ["bad", "odd", ""].flatMap { kind in marked.filter { $0.kind == kind } }
        page.raw("<ul>")
        for (server, kind) in sorted.prefix(serversMax) {
            page.open("li", ["id": "way-server-\(backend.name)/\(server.id)"])
            let isCut = !isReached || !server.canServe(isPanicking: backend.ignoresHealth)
            let work = server.work
            write(Flow(perSecond: work.requestsPerSecond, failed: work.lately.failedShare, isCut: isCut), to: &page)
            hop(
                server.id, state(of: server), server.idle == nil ? kind : "spare",
                "server-\(backend.name)/\(server.id)", badge: backend.deployLabel(of: server), to: &page)
            page.close("li")
        }
        if sorted.count > serversMax {
            let rest = sorted.dropFirst(serversMax)
            let areWell = rest.allSatisfy { $0.kind.isEmpty }
            page.element("li", "and \(rest.count) more\(areWell ? ", none failing" : "")", ["class": "more soft"])
        }
        page.raw("</ul>")
    }

    /// A short label for the server. Its table row has the details.
    private static func state(of server: StatusReport.Server) -> String {
        if server.serviceState != "ready" { return server.serviceState }
        if server.health != "up" { return server.health == "unknown" ? "not checked yet" : server.healthText }
        if server.isAside { return server.avoidance.map { "avoided: \($0.name)" } ?? "set aside" }
        guard let median = server.work.p50Seconds else { return "up" }
        return (server.isSlow ? "slow: " : "") + LatencyBucket.text(median)
    }
}

/// `mark` is the CSS class for the diagram and the tables: `bad`, `odd` (a warning), or empty.
extension StatusReport.Server {
    var mark: String {
        if serviceState != "ready" || idle != nil { return "" }
        if health == "down" || work.lately.isFailing(minute: work.minute) { return "bad" }
        return health != "up" || isSlow || isAside ? "odd" : ""
    }
}

extension StatusReport {
    /// The backends, those with problems first.
    var worstFirst: [Backend] {
        let marked = backends.map { ($0, $0.mark) }
        return ["bad", "odd", ""].flatMap { mark in marked.lazy.filter { $0.1 == mark }.map(\.0) }
    }
}

extension StatusReport.Backend {
    var mark: String {
        let isFailing = clients.confirmedShare >= BackendFact.failedMin.outage
        if isFailing || isSiteDown || !servers.isEmpty && serving == 0 { return "bad" }
        let troublesClients = clients.lately[.overdue] > 0 || clients.only4xx != nil
        return troublesClients || servers.contains { !$0.mark.isEmpty } ? "odd" : ""
    }
}
