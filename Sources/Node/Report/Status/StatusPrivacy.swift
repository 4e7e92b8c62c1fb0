// StatusPrivacy: a report as it may be shown: to everybody, without what clients asked for and where they are; and to whoever it is,
// without what steers a terminal and without passwords of URLs.
//
// Events are texts, of other nodes and versions, too. Which of them tell of clients, and where in the text, is known here.

import Proxy
import NodeConfiguration

extension StatusReport {
    func shown(withClients seesClients: Bool) -> StatusReport {
        func shown(_ events: [StatusEvent]) -> [StatusEvent] { events.map { $0.shown(withClients: seesClients) } }
        var report = self
        (report.events, report.eventsElsewhere) = (shown(events), shown(eventsElsewhere))
        report.refusals = shown(refusals)
        report.problems = problems.map { Problem($0.level, Printable.lines($0.text)) }
        report.unserved = unserved.map(Printable.lines)
        if !seesClients {
            for index in revisions.indices { (report.revisions[index].from, report.revisions[index].note) = ("", "") }
            for index in revisions.indices { report.revisions[index].files = [] }
            report.change?.from = ""
            report.change?.note = ""
        }
        return report
    }
}

extension StatusEvent {
    /// What stands between the frontend or server and the client's request in the texts of `ProxyNotice`.
    private static let beforeRequest = [
        "refused", "its response to", "can't be connected to for", "no TLS connection for", "no TLS connection",
    ]

    func shown(withClients seesClients: Bool) -> StatusEvent {
        var event = seesClients ? self : withoutClients
        event.text = Printable.lines(event.text)
        return event
    }

    /// `frontend web refused GET /a from 10.0.0.9: a header …` becomes `frontend web refused …: a header …`.
    var withoutClients: StatusEvent {
        var event = self
        switch EventKind(rawValue: kind) {
        case .refusal, .shortage: event.text = Self.withoutRequest(text)
        case .denied: event.text = text.firstRange(of: " from ").map { String(text[..<$0.lowerBound]) } ?? "…"
        default: break
        }
        return event
    }

    private static func withoutRequest(_ text: String) -> String {
        let parts = text.split(separator: " ", maxSplits: 2)
        guard parts.count == 3, let before = beforeRequest.first(where: { parts[2].hasPrefix("\($0) ") }) else {
            return "…"
        }
        let words = parts[2].dropFirst(before.count + 1).split(separator: " ", omittingEmptySubsequences: false)
        // A request is a method and a target, or less. Where the client's address is told, it stands behind that.
        let address = words.indices.prefix(4).dropFirst().first {
            ["from", "with"].contains(words[$0 - 1])
                && SocketAddress(address: String(words[$0].dropLast()), port: 0) != nil
        }
        let end = address ?? min(1, words.count - 1)
        let mark = words[end].hasSuffix(":") ? "…:" : "…"
        return ([parts[0], parts[1], before[...], mark[...]] + words[(end + 1)...]).joined(separator: " ")
    }
}
