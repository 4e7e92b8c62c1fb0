// MarkdownText: formats a page of the manual for a terminal. Pure.
//
// Paragraphs are wrapped at words, each row of a table becomes a list, and a link names its page. Code stays as it is, so
// that it can be copied.

import NodeSupport

struct MarkdownText {
    private let columns: Int
    private var lines: [String] = []
    /// The text that hasn't been wrapped yet, and what precedes its first line.
    private var paragraph: [Substring] = []
    private var marker = ""
    private var isCode = false
    private var columnTitles: [String] = []

    static func format(_ page: String, columns: Int) -> String {
        var text = MarkdownText(columns: columns)
        for line in page.split(separator: "\n", omittingEmptySubsequences: false) { text.read(line) }
        text.endParagraph()
        return text.lines.drop(while: \.isEmpty).joined(separator: "\n")
    }

    private init(columns: Int) { self.columns = columns }

    private mutating func read(_ line: Substring) {
        let text = line.trimmed
        let word = text.prefix { $0 != " " }
        if text.hasPrefix("```") {
            endParagraph()
            isCode.toggle()
        } else if isCode || paragraph.isEmpty && line.hasPrefix("    ") {
            lines.append(String(line))
        } else if text.hasPrefix("|") {
            endParagraph()
            readRow(text)
        } else if text.isEmpty {
            endParagraph()
            columnTitles = []
            lines.append("")
        } else if word == "-" || word.hasSuffix(".") && Int(word.dropLast()) != nil {
            endParagraph()
            marker = "\(line.prefix { $0 == " " })\(word) "
            paragraph = [text.dropFirst(word.count)]
        } else if !text.hasPrefix("<!--") {
            paragraph.append(text)
        }
    }

    private mutating func readRow(_ row: Substring) {
        if !columnTitles.isEmpty, row.allSatisfy({ "|-: ".contains($0) }) { return }
        // A line break can't occur in a row, so it stands in for an escaped bar.
        let cells = String(row).replacing("\\|", with: "\n").split(separator: "|", omittingEmptySubsequences: false)
            .dropFirst().dropLast().map { String($0.trimmed).replacing("\n", with: "|") }
        if columnTitles.isEmpty { return columnTitles = cells }
        for (index, (title, cell)) in zip(columnTitles, cells).filter({ !$1.isEmpty }).enumerated() {
            wrap(title.isEmpty ? cell : "\(title): \(cell)", after: index == 0 ? "- " : "    ")
        }
    }

    private mutating func endParagraph() {
        if !paragraph.isEmpty { wrap(paragraph.joined(separator: " "), after: marker) }
        paragraph = []
        marker = ""
    }

    private mutating func wrap(_ text: String, after marker: String) {
        let indent = String(repeating: " ", count: marker.count)
        let wrapped = HelpCommand.wrapped(Self.withoutLinks(text), columns - marker.count)
        lines += wrapped.enumerated().map { ($0 == 0 ? marker : indent) + $1 }
    }

    /// `[the keys](reference/keys.md#vip)` becomes `the keys (keys.md)`.
    private static func withoutLinks(_ text: String) -> String {
        var result = ""
        var rest = text[...]
        while let middle = rest.firstRange(of: "]("), let start = rest[..<middle.lowerBound].lastIndex(of: "["),
            let end = rest[middle.upperBound...].firstIndex(of: ")")
        {
            let target = rest[middle.upperBound..<end]
            let page = target.contains("://") ? target : target.prefix { $0 != "#" }.split(separator: "/").last
            result += "\(rest[..<start])\(rest[start..<middle.lowerBound].dropFirst())"
            if let page { result += " (\(page))" }
            rest = rest[end...].dropFirst()
        }
        return result + rest
    }
}
