// ImportWords: a cursor over the words of a line. Converters consume the words that they understand, and
// `ImportNotes.annotate` reports the rest as NOT CONVERTED, so no word is dropped silently.

/// One directive.
struct ImportLine: Sendable, Equatable {
    /// 1-based.
    var number: Int
    /// Never empty.
    var words: [String]
    /// The comments above the directive and behind it.
    var comments: [String] = []

    var text: String { words.joined(separator: " ") }
    var keyword: String { words[0] }
}

struct ImportWords {
    let line: ImportLine
    /// The words not yet consumed.
    private(set) var rest: ArraySlice<String>
    /// Words that were consumed but can't be converted.
    private(set) var left: [String] = []
    /// The line as it appears in notes, without possible secrets.
    var shown: String

    /// Starts after the keyword.
    init(_ line: ImportLine) {
        self.line = line
        rest = line.words.dropFirst()
        shown = line.text
    }

    var keyword: String { line.keyword }
    var next: String? { rest.first }
    var isEmpty: Bool { rest.isEmpty && left.isEmpty }

    mutating func read() -> String? { rest.popFirst() }

    /// Consumes the next words if they equal `wanted`.
    mutating func accept(_ wanted: String...) -> Bool {
        guard rest.starts(with: wanted) else { return false }
        rest = rest.dropFirst(wanted.count)
        return true
    }

    /// Consumes the next word if it is a number in `range`.
    mutating func readNumber(_ range: ClosedRange<Int>) -> Int? {
        guard let number = rest.first.flatMap({ Int($0) }), range.contains(number) else { return nil }
        rest = rest.dropFirst()
        return number
    }

    mutating func readRest() -> [String] {
        defer { rest = [] }
        return Array(rest)
    }

    /// Removes and returns the trailing `if …` or `unless …`.
    mutating func removeCondition() -> ArraySlice<String> {
        let start = rest.firstIndex { $0 == "if" || $0 == "unless" } ?? rest.endIndex
        defer { rest = rest[..<start] }
        return rest[start...]
    }

    /// Marks a consumed word as not converted.
    mutating func leave(_ word: String) { left.append(word) }
}

extension ImportNotes {
    /// Adds the line's note, plus a NOT CONVERTED note for any leftover words.
    mutating func annotate(_ words: ImportWords, _ outcome: ImportNote.Outcome) {
        add(words.line.number, words.shown, outcome)
        let left = words.left + words.rest
        if case .notConverted = outcome { return }
        if left.isEmpty { return }
        add(
            words.line.number, "\(words.keyword) … \(left.joined(separator: " "))",
            .notConverted("Triad has no equivalent"))
    }
}
