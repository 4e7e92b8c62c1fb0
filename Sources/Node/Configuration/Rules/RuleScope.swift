// RuleScope: the requests that a rule matches, and whether a guard applies to those that an earlier rule sends to a
// backend. Workers, dry runs, warnings, plans and the import all take that from here. Pure.
//
// The guard holds unless the earlier rule is plainly an exemption, so conditions that can't be compared keep the guard.

import Proxy

package struct RuleScope {
    /// Stands for any text at a wildcard. It has several segments and kinds of characters, so that few patterns match it.
    private static let sample = "a.b/C-1"
    private static let sampleHost = "a-1.b"

    private let conditions: [RuleCondition]
    private let exceptions: [[RuleCondition]]
    /// For each condition that can exclude another rule's: patterns that match at least what a guard would with it.
    private let bounds: [(part: RequestPart, patterns: [TextPattern])]

    package init(_ conditions: Configuration.Conditions, unless: [Configuration.Conditions]) {
        self.init(conditions.settings, exceptions: conditions.exceptions + unless.map(\.settings))
    }

    init(_ conditions: [RuleCondition], exceptions: [[RuleCondition]] = []) {
        self.conditions = conditions.filter { !$0.holdsAlways }
        self.exceptions = exceptions.map { $0.filter { !$0.holdsAlways } }
        bounds = self.conditions.compactMap(\.bound)
    }

    /// For each rule of a frontend, the value of `RequestRule.heldRoutes`.
    static func heldRoutes(in rules: [RequestRule]) -> [RuleIndexes] {
        var routes: [(index: Int, scope: RuleScope)] = []
        return rules.enumerated().map { index, rule in
            var held = RuleIndexes()
            guard rule.backend != nil || rule.effect.isGuard && !routes.isEmpty else { return held }
            let scope = RuleScope(rule.conditions, exceptions: rule.exceptions)
            if rule.effect.isGuard {
                for route in routes where scope.holds(below: route.scope) { held.insert(route.index) }
            }
            if rule.backend != nil { routes.append((index, scope)) }
            return held
        }
    }

    /// Whether this guard applies to requests that an earlier rule sends to a backend.
    package func holds(below route: RuleScope) -> Bool {
        guard overlaps(route), !excepts(route.conditions) else { return false }
        let isBlockList = conditions.contains(where: \.isOnAddress)
        return isBlockList || !route.testsAddress && !hasStrictPart(route)
    }

    private var testsAddress: Bool {
        conditions.contains(where: \.isOnAddress) || exceptions.contains { $0.allSatisfy(\.isOnAddress) }
    }

    /// Whether one exception has all requests that meet these conditions.
    private func excepts(_ others: [RuleCondition]) -> Bool {
        exceptions.contains { exception in exception.allSatisfy { wider in others.contains { $0.isWithin(wider) } } }
    }

    /// false only if no request matches both rules.
    private func overlaps(_ other: RuleScope) -> Bool {
        for (part, patterns) in bounds {
            for theirs in other.bounds where theirs.part == part {
                guard patterns.contains(where: { theirs.patterns.contains(where: $0.overlaps) }) else { return false }
            }
        }
        return !excludes(other) && !other.excludes(self)
    }

    /// Whether the other rule has the other scheme, or only host names that this rule's `hostMatches` doesn't match.
    private func excludes(_ other: RuleScope) -> Bool {
        conditions.contains { condition in
            if case .isSecure(let isSecure) = condition { return other.conditions.contains(.isSecure(!isSecure)) }
            guard case .expression(.host, let expressions) = condition,
                let hosts = other.bounds.first(where: { $0.part == .host })?.patterns
            else { return false }
            return hosts.allSatisfy { host in host.fit == .exact && !expressions.contains { $0.matches(host.text) } }
        }
    }

    /// Whether, within this guard's hosts, the other rule matches only requests of the guard, but not all of them.
    private func hasStrictPart(_ route: RuleScope) -> Bool {
        let isPart = conditions.allSatisfy { wider in
            wider.part == .host || route.conditions.contains { $0.isWithin(wider) }
        }
        guard isPart else { return false }
        return route.conditions.contains(where: isNarrowed)
            || route.exceptions.contains { overlaps(RuleScope($0)) && !excepts($0) }
    }

    /// Whether some of this guard's requests plainly fail the condition.
    private func isNarrowed(by condition: RuleCondition) -> Bool {
        let own = conditions.filter { $0.part == condition.part }
        // A rule for `/api/` isn't meant as an exemption from a guard for `/api`.
        let isImplied = own.contains { $0.isWithin(condition) || $0.implies(condition) { $0.covers($1.subtree) } }
        if isImplied { return false }
        guard let part = condition.part, part == .host || part == .path else { return true }
        for case .expression(_, let expressions) in own {
            guard case .text(_, let patterns) = condition else { return own.contains(where: condition.isWithin) }
            return patterns.allSatisfy { pattern in
                let others = Self.neighbours(of: pattern).filter { text in !patterns.contains { $0.matches(text) } }
                return others.contains { text in expressions.contains { $0.matches(text) } }
            }
        }
        guard case .expression(_, let expressions) = condition else { return true }
        if expressions.contains(where: \.hasNegation) { return true }
        return examples(of: part).contains { text in !expressions.contains { $0.matches(text) } }
    }

    /// The shortest text that a pattern matches, and one with other text at each of its wildcards.
    fileprivate static func samples(of pattern: TextPattern) -> [String] {
        switch pattern.fit {
        case .exact: [pattern.text]
        case .segments: [pattern.text, pattern.subtree.text + sample]
        case .beginning: [pattern.text, pattern.text + sample]
        case .end: [pattern.text, sampleHost + pattern.text]
        case .within: [pattern.text, sampleHost + pattern.text + sample]
        }
    }

    /// The parent and a sibling of a path, and a host or file with another name before its first dot. A pattern that matches
    /// one of these is plainly wider. One that only has further alternatives, as `^/(staff|admin)` for `/admin`, isn't.
    private static func neighbours(of pattern: TextPattern) -> [String] {
        let segments = pattern.text.split(separator: "/")
        guard let name = segments.last, pattern.fit != .end, pattern.fit != .within else { return [] }
        let renamed = name.firstIndex(of: ".").map { "\(sampleHost)\(name[$0...])" }
        guard pattern.text.hasPrefix("/") else { return [renamed].compactMap(\.self) }
        let parent = segments.dropLast().map { "/\($0)" }.joined()
        let sibling = name.hasPrefix(".") ? ".\(sampleHost)" : sampleHost
        let beside = [sibling, renamed].compactMap(\.self).map { "\(parent)/\($0)" }
        return parent.isEmpty ? beside : beside + [parent, "\(parent)/"]
    }

    /// Hosts or paths that this rule matches: one for each pattern of its first condition on that part.
    private func examples(of part: RequestPart) -> [String] {
        let any = part == .host ? Self.sampleHost : "/\(Self.sample)"
        for case .text(part, let patterns) in conditions {
            return patterns.map { pattern in
                switch pattern.fit {
                case .exact: pattern.text
                case .beginning, .segments: pattern.subtree.text + Self.sample
                case .end, .within: any + pattern.text
                }
            }
        }
        return [any]
    }
}

extension RuleCondition {
    fileprivate var part: RequestPart? {
        switch self {
        case .text(let part, _), .expression(let part, _): part
        case .source, .listed, .isSecure: nil
        }
    }

    fileprivate var isOnAddress: Bool {
        switch self {
        case .source, .listed: true
        case .text, .expression, .isSecure: false
        }
    }

    fileprivate var holdsAlways: Bool {
        guard case .text(.path, let patterns) = self else { return false }
        return patterns.contains { $0.covers(RequestSet.anyPath) }
    }

    /// Like `implies`, but also for regular expressions, and for a header or parameter that only has to be present.
    fileprivate func isWithin(_ wider: RuleCondition) -> Bool {
        switch (self, wider) {
        case (_, .text(let part, let patterns)) where patterns.isEmpty: part == self.part
        case (.expression(let part, let own), .expression(let widerPart, let others)):
            part == widerPart && own.allSatisfy(others.contains)
        case (.expression, _): prefixes.map { RuleCondition.text(.path, $0).implies(wider) } ?? false
        case (.text(let part, let patterns), .expression(let widerPart, let expressions))
        where part == widerPart && (part == .host || part == .path):
            patterns.allSatisfy { pattern in
                // Samples can't show what a negation leaves out.
                let telling = expressions.filter { pattern.fit == .exact || !$0.hasNegation }
                return RuleScope.samples(of: pattern).allSatisfy { text in telling.contains { $0.matches(text) } }
            }
        default: implies(wider)
        }
    }

    /// A guard also matches in another case, with a trailing slash or path, and HEAD for GET (Proxy/READINGS.md).
    fileprivate var bound: (part: RequestPart, patterns: [TextPattern])? {
        func widened(_ path: TextPattern) -> [TextPattern] {
            let text = path.text.lowercased()
            return switch path.fit {
            case .exact: [TextPattern(text), TextPattern("\(text)/")]
            case .segments: [TextPattern(text), TextPattern(text, .segments).subtree]
            case .beginning: [TextPattern(text, .beginning)]
            case .end, .within: [TextPattern(text, .within)]
            }
        }
        switch self {
        case .text(.host, let hosts): return (.host, hosts)
        case .text(.path, let paths): return (.path, paths.flatMap(widened))
        case .text(.method, let methods):
            return (.method, methods + (methods.contains(TextPattern("GET")) ? [TextPattern("HEAD")] : []))
        default: return prefixes.map { (.path, $0.flatMap(widened)) }
        }
    }

    /// For `pathMatches`: how all matching paths begin; nil if one of the expressions doesn't say.
    private var prefixes: [TextPattern]? {
        guard case .expression(.path, let expressions) = self else { return nil }
        let found = expressions.compactMap { PatternExample.prefix(of: $0.text) }
        return found.count == expressions.count ? found.map { TextPattern($0, .beginning) } : nil
    }
}

extension RegularExpression {
    fileprivate var hasNegation: Bool { text.contains("(?!") || text.contains("(?<!") }
}
