// StatusRevision: one revision of the cluster's configuration in a status report.

import NodeSupport

extension StatusReport {
    package struct Revision: Sendable, Equatable {
        package var number: Int
        package var atMs: Int64
        /// The node that received the request.
        package var node: String
        /// The author and the author's note.
        package var from: String
        package var note: String
        /// The configuration sections that the revision changed.
        package var sections: [String]
        /// The files that it replaced.
        package var files: [String]
        /// The revision will be rolled back unless it is confirmed.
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
    package var changed: String { (sections + files.map { "file \($0)" }).joined(separator: ", ") }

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
