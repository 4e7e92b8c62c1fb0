// Comparison+Sessions: changes that move clients away from their server, or give a database a second writer, although
// each changed key is harmless elsewhere.

import Gossip
import NodeConfiguration
import NodeSupport
import Proxy

extension Comparison {
    var sessionChanges: [Plan.Change] {
        let used = Set(old.configuration.backendsInUse.map { old.configuration.backends[$0].name })
        let tcp = Set(old.entrances.filter(\.isTCP).map(\.backend.name))
        let pairs = (used.sorted().map { (old: $0, new: $0) } + successors).compactMap { pair in
            old.backend(named: pair.old).flatMap { was in new.backend(named: pair.new).map { (was: was, will: $0) } }
        }
        return pairs.compactMap(renaming) + pairs.filter { tcp.contains($0.was.name) }.compactMap(Self.promotion)
            + unsentCookies(pairs)
            + (abandonedSelections + rivalSelections + poolsBesideSelections).map {
                Plan.Change($0, can: Impact.addsWriter)
            }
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

    /// The other backends of TCP frontends that newly share a server with a `balance: "single"` one. Only the operator
    /// knows whether their clients just read.
    private var poolsBesideSelections: [String] {
        func pairs(_ side: Routing) -> Set<[String]> {
            let entrances = side.entrances.filter { !$0.entrance.isUDP }
            let pools = entrances.filter { $0.isTCP && $0.backend.balance != .single }.map(\.backend)
            return Set(
                entrances.map(\.backend).filter { $0.balance == .single }.flatMap { single in
                    let targets = single.targets
                    return pools.filter { !$0.targets.isDisjoint(with: targets) }.map { [$0.name, single.name] }
                })
        }
        return pairs(new).subtracting(pairs(old).map { $0.map { renamedBackends[$0] ?? $0 } }).map {
            "backend \($0[0]) would use servers of backend \($0[1]), whichever that one selects"
        }.sorted()
    }

    /// The Secure sticky cookies that are newly behind a frontend without TLS. Only one that browsers send today has
    /// sessions to lose.
    private func unsentCookies(_ pairs: [(was: Configuration.Backend, will: Configuration.Backend)]) -> [Plan.Change] {
        func backends(_ side: Routing) -> Set<String> {
            let plain = side.entrances.filter(\.servesPlainHTTP).map(\.backend)
            return Set(plain.filter { $0.stickCookie?.needsTLS == true && $0.hasChoice }.map(\.name))
        }
        return backends(new).subtracting(backends(old)).sorted().map { name in
            let text = "browsers wouldn't send the Secure sticky cookie of backend \(name) to a frontend without TLS"
            let isSent = pairs.contains {
                $0.will.name == name && $0.was.stickCookie?.needsTLS == false && $0.was.hasChoice
            }
            return isSent ? Plan.Change(text, can: Impact.movesSessions) : Plan.Change(kind: .setting, text: text)
        }
    }

    /// Sticky cookies and the hash identify a server by its name, which includes the backend's.
    private func renaming(_ was: Configuration.Backend, _ will: Configuration.Backend) -> Plan.Change? {
        // The clients of an only server have cookies too, which matter once there is a second one.
        let pinsByCookie = was.stickCookie != nil && (was.hasChoice || will.hasChoice)
        let pinsByHash = was.balance.usesKey && was.hasChoice
        guard pinsByCookie || pinsByHash else { return nil }
        if was.name != will.name {
            return Plan.Change("backend \(was.name) would become \(will.name)", can: Impact.movesSessions)
        }
        let (ids, locations) = (Set(will.servers.map(\.id)), Set(will.servers.map(\.location)))
        let renamed = was.servers.filter { !ids.contains($0.id) && locations.contains($0.location) }.map(\.id)
            .filter { new.servers.position(of: old.servers.resolve(ServerID(backend: was.name, server: $0))) == nil }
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
