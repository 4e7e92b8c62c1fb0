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
        guard !report.revisions.isEmpty else { return }
        page.raw("<h2 id=\"configuration\">Configuration ")
        page.element("small", report.configurationFile)
        page.raw("</h2>")
        // The stream of updates can't carry the admin token, so it has authors and notes only with `status.user`.
        let hasAuthors = report.revisions.contains { !$0.from.isEmpty || !$0.note.isEmpty }
        let authorship = hasAuthors ? [("by", ""), ("note", "wide")] : [("applied on", "")]
        let titles = [("revision", ""), ("state", ""), ("when", ""), ("changed", "")] + authorship + [("", "acts")]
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
                page.cell("when") { $0.time(revision.atMs, .date) }
                page.cell("changed", revision.changed)
                page.cell(
                    authorship[0].0, revision.from.isEmpty ? revision.node : "\(revision.from) on \(revision.node)")
                if hasAuthors { page.cell("note", revision.note, "wide") }
                page.cell("", "acts") { writeAction(revision, report, to: &$0) }
                page.close("tr")
            }
        }
        if !hasAuthors { page.raw("<p class=\"soft\"><code>triad history</code> shows authors and notes.</p>") }
    }

    /// A rollback across a change of the nodes may remove members, so it gets no button.
    private static func writeAction(
        _ revision: StatusReport.Revision, _ report: StatusReport, to page: inout HTMLWriter
    ) {
        let later = report.revisions.filter { $0.number > revision.number }
        guard revision.isUnconfirmed || !later.isEmpty else { return }
        let undone = Set(later.flatMap(\.sections)).sorted()
        if undone.contains("nodes") {
            let label = "the nodes have changed since"
            return page.element("small", label, ["title": PageTerms[label]])
        }
        page.raw("<span class=\"act\">")
        page.button(
            revision.isUnconfirmed ? "Confirm" : "Roll back",
            [
                "data-act": revision.isUnconfirmed ? "confirm" : "rollback", "data-revision": "\(revision.number)",
                "data-undone": undone.joined(separator: ", "), "aria-disabled": report.canChange ? "false" : "true",
            ])
        page.raw("</span>")
    }
}
