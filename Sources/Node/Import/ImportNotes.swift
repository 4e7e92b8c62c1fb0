// ImportNotes: the outcome of each directive of an imported file, as `triad import` prints it on stderr.

/// One directive and its outcome.
struct ImportNote: Sendable, Hashable, CustomStringConvertible {
    enum Outcome: Sendable, Hashable {
        /// The resulting key of triad.json5.
        case converted(String)
        /// Why the directive is unnecessary.
        case notNeeded(String)
        /// It works in another way, which the text states, and clients are safe.
        case differs(String)
        /// Something that clients or security depend on is lost. The text tells the operator what to do instead.
        case notConverted(String)

        /// For access control that is replaced by a wider denial.
        static func failingClosed(_ why: String) -> Self {
            .notConverted("\(why). All requests that might match are denied until you resolve the DECIDE comment")
        }
    }

    var file: String
    /// 1-based.
    var line: Int
    var directive: String
    var outcome: Outcome

    var description: String {
        switch outcome {
        case .converted(let text): "\(file):\(line): converted: \(directive): \(text)"
        case .notNeeded(let text): "\(file):\(line): not needed: \(directive): \(text)"
        case .differs(let text): "\(file):\(line): DIFFERS: \(directive): \(text)"
        case .notConverted(let text): "\(file):\(line): NOT CONVERTED: \(directive): \(text)"
        }
    }

    var isLost: Bool {
        if case .notConverted = outcome { return true }
        return false
    }

    var differs: Bool {
        if case .differs = outcome { return true }
        return false
    }

    var isNeedless: Bool { !isLost && !differs && !isConverted }

    var isConverted: Bool {
        if case .converted = outcome { return true }
        return false
    }
}

/// The notes of one file, deduplicated because a `defaults` line is converted once per section.
struct ImportNotes: Sendable, Equatable {
    let file: String
    private var all: [ImportNote] = []
    private var said: Set<ImportNote> = []
    /// The numbers of the lines that have a note.
    private(set) var lines: Set<Int> = []

    init(file: String) { self.file = file }

    /// - Parameter directive: truncated at 60 characters, or before the value of an Authorization header.
    mutating func add(_ line: Int, _ directive: String, _ outcome: ImportNote.Outcome) {
        var directive = directive
        if let secret = directive.lowercased().firstRange(of: "authorization ") {
            let count = directive.lowercased().distance(from: directive.lowercased().startIndex, to: secret.upperBound)
            directive = directive.prefix(count) + "…"
        }
        let shown = directive.count > 60 ? directive.prefix(60) + "…" : directive[...]
        let note = ImportNote(file: file, line: line, directive: String(shown).printable, outcome: outcome)
        if said.insert(note).inserted { all.append(note) }
        lines.insert(line)
    }

    mutating func add(_ line: ImportLine, _ outcome: ImportNote.Outcome) { add(line.number, line.text, outcome) }

    /// Adds a note on a part of a line, or on what a section lacks.
    mutating func add(_ line: ImportLine, part: String, _ outcome: ImportNote.Outcome) {
        add(line.number, "\(line.text) \(part)", outcome)
    }

    mutating func add(_ others: ImportNotes) {
        for note in others.all where said.insert(note).inserted {
            all.append(note)
            lines.insert(note.line)
        }
    }

    /// The notes in line order. A directive that several sections use is "converted" only if none of them differs or
    /// loses it, and "not needed" only if that holds for all.
    var sorted: [ImportNote] {
        struct Key: Hashable { let line: Int, directive: String }
        func rank(_ note: ImportNote) -> Int { note.isNeedless ? 0 : note.isConverted ? 1 : 2 }
        let worst = Dictionary(
            all.map { (Key(line: $0.line, directive: $0.directive), rank($0)) }, uniquingKeysWith: max)
        let kept = all.filter { rank($0) == worst[Key(line: $0.line, directive: $0.directive)] }
        return kept.indices.sorted { (kept[$0].line, $0) < (kept[$1].line, $1) }.map { kept[$0] }
    }
}

/// An error that prevents a file from being read or parsed.
struct ImportError: Error, Sendable, Equatable, CustomStringConvertible {
    var file: String
    var line: Int
    var text: String

    var description: String { "\(file):\(line): \(text)" }
}

extension ImportError {
    /// Rejects a word with invalid UTF-8, because the result would send or compare different bytes.
    static func check(_ word: String, file: String, line: Int) throws(ImportError) {
        guard word.contains("\u{fffd}") else { return }
        throw ImportError(
            file: file, line: line, text: "\"\(word.printable)\" is not UTF-8 text; save the file as UTF-8")
    }
}
