// AlertMessage: the text of an alert. It leaves the operator's machines, so it shows what the status shows to anonymous
// readers. Pure.

import Gossip
import NodeStatus
import NodeSupport

/// Something that has happened since the last message.
struct AlertNote: Sendable, Equatable {
    enum Kind: String { case failover, resolved }

    var kind: Kind
    var text: String
    var at: Instant
    /// This node took the VIP, so it reports the failover even if it hands over meanwhile.
    var isOwn = false
}

package struct AlertMessage: Sendable, Equatable {
    /// Discord refuses more than 2,000 characters, including the title.
    private static let listBytesMax = 1_450
    private static let lineBytesMax = 700
    private static let titleBytesMax = 200
    private static let failoversMax = 2

    /// Apprise's names, from which services choose a colour or an icon.
    enum Kind: String { case info, success, warning, failure }

    let cluster: String
    let node: String
    let kind: Kind
    package let title: String
    package let body: String

    package init(testOf cluster: String, node: String) {
        self.init(.info, "test message", ["`triad check --alerts` sent this message."], cluster: cluster, node: node)
    }

    /// - Parameter areKnown: an earlier message has listed all of these problems.
    init(_ entries: [OpenProblems.Entry], areKnown: Bool = false, _ notes: [AlertNote], cluster: String, node: String) {
        // A problem may have returned before its end could be delivered.
        let open = Set(entries.map(\.problem.incident))
        func lines(_ kind: AlertNote.Kind) -> [String] {
            notes.filter { $0.kind == kind && !open.contains($0.text) }.map { "\(kind): \($0.text)" }
        }
        let failovers = lines(.failover)
        let resolved = lines(.resolved)
        let problems = entries.map { entry in
            entry.isPresent ? "\(entry.problem.level): \(entry.problem.text)" : "gone for now: \(entry.problem.what)"
        }
        let parts: [[String]] = [
            failovers.suffix(Self.failoversMax), problems, resolved, failovers.dropLast(Self.failoversMax),
        ]
        let all = parts.flatMap(\.self)
        let present = entries.filter(\.isPresent).map(\.problem)
        let outage = present.first { $0.level == .outage }
        if areKnown, outage == nil, failovers.isEmpty, !present.isEmpty, let news = resolved.first {
            self.init(.info, "\(news); \(present.count) still open", all, cluster: cluster, node: node)
        } else if let worst = outage ?? present.first {
            let more = present.count > 1 ? " (and \(present.count - 1) more)" : ""
            self.init(
                worst.level == .outage ? .failure : .warning, worst.what + more, all, cluster: cluster, node: node)
        } else if entries.isEmpty, failovers.isEmpty || !resolved.isEmpty {
            self.init(.success, "all is well", all, cluster: cluster, node: node)
        } else {
            self.init(.warning, failovers.isEmpty ? "recovering" : "failover", all, cluster: cluster, node: node)
        }
    }

    private init(_ kind: Kind, _ summary: String, _ lines: [String], cluster: String, node: String) {
        func shown(_ text: String, bytesMax: Int) -> String {
            let whole = Self.defused(Problem.naming(node, in: text).withoutConfigurationValues)
            return whole.utf8.count <= bytesMax ? whole : "\(whole.cut(toBytes: bytesMax))…"
        }
        var listed: [String] = []
        var room = Self.listBytesMax
        for line in lines {
            let text = shown(line, bytesMax: Self.lineBytesMax)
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
        body = (listed + ["Sent by \(node)."]).joined(separator: "\n")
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
