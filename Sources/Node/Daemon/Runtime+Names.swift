// Runtime+Names: servers that are configured by host name. Each node resolves the names itself. The leader's answers go
// into the log, so that all nodes use the same addresses and still have them after a restart without DNS.

import Gossip
import NodeConfiguration
import NodeScout
import NodeSupport
import Proxy

extension Configuration {
    /// The warning about a name whose lookup failed, or whose servers may not all be in use.
    func problem(with name: HostName, _ answer: NameAnswer) -> String? {
        if let problem = answer.problem {
            if answer.isGone {
                return
                    "\(name.name) has no address (\(problem)), so its servers get no requests; start them, or correct the name"
            }
            return "\(name.name) can't be looked up: \(problem)"
                + (answer.latest.isEmpty ? "" : "; its last addresses stay in use")
        }
        if answer.latest.count > Self.locatedMax, backends.contains(where: { $0.discovery == name }) {
            return "\(name.name) has more than \(Self.locatedMax) addresses, and discover uses only the first "
                + "\(Self.locatedMax); split the servers among several names and backends"
        }
        return answer.warning.map { "servers of \(name.name) may be missing: \($0)" }
    }

    /// The changes that the leader must propose: servers whose address changed, and servers that no name resolves to
    /// any more.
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
                guard let name = server.hostName, answers[name]?.isGone != true else { continue }
                place(server.id, answers[name]?.latest ?? [])
            }
            guard let name = backend.discovery, answers[name]?.isGone != true else { continue }
            guard let answer = answers[name], !answer.recent.isEmpty else {
                // Without an answer, keep the servers that the cluster has.
                let named = Set(backend.servers.map(\.id))
                kept.formUnion(
                    table.added.map(\.id).filter { $0.backend == backend.name && !named.contains($0.server) })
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

extension Runtime {
    func watchNames() {
        let proposed = changes.candidateNames.union(canary.candidate?.configuration.names ?? [])
        let wanted = configuration.names.union(proposed)
        scout.lookUp(wanted, asking: configuration.resolvers.servers)
        names.answers = names.answers.filter { wanted.contains($0.key) }
    }

    /// Applies new DNS answers from the scout.
    func takeNames(now: Instant) {
        guard let answers = scout.takeAnswers() else { return }
        let configured = configuration.names
        var logged: Set<String> = []
        for (name, answer) in answers.sorted(by: { $0.key.description < $1.key.description }) {
            guard configured.contains(name) else { continue }
            let problem = configuration.problem(with: name, answer)
            guard problem != configuration.problem(with: name, names.answers[name] ?? NameAnswer()) else { continue }
            let text = problem ?? "\(name.name) resolves again"
            if logged.insert(text).inserted { log.add(.names, text, level: problem == nil ? .info : .warning) }
        }
        names.answers = answers
        servers = ServerList(configuration: configuration.located(by: answers), table: core.table)
        published.stale = .all
        tellConfiguration(now: now)
        tellPlaces(now: now)
        if changes.wantsChecks { tellChanges(now: now) }
    }

    /// A server without an address isn't checked, so its last result would stand for good.
    private func reportServersWithoutAddress(now: Instant) {
        guard names.answers.values.contains(where: \.isGone) else { return feed(.withoutAddress([]), now: now) }
        let gone = configuration.backends.flatMap { backend in
            backend.servers.filter { $0.hostName.flatMap { names.answers[$0]?.isGone } ?? false }
                .map { ServerID(backend: backend.name, server: $0.id) }.filter { servers.position(of: $0) == nil }
        }
        feed(.withoutAddress(gone), now: now)
        let observations = gone.map { Observation(server: $0, health: .down, reason: "its name has no address") }
        if !observations.isEmpty { feed(.observed(observations), now: now) }
    }

    /// On the leader, proposes changed addresses. Called repeatedly until the log has them.
    func tellPlaces(now: Instant) {
        reportServersWithoutAddress(now: now)
        guard core.role == .leader, scout.hasNames || core.table.hasLocatedServers else { return }
        let places = configuration.places(by: names.answers, core.table)
        let others = names.turns.places(
            of: configuration, by: names.answers, core.table, nowMs: now.nanoseconds / 1_000_000
        ) { scout.verdict(of: $0.description) == .down }
        if !places.isEmpty || !others.isEmpty { feed(.locate(places + others), now: now) }
    }

    /// For the status. A name that is used with several ports has each problem once.
    var nameProblems: [String] {
        var seen: Set<String> = []
        return names.answers.sorted { $0.key.description < $1.key.description }.compactMap { name, answer in
            configuration.problem(with: name, answer)
        }.filter { seen.insert($0).inserted }
    }
}

/// The state of DNS resolution.
struct Names {
    var answers: [HostName: NameAnswer] = [:]
    /// Selects the next address for a down server whose name has several. Only the leader uses it.
    var turns = AddressTurns()
}
