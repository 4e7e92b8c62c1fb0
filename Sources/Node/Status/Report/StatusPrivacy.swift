// StatusPrivacy: redacts a report. Anonymous readers see no client addresses, no request paths, no paths or patterns of
// rules, no output of scripts and no values from a rejected configuration. No reader gets control characters or the passwords of URLs.
//
// Events are plain text, and may come from nodes of other versions, so this file knows where each kind has such data.
// The words that it looks for are therefore a wire format.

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
        for (index, text) in problems.map(\.text).enumerated() {
            report.problems[index].text = Printable.lines(seesClients ? text : text.redacted)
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
        for index in orders.indices { orders[index].problem = orders[index].problem.withoutScriptOutput }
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

extension StatusEvent {
    /// What stands between the frontend or server and the client's request in the texts of `ProxyNotice`.
    private static let beforeRequest = [
        "refused", "ended", "its response to", "got no connection for", "can't be connected to for",
        "no TLS connection for",
        "no TLS connection",
    ]

    package func shown(withClients seesClients: Bool) -> StatusEvent {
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
        case .ban: event.text = "\(text.prefix { $0 != " " }) …"
        case .restarted:
            event.text = text.firstRange(of: CrashText.beforeWork).map { String(text[..<$0.lowerBound]) } ?? text
        default: event.text = text.redacted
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

extension String {
    private static let detailsHint = " … (`triad status` on a node shows the details)"

    /// A script's output follows the first `mark` after a `lead`; the mark's last two bytes go too.
    /// The sources are `LeadershipChecks`, `EventJob`, `PlatformScript` and `PlatformFact`.
    private static let scriptQuotes: [(lead: [UInt8], mark: [UInt8])] = [
        ("the check ", " fails: "), ("fails the check ", ": "), ("fails the check ", " ("),
        (" exited with ", ": "), (" was ended by signal ", ": "), (" where printed", " \""),
        ("the next move of ", ": "), ("wouldn't be able to route ", ": "), (" owns it, but the platform ", " ("),
    ].map { (Array($0.utf8), Array($1.utf8)) }

    /// The text of a problem or an event, as anonymous readers get it.
    var redacted: String { withoutConfigurationValues.withoutScriptOutput }

    /// Ends the text where it begins to quote a script, which may print a password.
    fileprivate var withoutScriptOutput: String {
        let bytes = Array(utf8)
        func find(_ words: [UInt8], from start: Int) -> Int? {
            (start..<bytes.count).first { bytes[$0] == words[0] && bytes[$0...].starts(with: words) }
        }
        let starts = Self.scriptQuotes.compactMap { lead, mark in
            find(lead, from: 0).flatMap { find(mark, from: $0 + lead.count) }.map { $0 + mark.count - 2 }
        }
        guard let end = starts.min() else { return self }
        return String(decoding: bytes[..<end], as: UTF8.self) + Self.detailsHint
    }

    /// Cuts each configuration error down to its position and key. The rest may quote a secret that was typed in the wrong place.
    package var withoutConfigurationValues: String {
        split(separator: "\n", omittingEmptySubsequences: false).map { line -> String in
            let words = line.split(separator: " ", omittingEmptySubsequences: false)
            guard let position = words.firstIndex(where: \.isFilePosition), position + 1 < words.count else {
                return String(line)
            }
            let (key, detail) = (words[position + 1], words.dropFirst(position + 2).joined(separator: " "))
            let isKey = key.hasSuffix(":") && !key.contains("\"") && !detail.hasPrefix(WirePhrase.unknownKey)
            // Errors about the content of a certificate file quote nothing from the configuration but an existing path.
            let isCertificate = key.contains("certificates[") || key.hasSuffix(".tls.certificate:")
            if isKey, isCertificate, !detail.contains("\""), !detail.contains(WirePhrase.unreadable) {
                return String(line)
            }
            return words.prefix(position + (isKey ? 2 : 1)).joined(separator: " ") + Self.detailsHint
        }.joined(separator: "\n")
    }
}

extension Substring {
    /// `FILE:LINE:COLUMN:`, but not a time of day.
    fileprivate var isFilePosition: Bool {
        guard utf8.last == UInt8(ascii: ":") else { return false }
        let parts = split(separator: ":", omittingEmptySubsequences: false).map {
            !$0.isEmpty && $0.allSatisfy(\.isNumber)
        }
        return parts == [false, true, true, false]
    }
}
