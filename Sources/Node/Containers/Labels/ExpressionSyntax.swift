// ExpressionSyntax: parses a regular expression of a label (Go's syntax) into a tree. Pure. It refuses word boundaries,
// named classes and flags, which `Substitution` can't evaluate.

struct ExpressionSyntax {
    indirect enum Term: Sendable {
        /// One character of a set. Only ASCII is listed, because `text` is what matches a request's path.
        case character(Set<UInt8>, text: String)
        case start, end
        /// The name is nil unless the group captures.
        case group([[Term]], name: String?)
        case repetition(Term, quantifier: String)
    }

    static let anyCharacter = Term.character(ascii, text: ".")
    private static let ascii = Set<UInt8>(0...127)
    private static let digits = Set("0123456789".utf8)
    private static let classes: [UInt8: Set<UInt8>] = [
        UInt8(ascii: "d"): digits, UInt8(ascii: "s"): Set(" \t\r\n".utf8),
        UInt8(ascii: "w"): digits.union(65...90).union(97...122).union("_".utf8),
    ]
    private static let bytesMax = 512
    private static let depthMax = 8

    private(set) var choices: [[Term]] = []
    private let captured: Set<String>
    private var groupCount = 0
    private var rest: Substring.UTF8View

    /// - Parameter captured: the names or numbers of the groups that must capture.
    init(_ text: Substring, captured: Set<String>) throws(LabelError) {
        self.captured = captured
        rest = text.utf8
        guard rest.count <= Self.bytesMax, rest.allSatisfy({ (32...126).contains($0) }) else {
            throw LabelError("must be at most \(Self.bytesMax) ASCII characters; simplify it")
        }
        choices = try alternatives(depth: 0)
        if !rest.isEmpty { throw unsupported }
    }

    private var unsupported: LabelError {
        let place = rest.isEmpty ? "its end" : "\"\(Substring(rest.prefix(12)))\""
        return LabelError("is malformed or unsupported before \(place); simplify it, or use a policy with pathMatches")
    }

    private mutating func alternatives(depth: Int) throws(LabelError) -> [[Term]] {
        guard depth < Self.depthMax else { throw unsupported }
        var found: [[Term]] = []
        repeat {
            var terms: [Term] = []
            while let next = rest.first, !"|)".utf8.contains(next) {
                let term = try term(depth: depth)
                terms.append(try quantifier().map { .repetition(term, quantifier: $0) } ?? term)
            }
            found.append(terms)
        } while skip("|")
        return found
    }

    private mutating func term(depth: Int) throws(LabelError) -> Term {
        if skip("^") { return .start }
        if skip("$") { return .end }
        if skip(".") { return Self.anyCharacter }
        if skip("(") {
            let name = try skip("?:") ? nil : groupName()
            let inner = try alternatives(depth: depth + 1)
            guard skip(")") else { throw unsupported }
            return .group(inner, name: name)
        }
        if let next = rest.first, "*+?{".utf8.contains(next) { throw unsupported }
        let before = rest
        let members = try skip("[") ? characterClass() : character()
        return .character(members, text: String(Substring(before.dropLast(rest.count))))
    }

    private mutating func groupName() throws(LabelError) -> String? {
        groupCount += 1
        var names = ["\(groupCount)"]
        if skip("?P<") || skip("?<") { names.append(try text(before: ">")) }
        let used = names.filter(captured.contains)
        if used.count > 1 { throw unsupported }
        return used.first
    }

    private mutating func quantifier() throws(LabelError) -> String? {
        guard skip("{") else { return ["*?", "+?", "??", "*", "+", "?"].first { skip($0) } }
        let counts = try text(before: "}")
        guard counts.allSatisfy({ $0.isNumber || $0 == "," }) else { throw unsupported }
        return "{\(counts)}"
    }

    private mutating func characterClass() throws(LabelError) -> Set<UInt8> {
        let isNegated = skip("^")
        var members: Set<UInt8> = []
        repeat {
            if skip("[:") { throw unsupported }
            let first = try character()
            members.formUnion(first)
            guard first.count == 1, !rest.starts(with: "-]".utf8), skip("-") else { continue }
            guard let low = first.first, let high = try character().max() else { throw unsupported }
            members.formUnion(Self.ascii.filter { low <= $0 && $0 <= high })
        } while !skip("]")
        return isNegated ? Self.ascii.subtracting(members) : members
    }

    private mutating func character() throws(LabelError) -> Set<UInt8> {
        let isEscaped = skip("\\")
        guard let byte = rest.popFirst() else { throw unsupported }
        let symbol = Character(Unicode.Scalar(byte))
        guard isEscaped, symbol.isLetter || symbol.isNumber else { return [byte] }
        guard let members = Self.classes[byte | 0x20] else { throw unsupported }
        return symbol.isUppercase ? Self.ascii.subtracting(members) : members
    }

    private mutating func text(before end: String) throws(LabelError) -> String {
        let found = rest.prefix { !end.utf8.contains($0) }
        rest = rest.dropFirst(found.count)
        guard skip(end) else { throw unsupported }
        return String(Substring(found))
    }

    private mutating func skip(_ token: String) -> Bool {
        guard rest.starts(with: token.utf8) else { return false }
        rest = rest.dropFirst(token.utf8.count)
        return true
    }
}

extension ExpressionSyntax.Term {
    /// In PCRE2's syntax.
    var text: String {
        switch self {
        case .character(_, let text): text
        case .start: "^"
        case .end: "$"
        case .repetition(let term, let quantifier): "\(term.text)\(quantifier)"
        case .group(let choices, let name):
            "\(name.map(Self.opening) ?? "(?:")\(choices.map { $0.map(\.text).joined() }.joined(separator: "|")))"
        }
    }

    /// The group's name in a rule, where it must be neither a number nor a placeholder.
    static func capture(_ name: String) -> String { "g\(name)" }

    static func opening(_ name: String) -> String { "(?<\(capture(name))>" }
}
