// Runtime+Names: servers that the file has by name. Each node looks the names up for itself; the leader's answers become the
// cluster's, so that all nodes use the same addresses, and have them after a restart without a name server.

import Gossip
import Proxy
import NodeBase
import NodeConfiguration

extension Configuration {
    /// Addresses of one name that become servers, at most.
    static let locatedMax = 256

    var names: Set<HostName> {
        Set(backends.flatMap { $0.servers.compactMap(\.hostName) + [$0.discovery].compactMap { $0 } })
    }

    /// The file's servers where names lead now. One whose name leads nowhere has no address.
    func located(by answers: [HostName: NameAnswer]) -> Configuration {
        if names.isEmpty { return self }
        var located = self
        for index in backends.indices {
            for (place, server) in backends[index].servers.enumerated() {
                guard let name = server.hostName, let address = answers[name]?.latest.first else { continue }
                located.backends[index].servers[place].address = address
            }
            guard let name = backends[index].discovery else { continue }
            let taken = Set(backends[index].servers.map(\.address))
            let answer = answers[name] ?? NameAnswer()
            for address in answer.recent.prefix(Self.locatedMax) where !taken.contains(address) {
                let share = answer.shares[address] ?? ServerShare()
                located.backends[index].servers.append(
                    Server(
                        id: address.serverID, address: address, hostName: name, weight: share.weight,
                        isBackup: share.isBackup))
            }
        }
        return located
    }

    /// What the leader has to tell the cluster: servers that names lead elsewhere, or to which none leads any more.
    func places(by answers: [HostName: NameAnswer], _ table: BackendTable) -> [LocatedServer] {
        var places: [LocatedServer] = []
        var kept: Set<ServerID> = []
        for backend in backends {
            func place(_ name: String, _ addresses: [SocketAddress]) {
                let id = ServerID(backend: backend.name, server: name)
                kept.insert(id)
                let known = table[id]?.address
                if let first = addresses.first, !addresses.contains(where: { $0.description == known }) {
                    places.append(LocatedServer(id, address: first.description))
                }
            }
            for server in backend.servers {
                if let name = server.hostName { place(server.id, answers[name]?.latest ?? []) }
            }
            guard let name = backend.discovery else { continue }
            guard let answer = answers[name], !answer.recent.isEmpty else {
                // Nothing is known yet, or any more: what the cluster has stays.
                kept.formUnion(table.added.map(\.id).filter { $0.backend == backend.name })
                continue
            }
            for address in answer.recent.prefix(Self.locatedMax) { place(address.serverID, [address]) }
        }
        for record in table.records where record.origin == .name && !kept.contains(record.id) {
            places.append(LocatedServer(record.id, address: nil))
        }
        return places
    }
}

extension SocketAddress {
    /// What a server is called that is known by its address alone: `10.0.0.5_8080`.
    fileprivate var serverID: String { "\(host.replacing(":", with: "-"))_\(port)" }
}

extension Runtime {
    func watchNames() {
        let proposed = changes.candidateNames.union(canary.candidate?.configuration.names ?? [])
        let wanted = configuration.names.union(proposed)
        scout.lookUp(wanted, asking: configuration.resolvers.servers)
        names.answers = names.answers.filter { wanted.contains($0.key) }
    }

    /// A name leads elsewhere, or nowhere.
    func takeNames(now: Instant) {
        guard let answers = scout.takeAnswers() else { return }
        let configured = configuration.names
        for (name, answer) in answers.sorted(by: { $0.key.description < $1.key.description }) {
            let before = names.answers[name]?.problem
            guard answer.problem != before, configured.contains(name) else { continue }
            if let problem = answer.problem {
                log.add(.names, Self.text(name, answer, problem), level: .warning)
            } else {
                log.add(.names, "\(name.name) is found again")
            }
        }
        names.answers = answers
        servers = ServerList(configuration: configuration.located(by: answers), table: core.table)
        published.stale = .all
        tellConfiguration(now: now)
        tellPlaces(now: now)
        if changes.wantsChecks { tellChanges(now: now) }
    }

    /// As leader; again and again, until the cluster has heard it.
    func tellPlaces(now: Instant) {
        guard core.role == .leader, !configuration.names.isEmpty || core.table.wireVersion > 2 else { return }
        let places = configuration.places(by: names.answers, core.table)
        let others = names.turns.places(
            of: configuration, by: names.answers, core.table, nowMs: now.nanoseconds / 1_000_000
        ) { scout.verdict(of: $0.description) == .down }
        if !places.isEmpty || !others.isEmpty { feed(.locate(places + others), now: now) }
    }

    /// For the status.
    var nameProblems: [String] {
        names.answers.sorted { $0.key.description < $1.key.description }.compactMap { name, answer in
            answer.problem.map { Self.text(name, answer, $0) }
        }
    }

    private static func text(_ name: HostName, _ answer: NameAnswer, _ problem: String) -> String {
        "\(name.name) can't be looked up: \(problem)"
            + (answer.latest.isEmpty ? "" : "; its last addresses stay in use")
    }
}

/// Where names lead.
struct Names {
    var answers: [HostName: NameAnswer] = [:]
    /// As leader.
    var turns = AddressTurns()
}
