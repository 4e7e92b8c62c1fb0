// PageContainers: the labelled containers on the status page. Those that aren't served come first.

import NodeConfiguration
import NodeStatus
import NodeSupport

enum PageContainers {
    private static let shownMax = 200

    static func write(_ report: StatusReport, to page: inout HTMLWriter) {
        guard let containers = report.containers else { return }
        page.raw("<h2 id=\"containers\">Containers</h2>")
        if containers.isEmpty {
            return page.element("p", "No agent has reported a container with Traefik labels.", ["class": "soft"])
        }
        let sorted = containers.filter { $0.state != .served } + containers.filter { $0.state == .served }
        let titles = ContainerStatus.titles.map { ($0, $0 == "reason" ? "wide" : "") }
        page.raw("<div class=\"rows\">")
        page.table("Containers with Traefik labels", titles) { page in
            for container in sorted.prefix(shownMax) {
                let tone =
                    container.state == .served ? "up" : [.refused, .down].contains(container.state) ? "down" : "odd"
                page.open("tr", ["role": "row"])
                for ((title, kind), text) in zip(titles, container.cells) {
                    page.cell(title, kind) { title == "state" ? $0.mark(text, tone) : $0.text(text) }
                }
                page.close("tr")
            }
        }
        page.close("div")
        if sorted.count > shownMax {
            page.element("p", "… and \(sorted.count - shownMax) more: see triad containers.", ["class": "soft"])
        }
    }
}
