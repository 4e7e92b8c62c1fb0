// StatusRevision: one of the last changes of the cluster's configuration, as a status report tells it.

import NodeBase

extension StatusReport {
    package struct Revision: Sendable, Equatable {
        package var number: Int
        package var atMs: Int64
        /// The node that was asked for it.
        package var node: String
        /// Who asked, and why.
        package var from: String
        package var note: String
        /// What it changed.
        package var sections: [String]
        /// The files that it replaced.
        package var files: [String]
        /// It is taken back unless it is confirmed.
        package var isUnconfirmed = false

        package init(
            number: Int, atMs: Int64, node: String, from: String, note: String, sections: [String],
            files: [String] = [], isUnconfirmed: Bool = false
        ) {
            (self.number, self.atMs, self.node) = (number, atMs, node)
            (self.from, self.note, self.sections) = (from, note, sections)
            (self.files, self.isUnconfirmed) = (files, isUnconfirmed)
        }
    }
}

extension StatusReport.Revision {
    /// The sections and files that it changed.
    var changed: String { (sections + files.map { "file \($0)" }).joined(separator: ", ") }

    func write(to writer: inout JSONWriter) {
        writer.object { writer in
            writer.field("number", number)
            writer.field("at", WallTime.text(ms: atMs))
            writer.field("node", node)
            writer.field("from", from)
            writer.field("note", note)
            writer.array("sections") { writer in for section in sections { writer.element(section) } }
            writer.array("files") { writer in for file in files { writer.element(file) } }
            writer.field("unconfirmed", isUnconfirmed)
        }
    }

    init(_ json: JSONValue) {
        self.init(
            number: Int(clamping: json["number"].count), atMs: WallTime.ms(json["at"].text ?? "") ?? 0,
            node: json["node"].text ?? "", from: json["from"].text ?? "", note: json["note"].text ?? "",
            sections: json["sections"].elements.compactMap(\.text), files: json["files"].elements.compactMap(\.text),
            isUnconfirmed: json["unconfirmed"].flag)
    }
}
