// NodeList: reads `nodes` from a configuration's text, and edits that list while preserving the formatting.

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

    static func hasWitness(in text: String) -> Bool {
        JSONValue(JSON5.parse(Array(text.utf8)).value)["nodes"].elements.contains { $0["votesOnly"].flag }
    }

    /// The text with more nodes at the end of their list. Comments and all else stay as they are.
    /// - Parameter makesPair: also sets the key that a pair needs.
    /// - Returns: nil if the text has no such list.
    static func text(_ text: String, with newcomers: [Newcomer], makesPair: Bool = false) -> String? {
        guard var editor = try? JSON5Editor(text), !editor.root["nodes"].elements.isEmpty else { return nil }
        editor.edit(list: editor.root["nodes"], removing: [], appending: newcomers.map(\.entry))
        guard makesPair else { return editor.text }
        let serve = JSON5Editor.string("serve")
        if editor.root["leadership"].isMissing {
            editor.set("leadership", of: editor.root, to: editor.object(["withoutQuorum": serve]))
        } else {
            editor.set("withoutQuorum", of: editor.root["leadership"], to: serve)
        }
        return editor.text
    }

    /// - Returns: nil if the text has no such list.
    static func text(_ text: String, without ids: [String]) -> String? {
        guard var editor = try? JSON5Editor(text), !editor.root["nodes"].elements.isEmpty else { return nil }
        let listed = nodes(in: text)
        editor.edit(
            list: editor.root["nodes"], removing: Set(listed.indices.filter { ids.contains(listed[$0].id) }),
            appending: [])
        return editor.text
    }
}
