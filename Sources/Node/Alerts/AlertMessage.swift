// AlertMessage: the text of an alert. It leaves the operator's machines, so it shows what the status shows to anonymous
// readers. Pure.

import Gossip
import NodeConfiguration
import NodeStatus
import NodeSupport

package struct AlertMessage: Sendable, Equatable {
    /// Discord refuses more than 2,000 characters, including the title.
    private static let listBytesMax = 1_450
    private static let lineBytesMax = 650
    private static let titleBytesMax = 200
    private static let failoversMax = 2

    /// Apprise's names, from which services choose a colour or an icon.
    enum Kind: String { case info, success, warning, failure }

    /// A problem that the status has now.
    struct Entry: Sendable {
        let problem: Problem
        let sinceMs: Int64
        /// When its latest part began.
        let latestMs: Int64
        let hasReturned: Bool

        /// - Parameter episodes: those of the problem's parts.
        init(_ problem: Problem, _ episodes: [RecentProblems.Episode]) {
            // An outage may have begun as a warning, and its own episode is the last.
            let dated = problem.level == .outage ? Array(episodes.suffix(1)) : episodes
            self.problem = problem
            sinceMs = dated.map(\.sinceMs).min() ?? 0
            latestMs = dated.map(\.sinceMs).max() ?? 0
            hasReturned = dated.allSatisfy(\.hasReturned)
        }
    }

    struct Content: Sendable {
        var failovers: [String] = []
        var hasQuorum = true
        var problems: [Entry] = []
        /// The headlines of problems that earlier messages have listed.
        var gone: [String] = []
        var resolved: [String] = []
        var unverified: [String] = []
        var isReminder = false
        var followsFailure = false
    }

    private struct Line {
        let text: String
        /// Follows the text even if that is shortened.
        var remark = ""
    }

    let cluster: String
    let node: String
    let kind: Kind
    package let title: String
    package let body: String

    package init(testOf cluster: String, node: String) {
        let line = Line(text: "`triad check --alerts` sent this message.")
        self.init(.info, "test message", [line], cluster: cluster, node: node)
    }

    init(_ content: Content, cluster: String, node: String) {
        // Some services cut a message short, so the worst comes first, and among equals the latest.
        let entries = content.problems.sorted { ($0.rank, $1.latestMs) < ($1.rank, $0.latestMs) }
        let outages = entries.prefix { $0.problem.level == .outage }
        func line(_ entry: Entry) -> Line {
            let since = "\(entry.hasReturned ? "on and off " : "")since \(StatusText.date(entry.sinceMs)) UTC"
            return Line(text: "\(entry.problem.level): \(entry.problem.text)", remark: " (\(since))")
        }
        func lines(_ label: String, _ texts: some Sequence<String>) -> [Line] {
            texts.map { Line(text: "\(label): \($0)") }
        }
        let parts: [[Line]] = [
            outages.map(line), lines("failover", content.failovers.suffix(Self.failoversMax)),
            entries.dropFirst(outages.count).map(line),
            lines("not checked since the restart", content.unverified.sorted()),
            lines("gone for now", content.gone.sorted()),
            lines("resolved", content.resolved.sorted()),
            lines("failover", content.failovers.dropLast(Self.failoversMax)),
        ]
        let (kind, summary) = Self.summary(of: content, worst: entries.first)
        let footer = content.followsFailure ? " Its last delivery to this destination reported a failure." : ""
        self.init(kind, summary, parts.flatMap(\.self), footer: footer, cluster: cluster, node: node)
    }

    private static func summary(of content: Content, worst: Entry?) -> (Kind, String) {
        if let worst, !worst.isAboutAlerts || content.failovers.isEmpty {
            let reminder = content.isReminder ? "reminder: " : ""
            let more = content.problems.count > 1 ? " (and \(content.problems.count - 1) more)" : ""
            return (worst.problem.level == .outage ? .failure : .warning, reminder + worst.problem.what + more)
        }
        if worst == nil, content.gone.isEmpty, content.failovers.isEmpty || !content.resolved.isEmpty {
            return (.success, "all is well")
        }
        return (.warning, content.failovers.isEmpty ? "recovering" : "failover")
    }

    private init(_ kind: Kind, _ summary: String, _ lines: [Line], footer: String = "", cluster: String, node: String) {
        func shown(_ text: String, bytesMax: Int) -> String {
            let whole = Self.defused(WireText.withoutConfigurationValues(Problem.naming(node, in: text)))
            return whole.utf8.count <= bytesMax ? whole : "\(whole.cut(toBytes: bytesMax))…"
        }
        var listed: [String] = []
        var room = Self.listBytesMax
        for line in lines {
            let text = shown(line.text, bytesMax: Self.lineBytesMax) + line.remark
            room -= text.utf8.count + 1
            if room < 0 { break }
            listed.append(text)
        }
        if listed.count < lines.count {
            listed.append("and \(lines.count - listed.count) more; see `triad status` and `triad events`")
        }
        self.cluster = cluster
        self.node = node
        self.kind = kind
        title = shown("Triad \(cluster): \(summary)", bytesMax: Self.titleBytesMax)
        body = (listed + ["Sent by \(node).\(footer)"]).joined(separator: "\n")
    }

    /// Problems quote clients and servers. A space keeps a chat service from reading their text as a mention, a link or a tag.
    static func defused(_ text: String) -> String {
        var result = ""
        var previous: Unicode.Scalar = " "
        for character in text.replacing("\n", with: "; ").printable.unicodeScalars {
            if previous == "]", character == "(" { result += " " }
            result.unicodeScalars.append(character)
            let isInName = previous.isASCII && (previous.properties.isAlphabetic || "0"..."9" ~= previous)
            if character == "<" || character == "@" && !isInName { result += " " }
            previous = character
        }
        // Discord finds these two within a word.
        return result.replacing("@everyone", with: "@ everyone").replacing("@here", with: "@ here")
    }
}

extension AlertMessage.Entry {
    /// By what clients feel; the worst is 0.
    fileprivate var rank: Int {
        if problem.level == .outage { return 0 }
        if problem.id.kind == .backendFails { return 1 }
        return isAboutAlerts ? 3 : 2
    }

    fileprivate var isAboutAlerts: Bool { problem.id.kind == .deliveryFails || problem.id.kind == .alertsUnusable }
}
