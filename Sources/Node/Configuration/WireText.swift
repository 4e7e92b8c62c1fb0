// WireText: the one file that derives a meaning from Triad's own sentences. Pure.
//
// Within a process, a verdict, a warning and an event have a kind, and their private parts are marked (`MarkedText`).
// The log, gossip, the journal, an `Examination` and the output of another binary carry only the text, and other
// releases write and read it. So the words below are a wire format. `WireTextTests` pins them and their writers.

import Glibc
import Gossip
import NodeSupport
package import Proxy

package enum WireText {}

// MARK: - Verdicts, from gossip and the log

extension FailureCause {
    /// The cause of a server's agreed health.
    package init(agreedReason reason: String) {
        self = Self.beginnings.first { reason.utf8.starts(with: $0.text.utf8) }?.cause ?? .other
    }

    private static let beginnings: [(text: String, cause: FailureCause)] = [
        ("no response", .unanswered), ("HTTP 404", .unavailable), ("HTTP 503", .unavailable),
        ("gRPC: not serving", .unavailable), ("gRPC: status 14", .unavailable),
        ("standby: ", .standby), ("Redis is a replica", .standby), ("Redis is a master", .standby),
    ]
}

extension WireText {
    package static let newRefusals = "got status 4xx where the old servers had served that URL or client"

    /// Whether a deploy's verdict reports many new 4xx responses.
    package static func reportsNewRefusals(_ verdict: String) -> Bool { verdict.contains(newRefusals) }

    /// Whether a deploy's change was refused only because it met another one.
    package static func isDeployConflict(_ refusal: String) -> Bool { refusal == DeployChange.conflict }
}

// MARK: - Warnings, from another node's `Examination`

/// What a node's warning about a change of the configuration means to the coordinator.
package enum WarningKind: Sendable, Hashable {
    /// The change loads a file that was edited without a reload. `locksOut`: the edit removes a user or password.
    case edit(locksOut: Bool)
    /// A rollback skips this file. The path is printable.
    case notRestored(path: String)
    /// The warning is only shown.
    case other

    package init(received text: String) {
        if text.hasSuffix(WireText.edited + WireText.locksOut) {
            self = .edit(locksOut: true)
        } else if text.hasSuffix(WireText.edited) {
            self = .edit(locksOut: false)
        } else if let words = text.ranges(of: WireText.notRestored).last {
            self = .notRestored(path: String(text[..<words.lowerBound]))
        } else {
            self = .other
        }
    }
}

extension WireText {
    package static let edited = " was edited without a reload, and the change loads it"
    package static let locksOut = ", which removes a user or password"
    package static let notRestored = " is not restored"
}

// MARK: - Responses of the status port

extension WireText {
    /// The bodies of `/ready` that commands act on.
    package static let noQuorum = "no quorum: this node can't reach a majority of the cluster"
    package static let noServers = "no server is configured"
    /// Begins the response to a path below `/admin/` that the node doesn't have.
    package static let unknownRoute = "no such change"

    /// The response to an admin request with a field that the node doesn't know.
    package static func unknownField(_ name: String) -> String { "unknown key \"\(name)\"" }

    package static func reportsNoQuorum(_ response: String) -> Bool { response.hasPrefix(noQuorum) }
    package static func reportsNoServers(_ line: String) -> Bool { line == noServers }
    package static func reportsUnknownRoute(_ response: String) -> Bool { response.contains(unknownRoute) }
    package static func reportsMissingFile(_ response: String) -> Bool { response.contains(System.explain(ENOENT)) }
}

// MARK: - Errors in a configuration

extension WireText {
    /// These begin the errors about a key or value that this version doesn't know.
    static let unknown = "unknown"
    static let expected = "expected"
    static let unknownKey = "\(unknown) key"
    /// Begins the error about any named file that can't be read.
    static let unreadable = TLSError.unreadableMark

    /// Whether a line of `triad check` says that the binary doesn't know a key or value.
    package static func reportsUnknownSetting(_ line: Substring) -> Bool {
        // A node starts despite a bad line in its credentials.
        let isOfCredentials = line.contains("acme.dns.credentialsFile: ") || line.contains("alerts.urlsFile: ")
        if isOfCredentials, line.contains(": line ") { return false }
        return [unknown, expected].contains { line.contains(": \($0) ") }
    }

    /// Cuts each configuration error down to its position and key. The rest may quote a secret that was typed in the wrong place.
    package static func withoutConfigurationValues(_ text: String) -> String {
        text.split(separator: "\n", omittingEmptySubsequences: false).map { line -> String in
            let words = line.split(separator: " ", omittingEmptySubsequences: false)
            guard let position = words.firstIndex(where: isFilePosition), position + 1 < words.count else {
                return String(line)
            }
            let key = words[position + 1]
            let detail = words.dropFirst(position + 2).joined(separator: " ")
            let isKey = key.hasSuffix(":") && !key.contains("\"") && !detail.hasPrefix(unknownKey)
            // Errors about the content of a certificate file quote nothing from the configuration but an existing path.
            let isCertificate = key.contains("certificates[") || key.hasSuffix(".tls.certificate:")
            if isKey, isCertificate, !detail.contains("\""), !detail.contains(unreadable) { return String(line) }
            return words.prefix(position + (isKey ? 2 : 1)).joined(separator: " ") + MarkedText.detailsHint
        }.joined(separator: "\n")
    }

    /// `FILE:LINE:COLUMN:`, but not a time of day.
    private static func isFilePosition(_ word: Substring) -> Bool {
        guard word.utf8.last == UInt8(ascii: ":") else { return false }
        let parts = word.split(separator: ":", omittingEmptySubsequences: false).map {
            !$0.isEmpty && $0.allSatisfy(\.isNumber)
        }
        return parts == [false, true, true, false]
    }
}

// MARK: - Private detail in problems and events, from gossip, the log and the journal

extension WireText {
    /// A script's output follows the first `mark` after a `lead`; the mark's last two bytes go too.
    /// The writers are `LeadershipChecks`, `ChecksFact`, `EventJob`, `PlatformScript` and `PlatformFact`.
    private static let scriptQuotes: [(lead: [UInt8], mark: [UInt8])] = [
        ("the check ", " fails: "), ("fails the check ", ": "), ("fails the check ", " ("),
        (" exited with ", ": "), (" was ended by signal ", ": "), (" where printed", " \""),
        ("the next move of ", ": "), ("wouldn't be able to route ", ": "), (" owns it, but the platform ", " ("),
    ].map { (Array($0.utf8), Array($1.utf8)) }

    /// What stands between the frontend or server and the client's request in the texts of `ProxyNotice`.
    private static let beforeRequest = [
        "refused", "ended", "its response to", "got no connection for", "can't be connected to for",
        "no TLS connection for", "no TLS connection",
    ]

    /// Precedes what a crashed process was doing, which may be a client's request.
    private static let beforeWork = "; it worked on "

    /// The text of a problem or of a row of the timeline, as anonymous readers get it.
    /// - Parameter publicText: the text without what its writer has marked. It may still quote an unmarked text.
    package static func redacted(_ text: String, publicText: String? = nil) -> String {
        guard let publicText else { return withoutScriptOutput(withoutConfigurationValues(text)) }
        let hint = publicText.hasSuffix(MarkedText.detailsHint) ? MarkedText.detailsHint : ""
        let unmarked = String(publicText.dropLast(hint.count))
        let kept = redacted(unmarked)
        return kept == unmarked ? publicText : kept
    }

    /// The same for an event: `frontend web refused GET /a from 10.0.0.9: a header …` becomes
    /// `frontend web refused …: a header …`.
    /// - Parameter kind: nil for a kind that only a later version has.
    package static func redacted(_ text: String, publicText: String? = nil, of kind: EventKind?) -> String {
        func part(before words: String) -> String? { text.firstRange(of: words).map { String(text[..<$0.lowerBound]) } }
        return switch kind {
        case .refusal, .shortage: publicText ?? withoutRequest(text)
        case .denied: publicText ?? part(before: " from ") ?? "…"
        case .ban: publicText ?? "\(text.prefix { $0 != " " }) …"
        case .restarted: publicText ?? part(before: beforeWork) ?? text
        default: redacted(text, publicText: publicText)
        }
    }

    /// Ends the text where it begins to quote a script, which may print a password.
    package static func withoutScriptOutput(_ text: String) -> String {
        let bytes = Array(text.utf8)
        func find(_ words: [UInt8], from start: Int) -> Int? {
            (start..<bytes.count).first { bytes[$0] == words[0] && bytes[$0...].starts(with: words) }
        }
        let starts = scriptQuotes.compactMap { lead, mark in
            find(lead, from: 0).flatMap { find(mark, from: $0 + lead.count) }.map { $0 + mark.count - 2 }
        }
        guard let end = starts.min() else { return text }
        return String(decoding: bytes[..<end], as: UTF8.self) + MarkedText.detailsHint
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
