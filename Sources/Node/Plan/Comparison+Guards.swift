// Comparison+Guards: changes that leave a guard as it is, and open a way past it.

import NodeBase
import NodeConfiguration
import Proxy

extension Comparison {
    func guardChanges(_ keys: [KeyChange]) -> [Plan.Change] {
        (newBypasses(keys) + exposedServers).map { Plan.Change($0, can: Impact.weakensGuard) }
    }

    /// The guards that `triad check` newly finds a way past. A guard that the change adds had nothing to lose.
    private func newBypasses(_ keys: [KeyChange]) -> [String] {
        let added = keys.filter { $0.text.hasPrefix("added") }.map(\.path)
        let configuration = new.configuration
        let names = ["frontends": configuration.frontends.map(\.name), "backends": configuration.backends.map(\.name)]
        return newWarnings.filter(\.isBypass).compactMap { warning in
            // A warning has an index where a changed key has a name.
            let parts = warning.path.split(maxSplits: 2) { $0 == "[" || $0 == "]" }
            var path = warning.path
            if parts.count == 3, let index = Int(parts[1]), let name = names[String(parts[0])]?.dropFirst(index).first {
                path = "\(parts[0])[\(name)]\(parts[2])"
            }
            return added.contains(where: path.hasPrefix) ? nil : "\(path): a new way leads past this rule"
        }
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

extension Configuration.Backend {
    fileprivate var guards: [RequestRule] { self[dynamicMember: \.requestRules].filter(\.protects) }
}

extension ConfigurationProblem {
    var isBypass: Bool { text.hasPrefix("can be bypassed") }
}

extension RequestRule {
    /// 410 retires a page, and 5xx announces maintenance.
    fileprivate var protects: Bool {
        if case .status(let status) = answer, status == 410 || status >= 500 { false } else { isGuard }
    }
}
