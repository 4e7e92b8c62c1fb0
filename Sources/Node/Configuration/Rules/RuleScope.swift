// RuleScope: whether two rules may match the same request, by a plain comparison of their conditions. Only warnings and
// converters ask that; no request's fate depends on it. Pure.
//
// Conditions that can't be compared count as overlapping.

package import Proxy

package struct RuleScope {
    let conditions: [RuleCondition]
    let exceptions: [[RuleCondition]]
    /// All matching paths begin with one of these; nil if the conditions don't say.
    let pathBounds: [TextPattern]?
    let hosts: PrefixSet
    let paths: PrefixSet

    package init(_ conditions: Configuration.Conditions, unless: [Configuration.Conditions]) {
        self.init(conditions.settings, exceptions: conditions.exceptions + unless.map(\.settings))
    }

    package init(_ rule: RequestRule) { self.init(rule.conditions, exceptions: rule.exceptions) }

    init(_ conditions: [RuleCondition], exceptions: [[RuleCondition]]) {
        self.conditions = conditions
        self.exceptions = exceptions
        pathBounds = conditions.lazy.compactMap(\.pathBounds).first
        hosts = PrefixSet(hosts: conditions.lazy.compactMap { $0.patterns(for: .host) }.first)
        paths = PrefixSet(paths: pathBounds)
    }

    /// Whether this guard may apply to requests that match the other rule.
    package func mayMatch(requestsOf other: RuleScope) -> Bool {
        paths.overlaps(other.paths) && overlapsApartFromPaths(other) && !excepts(other.conditions)
            && !other.excepts(conditions)
    }

    func overlapsApartFromPaths(_ other: RuleScope) -> Bool {
        guard hosts.overlaps(other.hosts) else { return false }
        for case .isSecure(let isSecure) in conditions where other.conditions.contains(.isSecure(!isSecure)) {
            return false
        }
        guard let own = methods, let theirs = other.methods else { return true }
        // A guard for GET also matches HEAD.
        return own.contains(where: theirs.contains) || own.contains("GET") && theirs.contains("HEAD")
    }

    /// Whether one exception has all requests that meet these conditions.
    func excepts(_ others: [RuleCondition]) -> Bool {
        exceptions.contains { exception in
            exception.allSatisfy { wider in others.contains { $0 == wider || $0.implies(wider) } }
        }
    }

    private var methods: [String]? { conditions.lazy.compactMap { $0.patterns(for: .method) }.first?.map(\.text) }
}

extension RuleCondition {
    func patterns(for part: RequestPart) -> [TextPattern]? {
        if case .text(part, let patterns) = self { patterns } else { nil }
    }

    fileprivate var pathBounds: [TextPattern]? {
        guard case .expression(.path, let expressions) = self else {
            return patterns(for: .path).flatMap { $0.contains(where: \.isUnanchored) ? nil : $0 }
        }
        let prefixes = expressions.compactMap { PatternExample.prefix(of: $0.text) }
        return prefixes.count == expressions.count ? prefixes.map { TextPattern($0, .beginning) } : nil
    }
}

extension TextPattern {
    /// The pattern says nothing about how a text begins.
    var isUnanchored: Bool { fit == .end || fit == .within }
}
