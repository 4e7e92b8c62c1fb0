// ReplacementTable: the replacements in response headers of all rules, and their application to a head. Pure except for
// buffers.
//
// A request notes the replacements of its rules as a list of indexes, one word each. A replacement can't add a line,
// because its groups come from one line's value and its text has only printable characters.

/// Replaces the first match of a pattern in each line of a header.
public struct FieldReplacement: Sendable, Equatable {
    public var name: String
    public var pattern: RegularExpression
    /// Its captures are groups of `pattern`.
    public var text: RuleText

    public init(_ name: String, pattern: RegularExpression, text: RuleText) {
        self.name = name
        self.pattern = pattern
        self.text = text
    }

    /// A capture that refers to no group of the pattern.
    public var unknownCapture: String? { text.captures.first { pattern.group($0) == nil } }
}

struct ReplacementTable {
    private enum Piece {
        /// A range in `texts`.
        case text(Range<Int>)
        case group(Int)
    }

    private struct Entry {
        /// Ranges in `texts`, `expressions` and `pieces`.
        let name: Range<Int>
        let pattern: Range<Int>
        let text: Range<Int>
        /// The entry's rule, counted within its list.
        let rule: Int
    }

    private var entries: ContiguousArray<Entry> = []
    private var sources: [FieldReplacement] = []
    private var pieces: ContiguousArray<Piece> = []
    private var texts: ContiguousArray<UInt8> = []
    private var expressions = ExpressionTable()

    /// Returns the indexes of the added replacements.
    mutating func append(_ added: [FieldReplacement], rule: Int) -> Range<Int> {
        let first = entries.count
        for replacement in added {
            let firstPiece = pieces.count
            for piece in replacement.text.pieces {
                if case .text(let text) = piece { pieces.append(.text(store(text))) }
                if case .capture(let name) = piece, let number = replacement.pattern.group(name) {
                    pieces.append(.group(number))
                }
            }
            let name = store(replacement.name.lowercased())
            let pattern = expressions.append([replacement.pattern])
            entries.append(Entry(name: name, pattern: pattern, text: firstPiece..<pieces.count, rule: rule))
            sources.append(replacement)
        }
        return first..<entries.count
    }

    /// Makes a list of indexes into an earlier table valid for this one.
    /// - Parameter adopted: the new indexes of the entries that have been copied so far.
    mutating func adopt(
        _ list: BufferRange, from earlier: ReplacementTable, _ adopted: inout [Int: Int], _ pool: borrowing BufferPool
    ) {
        for at in stride(from: Int(list.start), to: Int(list.end), by: 8) {
            let old = Int(pool.word(list.buffer, at))
            let new = adopted[old] ?? append([earlier.sources[old]], rule: earlier.entries[old].rule).lowerBound
            adopted[old] = new
            pool.store(word: UInt64(new), list.buffer, at)
        }
    }

    static func append(index: Int, _ pool: borrowing BufferPool, to list: inout HeadWriter) {
        list.append(pool, "        ")
        if !list.overflowed { pool.store(word: UInt64(index), list.buffer, list.at - 8) }
    }

    /// Applies the listed replacements in their order.
    /// - Parameter head: a complete head that the proxy wrote, so each line ends with CR LF.
    /// - Returns: the rule whose pattern hit a limit or whose result doesn't fit, if any.
    func apply(_ list: BufferRange, to head: inout HeadWriter, _ pool: borrowing BufferPool) -> Int? {
        expressions.renewBudget()
        for at in stride(from: Int(list.start), to: Int(list.end), by: 8) {
            let entry = entries[Int(pool.word(list.buffer, at))]
            head.rewrite(pool) { copy($0, applying: entry, pool, into: &$1) }
            if head.overflowed || expressions.isExhausted { return entry.rule }
        }
        return nil
    }

    private func copy(
        _ head: BufferRange, applying entry: Entry, _ pool: borrowing BufferPool, into writer: inout HeadWriter
    ) {
        pool.bytes(head) { bytes in
            var kept = 0
            var at = HeaderEdits.lineEnd(bytes, from: 0)
            // The empty line has two bytes.
            while at < bytes.count - 2 {
                let end = HeaderEdits.lineEnd(bytes, from: at)
                defer { at = end }
                guard hasName(bytes, at..<end, entry.name) else { continue }
                let value = Bytes.trimmed(bytes, at + entry.name.count + 1..<end - 2)
                guard let match = expressions.group(0, of: entry.pattern, in: bytes.extracting(value)) else { continue }
                writer.append(pool, head, kept..<value.lowerBound + match.lowerBound)
                write(entry.text, pool, into: &writer)
                kept = value.lowerBound + match.upperBound
            }
            writer.append(pool, head, kept..<bytes.count)
        }
    }

    private func hasName(_ bytes: Span<UInt8>, _ line: Range<Int>, _ name: Range<Int>) -> Bool {
        guard line.count > name.count, bytes[line.lowerBound + name.count] == Bytes.colon else { return false }
        for offset in 0..<name.count
        where Bytes.lowercased(bytes[line.lowerBound + offset]) != texts[name.lowerBound + offset] {
            return false
        }
        return true
    }

    /// Writes the new text for the match that has just succeeded.
    private func write(_ text: Range<Int>, _ pool: borrowing BufferPool, into writer: inout HeadWriter) {
        for index in text {
            switch pieces[index] {
            case .text(let range): for at in range { writer.append(pool, byte: texts[at]) }
            case .group(let number):
                expressions.withGroup(number) { group in
                    for at in group.indices { writer.append(pool, byte: group[at]) }
                }
            }
        }
    }

    private mutating func store(_ text: String) -> Range<Int> {
        texts += text.utf8
        return texts.count - text.utf8.count..<texts.count
    }
}
