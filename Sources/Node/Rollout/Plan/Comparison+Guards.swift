// Comparison+Guards: changes that leave a guard as it is, and open a way past it.

import NodeConfiguration
import NodeSupport
import Proxy

extension Comparison {
    /// Limits the lines about findings in a plan.
    static let guardLinesMax = 100

    func guardChanges(in difference: ConfigurationDifference) -> [Plan.Change] {
        (newBypasses(in: difference) + exposedServers + uncertifiedClients).map {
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
            case .idle: weakens = rules[finding.rule].protects
            case .shadowed(let earlier, _):
                // A new redirect or fixed response takes a guard's requests, but lets none of them through.
                let isAnswered = rules[earlier].answer != nil && isNew(earlier)
                weakens = rules[finding.rule].protects && !isAnswered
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

    /// New ways to servers that only clients with a certificate of certain CAs reach today.
    private var uncertifiedClients: [String] {
        let (before, after) = (old.entrances, new.entrances)
        let uses = before.filter { !$0.frontend.answersAll() }.flatMap { entrance in
            entrance.backend.targets.map { ($0, [entrance.frontend]) }
        }
        let certified = Dictionary(uses, uniquingKeysWith: +).filter { $0.value.allSatisfy { $0.requiredCAs != nil } }
        let texts = after.filter { entrance in
            !entrance.frontend.answersAll()
                && entrance.backend.targets.compactMap { certified[$0] }.contains { frontends in
                    guard let own = entrance.frontend.requiredCAs else { return true }
                    // The key `clientCA` reports its own change.
                    return !frontends.contains { $0.name == entrance.frontend.name }
                        && !Set(own).isSubset(of: frontends.flatMap { $0.requiredCAs ?? [] })
                }
        }
        .map { "frontend \($0.frontend.name) would reach servers of backend \($0.backend.name) without their clientCA" }
        return texts.sorted()
    }

    /// New ways to servers that clients reach today only through guards.
    private var exposedServers: [String] {
        let (before, after) = (old.entrances, new.entrances)
        let open = Set(before.filter { !$0.isGuarded }.flatMap(\.backend.targets))
        let unruled = Set(before.filter { $0.isTCP || $0.backend.guards.isEmpty }.flatMap(\.backend.targets))
        let known = Dictionary(before.map { ($0.backend.name, $0.backend.targets) }) { first, _ in first }
        let heirs = Dictionary(grouping: successors, by: \.new).mapValues { $0.map(\.old) }
        var owners: [String: Configuration.Backend] = [:]
        for entrance in before where entrance.isGuarded {
            for target in entrance.backend.targets { owners[target] = entrance.backend }
        }
        let texts = after.flatMap { entrance in
            let backend = entrance.backend
            return backend.targets.compactMap { target -> String? in
                guard let owner = owners[target], !open.contains(target) else { return nil }
                let servers = "servers of backend \(owner.name) without its guards"
                if entrance.isTCP { return "TCP frontend \(entrance.frontend.name) would reach \(servers)" }
                // The rules of a successor are compared key by key, and those of frontends by `newBypasses`.
                if unruled.contains(target) || known[backend.name]?.contains(target) == true { return nil }
                if heirs[backend.name]?.contains(owner.name) == true { return nil }
                let guards = (new.backend(named: owner.name) ?? owner).guards
                return guards.allSatisfy(backend.guards.contains) ? nil : "backend \(backend.name) would use \(servers)"
            }
        }
        return Set(texts).sorted()
    }
}

extension Routing.Entrance {
    fileprivate var isGuarded: Bool { rules.contains(where: \.protects) }
}

extension Configuration.Frontend {
    /// The fingerprints of the CAs; nil if clients need no certificate.
    fileprivate var requiredCAs: [String]? {
        if case .required(let bundle) = settings.tls?.clientCertificates { bundle.fingerprints } else { nil }
    }
}

extension Configuration.Backend {
    fileprivate var guards: [RequestRule] { self[dynamicMember: \.requestRules].filter(\.protects) }
}

extension RequestRule {
    /// 410 retires a page, and 5xx announces maintenance.
    fileprivate var protects: Bool {
        if case .status(let status) = answer, status == 410 || status >= 500 { false } else { isGuard }
    }
}
