// HAProxyTest+Fields: converts ACL tests on headers, cookies and query parameters.
//
// haproxy splits a header at commas, and a Cookie header at semicolons too, but not inside quotes. Rules see whole
// headers, so a regular expression finds the value. The superset ignores quotes, and the subset doesn't.

import Proxy
import NodeConfiguration

extension HAProxyTest {
    /// - Parameter isList: the fetch is `hdr`, which tests each comma-separated value separately.
    static func field(_ name: String, _ texts: HAProxyTexts, isList: Bool, _ context: HAProxyScope) -> HAProxyTest? {
        func asked(_ values: [String]) -> [Conditions] { asking { $0.headers = [.init(name: name, texts: values)] } }
        let isSplit = isList && texts.patterns?.allSatisfy { $0.fit == .within && !$0.text.contains(",") } != true
        var test: HAProxyTest?
        if texts.isFound {
            test = HAProxyTest(asked([]))
        } else if isSplit {
            test =
                list(name, texts) ?? approximating(asked([]), "rules can't apply this pattern to each value of a list")
        } else {
            let exact = texts.wildcardPatterns.map { asked($0.map(\.wildcards)) }
            test = (exact ?? texts.expressions().map { header(name, matches: $0) }).map { HAProxyTest($0) }
        }
        test?.noteName(name, isException: context.bounds.contains(.below), context)
        return test
    }

    /// Notes where rules find other headers under this name than haproxy does.
    mutating func noteName(_ name: String, isException: Bool, _ context: HAProxyScope) {
        if isException || context.rewritesPath, !context.isGuard, name.contains(where: { $0 == "-" || $0 == "_" }) {
            if context.selectsBackend {
                fragile = below
                addSlip("a request whose \(name) is ambiguous, as with `_` for `-` in the name, gets 403")
            } else {
                leniency = "`_` equals `-` in header names"
            }
        }
        let isForwarding = name.hasPrefix("x-forwarded-") || name.hasPrefix("x-client-cert") || name == "forwarded"
        guard context.isOfBackend, !context.visible.contains(.field(name)),
            isForwarding || name == "x-request-id" || Configuration.RequestRule.ownFields.contains(name)
        else { return }
        let how = "a backend's rules see \(name) as Triad sends it, not as the client sent it"
        if isForwarding, name != "x-forwarded-proto", !context.bounds.isEmpty {
            self = HAProxyTest(unknown: how)
        } else {
            slip = how
        }
    }

    private static func list(_ name: String, _ texts: HAProxyTexts) -> HAProxyTest? {
        let (start, end) = (#"(?:^|,)\s*+"#, #"\s*(?:,|$)"#)
        let (above, below): ([String?], [String?])
        if let patterns = texts.patterns {
            // A value has a comma only inside quotes.
            let plain = patterns.filter { !$0.text.contains(",") }
            above =
                plain.map { $0.expression(start: start, end: end) }
                + patterns.filter { $0.text.contains(",") }.map { #"^(?=.*").*"# + RegularExpression.escaped($0.text) }
            below = plain.map {
                ($0.fit == .end ? #"^[^"]*"# : "") + $0.expression(start: #"^(?:[^"]*,)?\s*"#, end: end)
            }
        } else {
            above = texts.sources.map { HAProxyRegex.embedded($0, start: start, end: end) }
            below = texts.sources.map { source in
                HAProxyRegex.embedded(source, start: start, end: end, staysInValue: true)
                    .map { #"^(?=[^"]*$).*?(?:"# + $0 + ")" }
            }
        }
        return between(name, texts.compiled(above), below.isEmpty ? [] : texts.compiled(below))
    }

    static func cookie(_ name: String, _ texts: HAProxyTexts) -> HAProxyTest? {
        guard token(name[...]) != nil else { return nil }
        let anyStart = #"(?:^|[;,])\s*"# + RegularExpression.escaped(name) + #"\s*=\s*"#
        let earlierCookies = #"^(?:[^=;,]*+(?:=(?:[^";,]++|"(?:\\.|[^"\\])*+")*+)?+[;,])*?\s*"#
        func expressions(_ start: String, gap: String, found: String) -> [RegularExpression]? {
            let values = texts.patterns?.map { pattern in
                (texts.ignoresCase ? "(?i)" : "") + (pattern.fit == .end || pattern.fit == .within ? gap : "")
                    + pattern.expression(start: "", end: #"\s*(?:[;,]|$)"#)
            }
            return try? (texts.isFound ? [found] : values)?.map { try RegularExpression(start + $0) }
        }
        let above = expressions(anyStart, gap: #"[^;,"]*(?:".*)?"#, found: "")
        let below = expressions(earlierCookies + RegularExpression.escaped(name) + "=", gap: #"[^;,"]*"#, found: ".")
        let isPlain = !texts.values.contains { $0.contains { ";,\"".contains($0) } }
        if isPlain, let test = between("Cookie", above, below) { return test }
        guard let anyValue = try? RegularExpression(anyStart) else { return nil }
        return approximating(header("Cookie", matches: [anyValue]), "rules can't express this cookie pattern")
    }

    static func parameter(_ name: String, _ texts: HAProxyTexts, _ context: HAProxyScope) -> HAProxyTest? {
        guard !name.isEmpty, name.utf8.allSatisfy({ (33...126).contains($0) && !"&=#".utf8.contains($0) }) else {
            return nil
        }
        func asked(_ values: [String]) -> [Conditions] { asking { $0.parameters = [.init(name: name, texts: values)] } }
        var test = HAProxyTest(asked([]))
        if texts.isFound {
            if context.bounds.contains(.below) {
                (test.below, test.difference) = ([], "rules also find a parameter that has no value")
            }
        } else if let patterns = texts.patterns, patterns.allSatisfy({ $0.fit == .exact && $0.text != "*" }) {
            let spellings = patterns.map { texts.ignoresCase ? $0.spellings : [$0] }
            test = HAProxyTest(asked(zip(patterns, spellings).flatMap { $1 ?? [$0] }.map(\.text)))
            if spellings.contains(nil) {
                (test.above, test.difference) = (asked([]), "query parameters are compared case-sensitively")
            }
        } else {
            test = approximating(asked([]), "query parameters can only be matched exactly")
        }
        if context.bounds.contains(.below) || context.rewritesPath || !context.bounds.isEmpty && !context.isGuard {
            test.leniency = "the query is decoded, so %61 counts as a"
        }
        // haproxy also splits the query at `;`. Among rules, only guards and exceptions allow for that.
        let isRelied = context.selectsBackend ? !context.bounds.isEmpty : context.bounds == [.above] && !context.isGuard
        if isRelied || context.rewritesPath {
            test.fragile = test.above
            test.slip = "a query that servers read in several ways, such as a=1;\(name)=…, gets 403"
        } else if context.bounds.isEmpty {
            test.slip = "`;` doesn't begin a parameter, so ?a=1;\(name)=… doesn't match"
        }
        if context.bounds.contains(.above) || context.rewritesPath {
            test.addSlip("a second `?` doesn't begin a parameter, so ?a=1?\(name)=… doesn't match")
        }
        return test
    }

    private mutating func addSlip(_ how: String) { slip = slip.map { "\($0); \(how)" } ?? how }

    static func header(_ name: String, matches expressions: [RegularExpression]) -> [Conditions] {
        expressions.isEmpty ? [] : asking { $0.headerPatterns = [.init(name: name, expressions: expressions)] }
    }

    /// A test of one value in a header, from its superset and its subset.
    private static func between(
        _ name: String, _ above: [RegularExpression]?, _ below: [RegularExpression]?
    ) -> HAProxyTest? {
        guard let above, let below else { return nil }
        var test = HAProxyTest(header(name, matches: above))
        test.below = header(name, matches: below)
        test.slip = "if quotes make the values of \(name) ambiguous, a denial applies and a permission or route doesn't"
        return test
    }

    /// A test of which only a superset is known.
    private static func approximating(_ above: [Conditions], _ difference: String) -> HAProxyTest {
        var test = HAProxyTest(unknown: difference)
        test.above = above
        return test
    }
}
