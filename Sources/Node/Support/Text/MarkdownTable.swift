// MarkdownTable: formats the tables of the generated reference pages in cluster/docs/reference.

package enum MarkdownTable {
    /// The lines of a table. Line breaks in a cell become spaces, and `|` is escaped.
    package static func lines(_ columns: [String], _ rows: [[String]]) -> [String] {
        func line(_ cells: [String]) -> String {
            let escaped = cells.map { cell in cell.map { $0 == "\n" ? " " : $0 == "|" ? "\\|" : String($0) }.joined() }
            return "| " + escaped.joined(separator: " | ") + " |"
        }
        return [line(columns), "|" + String(repeating: "---|", count: columns.count)] + rows.map(line)
    }
}
