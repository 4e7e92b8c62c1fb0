// ImportDraft+Guards: keeps imported guards as narrow as haproxy's. There, the first `use_backend` that matches is
// final, whereas a guard in Triad may also apply to the requests of an earlier rule with `backend`.

import NodeConfiguration
import Proxy

extension ImportDraft.Rule {
    var effect: RuleEffect {
        if members.contains(where: { $0.hasPrefix("users: ") || $0.hasPrefix("rateLimit: ") }) { return .checks }
        let status = members.lazy.compactMap { Int($0.trimmingPrefix("answer: ")) }.first
        return status.map { RuleEffect(status: $0) } ?? .nothing
    }

    fileprivate var scope: RuleScope { RuleScope(match.conditions, unless: match.unless) }

    /// Rules that together match this one's requests, except those of the routes; nil if rules can't express that.
    fileprivate func sparing(_ routes: [HAProxyMatch.Alternative]) -> [Self]? {
        if routes.isEmpty { return [self] }
        var rest = HAProxyMatch([match.conditions]).and(HAProxyMatch(unless: match.unless), .near)
        for route in routes {
            guard let others = HAProxyMatch(unless: [route.conditions]).or(HAProxyMatch(route.unless), .near) else {
                return nil
            }
            rest = rest?.and(others, .near)
        }
        return rest.map { copies(for: $0) }
    }
}

extension [ImportDraft.Rule] {
    private static let everybody = ["0.0.0.0/0", "::/0"].compactMap { Network($0) }

    /// Exempts the requests of each route of an HTTP frontend from the guards below it.
    /// - Returns: the note for the section, if rules can't express that.
    mutating func exemptRoutes() -> ImportNote.Outcome? {
        var rules: Self = []
        var routes: [(index: Int, scope: RuleScope)] = []
        var loss: ImportNote.Outcome?
        for var rule in self {
            if rule.backend != nil { routes.append((rules.count, rule.scope)) }
            guard rule.backend == nil, rule.effect.isGuard else {
                rules.append(rule)
                continue
            }
            let scope = rule.scope
            let isBlockList = !rule.match.conditions.from.isEmpty || !rule.match.conditions.fromFiles.isEmpty
            let held = routes.filter { scope.holds(below: $0.scope) }.map { rules[$0.index].match }
            var copies = rule.sparing(held.filter { $0.unless.isEmpty || isBlockList })
            if copies == nil {
                let why = "a denial by address also applies to requests that an earlier use_backend takes"
                rule.question = rule.question ?? why
                loss = .notConverted(why)
                copies = [rule]
            }
            for copy in copies ?? [] {
                rules.append(copy)
                if isBlockList { continue }
                // An exception can't have exceptions, but a rule that tests the address exempts its requests too.
                let scope = copy.scope
                for number in routes.indices where scope.holds(below: routes[number].scope) {
                    let index = routes[number].index
                    rules[index].match.conditions.from = Self.everybody
                    rules[index].question =
                        rules[index].question
                        ?? "`from` exempts this route from all later guards, also from those that you add"
                    routes[number].scope = rules[index].scope
                }
            }
        }
        self = rules
        return loss
    }
}
