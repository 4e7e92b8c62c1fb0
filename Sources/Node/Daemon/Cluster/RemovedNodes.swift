// RemovedNodes: reports former members for as long as their status ports accept connections. Their gossip can't tell,
// because the kernel drops datagrams from other addresses than the members'.

import Gossip
import NodeConfiguration
import NodeScout
import NodeStatus
import Proxy

final class RemovedNodes: Component {
    private static let settings = ProbeSettings(interval: .seconds(2), timeout: .seconds(2), rise: 1, fall: 2)
    /// Longer than a reboot. After that, the address may belong to another machine.
    private static let retention = Duration.seconds(600)

    private struct Former {
        let id: String
        let check: ProbeTarget
        var seenAt: Instant
    }

    private let scout: any ScoutDriver
    /// The members' status ports, by node id.
    private var members: [String: SocketAddress] = [:]
    private var removed: [Former] = []

    init(_ scout: any ScoutDriver) { self.scout = scout }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .secondElapsed, .core(.membersChanged): if view.hasCaughtUp { review(view) }
        default: break
        }
    }

    private func review(_ view: NodeView) {
        let checks = removed.map(\.check)
        let before = exchange(&members, with: [:])
        for member in view.roster.voters {
            let node = Configuration.NodeEntry(
                id: view.roster.name(member), encodedAddress: view.roster.address(member))
            members[node.id] = SocketAddress(address: node.address, port: node.statusPort)
        }
        for (id, address) in before.sorted(by: { $0.key < $1.key }) where members[id] == nil {
            let check = ProbeTarget(id: "removed node \(id)", address: address, settings: Self.settings)
            removed.append(Former(id: id, check: check, seenAt: view.now))
        }
        for index in removed.indices where isRunning(removed[index]) { removed[index].seenAt = view.now }
        removed.removeAll { former in
            let isMember = members[former.id] != nil || members.values.contains(former.check.address)
            return isMember || former.seenAt.duration(to: view.now) > Self.retention
        }
        if removed.map(\.check) != checks {
            announce(.check(removed.map(\.check), MachineChecks(), for: .removedNodes))
        }
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        guard view.roster.votes(view.me) else { return }
        for former in removed where isRunning(former) {
            situation.facts.append(RemovedNodeFact(node: former.id, isForgotten: former.id == view.forgottenNode?.id))
        }
    }

    private func isRunning(_ former: Former) -> Bool { scout.views[former.check.id]?.verdict == .up }
}
