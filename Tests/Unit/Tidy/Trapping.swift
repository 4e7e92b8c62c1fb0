// Trapping: finds expressions that trap on an unexpected number or length. Parsers of untrusted input must have none.
// `Checks.traps` covers force unwraps and `try!` in all sources.

enum Trapping {
    static func uses(in file: SourceFile) -> [Finding] {
        file.tokens.indices.compactMap { index in
            text(at: index, of: file).map { file.finding(file.tokens[index].line, $0) }
        }
    }

    /// The finding and remedy for the expression at this token, if any.
    private static func text(at index: Int, of file: SourceFile) -> String? {
        let token = file.tokens[index].text
        if ["precondition", "preconditionFailure", "fatalError"].contains(token), file.reads(["("], at: index + 1) {
            return "\(token): bytes from outside are refused or left out, and the process goes on"
        }
        if integers.contains(token), converts(at: index, of: file) {
            return
                "\(token)(…) ends the process if the value doesn't fit: say exactly:, clamping: or truncatingIfNeeded:"
        }
        if token == "[", slices(at: index, of: file) {
            return "a slice ends the process where the bytes end earlier: use part(_:count:), prefix or dropFirst; "
                + "prefix(upTo:) and suffix(from:) at an index that was found"
        }
        guard let sign = arithmetic(at: index, of: file) else { return nil }
        let plain = sign.prefix(1)
        return "\(sign) ends the process if the result doesn't fit: use \(plain)| or, where it must wrap, &\(plain)"
    }

    private static let integers: Set<String> = [
        "Int", "Int8", "Int16", "Int32", "Int64", "UInt", "UInt8", "UInt16", "UInt32", "UInt64",
    ]

    /// Whether `Int(` here has no label and converts more than a literal or a constant of C. A text that is no number gives
    /// nil, so what unwraps the result at once is right.
    private static func converts(at index: Int, of file: SourceFile) -> Bool {
        let first = file.text(at: index + 2)
        guard file.reads(["("], at: index + 1), !file.reads([":"], at: index + 3),
            first.contains(where: { $0.isLowercase || !($0.isLetter || $0.isNumber || $0 == "_") })
        else { return false }
        let binds =
            file.reads(["="], at: index - 1) && ["if", "guard", ","].contains(file.text(at: index - 4))
            || file.reads(["{"], at: index - 1) && ["compactMap", "flatMap"].contains(file.text(at: index - 2))
        let next = end(ofBracketAt: index + 1, in: file) + 1
        return !binds && ![["?", "?"], ["=", "=", "nil"], ["!", "=", "nil"]].contains { file.reads($0, at: next) }
    }

    private static func slices(at index: Int, of file: SourceFile) -> Bool {
        guard index > 0, !file.tokens[index].spaced else { return false }
        let before = file.tokens[index - 1]
        guard before.isWord || [")", "]", "}", "?"].contains(before.text) else { return false }
        var depth = 0
        for place in index..<end(ofBracketAt: index, in: file) {
            switch file.tokens[place].text {
            case "(", "[", "{": depth += 1
            case ")", "]", "}": depth -= 1
            case "." where depth == 1:
                // The full slice `[...]` can't trap.
                if file.reads(["[", ".", ".", ".", "]"], at: place - 1) { return false }
                if file.reads([".", ".", "."], at: place) || file.reads([".", ".", "<"], at: place) { return true }
            default: break
            }
        }
        return false
    }

    /// The sign of a sum, difference or product here that can overflow. Texts and arrays may be joined, a literal may be added.
    private static func arithmetic(at index: Int, of file: SourceFile) -> String? {
        let sign = file.tokens[index].text
        guard ["+", "-", "*"].contains(sign), file.tokens[index].spaced, index + 1 < file.tokens.count else {
            return nil
        }
        let assigns = file.text(at: index + 1) == "=" && !file.tokens[index + 1].spaced
        let next = index + (assigns ? 2 : 1)
        guard next < file.tokens.count, file.tokens[next].spaced else { return nil }
        let right = file.tokens[next]
        let operands = [file.text(at: index - 1), right.text]
        let isText =
            right.text == "(" && file.tokens[next..<end(ofBracketAt: next, in: file)].contains { $0.text == "\"\"" }
        let joins = sign == "+" && (isText || operands.contains("\"\"") || right.text == "[")
        let literals = operands.count { $0.first?.isNumber ?? false }
        return joins || literals > (sign == "*" ? 1 : 0) ? nil : assigns ? sign + "=" : sign
    }

    /// The place of the bracket that closes the one at `open`.
    private static func end(ofBracketAt open: Int, in file: SourceFile) -> Int {
        var depth = 0
        for place in open..<file.tokens.count {
            if ["(", "[", "{"].contains(file.tokens[place].text) { depth += 1 }
            if [")", "]", "}"].contains(file.tokens[place].text) { depth -= 1 }
            if depth == 0 { return place }
        }
        return file.tokens.count
    }
}
