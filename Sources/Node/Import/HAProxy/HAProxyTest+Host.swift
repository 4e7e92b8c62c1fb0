// HAProxyTest+Host: converts ACL tests on the Host header and the SNI.
//
// haproxy compares the header as it was sent. Triad's `host` compares the name, without case, port and final dot. If a
// route reads the name and a guard the header, `Host: wiki.internal:80` misses the guard and takes the route. So a
// denial matches both readings, an exception only the header, and all routes of a frontend use the same reading.

import Proxy
import NodeConfiguration

extension HAProxyTest {
    static let byName = "hosts match in any case, with any port and with a final dot"

    static func host(_ fetch: HAProxyFetch, _ texts: HAProxyTexts, _ context: HAProxyScope) -> HAProxyTest? {
        if texts.isFound, fetch.converters.isEmpty { return HAProxyTest(true) }
        // The converter has removed the port, so haproxy never finds a literal that has one.
        let isLiteral = texts.method != "reg" && texts.patterns != nil
        if fetch.converters == ["field(1,:)"], isLiteral, texts.values.contains(where: { $0.contains(":") }) {
            let rest = texts.values.filter { !$0.contains(":") }
            if rest.isEmpty { return HAProxyTest(false) }
            return host(fetch, HAProxyTexts(method: texts.method, rest, ignoresCase: texts.hasFlag), context)
        }
        guard fetch.converters.allSatisfy({ ["field(1,:)", "host_only"].contains($0) }),
            let exact = header(texts, isBare: !fetch.converters.isEmpty)
        else { return nil }
        if context.routesByHeader { return HAProxyTest(exact) }
        let names = names(texts)
        var test = HAProxyTest(names ?? exact)
        if context.selectsBackend {
            // The domain and its subdomains are only a subset of what `hdr_dom` matches.
            let domains = texts.method == "dom" && !context.bounds.contains(.above) ? domains(texts) : nil
            let patterns = names != nil || texts.values.contains { $0.contains(":") } ? [] : hostPatterns(texts)
            if let named = domains ?? (patterns.isEmpty ? nil : patterns) {
                test = HAProxyTest(named)
            } else {
                test.needsHostHeader = names == nil && !(texts.method == "dom" && texts.ignoresCase)
            }
            // Browsers send names in lower case, so haproxy doesn't take such a route for them.
            let letters = HAProxyRegex.withoutEscapes(texts.values.joined())
            if !texts.ignoresCase, letters != letters.lowercased() { test.needsHostHeader = true }
        } else {
            test.below = exact
            if names == nil { test.above += hostPatterns(texts) }
            if context.bounds == [.below] { return test }
        }
        if test.above != exact { test.slip = byName }
        return test
    }

    /// The SNI can only be compared with whole names and `*.example.com`.
    static func serverName(_ texts: HAProxyTexts, _ context: HAProxyScope) -> HAProxyTest? {
        let texts = texts.withSubdomainsApart
        if let names = names(texts), names.allSatisfy({ !$0.hosts.isEmpty }) { return HAProxyTest(names) }
        guard ["end", "dom"].contains(texts.method), let domains = domains(texts) else { return nil }
        var test = HAProxyTest(domains)
        let how = "only \(texts.values[0]) and its subdomains can match, not other names that contain it"
        if context.bounds.contains(.above) {
            (test.above, test.difference) = ([Conditions()], how)
        } else {
            test.slip = how
        }
        return test
    }

    /// Conditions on the header that match exactly what haproxy matches.
    /// - Parameter isBare: haproxy compares the header without its port.
    private static func header(_ texts: HAProxyTexts, isBare: Bool) -> [Conditions]? {
        guard let patterns = texts.wildcardPatterns else {
            return texts.expressions(end: isBare ? "(?::[0-9]*)?$" : "$").map { header("Host", matches: $0) }
        }
        let hasEnd = { (pattern: TextPattern) in pattern.fit == .exact || pattern.fit == .end }
        return hosts(
            like: patterns.map(\.wildcards) + patterns.filter { isBare && hasEnd($0) }.map { "\($0.wildcards):*" })
    }

    /// Conditions that match every spelling of the names that literal patterns match; nil for other patterns.
    private static func names(_ texts: HAProxyTexts) -> [Conditions]? {
        guard let patterns = texts.patterns, !patterns.contains(where: { $0.text.contains("*") }) else { return nil }
        var (names, headers): ([String], [String]) = ([], [])
        for pattern in patterns.map({ TextPattern($0.text.lowercased(), $0.fit) }) {
            if pattern.fit == .exact && Configuration.Route.isHost(pattern.text) || isSubdomains(pattern) {
                names.append(pattern.wildcards)
            } else {
                headers += (isBareEnd(pattern) ? ["", ":*", ".", ".:*"] : [""]).map { pattern.wildcards + $0 }
            }
        }
        // `shop.example` already matches `shop.example:443`.
        let known = Set(names)
        headers.removeAll { known.contains(String($0.prefix { $0 != ":" })) }
        return (names.isEmpty ? [] : asking { $0.hosts = names }) + (headers.isEmpty ? [] : hosts(like: headers))
    }

    private static func isSubdomains(_ pattern: TextPattern) -> Bool {
        pattern.fit == .end && pattern.text.hasPrefix(".")
            && Configuration.Route.isHost("*\(pattern.text.lowercased())")
    }

    /// The pattern is the end of a name, but not of whole labels: `shop.example` for `myshop.example`.
    private static func isBareEnd(_ pattern: TextPattern) -> Bool {
        pattern.fit == .end && !isSubdomains(pattern) && !pattern.text.contains(":")
    }

    /// A regular expression, applied to the name. `hdr_dom` ends at a port or dot anyway.
    private static func hostPatterns(_ texts: HAProxyTexts) -> [Conditions] {
        guard texts.method == "reg", let expressions = texts.expressions() else { return [] }
        return asking { $0.hostPatterns = expressions }
    }

    /// `hdr_dom(host) shop.example`: the domain and its subdomains.
    private static func domains(_ texts: HAProxyTexts) -> [Conditions]? {
        let names = texts.values.map { $0.lowercased() }
        // A single label such as `www` usually isn't the end of the name.
        guard names.allSatisfy({ Configuration.Route.isHost($0) && !$0.hasPrefix("*") && $0.contains(".") }) else {
            return nil
        }
        return asking { $0.hosts = names.flatMap { [$0, "*.\($0)"] } }
    }

    private static func hosts(like patterns: [String]) -> [Conditions] {
        asking { $0.headers = [.init(name: "Host", texts: patterns)] }
    }
}
