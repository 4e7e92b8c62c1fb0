// ImportTable: a lookup table of outcomes for directives that have no converter. An entry is a pattern of words: `*`
// matches one word and `…` matches the rest. Words beyond the pattern are left for `ImportNotes.annotate` to report.

struct ImportTable {
    typealias Reason = (why: String, lines: [String])

    private struct Entry {
        let words: [String]
        let outcome: ImportNote.Outcome
    }

    /// Entries by first word, longest first.
    private let entries: [String: [Entry]]

    init(notNeeded: [Reason], differs: [Reason] = [], notConverted: [Reason]) {
        func split(_ reasons: [Reason], _ outcome: (String) -> ImportNote.Outcome) -> [Entry] {
            reasons.flatMap { why, lines in
                lines.map { Entry(words: $0.split(separator: " ").map(String.init), outcome: outcome(why)) }
            }
        }
        let all =
            split(notNeeded) { .notNeeded($0) } + split(differs) { .differs($0) }
            + split(notConverted) { .notConverted($0) }
        entries = Dictionary(grouping: all) { $0.words[0] }.mapValues { $0.sorted { $0.words.count > $1.words.count } }
    }

    /// Returns nil if no entry matches. Consumes the words that the entry covers.
    func outcome(_ words: inout ImportWords) -> ImportNote.Outcome? {
        for entry in (entries[words.keyword] ?? []) + (entries["*"] ?? [])
        where Self.fits(entry.words, words.line.words) {
            if entry.words.last == "…" {
                _ = words.readRest()
            } else {
                for _ in entry.words.dropFirst() { _ = words.read() }
            }
            return entry.outcome
        }
        return nil
    }

    /// The outcome for an option of a line, such as `backlog` of `bind`. Consumes its value, if its entry has a `*`.
    func outcome(ofOption option: String, _ words: inout ImportWords) -> (value: String?, ImportNote.Outcome)? {
        entries[option]?.first.map { ($0.words.count > 1 ? words.read() : nil, $0.outcome) }
    }

    /// Whether the line starts with the entry's pattern.
    private static func fits(_ entry: [String], _ line: [String]) -> Bool {
        let fixed = entry.last == "…" ? entry.dropLast() : entry[...]
        return line.count >= fixed.count && zip(fixed, line).allSatisfy { $0 == "*" || $0 == $1 }
    }
}
