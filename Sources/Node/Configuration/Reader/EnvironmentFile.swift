// EnvironmentFile: parses `NAME=value` lines as people write them for a shell, systemd or Docker Compose. Nothing is
// expanded or run. The values are secrets, so no error quotes the file. Pure.

import NodeSupport

enum EnvironmentFile {
    enum Line: Equatable {
        case variable(name: String, value: String)
        case invalid(String)
    }

    /// The lines that aren't empty, comments or the heading of a Compose file's list, numbered from 1.
    static func lines(of text: String) -> [(number: Int, line: Line)] {
        zip(1..., text.split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)).compactMap {
            isComment($1) || $1.trimmed == "environment:" ? nil : ($0, parse($1.trimmed))
        }
    }

    static func isComment(_ text: Substring) -> Bool { text.trimmed.isEmpty || text.trimmed.first == "#" }

    private static func parse(_ whole: Substring) -> Line {
        let word = whole.prefix { !$0.isWhitespace }
        var line = word == "export" || word == "-" ? whole.dropFirst(word.count).trimmed : whole
        // A list in a Compose file may quote the whole assignment.
        if let inner = unquoted(line) { line = inner[...] }
        let name = line.prefix { $0.isASCII && ($0.isLetter || $0.isNumber || $0 == "_") }
        let rest = line.dropFirst(name.count).trimmed
        guard !name.isEmpty, rest.hasPrefix("=") || rest.hasPrefix(": ") else { return .invalid("expected NAME=value") }
        let written = rest.dropFirst().trimmed
        let isQuoted = written.hasPrefix("\"") || written.hasPrefix("'")
        guard let value = isQuoted ? unquoted(written) : withoutComment(rest.dropFirst()) else {
            return .invalid("the value must end with its closing quote, on the same line")
        }
        if value.utf8.contains(where: { $0 < 32 || $0 == 127 }) { return .invalid("the value has a control character") }
        let expands = value.hasPrefix("$") || value.hasPrefix("`") || value.contains("${") || value.contains("$(")
        if expands, !written.hasPrefix("'") {
            return .invalid(
                "variables and commands aren't expanded; write the value itself, in single quotes if it has a $")
        }
        return .variable(name: String(name), value: value)
    }

    /// A comment begins with a `#` after a space.
    static func withoutComment(_ text: Substring) -> String {
        let length = Array(zip(text, text.dropFirst())).firstIndex { $0.isWhitespace && $1 == "#" }
        return String(text.prefix(length ?? text.count).trimmed)
    }

    /// The text between the quotes; nil if one is missing, or more than a comment follows.
    static func unquoted(_ text: Substring) -> String? {
        var (rest, value) = (text, "")
        guard let quote = rest.popFirst(), quote == "\"" || quote == "'" else { return nil }
        while let character = rest.popFirst() {
            if character == quote { return isComment(rest) ? value : nil }
            let escapes = quote == "\"" && character == "\\" && "\"\\$`".contains(rest.first ?? " ")
            value.append(escapes ? rest.removeFirst() : character)
        }
        return nil
    }
}
