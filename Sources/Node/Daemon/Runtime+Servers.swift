// Runtime+Servers: tells workers and checks which servers there are and which of them are usable.
//
// This happens once, at the end of each turn. A change to one server updates only its entry: rebuilding a table of a
// thousand servers costs a millisecond, and there may be hundreds of changes a second. The whole table is rebuilt when
// servers are added or removed, and when one server's change affects others (panic mode, reloads).

import Gossip
import Proxy
import NodeConfiguration

/// Servers, or this node's view of them, that changed since workers and checks were last told.
enum StaleServers: Equatable {
    case all
    /// Positions in the current server list.
    case some(Set<ServerList.Position>)

    static let none = StaleServers.some([])

    mutating func insert(_ position: ServerList.Position) {
        guard case .some(var positions) = self else { return }
        // Without a second reference, the set isn't copied.
        self = .all
        positions.insert(position)
        self = .some(positions)
    }
}

/// The server state that was last published to workers and checks.
struct PublishedServers {
    var table = ServerTable(version: 0, backends: [])
    /// Previous servers that stay in use after a reload.
    var held = HeldServers()
    /// The servers to publish at the end of the turn.
    var stale = StaleServers.all
    /// The backends whose panic mode was logged.
    var panicking: Set<String> = []
}

extension Runtime {
    func serverChanged(_ id: ServerID) {
        guard let (position, isPanicNew) = servers.update(id, core.table[id]) else { return }
        if isPanicNew { published.stale = .all } else { published.stale.insert(position) }
    }

    func tellServers(now: Instant) {
        guard published.stale != .none else { return }
        if case .some(let positions) = published.stale, canary.candidate == nil,
            !positions.contains(where: { servers.isRestricted($0.backend, by: core.table.selections) })
        {
            published.table.version += 1
            for position in positions {
                published.table.backends[position.backend].servers[position.number] = servers.entry(
                    at: position, isOutHere: isOutHere)
            }
            for index in Set(positions.map(\.backend)) {
                let backend = published.table.backends[index]
                published.table.backends[index] = published.held.complete(
                    backend, servers.backends[index], names.answers)
            }
        } else {
            var targets = servers.probeTargets(configuration: configuration) + changes.candidates
            targets += overview.statusPorts.targets
            if let candidate = canary.candidate {
                targets += publishServers(of: candidate)
            } else {
                published.table = freshTable(of: servers)
            }
            scout.setTargets(targets, machine: machineChecks)
        }
        (published.stale, kernel.isStale) = (.none, true)
        dataPlane.publish(published.table)
        tellPanics()
    }

    /// Builds the workers' table for these servers.
    func freshTable(of servers: ServerList) -> ServerTable {
        let table = servers.table(version: published.table.version + 1, isOutHere: isOutHere)
        let completed = published.held.complete(table, of: servers, answers: names.answers)
        return servers.restrict(completed, to: core.table.selections)
    }

    func isOutHere(_ name: String) -> Bool {
        let verdict = scout.verdict(of: name)
        return verdict == .down || verdict == .drain
    }
}
