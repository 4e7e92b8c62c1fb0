// HeldServers: keeps a backend's previous servers in use after a reload, until the cluster has checked its new ones.
//
// A server gets requests once a majority of the nodes finds it up. After a reload, none of a backend's servers may have
// an agreed health yet (new servers, or a frontend's new backend). Nodes reload one after the other, so the backend
// could be empty for minutes while the previous servers still work. Such a backend keeps the previous servers until one
// of its own is up or all are down. If it has no previous servers, its requests wait that long in the queue. Pure.

import NodeConfiguration
import NodeScout
import NodeSupport
import Proxy

struct HeldServers: Sendable, Equatable {
    /// The previous servers that are held, by backend name; empty for a backend whose requests wait.
    private(set) var byBackend: [String: [ServerEntry]] = [:]
    /// The host names of each backend. A server isn't in the list until its name is resolved.
    private var names: [String: [HostName]] = [:]
    /// `ServerList.awaitingServers`.
    private var awaiting: Set<String> = []

    /// The part of the work that depends only on the two configurations, and so can be done in the background.
    struct Plan: Sendable {
        /// By backend index: its own name, and then those of the backends that its frontends used before.
        fileprivate var sources: [[String]] = []
        fileprivate var hostNames: [[HostName]] = []

        init(from before: Configuration, to after: Configuration) {
            let places = after.formerBackends(in: before)
            for (index, backend) in after.backends.enumerated() {
                // Servers that a backend's rules guard must get no request that has passed other rules.
                let others = (places[index] ?? []).map { before.backends[$0] }.filter {
                    !$0.hasGuards || $0.requestRules == backend.requestRules
                }
                // A container's former port may belong to another container.
                sources.append(backend.isDiscovered ? [] : [backend.name] + others.map(\.name))
                hostNames.append(backend.hostNames)
            }
        }

        /// The indices of the backends that may need previous servers.
        func undecidedBackends(in list: ServerList, _ answers: [HostName: NameAnswer]) -> [Int] {
            list.names.indices.filter { index in
                list.awaitingServers.contains(list.names[index])
                    || HeldServers.isUndecided(list.backends[index], hostNames[index], answers)
            }
        }
    }

    /// Records the previous servers of these backends.
    /// - Parameter table: the table that the workers used until now.
    mutating func begin(_ plan: Plan, table: ServerTable, for backends: [Int]) {
        (byBackend, names) = ([:], [:])
        if backends.isEmpty { return }
        let tables = Dictionary(table.backends.map { ($0.name, $0.servers) }, uniquingKeysWith: { first, _ in first })
        for index in backends {
            guard let name = plan.sources[index].first else { continue }
            names[name] = plan.hostNames[index]
            // A copy of a selected server wouldn't follow a switch.
            let former = plan.sources[index].lazy.map {
                tables[$0, default: []].filter { $0.usable && $0.weight > 0 && $0.selection == .unrestricted }
            }
            byBackend[name] = former.first { !$0.isEmpty } ?? []
        }
    }

    private static func isUndecided(_ own: [ActiveServer], _ names: [HostName], _ answers: [HostName: NameAnswer])
        -> Bool
    {
        own.indices.contains { own[$0].health == .unknown && own[$0].admin == .ready && own[$0].weight > 0 }
            || names.contains { answers[$0] == nil }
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

    private mutating func complete(_ entries: BackendServers, _ own: [ActiveServer], _ answers: [HostName: NameAnswer])
        -> BackendServers
    {
        guard let former = byBackend[entries.name] else { return entries }
        var backend = entries
        let isUndecided =
            awaiting.contains(backend.name) || Self.isUndecided(own, names[backend.name, default: []], answers)
        if isUndecided, !backend.servers.contains(where: { $0.usable && $0.weight > 0 }) {
            let ids = Set(own.map(\.name))
            backend.servers += former.filter { !ids.contains($0.id) }
            backend.awaitsChecks = !backend.servers.contains { $0.usable && $0.weight > 0 }
        } else {
            byBackend[backend.name] = nil
            if byBackend.isEmpty { names = [:] }
        }
        return backend
    }
}

extension Configuration.Backend {
    fileprivate var hasGuards: Bool { self[dynamicMember: \.requestRules].contains(where: \.effect.isGuard) }
}
