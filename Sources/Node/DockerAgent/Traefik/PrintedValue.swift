// PrintedValue: a value of the configuration that `triad docker --print` writes, and its layout as JSON5. Pure.

import NodeSupport

enum PrintedValue {
    case text(String)
    case number(Int)
    case flag(Bool)
    case list([PrintedValue])
    case object([(key: String, value: PrintedValue)])

    private static let columnsMax = 100

    /// The rules that close a site.
    static let closed = list([keys(["answer": .number(503)])])

    /// An object without the members that are nil.
    static func keys(_ members: KeyValuePairs<String, PrintedValue?>) -> PrintedValue {
        .object(members.compactMap { key, value in value.map { (key, $0) } })
    }

    static func sorted(_ members: [String: PrintedValue]) -> PrintedValue {
        .object(members.sorted { $0.key < $1.key })
    }

    /// nil for an empty list.
    static func texts(_ texts: [String]) -> PrintedValue? { list(texts.map(text)).nonEmpty }

    /// Empty unless it is an object.
    var members: [(key: String, value: PrintedValue)] { if case .object(let members) = self { members } else { [] } }

    var nonEmpty: PrintedValue? { lines(indent: "").isEmpty ? nil : self }

    func matches(_ json: JSONValue) -> Bool {
        JSONValue(JSON5.parse(Array(written(indent: "").utf8)).value).isSame(as: json)
    }

    /// On one line, whatever its length.
    var line: String { written(indent: "").split(separator: "\n").map(\.trimmed).joined(separator: " ") }

    /// The elements or members, one on each line.
    func body(indent: String) -> String { lines(indent: indent).map { "\(indent)\($0)," }.joined(separator: "\n") }

    private func lines(indent: String) -> [String] {
        switch self {
        case .list(let elements): elements.map { $0.written(indent: indent) }
        case .object(let members):
            members.map { key, value in
                let isWord = !key.isEmpty && key.allSatisfy { $0.isASCII && $0.isLetter }
                return "\(isWord ? key : Self.quoted(key)): \(value.written(indent: indent))"
            }
        case .text, .number, .flag: []
        }
    }

    private func written(indent: String) -> String {
        let line = lines(indent: indent).joined(separator: ", ")
        let fits = line.count <= Self.columnsMax
        return switch self {
        case .text(let text): Self.quoted(text)
        case .number(let number): "\(number)"
        case .flag(let flag): "\(flag)"
        case .list: fits ? "[\(line)]" : "[\n\(body(indent: indent + "  "))\n\(indent)]"
        case .object: fits ? "{ \(line) }" : "{\n\(body(indent: indent + "  "))\n\(indent)}"
        }
    }

    private static func quoted(_ text: String) -> String {
        var writer = JSONWriter()
        writer.element(text)
        return String(decoding: writer.bytes, as: UTF8.self)
    }
}
