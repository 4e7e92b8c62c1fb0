// PatternExample: writes a text that a regular expression is likely to match: `/en/v0/` for `^/(en|de)/v[0-9]+/`. Pure.
//
// It knows only the usual syntax, so a caller must try the text. The pattern may be cut off within a group.

struct PatternExample {
    /// Selects the last of each group's alternatives, and of each class's characters.
    static var last: Int { .max }

    private var rest: Substring
    private var alternative = 0
    private var barsRead = 0

    private init(rest: Substring) { self.rest = rest }

    /// - Parameter alternative: the text uses the one after this many `|`. Earlier groups use their last, later ones their first.
    static func text(for pattern: Substring, alternative: Int = 0) -> String {
        var example = PatternExample(rest: pattern)
        example.alternative = alternative
        return example.alternatives()
    }

    /// The text with which every match begins, in some case: `/admin` for `^/admin(/|$)`. nil if that isn't obvious.
    static func prefix(of pattern: String) -> String? {
        let anchored = pattern.trimmingPrefix("(?i)").trimmingPrefix("(?-i)")
        guard anchored.hasPrefix("^/") else { return nil }
        var example = PatternExample(rest: anchored)
        _ = example.sequence()
        // Another alternative follows.
        guard example.rest.isEmpty else { return nil }
        let literal = anchored.dropFirst().prefix { $0.isASCII && ($0.isLetter || $0.isNumber || "/-_".contains($0)) }
        let isLastOptional = anchored[literal.endIndex...].first.map { "*?{".contains($0) } ?? false
        return String(literal.dropLast(isLastOptional ? 1 : 0))
    }

    /// Reads up to the end of the group, and returns the text for one of its alternatives.
    private mutating func alternatives() -> String {
        var text = sequence()
        while rest.popFirst() == "|" {
            barsRead += 1
            let isTaken = barsRead <= alternative
            let next = sequence()
            if isTaken { text = next }
        }
        return text
    }

    private mutating func sequence() -> String {
        var text = ""
        while let next = rest.first, next != "|", next != ")" {
            let piece = atom()
            text += String(repeating: piece, count: min(repetitions(), Self.textMax / max(piece.count, 1)))
        }
        return text
    }

    private static var textMax: Int { 256 }

    private mutating func atom() -> String {
        switch rest.removeFirst() {
        case "^", "$": ""
        case ".": "a"
        case "\\": escaped()
        case "[": characterClass()
        case "(": group()
        case let literal: String(literal)
        }
    }

    private mutating func escaped() -> String {
        switch rest.popFirst() {
        case "d": "1"
        case "w", "S", "D": "a"
        case "b", "A", "z", "Z", nil: ""
        case let literal?: String(literal)
        }
    }

    private mutating func characterClass() -> String {
        var members: [String] = []
        while let next = rest.popFirst(), next != "]" || members.isEmpty {
            members.append(next == "\\" ? escaped() : String(next))
        }
        return members.first == "^" ? "a" : (alternative == Self.last ? members.last : members.first) ?? ""
    }

    private mutating func group() -> String {
        if ["?!", "?<!", "?=", "?<="].contains(where: rest.hasPrefix) {
            _ = alternatives()
            return ""
        }
        if rest.hasPrefix("?") {
            // A name, or options.
            rest = rest.drop { !":>)".contains($0) }
            if rest.popFirst() == ")" { return "" }
        }
        return alternatives()
    }

    /// Reads a quantifier, if one follows. An optional part is included.
    private mutating func repetitions() -> Int {
        var count = rest.first == "*" ? 0 : 1
        if rest.first == "{", let least = Int(rest.dropFirst().prefix(while: \.isNumber)) {
            count = max(least, 1)
            rest = rest.drop { $0 != "}" }.dropFirst()
        }
        rest = rest.drop { "*+?".contains($0) }
        return count
    }
}
