// PageSites: the page's table of published sites.

import NodeStatus

extension StatusReport {
    func writeSites(to page: inout HTMLWriter) {
        guard !sites.isEmpty else { return }
        page.raw("<h2 id=\"sites\">Published sites</h2>")
        page.table("Published sites", Site.columns.map { ($0, "") }) { page in
            for site in sites {
                page.open("tr", ["role": "row", "class": site.problems.isEmpty ? "" : "bad"])
                page.element("th", site.backend, ["role": "rowheader", "scope": "row"])
                for (column, text) in zip(Site.columns, site.cells).dropFirst() { page.cell(column, text) }
                page.close("tr")
            }
        }
    }
}
