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
    /// - Returns: nil if the end of the list can't be found.
    static func text(_ text: String, with newcomers: [Newcomer]) -> String? {
        guard case .object(let members) = JSON5.parse(Array(text.utf8)).value?.content,
            let list = members.first(where: { $0.key == "nodes" })?.value, case .array = list.content
        else { return nil }
        let wanted = nodes(in: text) + newcomers.map { Machine(id: $0.id, address: $0.address) }
        let lines = text.split(
            maxSplits: list.position.line - 1, omittingEmptySubsequences: false, whereSeparator: \.isNewline)
        var rest = lines.last?.startIndex ?? text.startIndex
        // Try each `]` as the list's end, and parse the result: only the right one yields the wanted nodes.
        for _ in 0..<endsMax {
            guard let end = text[rest...].firstIndex(of: "]") else { return nil }
            rest = text.index(after: end)
            guard let last = text[..<end].lastIndex(where: { !$0.isWhitespace }) else { continue }
            let position = text.index(after: last)
            let line = text[..<position].split(omittingEmptySubsequences: false, whereSeparator: \.isNewline).last ?? ""
            let isOnLines = text[position..<end].contains(where: \.isNewline)
            let space = isOnLines ? "\n\(line.prefix(while: \.isWhitespace))" : " "
            let entries = newcomers.map(\.entry).joined(separator: ",\(space)") + (isOnLines ? "," : "")
            for begin in [space, ",\(space)", "\(space), "] {
                let fresh = "\(text[..<position])\(begin)\(entries)\(text[position...])"
                if nodes(in: fresh) == wanted { return fresh }
            }
        }
        return nil
    }

    /// The number of `]` to try. Within a list of nodes they occur only in comments.
    private static let endsMax = 32
}
