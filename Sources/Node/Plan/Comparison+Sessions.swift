// Comparison+Sessions: changes that move clients away from their server, or give a database a second writer, although
// each changed key is harmless elsewhere.

import NodeBase
import NodeConfiguration
import Proxy

extension Comparison {
    var sessionChanges: [Plan.Change] {
        let used = Set(old.configuration.backendsInUse.map { old.configuration.backends[$0].name })
        let tcp = Set(old.entrances.filter(\.isTCP).map(\.backend.name))
        let plain = Set(new.entrances.filter(\.frontend.servesPlainHTTP).map(\.backend.name))
        let pairs = (used.sorted().map { (old: $0, new: $0) } + successors).compactMap { pair in
            old.backend(named: pair.old).flatMap { was in new.backend(named: pair.new).map { (was: was, will: $0) } }
        }
        return pairs.compactMap(Self.renaming) + pairs.filter { tcp.contains($0.was.name) }.compactMap(Self.promotion)
            + pairs.filter { plain.contains($0.will.name) }.compactMap(Self.securedCookie)
            + (abandonedSelections + rivalSelections).map { Plan.Change($0, can: Impact.addsWriter) }
    }

    /// The frontends that leave a backend with `balance: "single"`. Another backend doesn't know its selected server.
    private var abandonedSelections: [String] {
        continuedFrontends.flatMap { was, will in
            let kept = Set(will.backendIndexes.map { new.configuration.backends[$0].name })
            return was.backendIndexes.map { old.configuration.backends[$0] }
                .filter { $0.balance == .single && !kept.contains(renamedBackends[$0.name] ?? $0.name) }
                .map { "frontend \(will.name) would leave backend \($0.name) and its selected server" }
        }
    }

    /// The backends with `balance: "single"` that newly share a server. Each selects one by itself.
    private var rivalSelections: [String] {
        func rivals(_ side: Routing) -> Set<Set<String>> {
            let uses = side.entrances.map(\.backend).filter { $0.balance == .single }.flatMap { backend in
                backend.targets.map { ($0, Set([backend.name])) }
            }
            return Set(Dictionary(uses) { $0.union($1) }.values.filter { $0.count > 1 })
        }
        let known = rivals(old).map { Set($0.map { renamedBackends[$0] ?? $0 }) }
        return rivals(new).filter { !known.contains(where: $0.isSubset) }.map {
            "backends \($0.sorted().listed) would share servers, and each select one of them"
        }.sorted()
    }

    private static func securedCookie(_ was: Configuration.Backend, _ will: Configuration.Backend) -> Plan.Change? {
        guard was.stickCookie?.needsTLS == false, will.stickCookie?.needsTLS == true, was.hasChoice else { return nil }
        let text = "browsers wouldn't send the Secure sticky cookie of backend \(will.name) to a frontend without TLS"
        return Plan.Change(text, can: Impact.movesSessions)
    }

    /// Sticky cookies and the hash identify a server by its name, which includes the backend's.
    private static func renaming(_ was: Configuration.Backend, _ will: Configuration.Backend) -> Plan.Change? {
        guard was.stickCookie != nil || was.balance == .hash, was.hasChoice else { return nil }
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
}

extension Configuration.Backend {
    /// A client could be sent to another server.
    fileprivate var hasChoice: Bool { servers.count > 1 || discovery != nil }
}

extension Configuration.Frontend {
    /// false if a proxy in front may terminate TLS, or if a rule responds to every request without TLS.
    fileprivate var servesPlainHTTP: Bool {
        let isBehindProxy = settings.isClientSecure || !settings.trustedProxies.isEmpty || !settings.acceptProxy.isEmpty
        let answersAll = settings.requestRules.prefix { $0.backend == nil }.contains { rule in
            rule.answer != nil && rule.conditions.allSatisfy { $0 == .isSecure(false) }
        }
        return settings.mode == .http && tlsOptions == nil && !isBehindProxy && !answersAll
    }
}
