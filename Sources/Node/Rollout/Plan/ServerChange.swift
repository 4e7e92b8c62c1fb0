// ServerChange: what a change of the file does to one backend's servers in use. Servers are compared by address, which is
// what clients notice. Plan, apply, rollback and reload share it. Pure.

import Gossip
package import NodeConfiguration
import NodeSupport
import Proxy

struct ServerChange: Sendable {
    let backend: String
    let before: [ActiveServer]
    let after: [ActiveServer]
    /// The servers that stop or start being eligible for requests.
    let lost: [ActiveServer]
    let gained: [ActiveServer]
    /// The new host names whose servers `after` lacks, because they have no address yet.
    private var pendingNames: [String] = []
    /// The lost servers whose host names return under another id, so that their traffic stays.
    private var renamed: Set<ServerID> = []
    /// The host names and addresses that the backend's `servers` newly lists.
    private var newTargets: [String] = []

    /// The backends whose servers differ. A renamed backend is compared with the one that its frontends used.
    static func all(from old: Configuration, _ before: ServerList, to new: Configuration, _ after: ServerList)
        -> [ServerChange]
    {
        let indices = Dictionary(zip(before.names, before.names.indices)) { first, _ in first }
        let former = new.formerBackends(in: old)
        let kept = Set(after.names)
        return after.names.enumerated().compactMap { index, name in
            let source = indices[name] ?? former[index]?.first { !kept.contains(before.names[$0]) }
            guard let source, !new.backends[index].isDiscovered, before.backends[source] != after.backends[index] else {
                return nil
            }
            var change = ServerChange(name, before.backends[source], after.backends[index])
            let formerTargets = Set(old.backends[source].servers.map(\.targetText))
            change.newTargets = new.backends[index].servers.map(\.targetText).filter {
                !formerTargets.contains($0)
            }
            let formerIDs = old.backends[source].name == name ? old.backends[source].servers.map(\.id) : []
            let known = Set(formerIDs + change.after.compactMap(\.listedID))
            let pending = new.backends[index].servers.filter { !known.contains($0.id) && $0.weight > 0 }
                .compactMap(\.hostName)
            if pending.isEmpty { return change }
            let lostByName = Dictionary(grouping: change.lost.map(\.id), by: old.backends[source].hostName)
            change.pendingNames = pending.filter { lostByName[$0] == nil }.map(\.description)
            change.renamed = Set(pending.flatMap { lostByName[$0] ?? [] })
            return change
        }
    }

    static func all(from old: Configuration, to new: Configuration, _ table: BackendTable) -> [ServerChange] {
        all(
            from: old, ServerList(configuration: old, table: table), to: new,
            ServerList(configuration: new, table: table.following(new)))
    }

    private init(_ backend: String, _ before: [ActiveServer], _ after: [ActiveServer]) {
        self.backend = backend
        self.before = before
        self.after = after
        lost = before.filter(\.isEligible).absent(from: after.filter(\.isEligible))
        gained = after.filter(\.isEligible).absent(from: before.filter(\.isEligible))
    }

    var replacesDeployed: Bool { before.absent(from: after).contains { $0.origin == .deploy } }

    /// The servers that a deploy has replaced, and that the file brings back.
    func relisted(_ table: BackendTable) -> [String] {
        let former = before.first?.id.backend ?? backend
        let replaced = ReplacedServers(after: table.deploys[former])
        // A renamed backend loses its overrides, which `replacesDeployed` tells.
        let returning = former == backend ? after.map(\.address.description) : []
        return Set(newTargets + returning).subtracting(before.map(\.address.description)).filter(replaced.contains)
            .sorted()
    }

    var isServing: Bool { before.areServing }

    /// The change removes deployed servers that the file doesn't list, or brings back servers that a deploy has replaced.
    func undoesDeploy(_ table: BackendTable) -> Bool { replacesDeployed || !relisted(table).isEmpty }

    /// Whether the change leaves servers that serve nobody for others that may work.
    /// - Parameter reachesAny: tells whether one of the servers is running.
    func isRepair(reachesAny: ([SocketAddress]) -> Bool) -> Bool {
        !isServing && (!pendingNames.isEmpty || reachesAny(gained.filter { !$0.isBackup }.map(\.address)))
    }

    var keepsAddresses: Bool { Set(before.map(\.address)) == Set(after.map(\.address)) }

    var lines: [String] { trafficLines + endedStates }

    /// The effects on traffic.
    var trafficLines: [String] {
        let weights = Dictionary(before.filter(\.isEligible).map { ($0.id, $0.weight) }) { first, _ in first }
        let reweighted = after.filter { $0.isEligible && weights[$0.id, default: $0.weight] != $0.weight }
        let parts = [
            ("traffic leaves", lost.filter { !renamed.contains($0.id) }.map(\.label)),
            ("traffic goes to", gained.map(\.label) + pendingNames),
            ("the weight becomes", reweighted.map { "\($0.weight) for \($0.label)" }),
        ]
        return parts.filter { !$1.isEmpty }.map { "backend \(backend): \($0) \($1.listed(atMost: 8))" }
    }

    /// The operator's `maint` and `drain` that no server has afterwards.
    var endedStates: [String] {
        let known = Set(before.map(\.id))
        let held = after.filter { $0.operatorState != .ready }
        return before.filter { server in
            server.operatorState != .ready
                && !held.contains { $0.id == server.id || $0.id.server == server.listedID && !known.contains($0.id) }
        }.map { $0.endOfState(because: "the file replaces or removes it") }
    }

    /// Whether stopped servers take the place of working ones. A stopped server beside enough working ones does no harm.
    static func replacesWithStopped(lost: Int, working: Int, stopped: Int) -> Bool { stopped > 0 && working < lost }

    /// What to write instead of a harmful change.
    var remedy: String {
        "to keep the servers in use, list \(before.map(\.address.description).listed(atMost: 8)), as `triad show --effective` does"
    }
}

extension ActiveServer {
    /// The server gets requests while it is up.
    var isEligible: Bool { admin == .ready && weight > 0 }

    var label: String { "\(id.server) (\(address))" }

    /// Tells the operator that the server's `maint` or `drain` ends.
    package func endOfState(because reason: String) -> String {
        "the \(operatorState.rawValue) of \(name) (\(address)) ends, because \(reason)"
    }
}

extension [ActiveServer] {
    /// One of them serves clients, or hasn't been checked yet. A backup server is usually a maintenance page.
    var areServing: Bool { contains { $0.isEligible && !$0.isBackup && $0.health != .down } }

    /// The servers whose addresses the others lack.
    func absent(from others: [ActiveServer]) -> [ActiveServer] {
        let addresses = Set(others.map(\.address))
        return filter { !addresses.contains($0.address) }
    }
}
