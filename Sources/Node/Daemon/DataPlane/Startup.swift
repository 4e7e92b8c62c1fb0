// Startup: ends the wait of the first clients. The workers accept connections before the node knows which servers are up,
// and queue the requests that would get 503 only for that reason.

import Gossip
import NodeConfiguration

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
            let awaitsNames = servers.count < backend.servers.count || backend.discovery != nil && servers.isEmpty
            let awaitsChecks = servers.contains { $0.admin == .ready && !hasCurrentHealth($0, view) }
            return !awaitsNames && !awaitsChecks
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
