// AdminPort: passes operators' requests from the status port to the components, and logs denied ones.

import NodeStatus

final class AdminPort: Component {
    private let port: any StatusPortDriver

    init(_ port: any StatusPortDriver) { self.port = port }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .tick:
            for (ticket, request) in port.drainAdminRequests() { announce(.request(request, ticket)) }
            if let denial = port.pollDenials(now: view.now.nanoseconds) { record(.denied, denial, level: .warning) }
        case .configurationChanged(.file): port.access = view.configuration.statusAccess
        default: break
        }
    }

    override func addStatus(to report: inout StatusReport, _ view: NodeView) {
        report.statusPort = StatusReport.StatusPort(denied: port.denied, turnedAway: port.turnedAway)
    }
}
