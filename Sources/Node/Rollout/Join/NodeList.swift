// NodeList: reads `nodes` from a configuration's text, and appends entries to it while preserving the formatting.

import NodeSupport

enum NodeList {
    struct Machine: Sendable, Equatable {
        var id: String
        var address: String
    }

    static func nodes(in text: String) -> [Machine] {
        let root = JSONValue(JSON5.parse(Array(text.utf8)).value)
        return root["nodes"].elements.map { Machine(id: $0["id"].text ?? "", address: $0["address"].text ?? "") }
    }

    /// The text with more nodes at the end of their list. Comments and all else stay as they are.
    /// - Returns: nil if the text has no such list.
    static func text(_ text: String, with newcomers: [Newcomer]) -> String? {
        guard var editor = try? JSON5Editor(text), !editor.root["nodes"].elements.isEmpty else { return nil }
        editor.edit(list: editor.root["nodes"], removing: [], appending: newcomers.map(\.entry))
        return editor.text
    }
}
