// PageBackends: selects the backends that the status page shows with charts and servers, and folds the others into tiles.

import NodeStatus
import NodeSupport

enum PageBackends {
    /// A site with more backends is folded. It then shows this many of those that need attention.
    private static let unfoldedMax = PageDiagram.backendsMax
    /// The most backends that a reader can have open.
    static let openedMax = 16
    private static let tilesMax = 500
    /// The rows that a backend gets even when those before it have used up `StatusPage.serversMax`.
    private static let rowsMin = 10

    /// - Parameter opened: the backends that the reader has opened.
    static func write(_ report: StatusReport, _ charts: PageCharts, opened: [String], to page: inout HTMLWriter) {
        let isFolding = report.backends.count > unfoldedMax
        let all = report.worstFirst
        let named = Set(report.problems.flatMap(\.backends))
        let troubled = all.filter { !isFolding || named.contains($0.name) || $0.needsAttention }.map(\.name)
        let pinned = troubled.prefix(unfoldedMax)
        let unfolded = Set(pinned + opened)
        page.open("div", ["id": "servers", "tabindex": "-1", "class": isFolding ? "folding" : ""])
        var room = StatusPage.serversMax
        for backend in all where unfolded.contains(backend.name) {
            page.open("section", ["id": "backend-\(backend.name)"])
            if !pinned.contains(backend.name) {
                let rest = opened.filter { $0 != backend.name }.joined(separator: ",")
                page.element("a", "Fold", ["class": "fold", "href": "?open=\(rest)"])
            }
            PageTables.writeHeading(backend, to: &page)
            // The charts of an only backend would repeat the cluster's.
            if all.count > 1 { charts.write(backend: backend.name, to: &page) }
            if !backend.servesFiles { PageTables.writeServers(backend, report, rows: max(room, rowsMin), to: &page) }
            page.close("section")
            room -= backend.servers.count
        }
        let (folded, isTroubled) = (all.filter { !unfolded.contains($0.name) }, Set(troubled))
        writeTiles(folded.filter { isTroubled.contains($0.name) }, areHealthy: false, report.hour, to: &page)
        writeTiles(folded.filter { !isTroubled.contains($0.name) }, areHealthy: true, report.hour, to: &page)
        page.close("div")
    }

    /// Backends with failures in the last hour come first.
    private static func writeTiles(
        _ backends: [StatusReport.Backend], areHealthy: Bool, _ hour: Hour, to page: inout HTMLWriter
    ) {
        guard !backends.isEmpty else { return }
        page.open("section", ["id": areHealthy ? "healthy" : "troubled"])
        page.raw("<h2>\(areHealthy ? "Healthy backends" : "More backends that need attention")")
        page.raw(
            " <small>\(backends.count) folded; select one for its charts and servers</small></h2><div class=\"tiles\">")
        let tiles = backends.map { (backend: $0, failures: (hour.backends[$0.name] ?? []).total(\.failures)) }
        let sorted = tiles.filter { $0.failures != "0" } + tiles.filter { $0.failures == "0" }
        for (backend, failures) in sorted.prefix(tilesMax) {
            let (name, tone) = (backend.name, areHealthy ? "" : backend.mark == "bad" ? "bad" : "odd")
            let title = ([name] + backend.hosts.prefix(3)).joined(separator: " ")
            page.open("a", ["id": "backend-\(name)", "class": tone, "href": "?open=\(name)", "title": title])
            page.element("b", name)
            if failures != "0" {
                page.element("small", "\(failures) failed", ["class": "failed", "title": "in the last hour"])
            } else if backend.servesFiles {
                page.element("small", "files")
            } else {
                page.element("small", "\(backend.serving) of \(backend.servers.count)", ["title": "usable servers"])
            }
            page.close("a")
        }
        page.close("div")
        if backends.count > tilesMax {
            page.element("p", "… and \(backends.count - tilesMax) more: use the filter.", ["class": "soft"])
        }
        page.close("section")
    }
}

extension StatusReport.Backend {
    fileprivate var needsAttention: Bool {
        servers.contains { $0.isOdd || $0.isEvacuated } || !mark.isEmpty || queueText != nil
            || deploy?.phase.isFinal == false
    }
}
