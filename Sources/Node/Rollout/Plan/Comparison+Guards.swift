// Comparison+Guards: changes that leave a guard as it is, and open a way past it.

import NodeConfiguration
import NodeSupport
import Proxy

extension Comparison {
    func guardChanges(_ keys: [KeyChange]) -> [Plan.Change] {
        (newBypasses(keys) + exposedServers + uncertifiedClients).map { Plan.Change($0, can: Impact.weakensGuard) }
    }

    /// The guards that `triad check` newly finds a way past, or finds idle. A guard that the change adds had nothing to
    /// lose.
    private func newBypasses(_ keys: [KeyChange]) -> [String] {
        let added = keys.filter { $0.text.hasPrefix("added") }.map(\.path)
        let lists = [
            "frontends": new.configuration.frontends.map { (name: $0.name, rules: $0.settings.requestRules) },
            "backends": new.configuration.backends.map { (name: $0.name, rules: $0[dynamicMember: \.requestRules]) },
        ]
        return newWarnings.filter { $0.isBypass || $0.isOfIdleRule }.compactMap { warning in
            // A warning has an index where a changed key has a name.
            let parts = warning.path.split { $0 == "[" || $0 == "]" }
            guard parts.count == 4, let index = Int(parts[1]), let number = Int(parts[3]),
                let owner = lists[String(parts[0])]?.dropFirst(index).first,
                warning.isBypass || owner.rules.dropFirst(number).first?.protects == true
            else { return nil }
            func path(_ rule: Int) -> String { "\(parts[0])[\(owner.name)].rules[\(rule)]" }
            func isNew(_ rule: Int) -> Bool { added.contains(where: path(rule).hasPrefix) }
            // A new redirect or fixed response takes a guard's requests, but lets none of them through.
            let isAnswered = owner.rules.indices.contains {
                warning.text.contains("rules[\($0)] handles") && owner.rules[$0].answer != nil && isNew($0)
            }
            return isNew(number) || isAnswered ? nil : "\(path(number)): a new way leads past this rule"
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

extension ConfigurationError {
    var isBypass: Bool { text.hasPrefix("can be bypassed") }

    fileprivate var isOfIdleRule: Bool {
        ["never applies", "doesn't apply", "never sees", "misses its requests"].contains(where: text.hasPrefix)
    }
}

extension RequestRule {
    /// 410 retires a page, and 5xx announces maintenance.
    fileprivate var protects: Bool {
        if case .status(let status) = answer, status == 410 || status >= 500 { false } else { isGuard }
    }
}
