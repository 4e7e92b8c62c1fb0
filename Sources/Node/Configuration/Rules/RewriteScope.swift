// RewriteScope: whether a rewrite may lead requests into a guard of its own list, and the `unless` that limits the guard
// to the paths that the list receives. Like `RuleScope`, it only serves warnings and converters. Pure.

package import Proxy

package struct RewriteScope {
    /// The requests that the rule rewrites.
    let source: RuleScope
    /// Includes all new paths, in lower case.
    let result: TextPattern
    private let change: PathChange

    package init(_ rule: RuleScope, _ change: PathChange) {
        self.change = change
        let prefix = TextPattern(change.from, change.endsInSegment ? .beginning : .segments)
        let needsPrefix = !change.replacesAll && rule.pathBounds == nil
        source = needsPrefix ? RuleScope(rule.conditions + [.text(.path, [prefix])], exceptions: rule.exceptions) : rule
        let start = change.to.prefix { $0 != "{" && $0 != "?" }
        let isWhole = change.replacesAll && change.to.dropFirst(start.count).first != "{"
        let isPrefix = change.replacesAll || change.template != nil || change.endsInSegment || start.isEmpty
        result = TextPattern(start.lowercased(), isWhole ? .exact : isPrefix ? .beginning : .segments)
    }

    /// The rule replaces a prefix with a fixed one, so each new path has a known source.
    var isReversible: Bool { !change.replacesAll && change.template == nil }

    /// The received paths that may meet the guard only after the rewrite.
    package func entrances(into guarding: RuleScope) -> [TextPattern] {
        guard guarding.overlapsApartFromPaths(source) else { return [] }
        let onPath = guarding.conditions.filter(\.isOnPath)
        let sources = guarding.guardedPaths.flatMap { self.sources(of: $0) }
        guard !sources.isEmpty, !guarding.excepts(guarding.conditions), !guarding.exceptsOtherPaths else { return [] }
        return sources.filter { path in
            let requests = source.conditions + [.text(.path, [path])]
            let isGuardedAnyway = onPath.allSatisfy { wider in requests.contains { $0.implies(wider) } }
            return !isGuardedAnyway && !guarding.excepts(requests) && source.paths.overlaps(PrefixSet(paths: [path]))
        }
    }

    /// The rule only removes a prefix, so no new path has a suffix or a part that the received one lacked.
    var onlyShortens: Bool { isReversible && change.to.isEmpty }

    /// Whether a path has the rule's prefix twice, as `/app/app/admin`.
    func repeatsPrefix(in path: TextPattern) -> Bool {
        let prefix = change.from.withoutFinalSlash.lowercased()
        return onlyShortens && !prefix.isEmpty
            && TextPattern(prefix + prefix, .segments).matches(path.text.lowercased())
    }

    /// An exception that has the rewritten requests, but none whose received path the guard matches; nil if none can.
    package func exemption(from guarding: RuleScope) -> Configuration.Conditions? {
        var exemption = Configuration.Conditions()
        let prefixes = (source.pathBounds ?? []).map { path in
            path.fit == .beginning && !path.text.hasSuffix("/") ? "\(path.text)*" : path.text
        }
        let patterns = prefixes.map(Configuration.Conditions.pathPattern)
        let areWritable =
            patterns.map(\.text) == source.pathBounds?.map(\.text) && prefixes.allSatisfy(Configuration.Route.isPath)
        if areWritable, !guarding.paths.overlaps(PrefixSet(paths: patterns)) {
            exemption.paths = prefixes
        } else if let text = guarding.otherPaths, let expression = try? RegularExpression(text) {
            exemption.pathPatterns = [expression]
        }
        return exemption.isEmpty ? nil : exemption
    }

    private func sources(of guarded: TextPattern) -> [TextPattern] {
        let all = source.pathBounds ?? [RequestSet.anyPath]
        guard isReversible else { return guarded.overlaps(result) ? all : [] }
        let start = result.text
        // Only the new prefix can add a suffix or a part that the path lacked.
        if guarded.isUnanchored {
            return !start.isEmpty && TextPattern(guarded.text, .within).matches("\(start)/") ? all : []
        }
        guard guarded.overlaps(result) else { return [] }
        guard guarded.text.hasPrefix(start), guarded.text.count > start.count || guarded.fit == .exact else {
            return all
        }
        let from = change.endsInSegment ? change.from : change.from.withoutFinalSlash
        let path = from + guarded.text.dropFirst(start.count)
        return [TextPattern(path.isEmpty ? "/" : path, guarded.fit)]
    }
}

extension RuleScope {
    /// Patterns in lower case that include all paths of the guard; empty if it doesn't examine the path.
    var guardedPaths: [TextPattern] {
        guard let first = conditions.first(where: \.isOnPath) else { return [] }
        if pathBounds == nil, case .expression(_, let expressions) = first {
            return [TextPattern("", expressions.contains { $0.text.contains("^") } ? .beginning : .within)]
        }
        return (pathBounds ?? first.patterns(for: .path) ?? []).map { TextPattern($0.text.lowercased(), $0.fit) }
    }

    /// A regular expression for the paths that the guard doesn't match; nil unless it has one plain condition on the path.
    fileprivate var otherPaths: String? {
        let onPath = conditions.filter(\.isOnPath)
        guard onPath.count == 1, let patterns = onPath[0].patterns(for: .path) else { return nil }
        let alternatives = patterns.map { pattern in
            let text = RegularExpression.escaped(pattern.text)
            return switch pattern.fit {
            case .exact: "\(text)/?$"
            case .segments: text.hasSuffix("/") ? text : "\(text)(/|$)"
            case .beginning: text
            case .end: "(?s:.*)\(text)(/|$)"
            case .within: "(?s:.*)\(text)"
            }
        }
        return "(?i)^(?!\(alternatives.joined(separator: "|")))"
    }

    fileprivate var exceptsOtherPaths: Bool {
        exceptions.contains { exception in
            guard exception.count == 1, case .expression(.path, let expressions) = exception[0] else { return false }
            return expressions.map(\.text) == [otherPaths]
        }
    }
}
