// CanaryRouting: gets a canary's clients to the canary node. It runs on that node and on the VIP's owner.
//
// Only the canary node sees the end of a diverted connection, and only the owner knows whether it still forwards
// packets. Each learns the other's state from `CanaryFlags`, so diverted connections don't depend on the node that
// coordinates the change.

import Gossip
import NodeFence
import NodeRollout
import NodeStatus
import NodeSupport

final class CanaryRouting: Component {
    private enum Timing {
        /// For a path to start, and for the fence to confirm a renewal.
        static let timeout: Duration = .seconds(3)
        static let renewal: Duration = .milliseconds(500)
        /// New connections are diverted for this long after the last renewal.
        static let splitLease: Duration = .milliseconds(1500)
        /// The owner keeps forwarding for this long after it has no reason to: clients need a moment to follow a move.
        static let forwardingTail: Duration = .seconds(1)
        /// The canary node resets its connections when no peer has reported for this long that it forwards them.
        static let unreachable: Duration = .seconds(3)
    }

    private let machine: any Machine
    private let dataPlane: any DataPlaneDriver
    private var clients: VIPConnections
    @Output private var path: CanaryPath
    private var session: CanarySession?
    /// The last order to the fence.
    private var sent = (order: SplitOrder(), at: Instant(nanoseconds: 0))

    init(_ drivers: Drivers, _ output: Output<CanaryPath>) {
        machine = drivers.machine
        dataPlane = drivers.dataPlane
        clients = VIPConnections(drivers)
        _path = output
    }

    override func deadline(now: Instant) -> Instant? { path.deadline(now: now) }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .tick:
            updateAccepting(view)
            updateSplit(view)
        case .canary(let demand, _): apply(demand, view)
        case .fence(.split(let report)): handle(report, now: view.now)
        case .fence(.died): handle(.lost(reason: "the fence was restarted"), now: view.now)
        default: break
        }
    }

    override func addMetrics(to row: inout NodeRow, _ view: NodeView) {
        var flags = CanaryFlags(path.targets.keys.map(CanaryFlags.forwards))
        if !isLeavingVIP(view) { flags.insert(.available) }
        if path.accepting == .on { flags.insert(.accepting) }
        if path.serving != nil { flags.insert(.serving) }
        row[.canary] = flags.rawValue
    }

    private func apply(_ demand: CanaryDemand, _ view: NodeView) {
        if assign(demand.session, to: &session) { (path.wantsToAccept, path.wantedSplit) = (false, nil) }
        guard let session else { return }
        path.wantsToAccept = demand.accepts
        guard let (node, ports) = demand.split else { return }
        guard let target = view.member(named: node) else { return path.splitting = .failed("\(node) isn't a member") }
        path.wantedSplit = TrafficSplit(target: target, ports: ports, seed: UInt32(truncatingIfNeeded: session.id))
    }

    // MARK: The canary node

    /// The VIP is about to leave this node's interface. A former owner that keeps its connections can be a canary node.
    private func isLeavingVIP(_ view: NodeView) -> Bool {
        view.move.isActive || (view.formerOwner.drain.map { $0.deadline != nil } ?? view.core.keepsFlows)
    }

    private func acceptError(_ view: NodeView) -> String? {
        let name = view.node.id
        if view.configuration.vips.isEmpty || machine.fence == nil { return "the cluster has no VIP" }
        if !view.core.hasGate { return "\(name) has no gate" }
        if !view.core.isIdle { return "\(name) became the leader" }
        if view.move.exit != nil { return "\(name) is stopping" }
        return isLeavingVIP(view) ? "\(name) is still draining after a handover" : nil
    }

    private func updateAccepting(_ view: NodeView) {
        // After a later order this node owns the VIP, and the diverted connections are like any other.
        if let serving = path.serving, machine.fence?.lastOrder != serving.order { path.serving = nil }
        if path.accepting.isActive, let error = acceptError(view) { path.accepting = .failed(error) }
        if path.accepting == .starting { startAccepting(view) }
        guard let serving = path.serving else { return }
        path.serving = path.accepting.isActive ? CanaryPath.Serving(order: serving.order) : drain(serving, view)
    }

    private func startAccepting(_ view: NodeView) {
        let deadline = path.acceptDeadline ?? view.now.advanced(by: Timing.timeout)
        path.acceptDeadline = deadline
        if path.serving != nil {
            // The routes can't tell, because those for the VIPs lead to the owner.
            if machine.has(view.vips.hosts) {
                path.accepting = .on
            } else if view.now >= deadline {
                path.accepting = .failed("\(view.node.id) could not add the VIP to its interface in time")
            }
        } else if machine.outbound.leadsToOwner, let fence = machine.fence {
            (path.serving, path.acceptDeadline) = (CanaryPath.Serving(order: fence.lastOrder), nil)
            fence.yield(order: fence.lastOrder)
        } else if view.now >= deadline {
            path.accepting = .failed("\(view.node.id) could not route its own programs to the VIP's owner; see its log")
        }
    }

    /// - Returns: nil when the last diverted connection has ended.
    private func drain(_ serving: CanaryPath.Serving, _ view: NodeView) -> CanaryPath.Serving? {
        var drain = serving.drain ?? Drain(.afterCanary, startedAt: view.now, deadline: nil)
        // A former owner gets the packets of diverted connections like those of its others, and drains them together.
        let isFormerOwner = view.core.keepsFlows
        let isForwarded =
            isFormerOwner || view.members.contains { view.canaryFlags(of: $0).contains(.forwards(to: view.me)) }
        // During an election this node may become the owner.
        let since = isForwarded || !view.isOwnedElsewhere ? nil : serving.unreachableSince ?? view.now
        if let since, since.duration(to: view.now) >= Timing.unreachable { drain.limit(to: view.now) }
        drain.advance(dataPlane, view) { isFormerOwner || clients.areAbsent(countingLocal: true, view) }
        if !drain.isFinished { return CanaryPath.Serving(order: serving.order, drain: drain, unreachableSince: since) }
        if !isFormerOwner { machine.fence?.drop(order: serving.order) }
        return nil
    }

    // MARK: The owner

    private func updateSplit(_ view: NodeView) {
        let (now, selection) = (view.now, path.splitting.isActive ? select(view) : nil)
        guard selection != nil || !path.targets.isEmpty || sent.order != SplitOrder() else { return }
        // After a move the new owner sends packets here for as long as this node drains.
        let getsPackets = view.core.keepsFlows || !view.isOwnedElsewhere
        for (target, end) in path.targets {
            let isNeeded = getsPackets && view.canaryFlags(of: target).contains(.serving)
            // Counted from now: after a stall of this node, the target's flags may still wait in the socket.
            let next = isNeeded ? nil : end ?? now.advanced(by: Timing.forwardingTail)
            path.targets.updateValue(next, forKey: target)
            if let next, now >= next { path.targets.removeValue(forKey: target) }
        }
        let order = SplitOrder(targets: path.targets.keys.sorted(), selection: selection)
        guard order != sent.order || sent.at.duration(to: now) >= Timing.renewal else { return }
        sent = (order, now)
        machine.fence?.split(order, until: now.advanced(by: Timing.splitLease))
    }

    /// The new connections to divert; nil while the target doesn't accept them, and when the split fails.
    private func select(_ view: NodeView) -> SplitOrder.Selection? {
        guard let split = path.wantedSplit else { return nil }
        let deadline = path.splitDeadline ?? view.now.advanced(by: Timing.timeout)
        path.splitDeadline = deadline
        let (name, ports) = (view.name(split.target), Set(split.ports).sorted())
        let accepts = view.canaryFlags(of: split.target).contains(.accepting)
        var error = view.splitError
        if !view.isAlive(split.target) {
            error = error ?? "\(name) is unreachable"
        } else if !(1...FenceLimits.splitPortsMax).contains(ports.count) {
            error = "a traffic split needs 1 to \(FenceLimits.splitPortsMax) ports"
        } else if !accepts, path.splitting == .on || view.now >= deadline {
            error = error ?? "\(name) doesn't accept diverted connections"
        } else if view.now >= deadline {
            error = error ?? "nft did not confirm the traffic split in time"
        }
        if let error { path.splitting = .failed(error) }
        guard error == nil, accepts else { return nil }
        path.targets.updateValue(nil, forKey: split.target)
        return SplitOrder.Selection(
            id: path.splitID, target: split.target, ports: ports, clients: TrafficSplit.clients, seed: split.seed)
    }

    private func handle(_ report: SplitReport, now: Instant) {
        let isActive = path.splitting.isActive
        switch report {
        case .active(path.splitID) where isActive:
            (path.splitting, path.splitDeadline) = (.on, now.advanced(by: Timing.timeout))
        case .refused(path.splitID, let reason) where isActive: path.splitting = .failed(reason)
        case .lost(let reason) where !path.targets.isEmpty:
            log(.warning, "the traffic split is gone, and connections to the canary node are reset: \(reason)")
            path.targets = [:]
            if isActive { path.splitting = .failed(reason) }
        case .active, .refused, .lost: break
        }
    }
}

extension NodeView {
    var canaryProgress: CanaryProgress {
        CanaryProgress(
            session: servers.canary.session?.id, loading: servers.canary.loading, accepting: canaryPath.accepting,
            splitting: canaryPath.splitting)
    }

    /// On the VIP's owner: the nodes that could take diverted connections, or why none can.
    var canaryTargets: (members: [MemberID], skipReason: String) {
        if let splitError { return ([], splitError) }
        var members = otherMembers
        func isMet(_ condition: (MemberID) -> Bool) -> Bool {
            members = members.filter(condition)
            return !members.isEmpty
        }
        if !isMet(isAlive) { return ([], "no other node is reachable") }
        if !isMet({ !isEvacuated($0) }) { return ([], "the other nodes are evacuated") }
        if !isMet({ core.movesKeepFlows(to: $0, now: now) }) {
            return ([], "no other node with a gate is on the VIP's link")
        }
        if !isMet({ failedCheck(of: $0) == nil }) { return ([], "the other nodes fail a leadership check") }
        if !isMet({ member in vips.hosts.contains { $0.isIPv6 == host(of: member)?.isIPv6 } }) {
            return ([], "no VIP has the IP version of the nodes' addresses")
        }
        let isAvailable = isMet { canaryFlags(of: $0).contains(.available) }
        return (members, isAvailable ? "" : "the other nodes are draining or stopping")
    }

    /// Empty for a node that has been unreachable for some seconds.
    func canaryFlags(of member: MemberID) -> CanaryFlags {
        CanaryFlags(rawValue: (isAlive(member) ? metrics(of: member) : freshMetrics(of: member))?[.canary] ?? 0)
    }

    fileprivate var splitError: String? {
        if configuration.vips.isEmpty { return "the cluster has no VIP" }
        if !core.holdsAddress { return "\(node.id) no longer owns the VIP" }
        if !core.hasGate { return "the VIP's owner has no gate" }
        return move.isActive ? "\(node.id) is handing over the VIP" : nil
    }
}
