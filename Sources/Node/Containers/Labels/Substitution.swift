// Substitution: turns a regular expression over a whole URL, with its replacement, into expressions over the path. Pure.
//
// Rules match scheme, host and path separately. But a router's hosts are known, so the expression runs here over
// `https://HOST/`, on all its branches at once (Pike's algorithm). What remains of each surviving branch matches the path:
//
//     ^https://www\.(.+)  →  https://$1      after https://www.a.test/      ^/(?<g1>.*)  →  https://a.test/{g1}

import Proxy

struct Substitution {
    private typealias Term = ExpressionSyntax.Term

    struct Remainder {
        /// For the path.
        let pattern: String
        let result: [RuleText.Piece]
    }

    private enum Step {
        case read(Set<UInt8>, next: Int)
        /// The preferred one first.
        case fork([Int])
        case open(String, next: Int)
        case close(String, next: Int)
        case start(next: Int)
        /// The text must end here, so the branch fails within the known start.
        case end
        case unsupported
    }

    private struct Branch {
        var state: Int
        /// The outermost first.
        var openGroups: [String] = []
        var captures: [String: String] = [:]
    }

    /// The groups for the text around the match, which stays.
    private static let before = "_before"
    private static let after = "_after"
    private static let remaindersMax = 8
    /// For all known starts together, because every node does this work at each change.
    private var stepsLeft = 50_000

    /// Each with the expression that remains to be matched from there.
    private var states: [(step: Step, rest: String)] = [(.end, "")]
    private var entry = 0
    private let template: [RuleText.Piece]
    private let ignoresCase: Bool
    /// The expression ends with a wildcard, and the replacement doesn't end with a group.
    let dropsEnd: Bool

    init(_ expression: String, replacement: String) throws(LabelError) {
        let pieces = try Self.pieces(of: replacement)
        let captured = Set(RuleText(pieces).captures)
        let choices = try ExpressionSyntax(expression.trimmingPrefix("(?i)"), captured: captured).choices
        let lastSymbols = String(expression.reversed().drop { ")$".contains($0) }.prefix(2).reversed())
        dropsEnd = [".*", ".+"].contains(lastSymbols) && RuleText(pieces.suffix(1)).captures.isEmpty
        ignoresCase = expression.hasPrefix("(?i)")
        template = [.capture(Self.before)] + pieces + [.capture(Self.after)]
        func wildcard(_ quantifier: String, _ name: String) -> Term {
            .group([[.repetition(ExpressionSyntax.anyCharacter, quantifier: quantifier)]], name: name)
        }
        let isAnchored = choices.allSatisfy { $0.first?.text == "^" }
        let terms = [.group(choices, name: captured.contains("0") ? "0" : nil), wildcard("*", Self.after)]
        entry = compile(isAnchored ? terms : [wildcard("*?", Self.before)] + terms, next: 0)
    }

    /// The first remainder that matches a path gives the result.
    /// - Parameter start: the known text, which ends with the path's first slash.
    mutating func remainders(after start: String) throws(LabelError) -> [Remainder] {
        var branches = [Branch(state: entry)]
        for (offset, byte) in start.utf8.enumerated() {
            branches = try advance(branches, over: byte, isFirst: offset == 0)
        }
        // The others would match only a second URL within the path.
        let found = try branches.filter { !states[$0.state].rest.contains("://") }.map(remainder)
        if found.count > Self.remaindersMax { throw Self.tooComplex }
        return found
    }

    private static let tooComplex = LabelError("is too complex; simplify it, or use a policy with pathMatches")

    /// Parses `$1`, `${name}` and `$$` as Go does.
    private static func pieces(of replacement: String) throws(LabelError) -> [RuleText.Piece] {
        var pieces: [RuleText.Piece] = []
        var rest = replacement[...]
        while let character = rest.popFirst() {
            if "{}\\".contains(character) {
                throw LabelError("its replacement has a stray \(character); write ${1}, or $${1} in a compose file")
            }
            guard character == "$" else {
                pieces.append(.text(String(character)))
                continue
            }
            let name = rest.trimmingPrefix("{").prefix { $0.isLetter || $0.isNumber || $0 == "_" }
            let isGroup = !name.isEmpty && (rest.hasPrefix(name) || rest.hasPrefix("{\(name)}"))
            pieces.append(isGroup ? .capture(String(name)) : .text("$"))
            rest = isGroup ? rest.dropFirst(name.count + (rest.hasPrefix("{") ? 2 : 0)) : rest.trimmingPrefix("$")
        }
        return pieces
    }

    // MARK: Compiling

    private mutating func add(_ step: Step, rest: String) -> Int {
        states.append((step, rest))
        return states.count - 1
    }

    private mutating func compile(_ terms: [Term], next: Int) -> Int {
        terms.reversed().reduce(next) { compile($1, next: $0) }
    }

    private mutating func compile(_ term: Term, next: Int) -> Int {
        let following = states[next].rest
        let rest = term.text + following
        switch term {
        case .character(let members, _): return add(.read(members, next: next), rest: rest)
        case .start: return add(.start(next: next), rest: rest)
        case .end: return add(.end, rest: rest)
        case .group(let choices, nil): return add(.fork(choices.map { compile($0, next: next) }), rest: rest)
        case .group(let choices, let name?):
            let close = add(.close(name, next: next), rest: ")\(following)")
            return add(.open(name, next: compile(.group(choices, name: nil), next: close)), rest: rest)
        case .repetition(let inner, let quantifier):
            if quantifier.hasPrefix("{") { return add(.unsupported, rest: rest) }
            let isLazy = quantifier.count > 1
            let isLoop = !quantifier.hasPrefix("?")
            let fork = add(.end, rest: isLoop ? "\(inner.text)\(isLazy ? "*?" : "*")\(following)" : rest)
            let body = compile(inner, next: isLoop ? fork : next)
            states[fork].step = .fork(isLazy ? [next, body] : [body, next])
            return quantifier.hasPrefix("+") ? add(.fork([body]), rest: rest) : fork
        }
    }

    // MARK: Matching

    private mutating func advance(_ branches: [Branch], over byte: UInt8, isFirst: Bool) throws(LabelError) -> [Branch]
    {
        let character = Character(Unicode.Scalar(byte))
        var pending = Array(branches.reversed())
        var visited: Set<Int> = []
        var survivors: [Branch] = []
        while var branch = pending.popLast() {
            guard visited.insert(branch.state).inserted else { continue }
            stepsLeft -= 1
            if stepsLeft < 0 { throw Self.tooComplex }
            var successors: [Int] = []
            switch states[branch.state].step {
            case .end: break
            case .unsupported: throw Self.tooComplex
            case .fork(let choices): successors = choices
            case .start(let next): successors = isFirst ? [next] : []
            case .open(let name, let next):
                branch.openGroups.append(name)
                branch.captures[name] = ""
                successors = [next]
            case .close(let name, let next):
                branch.openGroups.removeAll { $0 == name }
                successors = [next]
            case .read(let members, let next):
                let matchesUppercase = ignoresCase && members.isSuperset(of: character.uppercased().utf8)
                guard members.contains(byte) || matchesUppercase else { continue }
                for name in branch.openGroups { branch.captures[name]?.append(character) }
                branch.state = next
                survivors.append(branch)
            }
            for state in successors.reversed() {
                branch.state = state
                pending.append(branch)
            }
        }
        return survivors
    }

    private func remainder(of branch: Branch) throws(LabelError) -> Remainder {
        let rest = states[branch.state].rest
        let repeatsGroup = branch.captures.keys.contains { rest.contains(Term.opening($0)) }
        if repeatsGroup { throw Self.tooComplex }
        let pattern = "(?\(ignoresCase ? "is" : "s"))^/\(branch.openGroups.map(Term.opening).joined())\(rest)"
        let result = template.flatMap { piece -> [RuleText.Piece] in
            guard case .capture(let name) = piece else { return [piece] }
            let known = RuleText.Piece.text(branch.captures[name] ?? "")
            return pattern.contains(Term.opening(name)) ? [known, .capture(Term.capture(name))] : [known]
        }
        return Remainder(pattern: pattern, result: result)
    }
}

extension Substitution.Remainder {
    /// The requests that are at the result already: an expression for their paths, and the first parameter of the result's
    /// query. nil if there are none.
    /// - Parameter origin: the URL's scheme and host.
    func arrivals(at origin: String) -> (paths: String, parameter: String)? {
        let address = result.prefix { $0 != .text("?") }
        let query = RuleText(Array(result.dropFirst(address.count + 1))).description
        let quoted = address.map { piece -> String in
            switch piece {
            case .text(let text): text
            case .capture(let name): "\\E(?(<\(name)>)\\k<\(name)>)\\Q"
            case .value: ""
            }
        }
        let path = quoted.joined().trimmingPrefix(origin)
        guard path.hasPrefix("/") else { return nil }
        return ("^(?=\(pattern))\\Q\(path)\\E$", String(query.prefix { !"=&#{".contains($0) }))
    }
}
