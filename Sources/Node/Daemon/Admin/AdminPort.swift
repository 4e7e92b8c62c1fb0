// AdminPort: passes operators' requests from the status port to the components, and logs denied ones.
//
// To a node that has just started, the cluster seems to have no leader, no other nodes and none of its recent changes.
// It would refuse valid requests, and accept `force-leader`. So requests wait until it has heard its peers.

import Gossip
import NodeAdminAPI
import NodeStatus

final class AdminPort: Component {
    private let port: any StatusPortDriver
    private var waiting: [(ticket: AdminTicket, request: AdminRequest)] = []

    init(_ port: any StatusPortDriver) { self.port = port }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .tick:
            for (ticket, request) in port.drainAdminRequests() { waiting.append((ticket, request)) }
            if !waiting.isEmpty, hasHeardPeers(view) {
                for (ticket, request) in waiting { announce(.request(request, ticket)) }
                waiting = []
            }
            if let denial = port.pollDenials(now: view.now.nanoseconds) {
                record(.denied, marked: denial, level: .warning)
            }
        case .configurationChanged(.file): port.access = view.configuration.statusAccess
        default: break
        }
    }

    override func addStatus(to report: inout StatusReport, _ view: NodeView) {
        report.statusPort = StatusReport.StatusPort(denied: port.denied, turnedAway: port.turnedAway)
    }

    /// Also true once every running peer has had time to send its summaries, and its metrics with its version.
    private func hasHeardPeers(_ view: NodeView) -> Bool {
        if view.uptime >= .seconds(1) + view.core.configuration.timing.summary * 3 { return true }
        return view.hasCaughtUp && view.peers.allSatisfy { $0.applied != nil && view.metrics(of: $0.member) != nil }
    }
}
