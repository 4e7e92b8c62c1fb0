// Startup: ends the wait of the first clients. The workers accept connections before the node knows which servers are up,
// and queue the requests that would get 503 only for that reason.

import Gossip
import NodeConfiguration
import Proxy

final class Startup: Component {
    /// The time for the first lookups and health checks, in addition to that for an election.
    private static let checkTime = Duration.seconds(2)

    private let dataPlane: any DataPlaneDriver
    private var isOver = false

    init(_ dataPlane: any DataPlaneDriver) { self.dataPlane = dataPlane }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        guard case .tick = event, !isOver else { return }
        let hasTimedOut = view.uptime >= view.core.configuration.timing.silence + Self.checkTime
        isOver = hasTimedOut || knowsAllServers(view)
        if isOver { dataPlane.setStarting(false) }
    }

    private func knowsAllServers(_ view: NodeView) -> Bool {
        guard view.hasCaughtUp, view.servers.isPublished else { return false }
        return zip(view.configuration.backends, view.servers.list.backends).allSatisfy { backend, servers in
            let awaitsChecks = servers.contains { $0.admin == .ready && !hasCurrentHealth($0, view) }
            return !Self.awaitsNames(backend, servers: servers.count) && !awaitsChecks
        }
    }

    private static func awaitsNames(_ backend: Configuration.Backend, servers: Int) -> Bool {
        servers < backend.servers.count || backend.discovery != nil && servers == 0
    }

    /// Marks the backends that wait for a lookup.
    static func markUnknownAddresses(in table: inout ServerTable, _ view: NodeView) {
        for (index, backend) in zip(table.backends.indices, view.configuration.backends) {
            table.backends[index].lacksAddresses = awaitsNames(backend, servers: table.backends[index].servers.count)
        }
    }

    /// A server that was down in the previous run may be up now.
    private func hasCurrentHealth(_ server: ActiveServer, _ view: NodeView) -> Bool {
        switch server.health {
        case .unknown: false
        case .up: true
        case .down, .drain: view.core.view(of: server.id, by: view.me)?.health == server.health
        }
    }
}
