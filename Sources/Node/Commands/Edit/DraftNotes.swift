// DraftNotes: the comments that `triad edit` puts at the top of a draft, because a full-screen editor hides the terminal.
// They are removed before the text is compared or sent, so the line numbers in a node's errors must be shifted. Pure.

import NodeConfiguration
import NodeSupport

/// A draft's text without the notes.
struct DraftNotes {
    private static let mark = "// triad>"
    private static let heading = "Lines that begin like this one are notes for you, and aren't stored."
    /// A line number of the configuration follows these. Errors in other files have the form `FILE: line 7`.
    private static let numberPrefixes = ["\(Draft.name):", " at line ", " in line ", " of line "]
    private static let cr = UInt8(ascii: "\r")
    private static let lf = UInt8(ascii: "\n")

    private(set) var text: [UInt8] = []
    /// The numbers of the draft's lines that are notes, ascending.
    private var noteLines: [Int] = []

    init(removingFrom draft: [UInt8]) {
        // The editor may have saved it in another encoding.
        let lines = Self.lines((try? SavedText.decode(draft)).map { Array($0.utf8) } ?? draft)
        noteLines = lines.indices.filter { lines[$0].drop { $0 <= 32 }.starts(with: Self.mark.utf8) }.map { $0 + 1 }
        text = lines.enumerated().filter { !noteLines.contains($0.offset + 1) }.flatMap(\.element)
    }

    /// For a file other than the configuration, which has no notes and keeps its encoding.
    init(unchanged draft: [UInt8]) { text = draft }

    /// The text below new notes.
    /// - Parameter error: why the text was refused, with line numbers that don't count notes.
    static func adding(_ notes: [String], error: String?, to text: [UInt8]) -> [UInt8] {
        func comments(_ error: String?) -> [String] {
            let all = [heading] + notes + (error.map { ["Your edit was refused:", $0] } ?? [])
            return all.flatMap { $0.split(whereSeparator: \.isNewline) }.map { "\(mark) \(String($0).printable)" }
        }
        // A zero byte is a sign of damaged UTF-16, which notes in UTF-8 would damage further.
        if notes.isEmpty && error == nil || text.contains(0) { return text }
        let taken = Array(1...comments(error).count)
        let lineEnd = lines(text).first?.suffix(2).elementsEqual([cr, lf]) == true ? [cr, lf] : [lf]
        return comments(error.map { shift($0, past: taken) }).flatMap { Array($0.utf8) + lineEnd } + text
    }

    /// The error about `text`, with the line numbers of the draft.
    func locate(_ error: String) -> String { Self.shift(error, past: noteLines) }

    private static func shift(_ error: String, past noteLines: [Int]) -> String {
        numberPrefixes.reduce(error) { error, prefix in
            let parts = error.split(separator: prefix, omittingEmptySubsequences: false)
            let shifted = parts.dropFirst().map { part in
                let digits = part.prefix(while: \.isNumber)
                guard let line = Int32(digits) else { return String(part) }
                return "\(noteLines.reduce(Int(line)) { $1 <= $0 ? $0 + 1 : $0 })\(part.dropFirst(digits.count))"
            }
            return (parts.prefix(1).map(String.init) + shifted).joined(separator: prefix)
        }
    }

    /// Each with its end, which is LF, CR LF or CR.
    private static func lines(_ bytes: [UInt8]) -> [ArraySlice<UInt8>] {
        let ends = bytes.indices.filter { bytes[$0] == lf || bytes[$0] == cr && bytes.dropFirst($0 + 1).first != lf }
        let starts = [0] + ends.map { $0 + 1 }
        return zip(starts, starts.dropFirst() + [bytes.count]).map { bytes[$0..<$1] }
    }
}
