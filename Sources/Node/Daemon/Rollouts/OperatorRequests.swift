// OperatorRequests: the admin routes that concern the cluster's configuration. It parses a request in the background,
// has `Rollouts` run its procedure, and keeps the client's ticket until the outcome is known.

import Gossip
import NodeAdminAPI
import NodeRollout
import NodeSupport

final class OperatorRequests: Component {
    private static let requestsMax = 16
    /// Every procedure ends sooner by its own timeouts, unless a disk hangs.
    private static let timeout = Duration.seconds(7_200)

    private struct Client {
        let procedure: UInt64
        let ticket: AdminTicket
        let until: Instant
        var cancelsOnDisconnect: Bool
    }

    private let drivers: Drivers
    private let task: BackgroundTask<(AdminTicket, OperatorAction)>
    private var clients: [Client] = []

    init(_ drivers: Drivers) {
        (self.drivers, task) = (drivers, BackgroundTask("admin", limit: Self.requestsMax, on: drivers.tasks))
    }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .request(.configuration(let request), let ticket) where request.verb != .question && request.verb != .join:
            guard let origin = drivers.statusPort.origin(of: ticket) else {
                return emit(.respond(ticket, StatusResponse(409, "the client has disconnected")))
            }
            let (node, scout) = (view.snapshot(drivers.inspectors), drivers.scout.process)
            let isStarted = task.start { (ticket, node.action(for: request, from: origin, scout: scout)) }
            if !isStarted { emit(.respond(ticket, .busy)) }
        case .procedureFinished(let id, let outcome): finish(id, outcome)
        case .secondElapsed:
            for client in clients where view.now >= client.until { finish(client.procedure, .timedOut) }
        case .tick:
            while let (ticket, action) = task.take() { perform(action, ticket, view) }
            for (index, client) in clients.enumerated()
            where client.cancelsOnDisconnect && drivers.statusPort.hasDisconnected(client.ticket) {
                clients[index].cancelsOnDisconnect = false
                announce(.procedure(client.procedure, .cancel(reason: "the command was interrupted")))
            }
        default: break
        }
    }

    private func perform(_ action: OperatorAction, _ ticket: AdminTicket, _ view: NodeView) {
        switch action {
        case .respond(let response): emit(.respond(ticket, response))
        case .start where clients.count >= Self.requestsMax: emit(.respond(ticket, .busy))
        case .start(let request, let cancels):
            let (id, until) = (drivers.clock.uniqueID(), view.now.advanced(by: Self.timeout))
            clients.append(Client(procedure: id, ticket: ticket, until: until, cancelsOnDisconnect: cancels))
            announce(.startProcedure(id, request))
        }
    }

    private func finish(_ procedure: UInt64, _ outcome: ChangeOutcome) {
        guard let index = clients.firstIndex(where: { $0.procedure == procedure }) else { return }
        let ticket = clients.remove(at: index).ticket
        // The plan of a large site takes a while to encode.
        if outcome.plan != nil, task.start({ (ticket, .respond(outcome.response)) }) { return }
        emit(.respond(ticket, outcome.response))
    }
}
