// EditBase: the cluster's current text or file, on which `triad edit` bases a draft, and the revision that goes with it.

import Glibc
import Gossip
import NodeAdminAPI
import NodeHTTPClient
import NodeRollout
import NodeStatus
import NodeSupport
import ProxySystem

struct EditBase {
    /// A healthy cluster has no quorum during an election. A node lets a change wait as long.
    private static let quorumGraceMs = 3_000

    let text: String
    /// The file of `--file`, with its path below the configuration's directory.
    let file: (path: String, bytes: [UInt8])?
    /// What the operator should know before editing.
    let notes: [String]
    private let report: StatusReport

    /// What the editor opens.
    var content: [UInt8] { file?.bytes ?? Array(text.utf8) }

    /// The last revision; 0 if there is none.
    var revision: Int { report.revisions.last?.number ?? 0 }

    /// nil: the node has refused to show the text, and the reason was printed.
    /// - Throws: the reason why the cluster would accept no change now.
    init?(_ cluster: ClusterClient, isEffective: Bool, file name: String?) throws {
        // WHY the status first: if a revision arrives before the text is read, the outdated number stops the change.
        let report = try Self.status(of: cluster)
        let last = report.revisions.last?.number ?? 0
        let differing = report.nodes.filter {
            $0.alive && !$0.configDigest.isEmpty && $0.configDigest != report.state.configDigest
        }
        // This node lags behind, or has a manual edit that others lack.
        let isAstray = last > 0 && report.revision != last && !differing.isEmpty
        if isAstray, isEffective {
            throw ChangeError(
                description: "\(report.node) doesn't use revision \(last); use --effective on a node that does")
        }
        guard let shown = ChangeCommands.fetch(isAstray ? last : nil, isEffective: isEffective, "edit", cluster)
        else { return nil }
        try Self.requireChangeable(report)
        file = try name.map { try Self.file($0, of: cluster) }

        var notes = name == nil ? shown.json["notes"].elements.compactMap(\.text) : []
        if !differing.isEmpty {
            let source = last > 0 ? "revision \(last)" : "the file of \(report.node)"
            notes.append(
                "the nodes use different configurations (see `triad status`), and you are editing \(source). "
                    + "Manual edits stop the change, unless you repeat them in the draft or pass --overwrite")
        } else if report.revision != last {
            notes.append("you are editing the file that \(report.node) uses, which differs from revision \(last)")
        }
        self.text = shown.text
        self.notes = notes
        self.report = report
    }

    /// Describes each change since an earlier base, with its author; empty if nothing has changed.
    func changes(since earlier: EditBase) -> [String] {
        let lines = report.revisions.filter { $0.number > earlier.revision }.map { revision in
            let author = revision.from.isEmpty ? "" : " by \(revision.from)"
            let note = revision.note.isEmpty ? "" : " (\(revision.note))"
            let changed = revision.changed.isEmpty ? "" : ": \(revision.changed)"
            return "revision \(revision.number)\(author) on \(revision.node)\(note)\(changed)"
        }
        let differs = text != earlier.text || content != earlier.content
        return lines.isEmpty && differs ? ["a reload, a command or a manual edit, without a new revision"] : lines
    }

    private static func file(_ name: String, of cluster: ClusterClient) throws -> (path: String, bytes: [UInt8]) {
        let file = try ClusterFile(name, "edit", cluster)
        guard let path = file.path else {
            throw ChangeError(
                description: "\(name) is outside the configuration's directory, where no revision can write. "
                    + "Edit it on each node, or move it into that directory")
        }
        return (path, file.bytes)
    }

    private static func status(of cluster: ClusterClient) throws(HTTPError) -> StatusReport {
        let deadline = System.deadline(afterMs: quorumGraceMs)
        while true {
            let (report, _) = try StatusCommand.fetch(cluster, token: .always)
            if report.quorum || System.bootNanoseconds() >= deadline { return report }
            usleep(100_000)
        }
    }

    private static func requireChangeable(_ report: StatusReport) throws(ChangeError) {
        if !report.quorum, report.nodes.count == 2, let partner = report.nodes.first(where: { !$0.alive }) {
            throw ChangeError(description: "no change is possible now: \(Member.pairProblem(without: partner.id))")
        }
        guard report.quorum else {
            throw ChangeError(
                description:
                    "no change is possible now: \(report.node) has no quorum. See `triad status`, "
                    + "or edit the file on each node and run `triad reload` there")
        }
        guard let change = report.change else { return }
        throw ChangeError(description: "no change is possible now. \(change.text); \(change.commands)")
    }
}
