// Comparison+Guards: changes that leave a guard as it is, and open a way past it.

import NodeConfiguration
import NodeSupport
import Proxy

extension Comparison {
    /// Limits the lines about findings in a plan.
    static let guardLinesMax = 100

    func guardChanges(in difference: ConfigurationDifference) -> [Plan.Change] {
        let found = newBypasses(in: difference)
        // The search tries example requests, and has none for a regular expression, a header or a host that is gone.
        let suspected =
            found.isEmpty ? (unguardedWays + newExemptions + rewritesToGuardedPaths).prefix(Self.guardLinesMax) : []
        return (found + suspected + exposedServers + uncertifiedClients).map {
            Plan.Change($0, can: Impact.weakensGuard)
        }
    }

    /// The guards that have a new finding. A guard that the change adds had nothing to lose.
    private func newBypasses(in difference: ConfigurationDifference) -> [String] {
        let added = Set(difference.changes.filter { $0.kind == .added }.map(\.path))
        var seen: Set<String> = []
        let weakened = difference.newGuardFindings.compactMap { finding -> String? in
            guard let (owner, rules) = ruleList(of: finding.owner) else { return nil }
            func path(_ rule: Int) -> String { "\(owner).rules[\(rule)]" }
            func isNew(_ rule: Int) -> Bool { added.contains(owner) || added.contains(path(rule)) }
            let weakens: Bool
            switch finding.kind {
            case .bypassed: weakens = true
            case .idle: weakens = rules[finding.rule].effect.controlsAccess
            case .shadowed(let earlier, _):
                // A new redirect or fixed response takes a guard's requests, but lets none of them through.
                let isAnswered = rules[earlier].answer != nil && isNew(earlier)
                weakens = rules[finding.rule].effect.controlsAccess && !isAnswered
            }
            return weakens && !isNew(finding.rule) ? path(finding.rule) : nil
        }
        return weakened.filter { seen.insert($0).inserted }.prefix(Self.guardLinesMax)
            .map { "\($0): a new way leads past this rule" }
    }

    /// nil for a policy, because any change of a policy needs consent.
    private func ruleList(of owner: GuardFinding.Owner) -> (key: String, rules: [RequestRule])? {
        switch owner {
        case .frontend(let name):
            new.configuration.frontends.first { $0.name == name }.map {
                ("frontends[\(name)]", $0.settings.requestRules)
            }
        case .backend(let name):
            new.backend(named: name).map { ("backends[\(name)]", $0[dynamicMember: \.requestRules]) }
        case .policy: nil
        }
    }

    /// New ways to a backend that lack the password, login or allow list which a frontend has on all of today's ways.
    private var unguardedWays: [String] {
        let known = Set(old.routes.map(\.identity))
        let before = Dictionary(grouping: old.routes, by: \.backend.name)
        let added = new.routes.filter { !$0.isTCP && !known.contains($0.identity) }
        let texts = Dictionary(grouping: added, by: \.backend.name).flatMap { name, ways in
            let guards = FileRoute.frontendGuards(onAll: before[name] ?? []).filter(\.admitsOnlySome)
            return ways.filter { way in
                !guards.allSatisfy(way.isCovered) && way.entrance.requiredCAs == nil && !way.isAnswered
            }
            .map {
                "frontend \($0.frontend) would have a new way to backend \(name), without the guards of today's ways"
            }
        }
        return Set(texts).sorted()
    }

    /// The rules with a backend that would meet fewer guards, because one loses its conditions and becomes a default answer.
    private var newExemptions: [String] {
        let answering = new.configuration.frontends.filter {
            $0.settings.requestRules.contains(where: \.isDefaultAnswer)
        }
        let names = Set(answering.map(\.name))
        func isConcerned(_ way: FileRoute) -> Bool { way.choosingRule != nil && names.contains(way.frontend) }
        let before = Dictionary(
            old.routes.filter(isConcerned).map { ($0.identity, $0.passedGuards.count) }, uniquingKeysWith: min)
        let texts = new.routes.filter(isConcerned).compactMap { way -> String? in
            guard let rule = way.ruleIndex, way.passedGuards.count < before[way.identity, default: 0] else {
                return nil
            }
            return "frontends[\(way.frontend)].rules[\(rule)]: its requests would meet fewer guards"
        }
        return Set(texts).sorted()
    }

    /// New rewrites whose result depends on the request, and can be a path that an earlier guard hasn't seen.
    private var rewritesToGuardedPaths: [String] {
        let known = Set(old.routes.flatMap(\.rewritesToGuardedPaths))
        let served = Set(old.routes.map(\.backend.name))
        let added = new.routes.filter { served.contains($0.backend.name) }.flatMap(\.rewritesToGuardedPaths)
        return Set(added).subtracting(known).sorted()
    }

    /// New ways to servers that only clients with a certificate of certain CAs reach today.
    private var uncertifiedClients: [String] {
        let (before, after) = (old.entrances, new.entrances)
        let uses = before.filter { !$0.isAnswered }.flatMap { route in
            route.servers.map { ($0, [route.entrance]) }
        }
        let certified = Dictionary(uses, uniquingKeysWith: +).filter { $0.value.allSatisfy { $0.requiredCAs != nil } }
        let texts = after.filter { route in
            !route.isAnswered
                && route.servers.compactMap { certified[$0] }.contains { frontends in
                    guard let own = route.entrance.requiredCAs else { return true }
                    // The key `clientCA` reports its own change.
                    return !frontends.contains { $0.name == route.frontend }
                        && !Set(own).isSubset(of: frontends.flatMap { $0.requiredCAs ?? [] })
                }
        }
        .map { "frontend \($0.frontend) would reach servers of backend \($0.backend.name) without their clientCA" }
        return texts.sorted()
    }

    /// New ways to servers that clients reach today only through guards.
    private var exposedServers: [String] {
        let before = old.entrances
        let open = Set(before.filter { !$0.isGuarded }.flatMap(\.servers))
        let unruled = Set(before.filter { $0.isTCP || $0.backend.guards.isEmpty }.flatMap(\.servers))
        let known = Dictionary(before.map { ($0.backend.name, $0.servers) }) { first, _ in first }
        let heirs = Dictionary(grouping: successors, by: \.new).mapValues { $0.map(\.old) }
        let routes = Dictionary(grouping: new.routes, by: \.backend.name)
        var owners: [ServerTarget: Configuration.Backend] = [:]
        var users: [ServerTarget: Set<String>] = [:]
        for route in before {
            for target in route.servers {
                if route.isGuarded { owners[target] = route.backend }
                users[target, default: []].insert(route.backend.name)
            }
        }
        let texts = new.entrances.flatMap { entrance in
            let backend = entrance.backend
            return entrance.servers.compactMap { target -> String? in
                guard let owner = owners[target] else { return nil }
                let servers = "servers of backend \(owner.name) without its guards"
                if entrance.isTCP {
                    return open.contains(target) ? nil : "TCP frontend \(entrance.frontend) would reach \(servers)"
                }
                // The rules of a successor are compared key by key, and a new way to the same backend by `newBypasses`.
                if known[backend.name]?.contains(target) == true { return nil }
                if heirs[backend.name]?.contains(owner.name) == true { return nil }
                let own = unruled.contains(target) ? [] : (new.backend(named: owner.name) ?? owner).guards
                let shared = FileRoute.frontendGuards(onAll: users[target, default: []].flatMap { routes[$0] ?? [] })
                let ways = routes[backend.name, default: []].filter { !$0.isTCP && !$0.isAnswered }
                let keepsGuards =
                    own.allSatisfy(backend.guards.contains) && ways.allSatisfy { shared.allSatisfy($0.isCovered) }
                return keepsGuards ? nil : "backend \(backend.name) would use \(servers)"
            }
        }
        return Set(texts).sorted()
    }
}

extension FileRoute {
    fileprivate var isGuarded: Bool { !isTCP && (hasFrontendGuards || !backend.guards.isEmpty) }

    /// Equal for the same way in two configurations.
    fileprivate var identity: [String] {
        [
            frontend, backend.name, requests.host ?? "", requests.path.text,
            choosingRule.map { "\($0.conditions)" } ?? "",
        ]
    }

    /// A frontend's guards don't see a backend's rewrites. Those of their own list pass them only through an exempt path.
    fileprivate var rewritesToGuardedPaths: [String] {
        guard isGuarded else { return [] }
        let own = backend[dynamicMember: \.requestRules].filter(\.buildsPath)
        let earlier = rewritingRules.filter { $0.buildsPath && meetsHost(of: $0) }
        if own.isEmpty, earlier.isEmpty { return [] }
        let passed = passedGuards.filter(meetsHost)
        let exempting = passed.filter(\.exemptsPaths)
        let ownExempting = backend.guards.filter(\.exemptsPaths)
        let risky =
            earlier.filter { exempting.contains(where: $0.mayProducePath) }
            + own.filter { (passed + ownExempting).contains(where: $0.mayProducePath) }
        return risky.map {
            "a rewrite to \($0.fixedPathStart)… could produce a guarded path of backend \(backend.name)"
        }
    }

    private func meetsHost(of rule: RequestRule) -> Bool {
        rule.patterns(for: .host, relateTo: requests.hosts, by: TextPattern.overlaps)
    }

    /// The guards of frontends that requests meet on each of these ways, without their conditions on the host.
    fileprivate static func frontendGuards(onAll routes: [FileRoute]) -> [RequestRule] {
        var common: [RequestRule]?
        for route in routes where !route.isAnswered && common != [] {
            let met = route.passedGuards.filter { route.meetsHost(of: $0) && route.mayMatchPath(of: $0) }
            let general = met.map(\.forAnyHost)
            common = common?.filter(general.contains) ?? general
        }
        return common ?? []
    }

    /// Whether the frontend or the backend applies this guard to all hosts of the way, or the way has none of its paths.
    fileprivate func isCovered(by wanted: RequestRule) -> Bool {
        !mayMatchPath(of: wanted)
            || (passedGuards + backend.guards).contains {
                $0.forAnyHost == wanted && $0.patterns(for: .host, relateTo: requests.hosts, by: TextPattern.covers)
            }
    }

    /// A rewrite may produce any path.
    private func mayMatchPath(of rule: RequestRule) -> Bool {
        rule.patterns(for: .path, relateTo: requests.path, by: TextPattern.overlaps)
            || !rewritingRules.isEmpty || backend[dynamicMember: \.requestRules].contains { $0.path != nil }
    }
}

extension Configuration.Frontend {
    /// The fingerprints of the CAs; nil if clients need no certificate.
    fileprivate var requiredCAs: [String]? {
        if case .required(let bundle) = settings.tls?.clientCertificates { bundle.fingerprints } else { nil }
    }
}

extension Configuration.Backend {
    fileprivate var guards: [RequestRule] { self[dynamicMember: \.requestRules].filter(\.effect.controlsAccess) }
}

extension RequestRule {
    /// The rule puts text from the request into the new path.
    fileprivate var buildsPath: Bool { path?.template.map { $0.pieces != [.text(fixedPathStart)] } ?? false }

    /// The text with which every path that the rule builds begins.
    fileprivate var fixedPathStart: String {
        if case .text(let text) = path?.template?.pieces.first { text } else { "/" }
    }

    fileprivate var exemptsPaths: Bool { exceptions.joined().contains(where: \.isOnPath) }

    /// Whether the guard examines the path, and could match one that this rule builds.
    fileprivate func mayProducePath(of guarding: RequestRule) -> Bool {
        let built = TextPattern(fixedPathStart.lowercased(), .beginning)
        return guarding.conditions.contains(where: \.isOnPath) && guarding != self
            && guarding.patterns(for: .path, relateTo: built) { TextPattern($0.text.lowercased(), $0.fit).overlaps }
    }

    /// The rule as a guard: without its conditions on the host, and without the backend that it chooses.
    fileprivate var forAnyHost: RequestRule {
        var rule = self
        rule.conditions.removeAll { if case .text(.host, _) = $0 { true } else { false } }
        rule.backend = nil
        return rule
    }

    /// Whether each of the rule's conditions on this part has a pattern with the relation to `other`.
    fileprivate func patterns(
        for part: RequestPart, relateTo other: TextPattern, by relation: (TextPattern) -> (TextPattern) -> Bool
    ) -> Bool {
        conditions.allSatisfy { condition in
            guard case .text(part, let patterns) = condition else { return true }
            return patterns.contains { relation($0)(other) }
        }
    }
}
