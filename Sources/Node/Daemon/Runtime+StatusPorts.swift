// Runtime+StatusPorts: has the scout connect to the other nodes' status ports, so that a firewall rule shows in the
// status before a configuration change needs the port. Control thread.

import Gossip
import NodeConfiguration
import NodeRollout
import NodeStatus
import Proxy

struct StatusPortWatch {
    private static let settings = ProbeSettings(interval: .seconds(5), timeout: .seconds(2), rise: 1, fall: 1)
    /// Several checks. A node that has just restarted gossips before its next check passes.
    private static let grace = Duration.seconds(15)

    private(set) var targets: [ProbeTarget] = []
    private var failures: [String: (fact: StatusPortFact, since: Instant)] = [:]

    /// - Parameter views: the scout's results.
    /// - Returns: whether the targets have changed.
    mutating func note(_ peers: [NodeSnapshot.Peer], _ views: Prober.Views, now: Instant) -> Bool {
        let before = (targets: exchange(&targets, with: []), failures: exchange(&failures, with: [:]))
        for peer in peers {
            guard let address = peer.address else { continue }
            let id = "status port of \(peer.id)"
            targets.append(ProbeTarget(id: id, address: address, settings: Self.settings))
            guard peer.isAlive, let view = views[id], view.verdict == .down else { continue }
            let fact = StatusPortFact(node: peer.id, address: address.description, reason: view.reason)
            failures[peer.id] = (fact, before.failures[peer.id]?.since ?? now)
        }
        return targets != before.targets
    }

    func facts(now: Instant) -> [StatusPortFact] {
        failures.sorted { $0.key < $1.key }.filter { $0.value.since.duration(to: now) >= Self.grace }.map(\.value.fact)
    }
}

extension Runtime {
    /// Once a second.
    func watchStatusPorts(now: Instant) {
        // With such a `status.address`, the operator has closed the ports to the other nodes on purpose.
        let isClosed = configuration.statusAddressProblem(of: configuration.nodes[me.index]) != nil
        let peers = isClosed ? [] : changeControl.view.peers
        if overview.statusPorts.note(peers, scout.views, now: now) { published.stale = .all }
    }
}
