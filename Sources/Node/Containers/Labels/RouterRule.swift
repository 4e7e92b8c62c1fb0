// RouterRule: parses the rule of a Traefik router into alternatives, each with one host and at most one path. Pure.
//
//     rule = all { "||" all }      all = one { "&&" one }      one = "!" one | "(" rule ")" | NAME "(" text { "," text } ")"
//
// Any other matcher, and a negation of more than paths, counts as true. So the alternatives cover all requests that the
// router would get, and these can be refused.

import NodeConfiguration
import NodeSupport
import Proxy

struct RouterRule: Sendable, Equatable {
    struct Path: Sendable, Hashable, Comparable {
        /// A plain prefix, unless `isExact`.
        var text = "/"
        var isExact = false

        private var pattern: TextPattern { TextPattern(text, isExact ? .exact : .beginning) }

        func covers(_ other: Path) -> Bool { pattern.covers(other.pattern) }

        /// A path is less than the others that it covers.
        static func < (left: Path, right: Path) -> Bool {
            left.text == right.text ? !left.isExact && right.isExact : left.text < right.text
        }
    }

    struct Alternative: Sendable, Hashable {
        var host: String?
        var path = Path()
        var excluded: Set<Path> = []

        var identity: String {
            [[path], excluded.sorted()].joined().reduce(host ?? "") { "\($0)\n\($1.isExact) \($1.text)" }
        }

        func covers(_ other: Path) -> Bool { path.covers(other) && !excluded.contains { $0.covers(other) } }

        /// The requests that match both; nil if there are none.
        fileprivate func and(_ other: Alternative) -> Alternative? {
            if let host, let second = other.host, host != second { return nil }
            let narrow = max(path, other.path)
            guard covers(narrow), other.covers(narrow) else { return nil }
            return Alternative(
                host: host ?? other.host, path: narrow, excluded: excluded.union(other.excluded).filter(narrow.covers))
        }
    }

    private static let alternativesMax = 128
    private static let depthMax = 16

    private(set) var alternatives: [Alternative] = []
    /// The first part that counted as true.
    private(set) var unsupported: String?
    /// The names of the matchers that counted as true.
    private(set) var otherMatchers: Set<String> = []
    private var rest: Substring

    init(_ text: String) throws(LabelError) {
        rest = text[...]
        alternatives = try any(depth: 0)
        if !rest.trimmed.isEmpty { throw expected("&& or ||") }
        if alternatives.isEmpty { throw LabelError("matches no request; join several hosts or paths with ||") }
    }

    /// For a rule that can't be parsed: all requests for the names in its text, or for any name if it has none.
    init(covering text: String) {
        rest = ""
        let words = Set(text.split { $0.isWhitespace || "`\"'(),:".contains($0) }.filter { $0.contains(".") })
        let found = words.sorted().compactMap { try? alternative("host", String($0)) }
        alternatives = found.isEmpty ? [Alternative()] : found
    }

    private mutating func any(depth: Int) throws(LabelError) -> [Alternative] {
        var found = try all(depth: depth)
        while skip("||") { found.append(contentsOf: try all(depth: depth)) }
        return try limited(found)
    }

    private mutating func all(depth: Int) throws(LabelError) -> [Alternative] {
        var found = try one(depth: depth)
        while skip("&&") {
            let next = try one(depth: depth)
            found = try limited(found.flatMap { next.compactMap($0.and) })
        }
        return found
    }

    private mutating func one(depth: Int) throws(LabelError) -> [Alternative] {
        guard depth < Self.depthMax else { throw LabelError("has more than \(Self.depthMax) levels; simplify it") }
        if skip("!") {
            let negated = try one(depth: depth + 1)
            let hasOnlyPaths = unsupported == nil && negated.allSatisfy { $0 == Alternative(path: $0.path) }
            return [hasOnlyPaths ? Alternative(excluded: Set(negated.map(\.path))) : anything(for: "this negation")]
        }
        let found = try skip("(") ? any(depth: depth + 1) : matcher()
        guard skip(")") else { throw expected(")") }
        return found
    }

    private mutating func matcher() throws(LabelError) -> [Alternative] {
        let name = rest.prefix { $0.isLetter }
        rest = rest.dropFirst(name.count)
        guard !name.isEmpty, skip("(") else { throw expected("a matcher such as Host(`example.com`)") }
        var found: [Alternative] = []
        repeat {
            guard let quote = "`\"".first(where: { skip(String($0)) }), let end = rest.firstIndex(of: quote) else {
                throw expected("a text between backticks")
            }
            found.append(try alternative(name, String(rest.prefix(upTo: end))))
            rest = rest.suffix(from: end).dropFirst()
        } while skip(",")
        return try limited(found)
    }

    private mutating func alternative(_ matcher: Substring, _ text: String) throws(LabelError) -> Alternative {
        switch matcher.lowercased() {
        case "host", "hostheader":
            let host = text.dropLast(text.hasSuffix(".") ? 1 : 0).lowercased()
            guard Configuration.Route.isHost(host), !host.hasPrefix("*"), !host.contains("..") else {
                throw LabelError("\"\(text)\" isn't a host name; write it in full, without scheme and port")
            }
            return Alternative(host: host)
        case "path", "pathprefix":
            guard Configuration.Route.isPath(text), !text.contains("%") else {
                return anything(for: "the path \"\(text)\"")
            }
            return Alternative(path: Path(text: text, isExact: matcher.lowercased() == "path"))
        default:
            otherMatchers.insert(String(matcher))
            return anything(for: String(matcher))
        }
    }

    private mutating func anything(for part: String) -> Alternative {
        unsupported = unsupported ?? part
        return Alternative()
    }

    private mutating func skip(_ token: String) -> Bool {
        rest = rest.drop(while: \.isWhitespace)
        guard rest.hasPrefix(token) else { return false }
        rest = rest.dropFirst(token.count)
        return true
    }

    private func limited(_ found: [Alternative]) throws(LabelError) -> [Alternative] {
        if found.pathCount <= Self.alternativesMax { return found }
        throw LabelError("has more than \(Self.alternativesMax) combinations of host and path; simplify it")
    }

    private func expected(_ what: String) -> LabelError {
        LabelError("expected \(what) at character \(rest.base.prefix(upTo: rest.startIndex).count + 1)")
    }
}

extension [RouterRule.Alternative] {
    /// Each path may need a route.
    var pathCount: Int { reduce(count) { $0 &+ $1.excluded.count } }
}
