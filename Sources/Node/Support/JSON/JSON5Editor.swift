// JSON5Editor: changes values in a JSON5 text, and keeps all other characters. New parts follow the text's indentation,
// line ends, trailing commas and quoting of keys, so plain JSON stays plain JSON. Pure.
//
// All edits refer to values of `root`, which remains the original. New values are given as JSON5 text.

package struct JSON5Editor {
    package let root: JSONValue
    private let parser: JSON5Parser
    private let quotesKeys: Bool
    private let lineEnd: String
    /// Both by the offset of a Unicode scalar in the original. An insertion precedes its scalar.
    private var isDeleted: [Bool]
    private var insertions: [Int: String] = [:]

    package init(_ text: String) throws(JSON5.ParseError) {
        var parser = JSON5Parser(text, valuesMax: JSON5.Limit.values)
        let document = try parser.document()
        self.parser = parser
        root = JSONValue(document)
        quotesKeys = parser.scalars.dropFirst(parser.offsetOfToken(from: document.start + 1)).first == "\""
        lineEnd = parser.scalars.contains("\r") ? "\r\n" : "\n"
        isDeleted = Array(repeating: false, count: parser.scalars.count)
    }

    package var text: String {
        var text = ""
        for (offset, scalar) in parser.scalars.enumerated() {
            if let insertion = insertions[offset] { text += insertion }
            if !isDeleted[offset] { text.unicodeScalars.append(scalar) }
        }
        return text
    }

    package static func string(_ text: String) -> String {
        var writer = JSONWriter()
        writer.element(text)
        return String(decoding: writer.bytes, as: UTF8.self)
    }

    /// The text of an object, on one line. Members without a value are omitted.
    package func object(_ members: KeyValuePairs<String, String?>) -> String {
        let written = members.compactMap { key, value in value.map { member(key, $0) } }
        return "{ \(written.joined(separator: ", ")) }"
    }

    /// The original text of a value of `root`; nil if the value is missing.
    package func source(of value: JSONValue) -> String? {
        value.value.map {
            String(String.UnicodeScalarView(parser.scalars.dropFirst($0.start).prefix($0.end &- $0.start)))
        }
    }

    package mutating func replace(_ old: JSONValue, with text: String) {
        guard let old = old.value else { return }
        delete(old.start..<old.end)
        insertions[old.start, default: ""] += text
    }

    /// Replaces the value of a key, or adds the key. One key can be added to each object.
    package mutating func set(_ key: String, of object: JSONValue, to text: String) {
        if object[key].value != nil { return replace(object[key], with: text) }
        guard let container = object.value else { return }
        append([member(key, text)], to: container, after: object.members.last?.value)
    }

    /// Adds a key before the others of an object that isn't empty. `set` may add another.
    package mutating func prepend(_ key: String, _ text: String, to object: JSONValue) {
        guard let container = object.value else { return }
        insertions[container.start + 1, default: ""] += " \(member(key, text)),"
    }

    /// Removes elements of a list by their indexes, and adds others at its end. Call it once for each list.
    package mutating func edit(list: JSONValue, removing: Set<Int>, appending: [String]) {
        guard let container = list.value, case .array(let elements) = container.content else { return }
        var removed = removing
        var appended = appending[...]
        // New elements take the places of the removed ones at the end, which keeps the layout.
        let keptEnd = elements.indices.last { !removed.contains($0) }.map { $0 + 1 } ?? 0
        for index in keptEnd..<elements.count {
            guard let text = appended.popFirst() else { break }
            replace(JSONValue(elements[index]), with: text)
            removed.remove(index)
        }
        for index in removed.sorted(by: >) { remove(elements[index]) }
        let hasTrailingComma = elements.last.flatMap(comma) != nil
        let lastKept = elements.indices.last { !removed.contains($0) }
        if !hasTrailingComma, let lastKept, let comma = comma(after: elements[lastKept]) {
            let next = endOfSpaces(from: comma + 1)
            delete(comma..<(isDeleted[next] ? next : comma + 1))
        }
        append(Array(appended), to: container, after: elements.last)
    }

    private func member(_ key: String, _ value: String) -> String { "\(quotesKeys ? Self.string(key) : key): \(value)" }

    private mutating func append(_ items: [String], to container: JSON5, after last: JSON5?) {
        if items.isEmpty { return }
        guard let last else {
            insertions[container.start + 1, default: ""] += items.joined(separator: ", ")
            return
        }
        let trailingComma = comma(after: last)
        var offset = trailingComma.map { $0 + 1 } ?? last.end
        var space = " "
        if last.position.line > container.position.line {
            let line = startOfLine(at: last.start)
            space = lineEnd + String(String.UnicodeScalarView(parser.scalars[line..<endOfSpaces(from: line)]))
            let rest = parser.scalars[endOfSpaces(from: offset)...]
            // A comment at the end of the line stays with its element.
            if rest.starts(with: ["/", "/"]) { offset = rest.firstIndex(where: parser.isLineEnd) ?? offset }
        }
        if trailingComma == nil { insertions[last.end, default: ""] += "," }
        insertions[offset, default: ""] += space + items.joined(separator: ",\(space)")
        if trailingComma != nil { insertions[offset, default: ""] += "," }
    }

    /// Deletes an element with its comma, and its line if that has nothing else.
    private mutating func remove(_ element: JSON5) {
        delete(element.start..<element.end)
        if let comma = comma(after: element) { delete(comma..<endOfSpaces(from: comma + 1)) }
        let before = parser.scalars[..<element.start].lastIndex { !Self.isSpace($0) }
        guard let before, parser.scalars[before] == "\n" else { return }
        let after = (element.end..<isDeleted.count).first { !isDeleted[$0] && !Self.isSpace(parser.scalars[$0]) }
        guard let after, parser.scalars[after...].starts(with: lineEnd.unicodeScalars) else { return }
        delete(before + 1..<after + lineEnd.unicodeScalars.count)
    }

    private mutating func delete(_ offsets: Range<Int>) {
        for offset in offsets { isDeleted[offset] = true }
    }

    private func comma(after value: JSON5) -> Int? {
        let offset = parser.offsetOfToken(from: value.end)
        return parser.scalars[offset...].first == "," ? offset : nil
    }

    private func startOfLine(at offset: Int) -> Int {
        parser.scalars[..<offset].lastIndex(where: parser.isLineEnd).map { $0 + 1 } ?? 0
    }

    private func endOfSpaces(from offset: Int) -> Int { parser.scalars[offset...].prefix(while: Self.isSpace).endIndex }

    private static func isSpace(_ scalar: Unicode.Scalar) -> Bool { scalar == " " || scalar == "\t" }
}
