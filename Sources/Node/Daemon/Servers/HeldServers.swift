// HeldServers: keeps a backend's previous servers in use after a reload, until the cluster has checked its new ones.
//
// A server gets requests once a majority of the nodes finds it up. After a reload, none of a backend's servers may have
// an agreed health yet (new servers, or a frontend's new backend). Nodes reload one after the other, so the backend
// could be empty for minutes while the previous servers still work. Such a backend keeps the previous servers until one
// of its own is up or all are down. Pure.

import NodeConfiguration
import NodeScout
import NodeSupport
import Proxy

struct HeldServers: Sendable, Equatable {
    /// The previous servers that are held, by backend name.
    private(set) var byBackend: [String: [ServerEntry]] = [:]
    /// The host names of each backend. A server isn't in the list until its name is resolved.
    private var names: [String: [HostName]] = [:]
    /// `ServerList.awaitingServers`.
    private var awaiting: Set<String> = []

    /// Records each backend's previous servers: its own, or those of the backend that its frontends used before.
    /// - Parameter table: the table that the workers used until now.
    mutating func begin(from before: Configuration, to after: Configuration, table: ServerTable) {
        let tables = Dictionary(table.backends.map { ($0.name, $0.servers) }, uniquingKeysWith: { first, _ in first })
        let places = after.formerBackends(in: before)
        (byBackend, names) = ([:], [:])
        // A container's former port may belong to another container.
        for (index, backend) in after.backends.enumerated() where !backend.isDiscovered {
            self.names[backend.name] = backend.servers.compactMap(\.hostName) + [backend.discovery].compactMap(\.self)
            // Servers that a backend's rules guard must get no request that has passed other rules.
            let others = (places[index] ?? []).map { before.backends[$0] }.filter {
                !$0.hasGuards || $0.requestRules == backend.requestRules
            }
            let names = [backend.name] + others.map(\.name)
            // A copy of a selected server wouldn't follow a switch.
            let former = names.lazy.map {
                tables[$0, default: []].filter { $0.usable && $0.weight > 0 && $0.selection == .unrestricted }
            }
            byBackend[backend.name] = former.first { !$0.isEmpty }
        }
    }

    /// `table` with the former servers where they are still needed; forgets them where they aren't.
    mutating func complete(_ table: ServerTable, of servers: ServerList, answers: [HostName: NameAnswer] = [:])
        -> ServerTable
    {
        guard !byBackend.isEmpty else { return table }
        awaiting = servers.awaitingServers
        var completed = table
        for index in table.backends.indices {
            completed.backends[index] = complete(table.backends[index], servers.backends[index], answers)
        }
        return completed
    }

    /// The same for one backend, whose entries begin with those of its `own` servers.
    mutating func complete(_ entries: BackendServers, _ own: [ActiveServer], _ answers: [HostName: NameAnswer])
        -> BackendServers
    {
        guard let former = byBackend[entries.name] else { return entries }
        var backend = BackendServers(name: entries.name, servers: Array(entries.servers.prefix(own.count)))
        let isUndecided =
            own.contains { $0.health == .unknown && $0.admin == .ready && $0.weight > 0 }
            || awaiting.contains(backend.name) || names[backend.name, default: []].contains { answers[$0] == nil }
        if isUndecided, !backend.servers.contains(where: { $0.usable && $0.weight > 0 }) {
            let ids = Set(own.map(\.name))
            backend.servers += former.filter { !ids.contains($0.id) }
        } else {
            byBackend[backend.name] = nil
            if byBackend.isEmpty { names = [:] }
        }
        return backend
    }
}

extension Configuration.Backend {
    fileprivate var hasGuards: Bool { self[dynamicMember: \.requestRules].contains(where: \.isGuard) }
}
