// PageOutcomes: the status page's line with what a backend's clients got: the outcomes, and the status classes.

import NodeStatus
import NodeSupport

enum PageOutcomes {
    static func write(_ outcomes: ClientOutcomes, to page: inout HTMLWriter) {
        guard outcomes != .idle else { return }
        let counts: [(name: String, field: OutcomeField, isFault: Bool)] = [
            ("served", .served, false), ("refused on purpose", .refused, false), ("failed", .failed, true),
            ("abandoned", .abandoned, outcomes[.unanswered] > 0), ("still waiting", .waiting, outcomes[.overdue] > 0),
        ]
        page.raw("<p class=\"outcomes\">")
        page.element("span", "\(ServerOutcomes.windowName):", ["class": "soft"])
        for (name, field, isFault) in counts where outcomes[field] > 0 || field == .served {
            page.raw(" ")
            page.element(
                "span", "\(StatusText.short(outcomes[field])) \(name)",
                ["class": isFault ? "failed" : "", "title": PageTerms[name]])
        }
        for (index, field) in OutcomeField.statusClasses.enumerated() where outcomes[field] > 0 {
            page.raw(" ")
            page.element("span", "\(index + 1)xx: \(StatusText.short(outcomes[field]))", ["class": "mark"])
        }
        page.raw("</p>")
    }
}
