// HAProxyRegex: converts simple regular expressions to literal patterns (prefix, suffix, substring, alternatives):
// `^/api/(v1|v2)/`, `\.(png|css)$`. They are easier to read and need no PCRE2. For other expressions it finds a superset,
// for the places where rules take no regular expression.

import Proxy

struct HAProxyRegex {
    /// Equivalent patterns, any of which may match; nil if there is no exact equivalent.
    private(set) var patterns: [TextPattern]?
    /// Patterns that match a superset; nil if anything might match.
    private(set) var above: [TextPattern]?
    private(set) var ignoresCase = false

    private enum Piece: Equatable {
        case text(String)
        case start, end
        /// `.*`
        case gap
        /// A construct that literal patterns can't express.
        case other
    }

    private static let choicesMax = 32
    private static let depthMax = 8

    init(_ expression: String) {
        var rest = expression[...]
        if rest.hasPrefix("(?i)") {
            ignoresCase = true
            rest = rest.dropFirst(4)
        }
        guard let all = Self.choices(&rest, depth: 0), rest.isEmpty else { return }
        patterns = []
        above = []
        for pieces in all {
            let exact = Self.pattern(Self.joined(pieces))
            patterns = exact.flatMap { one in patterns.map { $0 + [one] } }
            above = (exact ?? Self.wider(Self.joined(pieces))).flatMap { one in above.map { $0 + [one] } }
        }
    }

    /// Whether the expression matches only itself.
    static func isLiteral(_ expression: String) -> Bool { RegularExpression.escaped(expression) == expression }

    /// The expression without `\d`, `\.` and the like.
    static func withoutEscapes(_ expression: String) -> String {
        var isEscaped = false
        return expression.filter { character in
            defer { isEscaped = !isEscaped && character == "\\" }
            return !isEscaped
        }
    }

    /// Adapts an expression for one value to a text that contains the value.
    /// - Parameters:
    ///   - start: replaces `^`, as `end` replaces `$`.
    ///   - staysInValue: no part of the expression may match a comma.
    /// - Returns: nil if the expression looks beyond its match, or has escapes that hide what it matches.
    static func embedded(_ expression: String, start: String, end: String, staysInValue: Bool = false) -> String? {
        var (result, rest) = ("", expression[...])
        while let character = rest.popFirst() {
            var atom = String(character)
            switch character {
            case "^": atom = start
            case "$": atom = end
            case "(" where ["?=", "?!", "?<=", "?<!", "*"].contains(where: rest.hasPrefix): return nil
            case "{":
                let count = rest.prefix { $0.isNumber || $0 == "," }
                if rest.dropFirst(count.count).first == "}" {
                    (atom, rest) = (atom + count, rest.dropFirst(count.count))
                }
            case "." where staysInValue: atom = "[^,]"
            case "," where staysInValue: atom = "(?:(?!))"
            case "\\", "[":
                guard let tail = character == "[" ? readClass(&rest) : rest.popFirst().map(String.init),
                    character == "[" || !"AzZGKQxopPcCNXR0".contains(tail)
                else { return nil }
                atom += tail
                let mayBeComma =
                    character == "[" ? tail.contains { $0 < "-" || "^\\[".contains($0) } : "SWDHV,".contains(tail)
                if staysInValue, mayBeComma { atom = "(?:(?!,)\(atom))" }
            default: break
            }
            result += atom
        }
        return result
    }

    /// Consumes a character class after its `[`, including the `]`.
    private static func readClass(_ rest: inout Substring) -> String? {
        var members = ""
        while let character = rest.popFirst() {
            members.append(character)
            if character == "\\", let next = rest.popFirst() {
                members.append(next)
            } else if character == "[", rest.first == ":", let close = rest.firstIndex(of: "]") {
                members += rest[...close]
                rest = rest[close...].dropFirst()
            } else if character == "]", members != "]", members != "^]" {
                return members
            }
        }
        return nil
    }

    /// Expands `a|b` up to the closing parenthesis. Returns nil for unsupported syntax or too many alternatives.
    private static func choices(_ rest: inout Substring, depth: Int) -> [[Piece]]? {
        var (all, current): ([[Piece]], [[Piece]]) = ([], [[]])
        while let character = rest.first, character != ")" {
            rest.removeFirst()
            if character == "|" {
                all += current
                current = [[]]
                continue
            }
            guard var found = element(character, &rest, depth: depth) else { return nil }
            switch rest.first {
            case "?":
                rest.removeFirst()
                found.append([])
            case "*", "+", "{":
                let isGap = found == [[.other]] && character == "." && rest.first == "*"
                if rest.first == "{" { rest = rest.drop { $0 != "}" } }
                rest = rest.dropFirst()
                if rest.first == "?" { rest.removeFirst() }
                found = [[isGap ? .gap : .other]]
            default: break
            }
            current = current.flatMap { before in found.map { before + $0 } }
            if current.count +| all.count > choicesMax { return nil }
        }
        return all + current
    }

    private static func element(_ character: Character, _ rest: inout Substring, depth: Int) -> [[Piece]]? {
        switch character {
        case "^": return [[.start]]
        case "$": return [[.end]]
        case ".": return [[.other]]
        case "(":
            if rest.hasPrefix("?:") { rest = rest.dropFirst(2) }
            guard depth < depthMax, rest.first != "?", let group = choices(&rest, depth: depth + 1), rest.first == ")"
            else { return nil }
            rest.removeFirst()
            return group
        case "[":
            guard let end = rest.firstIndex(of: "]") else { return nil }
            let members = rest[..<end]
            // In `[]a]`, `[^]]`, `[[:digit:]]` and `[\]]`, the first `]` doesn't end the class.
            if members.isEmpty || members == "^" || members.contains("[") || members.hasSuffix("\\") { return nil }
            rest = rest[end...].dropFirst()
            let isPlain = members.count <= 4 && !members.contains { "^-\\".contains($0) }
            return isPlain ? members.map { [.text(String($0))] } : [[.other]]
        case "\\":
            guard let next = rest.popFirst() else { return nil }
            // `\d`, `\b` and the like.
            return next.isLetter || next.isNumber ? [[.other]] : [[.text(String(next))]]
        case "*", "+", "?", "{": return nil
        default: return [[.text(String(character))]]
        }
    }

    private static func joined(_ pieces: [Piece]) -> [Piece] {
        pieces.reduce(into: []) { all, piece in
            if case .text(let more) = piece, case .text(let text)? = all.last {
                all[all.count - 1] = .text(text + more)
            } else if piece != .gap || all.last != .gap {
                all.append(piece)
            }
        }
    }

    /// The exact pattern; nil unless the pieces are a single literal with optional anchors or `.*` at the ends.
    private static func pattern(_ pieces: [Piece]) -> TextPattern? {
        var rest = pieces[...]
        var (isStart, isEnd) = (rest.first == .start, rest.last == .end)
        if isStart { rest = rest.dropFirst() }
        if isEnd { rest = rest.dropLast() }
        if rest.first == .gap {
            rest = rest.dropFirst()
            isStart = false
        }
        if rest.last == .gap {
            rest = rest.dropLast()
            isEnd = false
        }
        guard rest.count <= 1 else { return nil }
        var text = ""
        if let piece = rest.first {
            guard case .text(let found) = piece else { return nil }
            text = found
        }
        return TextPattern(text, isStart ? isEnd ? .exact : .beginning : isEnd ? .end : .within)
    }

    /// A pattern for a superset: the literal prefix, the literal suffix, or else any literal part.
    private static func wider(_ pieces: [Piece]) -> TextPattern? {
        if pieces.first == .start, case .text(let text)? = pieces.dropFirst().first {
            return TextPattern(text, .beginning)
        }
        if pieces.last == .end, case .text(let text)? = pieces.dropLast().last { return TextPattern(text, .end) }
        for case .text(let text) in pieces { return TextPattern(text, .within) }
        return nil
    }
}
