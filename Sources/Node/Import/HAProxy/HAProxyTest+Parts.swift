// HAProxyTest+Parts: converts ACL tests on a request's method and path.

import Proxy
import NodeConfiguration

extension HAProxyTest {
    // MARK: method

    /// Without `-m`, haproxy recognizes these methods before it compares texts, so `-i post` doesn't match POST.
    private static let parsedMethods = ["GET", "HEAD", "POST", "PUT", "DELETE", "OPTIONS", "TRACE", "CONNECT"]
    private static let commonMethods =
        parsedMethods + ["PATCH", "PROPFIND", "PROPPATCH", "MKCOL", "COPY", "MOVE", "LOCK", "UNLOCK"]

    /// Rules can name only upper-case methods, but clients can send any spelling.
    static func method(_ texts: HAProxyTexts) -> HAProxyTest? {
        guard let patterns = texts.patterns, !patterns.isEmpty, patterns.allSatisfy({ $0.fit == .exact }) else {
            return nil
        }
        var (names, isExact) = ([String](), true)
        for text in patterns.map(\.text) {
            let upper = text.uppercased()
            let isParsed = texts.method.isEmpty && parsedMethods.contains(upper)
            let acceptsAnyCase = texts.ignoresCase && !isParsed
            if text == upper || acceptsAnyCase, !names.contains(upper) { names.append(upper) }
            if text != upper || acceptsAnyCase { isExact = false }
        }
        var test = HAProxyTest(names.isEmpty ? [] : asking { $0.methods = names })
        if isExact { return test }
        test.outside = asking { $0.methods = commonMethods }
        test.difference = "haproxy also matches a method with lower-case letters here, which rules can't name"
        return test
    }

    // MARK: path

    /// - Parameter name: `path`, `url` (includes the query) or `base` (includes the host).
    static func path(_ name: String, _ texts: HAProxyTexts, _ context: HAProxyScope) -> HAProxyTest? {
        if texts.isFound { return HAProxyTest(true) }
        let texts = texts.forPaths
        // Triad matches the decoded path, in which an escape would never be found.
        let isExpression = name == "path" && texts.patterns == nil && !texts.values.contains { $0.contains("%") }
        let expressions = isExpression ? texts.expressions() : nil
        var test =
            expressions.map { all in HAProxyTest(asking { $0.pathPatterns = all }) }
            ?? literalPath(name, texts, context)
        if context.bounds.contains(.below) || expressions != nil && !context.bounds.isEmpty && !context.isGuard {
            test?.leniency = "paths are decoded and normalized, so /%61 counts as /a"
        }
        // These constructs can match a percent sign, a semicolon or repeated slashes.
        let isFragile = ["[^", #"\S"#, #"\W"#, #"\D"#, ";", "/{", "/+"].contains { part in
            texts.values.contains { $0.contains(part) }
        }
        if expressions != nil, isFragile, !context.bounds.isEmpty, !context.isGuard, let paths = test?.above {
            test?.fragile = paths
        }
        // A list of allowed characters must also cover the parameters in `/a;x/b`, which rules drop.
        if let expressions, context.bounds.contains(.below), let parameters = try? RegularExpression(";.*/"),
            texts.values.contains(where: { $0.contains("[") && $0.hasSuffix("$") })
        {
            // A rule that chooses a backend also drops those in `/a;x`.
            if context.selectsBackend { test?.fragile = asking { $0.pathPatterns = expressions } }
            test?.fragile += asking { $0.pathPatterns = [parameters] }
        }
        // `path_sub admin` also matches `/a;admin/b`, and only a regular expression sees those parameters.
        if name == "path", !context.bounds.isEmpty, let patterns = texts.patterns,
            patterns.contains(where: { $0.fit == .within && !$0.text.hasPrefix("/") }),
            let all = texts.compiled(texts.sources.map { (context.isRefusal && !texts.ignoresCase ? "(?i)" : "") + $0 })
        {
            let paths = asking { $0.pathPatterns = all }
            if !context.isGuard {
                test?.fragile = paths
            } else if context.bounds == [.above] {
                test?.above = paths
            }
        }
        return test
    }

    private static func literalPath(_ name: String, _ texts: HAProxyTexts, _ context: HAProxyScope) -> HAProxyTest? {
        let known = texts.patterns ?? texts.above
        guard let known else { return nil }
        // An absolute URL, `http://…`, as sent to forward proxies.
        let isAnchored = { (pattern: TextPattern) in pattern.fit == .exact || pattern.fit == .beginning }
        if name == "url", known.contains(where: { isAnchored($0) && !$0.text.hasPrefix("/") }) { return nil }
        var test = HAProxyTest([])
        test.isWiderInRefusals =
            !texts.ignoresCase && known.contains(where: \.hasLetters)
            || known.contains { [.exact, .end].contains($0.fit) && !$0.text.hasSuffix("/") }
        if texts.patterns == nil { test.difference = "rules can't express this path pattern" }
        for (host, pattern) in name == "base" ? known.map(Self.split) : known.map({ ("", $0) }) {
            guard var one = path(pattern, ignoresCase: texts.ignoresCase && !context.isRefusal) else { return nil }
            if name == "url", pattern.fit != .beginning || pattern.text.contains("?") {
                one.difference = "the query string isn't compared"
                one.below = []
                if pattern.text.contains("?") || pattern.fit != .exact { one.above = [Conditions()] }
            }
            if name == "base" {
                guard pattern.fit != .end, pattern.fit != .within, one.restrict(to: host, pattern, texts, context)
                else { return nil }
            }
            test.add(one)
        }
        if texts.patterns == nil { (test.near, test.below) = (nil, []) }
        (test.above, test.below) = (merged(test.above), merged(test.below))
        test.near = test.near.map(merged)
        return test
    }

    /// `shop.example/basket`
    private static func split(_ pattern: TextPattern) -> (host: String, TextPattern) {
        let slash = pattern.text.firstIndex(of: "/") ?? pattern.text.endIndex
        return (String(pattern.text[..<slash]), TextPattern(String(pattern.text[slash...]), pattern.fit))
    }

    /// Adds the host of a `base` pattern to the test of its path. Returns false if that is impossible.
    private mutating func restrict(
        to name: String, _ path: TextPattern, _ texts: HAProxyTexts, _ context: HAProxyScope
    ) -> Bool {
        // Without a path, the pattern can end in the middle of the host.
        let method = path.text.isEmpty && path.fit == .beginning ? "beg" : "str"
        let names = HAProxyTexts(method: method, [name], ignoresCase: texts.ignoresCase)
        guard let host = Self.host(HAProxyFetch("hdr(host)"), names, context) else { return false }
        func both(_ paths: [Conditions], _ hosts: [Conditions]) -> [Conditions] {
            paths.flatMap { path in hosts.compactMap(path.and) }
        }
        (above, below, slip) = (both(above, host.above), both(below, host.below), host.slip)
        near = near.map { both($0, host.near ?? []) }
        return true
    }

    private static func path(_ pattern: TextPattern, ignoresCase: Bool) -> HAProxyTest? {
        guard ignoresCase, pattern.hasLetters else { return path([pattern]) }
        guard path([pattern]) != nil, let expression = try? RegularExpression("(?i)" + pattern.expression()) else {
            return nil
        }
        return HAProxyTest(asking { $0.pathPatterns = [expression] })
    }

    /// All `patterns` must have the same `fit`.
    private static func path(_ patterns: [TextPattern]) -> HAProxyTest? {
        guard let first = patterns.first else { return HAProxyTest([]) }
        let texts = patterns.map(\.text)
        if first.text.isEmpty { return HAProxyTest(first.fit != .exact) }
        switch first.fit {
        case .end, .within:
            let isPlain = { (text: String) in
                !text.contains("*") && !text.contains("?")
                    && RequestPath.normalized("/\(text)x") == "/\(text)x".replacing("//", with: "/")
                    && text.utf8.allSatisfy { $0 > 32 && $0 < 127 }
            }
            guard texts.allSatisfy(isPlain) else { return nil }
            return HAProxyTest(
                asking { if first.fit == .end { $0.pathEnds = texts } else { $0.paths = patterns.map(\.wildcards) } })
        case .exact, .beginning, .segments:
            // Every path begins with a slash.
            if !first.text.hasPrefix("/") { return HAProxyTest(false) }
            let isUsual = texts.allSatisfy {
                Configuration.Route.isPath($0) && !$0.contains("*") && RequestPath.normalized($0) == $0
            }
            guard isUsual else { return nil }
            if first.fit == .exact { return HAProxyTest(asking { $0.exactPaths = texts }) }
            if texts == ["/"] { return HAProxyTest(true) }
            return HAProxyTest(asking { $0.paths = texts.map { $0.hasSuffix("/") ? $0 : "\($0)*" } })
        }
    }

    /// ORs `other` into this test.
    private mutating func add(_ other: HAProxyTest) {
        above += other.above
        below += other.below
        if let more = other.near { near?.append(contentsOf: more) } else { near = nil }
        (difference, slip) = (difference ?? other.difference, slip ?? other.slip)
    }

    /// Merges conditions of the same kind. The exact path `/a` and the prefix `/a/` combine into the segment match
    /// `/a`.
    private static func merged(_ all: [Conditions]) -> [Conditions] {
        if all.contains(where: \.isEmpty) { return [Conditions()] }
        var (result, indices): ([Conditions], [String: Int]) = ([], [:])
        for one in all {
            let lists = [one.paths.count, one.exactPaths.count, one.pathEnds.count, one.pathPatterns.count]
            let kind = "\(lists.map { $0 > 0 })\(one.hostTexts)"
            guard let index = indices[kind] else {
                indices[kind] = result.count
                result.append(one)
                continue
            }
            result[index].paths += one.paths
            result[index].exactPaths += one.exactPaths
            result[index].pathEnds += one.pathEnds
            result[index].pathPatterns += one.pathPatterns
        }
        guard let whole = result.firstIndex(where: { !$0.exactPaths.isEmpty }),
            let start = result.firstIndex(where: { !$0.paths.isEmpty && $0.hostTexts == result[whole].hostTexts })
        else { return result }
        let starts = Set(result[start].paths)
        let segments = result[whole].exactPaths.filter { starts.contains("\($0)/") }
        if segments.isEmpty { return result }
        result[whole].exactPaths.removeAll { segments.contains($0) }
        result[start].paths =
            segments
            + result[start].paths.filter {
                !$0.hasSuffix("/") || !segments.contains(String($0.dropLast()))
            }
        if result[whole].exactPaths.isEmpty { result.remove(at: whole) }
        return result
    }
}

extension Configuration.Conditions {
    /// What the conditions of a `base` test say about the host.
    fileprivate var hostTexts: [String] {
        hosts + headers.flatMap(\.texts) + headerPatterns.flatMap(\.expressions).map(\.text)
    }
}

extension TextPattern {
    /// The pattern in the wildcard syntax of header conditions and removals.
    var wildcards: String {
        switch fit {
        case .exact: text
        case .beginning, .segments: "\(text)*"
        case .end: "*\(text)"
        case .within: "*\(text)*"
        }
    }
}
