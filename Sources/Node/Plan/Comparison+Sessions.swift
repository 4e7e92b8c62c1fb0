// Comparison+Sessions: changes that move clients away from their server, or give a database a second writer, although
// each changed key is harmless elsewhere.

import NodeBase
import NodeConfiguration
import Proxy

extension Comparison {
    var sessionChanges: [Plan.Change] {
        let used = Set(old.configuration.backendsInUse.map { old.configuration.backends[$0].name })
        let tcp = Set(old.tcpBackends.map(\.name))
        let (before, after) = (old.backendsByName, new.backendsByName)
        let pairs = (used.sorted().map { (old: $0, new: $0) } + successors).compactMap { pair in
            before[pair.old].flatMap { was in after[pair.new].map { (was: was, will: $0) } }
        }
        return pairs.compactMap(Self.renaming) + pairs.filter { tcp.contains($0.was.name) }.compactMap(Self.promotion)
            + new.configuration.frontends.flatMap(changes(of:))
    }

    /// Sticky cookies and the hash identify a server by its name, which includes the backend's.
    private static func renaming(_ was: Configuration.Backend, _ will: Configuration.Backend) -> Plan.Change? {
        guard was.stickCookie != nil || was.balance == .hash, was.servers.count > 1 || was.discovery != nil else {
            return nil
        }
        if was.name != will.name {
            return Plan.Change("backend \(was.name) would become \(will.name)", can: Impact.movesSessions)
        }
        let (ids, locations) = (Set(will.servers.map(\.id)), Set(will.servers.map(\.location)))
        let renamed = was.servers.filter { !ids.contains($0.id) && locations.contains($0.location) }.map(\.id)
        if renamed.isEmpty { return nil }
        return Plan.Change("backend \(was.name) would rename \(renamed.listed)", can: Impact.movesSessions)
    }

    /// One regular server with backups is a primary with its standbys. The key `backup` reports its own removal.
    private static func promotion(_ was: Configuration.Backend, _ will: Configuration.Backend) -> Plan.Change? {
        let backups = Set(was.servers.filter(\.isBackup).map(\.id))
        func regulars(_ backend: Configuration.Backend) -> Int {
            backend.servers.count { !$0.isBackup && $0.weight > 0 && !backups.contains($0.id) }
                + (backend.discovery == nil ? 0 : 2)
        }
        guard will.balance != .single, !backups.isEmpty, regulars(was) == 1, regulars(will) > 1 else { return nil }
        return Plan.Change("backend \(will.name) would have a second server that is no backup", can: Impact.addsWriter)
    }

    /// No canary judges a TCP frontend, and the sample shows neither concurrent connections nor what they write.
    private func changes(of will: Configuration.Frontend) -> [Plan.Change] {
        let former = old.configuration.frontends.first { ($0.endpoint, $0.isUDP) == (will.endpoint, will.isUDP) }
        guard let was = former, was.mode != .http, will.mode != .http else { return [] }
        var changes: [Plan.Change] = []
        if let limit = will.settings.connectionsMax, limit < was.settings.connectionsMax ?? .max {
            let text = "TCP frontend \(will.name) would accept only \(Plan.counted(limit, "connection")) per node"
            changes.append(Plan.Change(text, can: Impact.locksOut))
        }
        let (before, after) = (old.choices(of: was), new.choices(of: will))
        let singles = Set(old.tcpBackends.filter { $0.balance == .single }.map(\.name))
        for (index, choice) in after.enumerated() where !before.contains(choice) {
            let passed = after[index...].first {
                singles.contains($0.backend) && $0.backend != choice.backend && before.contains($0)
                    && choice.mayOverlap($0)
            }
            guard let passed else { continue }
            let text = "frontend \(will.name) would send clients of backend \(passed.backend) to \(choice.backend)"
            changes.append(Plan.Change(text, can: Impact.addsWriter))
        }
        return changes
    }
}

extension Routing {
    /// A TCP frontend's rule or default backend, in a form that is equal across configurations.
    fileprivate struct Choice: Equatable {
        var conditions: ConnectionRule
        let backend: String

        func mayOverlap(_ other: Choice) -> Bool {
            let (own, others) = (conditions.serverNames, other.conditions.serverNames)
            return own.isEmpty || others.isEmpty || (own + others).contains { $0.contains("*") }
                || own.contains(where: others.contains)
        }
    }

    fileprivate func choices(of frontend: Configuration.Frontend) -> [Choice] {
        let ruled = frontend.settings.connectionRules.compactMap { rule -> Choice? in
            guard let index = rule.backend else { return nil }
            var choice = Choice(conditions: rule, backend: configuration.backends[index].name)
            choice.conditions.backend = nil
            return choice
        }
        return ruled
            + (frontend.backendName.isEmpty ? [] : [Choice(conditions: .init(), backend: frontend.backendName)])
    }

    fileprivate var backendsByName: [String: Configuration.Backend] {
        Dictionary(configuration.backends.map { ($0.name, $0) }) { first, _ in first }
    }

    fileprivate var tcpBackends: [Configuration.Backend] {
        configuration.frontends.filter { $0.mode == .tcp }.flatMap(\.connectionBackends).map {
            configuration.backends[$0]
        }
    }
}
