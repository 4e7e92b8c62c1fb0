// PortFact: a frontend's port at a VIP that the standby nodes can't reach any more (Daemon/Fitness/PROBES.md).

package struct PortFact: Fact, Equatable {
    package enum State: Sendable {
        /// Clients can't reach the port at this node, which owns the VIP.
        case blocked
        /// The port was blocked while this node owned the VIP, and nothing shows that it is repaired.
        case suspect
        /// Some nodes reach the port, and others don't.
        case partial
        /// One node doesn't reach the port, and no other node can test it.
        case unconfirmed
        /// No node reaches the port, but the frontend accepts other clients or is at a connection limit.
        case restricted
    }

    /// This node.
    package var node: String
    var frontend: String
    /// The VIP with the port.
    var address: String
    package var state: State
    /// The cause and the remedy, if this node's firewall blocks the port.
    package var firewall: String?
    /// The nodes whose probes fail; for `suspect`, their probes of this node's own address.
    package var probers: [String] = []
    /// The probes get a reset instead of no answer.
    package var isRefused = false

    package let isOwn = true

    package init(node: String, frontend: String, address: String, state: State, firewall: String? = nil) {
        self.node = node
        self.frontend = frontend
        self.address = address
        self.state = state
        self.firewall = firewall
    }

    private var kind: Problem.Kind {
        switch state {
        case .blocked: .portBlocked
        case .suspect: .portSuspect
        case .partial, .unconfirmed, .restricted: .portPartlyBlocked
        }
    }

    package var problems: [Problem] {
        let port = "frontend \(frontend) at \(address)"
        let failure = "probes from \(probers.listed) \(isRefused ? "are refused" : "get no answer")"
        let cause = firewall?.replacing("this machine", with: "node \(node)")
        let search =
            "check the firewall, NAT rules and routes of node \(node), the network in front of it, and whether another machine has the VIP"
        let intended = "if the port was closed to the nodes on purpose, `triad restart` ends this report"
        let recovery =
            "it is fit again when the port is seen to open, after 5m in which another node serves it, or after a restart"
        let text =
            switch state {
            case .blocked:
                "clients can't reach frontend \(frontend) at \(address): \(cause ?? "\(failure); \(search); \(intended)")"
            case .suspect:
                "node \(node) is unfit to own the VIP, because clients couldn't reach \(port) there: "
                    + (cause
                        ?? "\(probers.isEmpty ? "" : "\(failure) at \(node)'s own address too; ")\(search); \(recovery)")
            case .partial:
                "some nodes can't reach \(port): \(failure), but other nodes' probes succeed; check the firewall of node "
                    + "\(node), and the firewall and routes of \(probers.listed)"
            case .unconfirmed:
                "clients may not reach \(port): \(failure), and no other node can test it; \(search); `triad handover` moves the VIP"
            case .restricted:
                "some clients can't reach \(port): \(failure), although node \(node) has other clients there; \(search); \(intended)"
            }
        return [
            Problem(
                state == .blocked ? .outage : .warning, kind, node: state == .suspect ? node : "",
                of: "\(frontend)/\(address)", text)
        ]
    }
}

/// This node can't send probes.
package struct ProberFact: Fact {
    /// Why the raw socket can't be opened.
    var problem: String?

    package let isOwn = true

    package init(problem: String?) { self.problem = problem }

    package var problems: [Problem] {
        let what = "this node can't probe the VIP's ports"
        return problem.map {
            [
                Problem(
                    .notice, .cannotProbe, node: Problem.thisNode,
                    "\(what) (\($0)): a blocked port may go unnoticed; give the process CAP_NET_RAW")
            ]
        } ?? []
    }
}
