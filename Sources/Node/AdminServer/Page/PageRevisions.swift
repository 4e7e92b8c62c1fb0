// PageRevisions: the latest configuration revisions on the status page, with buttons to confirm or roll back. Their
// content is available only through `triad show`, which needs the admin token.

import NodeStatus
import NodeSupport

enum PageRevisions {
    private static let shownMax = 10

    /// The pending change, with a button that cancels it.
    static func writeChange(_ report: StatusReport, to page: inout HTMLWriter) {
        guard let change = report.change else { return }
        page.raw("<div id=\"change\" class=\"lead odd\"><p>")
        page.text("\(change.text) ")
        page.raw("<span class=\"act\">")
        page.button("Cancel", ["data-act": "cancel", "aria-disabled": report.canChange ? "false" : "true"])
        page.raw("</span></p></div>")
    }

    static func write(_ report: StatusReport, to page: inout HTMLWriter) {
        guard let last = report.revisions.last else { return }
        page.raw("<h2 id=\"configuration\">Configuration ")
        page.element("small", report.configurationFile)
        page.raw("</h2>")
        let titles = [
            ("revision", ""), ("state", ""), ("when", ""), ("changed", ""), ("by", ""), ("note", "wide"), ("", "acts"),
        ]
        page.table("Revisions of the configuration", titles) { page in
            for revision in report.revisions.suffix(shownMax).reversed() {
                page.open("tr", ["id": "revision-\(revision.number)", "role": "row"])
                page.open("th", ["role": "rowheader", "scope": "row"])
                page.text(String(revision.number))
                page.close("th")
                page.cell("state") { page in
                    if revision.isUnconfirmed {
                        page.mark("unconfirmed", "odd")
                    } else if revision.number == report.revision {
                        page.mark("in use", "up")
                    }
                }
                page.cell("when", "\(StatusText.date(revision.atMs)) UTC")
                page.cell("changed", revision.changed)
                page.cell("by", revision.from.isEmpty ? revision.node : "\(revision.from) on \(revision.node)")
                page.cell("note", revision.note, "wide")
                page.cell("", "acts") { page in
                    let act = revision.isUnconfirmed ? "confirm" : revision == last ? "" : "rollback"
                    if act.isEmpty { return }
                    page.raw("<span class=\"act\">")
                    page.button(
                        act == "confirm" ? "Confirm" : "Roll back",
                        [
                            "data-act": act, "data-revision": "\(revision.number)",
                            "aria-disabled": report.canChange ? "false" : "true",
                        ])
                    page.raw("</span>")
                }
                page.close("tr")
            }
        }
    }
}
