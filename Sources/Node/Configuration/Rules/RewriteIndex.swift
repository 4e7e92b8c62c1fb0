// RewriteIndex: finds the rules that may rewrite another path to a given one, without reading all rules. Pure.

import Proxy

final class RewriteIndex {
    /// A rule that replaces the beginning of paths.
    final class Rewrite {
        /// The most alternatives of one pattern that are tried.
        private static var alternativesMax: Int { 256 }

        private let replacement: String
        /// The part of the rule's regular expression that matches the replaced text.
        private let pattern: Substring
        /// Examples of the replaced text. Those of a pattern use its first and its last alternatives.
        let prefixes: [String]
        /// One example for each of the remaining alternatives.
        private(set) lazy var otherPrefixes: [String] = (0..<min(pattern.count { $0 == "|" }, Self.alternativesMax))
            .dropFirst().map { PatternExample.text(for: pattern, alternative: $0) }

        fileprivate init?(_ rule: RequestRule) {
            guard let change = rule.path else { return nil }
            guard let template = change.template else {
                replacement = change.to.withoutFinalSlash
                pattern = ""
                prefixes = [change.from]
                return
            }
            guard let whole = rule.pathPattern, !template.captures.isEmpty,
                let rest = (whole.ranges(of: ".*") + whole.ranges(of: ".+")).map(\.lowerBound).max()
            else { return nil }
            replacement = if case .text(let start) = template.pieces.first { start.withoutFinalSlash } else { "" }
            pattern = whole[..<rest]
            prefixes = [0, PatternExample.last].map { PatternExample.text(for: whole[..<rest], alternative: $0) }
        }

        /// The paths with these prefixes that the rule may rewrite to the wanted one.
        func sources(of wanted: String, prefixes: [String]) -> [String] {
            let rest = String(wanted.dropFirst(replacement.count))
            return prefixes.map { $0.withoutFinalSlash + rest }.filter { $0.hasPrefix("/") }
        }

        /// The beginning of all paths that have a source; nil if none has.
        fileprivate var result: String? {
            [replacement, replacement + "/"].first { !sources(of: $0, prefixes: prefixes).isEmpty }
        }
    }

    private enum Owner: Hashable {
        case frontend(Int)
        /// A group of `ServerGroups`.
        case group(Int)
    }

    private struct Query: Hashable {
        let frontend: Int
        let target: BypassSearch.Target
    }

    private let servers: ServerGroups
    private let countMax: Int
    /// In the order of the file, the frontends' before the backends'.
    private var rewrites: [Rewrite] = []
    /// Ascending indexes into `rewrites`, by their `result`.
    private var indexes: [Substring: [Owner: [Int]]] = [:]
    private var answers: [Query: [Rewrite]] = [:]
    /// How many rules all queries have considered.
    private(set) var steps = 0

    /// - Parameter countMax: the most rules that a query returns.
    init(_ frontends: [Configuration.Frontend], _ backends: [BackendSettings], _ servers: ServerGroups, countMax: Int) {
        self.servers = servers
        self.countMax = countMax
        for index in frontends.indices { add(frontends[index].settings.requestRules, to: [.frontend(index)]) }
        for index in backends.indices {
            add(backends[index].requestRules, to: servers.groups(of: index).map(Owner.group))
        }
    }

    /// The first rules that may produce the target's path: the frontend's, then those of backends with its servers.
    func rewrites(to target: BypassSearch.Target, behind frontend: Int) -> [Rewrite] {
        let query = Query(frontend: frontend, target: target)
        if let known = answers[query] { return known }
        let owners = [.frontend(frontend)] + servers.groups(of: target.backend).map(Owner.group)
        var found: [Int] = []
        for end in Array(target.path.indices) + [target.path.endIndex] {
            guard let byOwner = indexes[target.path[..<end]] else { continue }
            for owner in owners { found += byOwner[owner] ?? [] }
        }
        steps += found.count
        let first = Set(found).sorted().prefix(countMax).map { rewrites[$0] }
        answers[query] = first
        return first
    }

    private func add(_ rules: [RequestRule], to owners: [Owner]) {
        for rule in rules {
            guard let rewrite = Rewrite(rule), let result = rewrite.result?[...] else { continue }
            for owner in owners where indexes[result]?[owner]?.count ?? 0 < countMax {
                indexes[result, default: [:]][owner, default: []].append(rewrites.count)
            }
            rewrites.append(rewrite)
        }
    }
}
