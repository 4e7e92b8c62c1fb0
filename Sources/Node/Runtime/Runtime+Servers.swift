// Runtime+Servers: tells workers and checks which servers there are and which of them are usable.
//
// Once a turn, at its end, whatever happened in it. What changed of a server is told of that server alone: with a thousand
// of them the whole table costs a millisecond, and changes may come by the hundred each second. The whole is told when
// servers come or go, and when one server's change means something for others (panics, reloads).

import Gossip
import Proxy
import NodeConfiguration

/// Servers, or this node's view of them, that changed since workers and checks were last told.
enum StaleServers: Equatable {
    case all
    /// As the list of servers has them now.
    case some(Set<ServerList.Position>)

    static let none = StaleServers.some([])

    mutating func insert(_ position: ServerList.Position) {
        guard case .some(var positions) = self else { return }
        positions.insert(position)
        self = .some(positions)
    }
}

/// What has been published of servers to workers and checks.
struct PublishedServers {
    var table = ServerTable(version: 0, backends: [])
    /// Beside those that the file and the cluster name.
    var held = HeldServers()
    /// Of whom they are told at the end of the turn.
    var stale = StaleServers.all
    /// Backends whose verdicts are ignored, as was told.
    var panicking: Set<String> = []
}

extension Runtime {
    func serverChanged(_ id: ServerID) {
        guard let (position, isPanicNew) = servers.update(id, core.table[id]) else { return }
        if isPanicNew { published.stale = .all } else { published.stale.insert(position) }
    }

    func tellServers(now: Instant) {
        guard published.stale != .none else { return }
        // Held servers stand among a backend's own.
        if case .some(let positions) = published.stale, published.held.byBackend.isEmpty, canary.candidate == nil {
            published.table.version += 1
            for position in positions {
                published.table.backends[position.backend].servers[position.number] = servers.entry(
                    at: position, isOutHere: isOutHere)
            }
        } else {
            var targets = servers.probeTargets(configuration: configuration) + changes.candidates
            if let candidate = canary.candidate {
                targets += publishServers(of: candidate)
            } else {
                published.table = freshTable(of: servers)
            }
            scout.setTargets(targets)
        }
        published.stale = .none
        dataPlane.publish(published.table)
        tellPanics()
    }

    /// What workers are to be told of these servers.
    func freshTable(of servers: ServerList) -> ServerTable {
        let table = servers.table(version: published.table.version + 1, isOutHere: isOutHere)
        return published.held.complete(table, of: servers, answers: names.answers)
    }

    func isOutHere(_ name: String) -> Bool {
        let verdict = scout.verdict(of: name)
        return verdict == .down || verdict == .drain
    }
}
