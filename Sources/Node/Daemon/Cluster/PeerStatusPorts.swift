// PeerStatusPorts: has the scout connect to the other nodes' status ports, so that a firewall rule shows in the status
// before a configuration change needs the port.

import Gossip
import NodeScout
import NodeStatus
import Proxy

final class PeerStatusPorts: Component {
    private static let settings = ProbeSettings(interval: .seconds(5), timeout: .seconds(2), rise: 1, fall: 1)
    /// Several checks. A node that has just restarted gossips before its next check passes.
    private static let grace = Duration.seconds(15)

    private let scout: any ScoutDriver
    private var targets: [ProbeTarget] = []
    private var failures: [String: (fact: StatusPortFact, since: Instant)] = [:]

    init(_ scout: any ScoutDriver) { self.scout = scout }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        guard case .secondElapsed = event else { return }
        let before = (targets: exchange(&targets, with: []), failures: exchange(&failures, with: [:]))
        // With such a `status.address`, the operator has closed the ports to the other nodes on purpose.
        for peer in view.configuration.statusAddressProblem(of: view.node) == nil ? view.peers : [] {
            let node = view.configuration.nodes[peer.member.index]
            guard let address = SocketAddress(address: node.address, port: node.statusPort) else { continue }
            let id = "status port of \(node.id)"
            targets.append(ProbeTarget(id: id, address: address, settings: Self.settings))
            guard peer.isAlive, let result = scout.views[id], result.verdict == .down else { continue }
            let fact = StatusPortFact(node: node.id, address: address.description, reason: result.reason)
            failures[node.id] = (fact, before.failures[node.id]?.since ?? view.now)
        }
        if targets != before.targets { announce(.check(targets, MachineChecks(), for: .statusPorts)) }
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        for (_, failure) in failures.sorted(by: { $0.key < $1.key })
        where failure.since.duration(to: view.now) >= Self.grace {
            situation.facts.append(failure.fact)
        }
    }
}
