// StatusChange: the pending change of the cluster's configuration in a status report.

import NodeSupport

extension StatusReport {
    package struct Change: Sendable, Equatable {
        package enum Phase: String, Sendable {
            case checking, canary, unconfirmed
        }

        package var phase: Phase
        /// When the change began, in milliseconds since 1970.
        package var atMs: Int64
        /// The node that coordinates it.
        package var node: String
        /// Its author and note. Both need the admin token.
        package var from: String
        package var note: String
        /// The canary node.
        package var canary: String?
        /// The unconfirmed revision, and about when it will be undone.
        package var revision: Int?
        package var untilMs: Int64?

        package init(phase: Phase, atMs: Int64, node: String, from: String, note: String) {
            self.phase = phase
            self.atMs = atMs
            self.node = node
            self.from = from
            self.note = note
        }
    }
}

extension StatusReport.Change {
    /// One line, without the commands that end the change.
    package var text: String {
        let author = "\(from.isEmpty ? "" : " by \(from)") on \(node)\(note.isEmpty ? "" : " (\(note))")"
        let state =
            switch phase {
            case .checking: "the nodes are checking it"
            case .canary: "canary on \(canary ?? "a standby node")"
            case .unconfirmed:
                "revision \(revision ?? 0) will be undone at about \(StatusText.date(untilMs ?? atMs)) UTC unless it is confirmed"
            }
        return "Pending change\(author): \(state)"
    }

    package var commands: String {
        phase == .unconfirmed ? "`triad confirm` keeps it, `triad cancel` undoes it" : "`triad cancel` stops it"
    }

    func write(to writer: inout JSONWriter) {
        writer.field("phase", phase.rawValue)
        writer.field("at", WallTime.text(ms: atMs))
        writer.field("node", node)
        writer.field("from", from)
        writer.field("note", note)
        writer.field("canary", canary)
        writer.field("revision", revision)
        writer.field("until", untilMs.map { WallTime.text(ms: $0) })
    }

    init?(_ json: JSONValue) {
        guard let phase = json["phase"].text.flatMap(Phase.init) else { return nil }
        self.init(
            phase: phase, atMs: WallTime.ms(json["at"].text ?? "") ?? 0, node: json["node"].text ?? "",
            from: json["from"].text ?? "", note: json["note"].text ?? "")
        (canary, revision) = (json["canary"].text, json["revision"].isMissing ? nil : json["revision"].integer)
        untilMs = json["until"].text.flatMap { WallTime.ms($0) }
    }
}
