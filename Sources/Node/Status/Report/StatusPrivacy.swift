// StatusPrivacy: redacts a report. Anonymous readers see no client addresses, no request paths, no paths or patterns of
// rules, no output of scripts and no values from a rejected configuration. No reader gets control characters or the passwords of URLs.
//
// The writer of a problem or an event marks such data (`MarkedText`). `WireText` finds it in texts without marks, such as
// those of other nodes.

import Proxy
import NodeCertificates
import NodeConfiguration
import NodeSupport

extension StatusReport {
    static let hiddenPath = "/…"

    package func shown(withClients seesClients: Bool) -> StatusReport {
        func shown(_ events: [StatusEvent]) -> [StatusEvent] { events.map { $0.shown(withClients: seesClients) } }
        var report = self
        (report.events, report.eventsElsewhere) = (shown(events), shown(eventsElsewhere))
        report.refusals = shown(refusals)
        for (index, problem) in problems.enumerated() {
            report.problems[index].text = Printable.lines(seesClients ? problem.text : problem.redactedText)
        }
        report.timeline.isRedacted = !seesClients
        report.unserved = unserved.map(Printable.lines)
        report.denials.bans.showsAddresses = seesClients
        if !seesClients {
            for index in revisions.indices { (report.revisions[index].from, report.revisions[index].note) = ("", "") }
            for index in revisions.indices { report.revisions[index].files = [] }
            report.change?.from = ""
            report.change?.note = ""
            for index in backends.indices { report.backends[index].deploy?.note = "" }
            for index in traffic.frontends.indices { report.traffic.frontends[index].hidePaths() }
            report.hideScriptOutput()
        }
        return report
    }

    private mutating func hideScriptOutput() {
        for node in nodes.indices {
            // A check's report doesn't say whether a script wrote its output.
            for check in nodes[node].checks.indices where !nodes[node].checks[check].output.isEmpty {
                nodes[node].checks[check].output = "…"
            }
        }
        for index in vips.indices where vips[index].platform?.problem != nil { vips[index].platform?.problem = "…" }
        for index in orders.indices { orders[index].problem = WireText.withoutScriptOutput(orders[index].problem) }
    }
}

extension StatusReport.Frontend {
    fileprivate mutating func hidePaths() {
        for (index, rule) in rules.enumerated() {
            rules[index].asked = rule.redactedAsked ?? rule.asked
            rules[index].outcome = rule.redactedOutcome ?? rule.outcome
        }
        for index in routes.indices where routes[index].path != nil { routes[index].path = StatusReport.hiddenPath }
    }
}

extension Problem {
    var redactedText: String { WireText.redacted(text, publicText: publicText) }
}

extension StatusEvent {
    var redactedText: String { WireText.redacted(text, publicText: publicText, of: EventKind(rawValue: kind)) }

    package func shown(withClients seesClients: Bool) -> StatusEvent {
        var event = self
        event.text = Printable.lines(seesClients ? text : redactedText)
        return event
    }
}
