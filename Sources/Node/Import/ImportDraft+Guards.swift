// ImportDraft+Guards: keeps imported guards as narrow as haproxy's, by giving them exceptions. There, the first
// `use_backend` that matches is final, and a denial doesn't see a later rewrite. A guard in Triad holds in both cases.

import NodeConfiguration
import Proxy

extension ImportDraft.Rule {
    var effect: RuleEffect {
        if members.contains(where: { $0.hasPrefix("users: ") || $0.hasPrefix("rateLimit: ") }) { return .checks }
        let status = members.lazy.compactMap { Int($0.trimmingPrefix("answer: ")) }.first
        return status.map { RuleEffect(status: $0) } ?? .nothing
    }

    fileprivate var isGuard: Bool { effect == .checks || effect.isGuard && !match.isCommon }
    fileprivate var scope: RuleScope { RuleScope(match.conditions, unless: match.unless) }

    /// Rules that together match this one's requests, except those of the routes as far as rules can express that.
    fileprivate func sparing(_ routes: [HAProxyMatch.Alternative]) -> (rules: [Self], isExact: Bool) {
        guard !routes.isEmpty,
            var rest = HAProxyMatch([match.conditions]).and(HAProxyMatch(unless: match.unless), .near)
        else { return ([self], routes.isEmpty) }
        var isExact = true
        for route in routes {
            // An exception can't have exceptions, so those of the route become rules of their own.
            let others = HAProxyMatch(unless: [route.conditions]).or(HAProxyMatch(route.unless), .near)
            if let narrower = others.flatMap({ rest.and($0, .near) }) { rest = narrower } else { isExact = false }
        }
        return (copies(for: rest), isExact)
    }
}

extension [ImportDraft.Rule] {
    /// Exempts the requests of each route of an HTTP frontend from the guards below it.
    /// - Parameter section: gets the notes of rules without a line.
    mutating func exemptRoutes(_ notes: inout ImportNotes, section: ImportLine) {
        var routes: [(match: HAProxyMatch.Alternative, scope: RuleScope)] = []
        self = flatMap { rule -> Self in
            if rule.backend != nil { routes.append((rule.match, rule.scope)) }
            guard rule.backend == nil, rule.isGuard, !routes.isEmpty else { return [rule] }
            let scope = rule.scope
            var spared = rule.sparing(routes.filter { scope.mayMatch(requestsOf: $0.scope) }.map(\.match))
            if spared.isExact { return spared.rules }
            let why = "the denial also applies to requests that an earlier use_backend takes"
            notes.add(rule.source ?? section, .notConverted(why))
            for index in spared.rules.indices { spared.rules[index].question = rule.question ?? why }
            return spared.rules
        }
    }

    /// Exempts the requests that would meet a guard only with their rewritten path.
    mutating func exemptRewrites(_ notes: inout ImportNotes, section: ImportLine) {
        let rewrites = compactMap { rule in rule.pathChange.map { RewriteScope(rule.scope, $0) } }
        for index in indices where !rewrites.isEmpty && self[index].isGuard {
            var scope = self[index].scope
            for rewrite in rewrites where !rewrite.entrances(into: scope).isEmpty {
                guard let exemption = rewrite.exemption(from: scope) else {
                    let how = "the rule also applies to the path that a rewrite of this section produces"
                    notes.add(self[index].source ?? section, .differs(how))
                    continue
                }
                self[index].match.unless.append(exemption)
                scope = self[index].scope
            }
        }
    }
}
