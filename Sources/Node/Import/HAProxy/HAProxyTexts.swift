// HAProxyTexts: converts the patterns of an ACL test, `-m beg -i /api /v1`, to literal patterns (section 7.1 of
// haproxy's manual).

import Proxy

struct HAProxyTexts {
    var values: [String]
    var ignoresCase: Bool
    /// `-i`, as opposed to `(?i)` in one of the values.
    let hasFlag: Bool
    /// The match method: `beg`, `reg`.
    let method: String
    /// The test only checks for presence: `-m found`.
    let isFound: Bool
    /// Equivalent patterns, any of which may match; nil if there is no exact equivalent.
    private(set) var patterns: [TextPattern]?
    /// Patterns that match a superset; nil if anything might match.
    private(set) var above: [TextPattern]?

    init(method: String, _ values: [String], ignoresCase: Bool) {
        (self.method, self.values, self.ignoresCase) = (method, values, ignoresCase)
        hasFlag = ignoresCase
        isFound = method == "found"
        let fits: [String: TextPattern.Fit] = [
            "": .exact, "str": .exact, "beg": .beginning, "end": .end, "sub": .within,
        ]
        if let fit = fits[method] {
            patterns = values.map { TextPattern($0, fit) }
            above = patterns
        } else if method == "reg" {
            let all = values.map { HAProxyRegex($0) }
            if all.contains(where: \.ignoresCase) { self.ignoresCase = true }
            let hasOneCase = ignoresCase || Set(all.map(\.ignoresCase)).count == 1
            patterns = hasOneCase ? Self.joined(all.map(\.patterns)) : nil
            above = Self.joined(all.map(\.above))
        } else if method == "dir" || method == "dom" {
            above = values.map { TextPattern($0.trimmed(delimiters), .within) }
        }
    }

    /// The characters that separate the words of `-m dir` and `-m dom`.
    private var delimiters: String { method == "dom" ? "/?.:" : "/?" }

    /// The same test for a path, which begins with a slash and has no `?`. So `-m dir` has literal patterns.
    var forPaths: HAProxyTexts {
        let names = values.map { $0.trimmed(delimiters) }
        guard method == "dir", !names.contains("") else { return self }
        var texts = self
        texts.patterns = names.map { TextPattern("/\($0)/", .within) } + names.map { TextPattern("/\($0)", .end) }
        return texts
    }

    /// The patterns, if `header` conditions can express them. Those ignore case, and `*` is their wildcard.
    var wildcardPatterns: [TextPattern]? {
        let isPlain = { (one: TextPattern) in
            (ignoresCase || !one.hasLetters) && !one.text.isEmpty && !one.text.contains("*")
        }
        return patterns?.allSatisfy(isPlain) == true ? patterns : nil
    }

    /// The values as regular expressions for a whole text, without `-i`; empty if the match method has none.
    var sources: [String] {
        if method == "reg" { return values }
        if let patterns { return patterns.map { $0.expression() } }
        guard method == "dir" || method == "dom" else { return [] }
        return values.map {
            "(?:^|[\(delimiters)])\(RegularExpression.escaped($0.trimmed(delimiters)))(?:[\(delimiters)]|$)"
        }
    }

    /// Equivalent regular expressions; nil if there are none.
    /// - Parameter end: matches after a tested value.
    func expressions(end: String = "$") -> [RegularExpression]? {
        compiled(sources.map { end == "$" ? $0 : HAProxyRegex.embedded($0, start: "^", end: end) })
    }

    /// nil if there is no text, one is missing or invalid, or PCRE2 isn't installed.
    func compiled(_ texts: [String?]) -> [RegularExpression]? {
        let flag = hasFlag || ignoresCase && patterns != nil ? "(?i)" : ""
        let all = texts.compactMap { $0.flatMap { try? RegularExpression(flag + $0) } }
        return all.count == texts.count && !all.isEmpty ? all : nil
    }

    /// The same test, with each expression for a domain and its subdomains split into two that have literal patterns.
    var withSubdomainsApart: HAProxyTexts {
        guard method == "reg" else { return self }
        let parts = values.flatMap { value -> [String] in
            let start = [#"^(.+\.)?"#, #"^(.*\.)?"#].first { value.hasPrefix($0) }
            guard let domain = start.map({ value.dropFirst($0.count) }), !domain.contains("|") else { return [value] }
            return ["^\(domain)", "\\.\(domain)"]
        }
        return HAProxyTexts(method: method, parts, ignoresCase: hasFlag)
    }

    private static func joined(_ all: [[TextPattern]?]) -> [TextPattern]? {
        let known = all.compactMap { $0 }
        return known.count == all.count ? known.flatMap { $0 } : nil
    }

    /// Whether `number` matches any integer pattern (`443`, `ge 2`, `1024:65535`); nil for other patterns.
    func compare(_ number: Int) -> Bool? {
        guard ["", "int", "bool", "str"].contains(method) else { return nil }
        var rest = values[...]
        if rest.isEmpty { return number != 0 }
        let operators: [String: (Int, Int) -> Bool] = ["eq": (==), "ge": (>=), "gt": (>), "le": (<=), "lt": (<)]
        let named = rest.first.flatMap { operators[$0] }
        if named != nil { rest = rest.dropFirst() }
        var holds = false
        for value in rest {
            let ends = value.split(separator: ":", omittingEmptySubsequences: false).map { Int(String($0)) }
            if ends.count == 2, named == nil {
                holds = holds || (ends[0] ?? .min) <= number && number <= (ends[1] ?? .max)
            } else if ends.count == 1, let end = ends[0] {
                holds = holds || (named ?? (==))(number, end)
            } else {
                return nil
            }
        }
        return rest.isEmpty ? nil : holds
    }
}

extension String {
    fileprivate func trimmed(_ ends: String) -> String {
        String(drop(while: ends.contains).reversed().drop(while: ends.contains).reversed())
    }
}

extension TextPattern {
    /// More letters would have too many case variants to list.
    private static let lettersMax = 5

    var hasLetters: Bool { text.contains { $0.isCased } }

    /// All case variants of the pattern; nil if there are too many.
    var spellings: [TextPattern]? {
        guard text.count(where: \.isCased) <= Self.lettersMax else { return nil }
        return text.reduce([""]) { all, letter in
            let cases = letter.isCased ? [letter.lowercased(), letter.uppercased()] : [String(letter)]
            return cases.flatMap { one in all.map { $0 + one } }
        }.map { TextPattern($0, fit) }
    }

    func expression(start: String = "^", end: String = "$") -> String {
        (fit == .end || fit == .within ? "" : start) + RegularExpression.escaped(text)
            + (fit == .exact || fit == .end ? end : "")
    }
}
