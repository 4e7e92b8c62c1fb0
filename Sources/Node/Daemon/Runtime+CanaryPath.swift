// Runtime+CanaryPath: carries out what `CanaryPath` wants, on the canary node and on the VIP's owner. Control thread.
//
// Only the canary node sees the end of a diverted connection, and only the owner knows whether it still forwards
// packets. Each learns the other's state from `CanaryFlags`, so diverted connections don't depend on the node that
// coordinates the change.

import Gossip
import NodeConfiguration
import NodeFence
import NodeNetlink
import NodeRollout
import Proxy

extension Runtime {
    private enum CanaryTiming {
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

    /// Call it in each turn.
    func elapseCanaryPath(now: Instant) {
        elapseAccepting(now: now)
        elapseSplit(now: now)
    }

    /// On the VIP's owner: the nodes that could take diverted connections, or why none can.
    func canaryTargets(now: Instant) -> (members: [MemberID], obstacle: String) {
        if let obstacle = splitObstacle { return ([], obstacle) }
        var members = configuration.members.filter { $0 != me }
        let conditions: [(isMet: (MemberID) -> Bool, obstacle: String)] = [
            ({ self.core.isAlive($0, now: now) }, "no other node is reachable"),
            ({ self.core.movesKeepFlows(to: $0, now: now) }, "no other node with a gate is on the VIP's link"),
            ({ self.failedCheck(of: $0, now: now) == nil }, "the other nodes fail a leadership check"),
            (sharesFamilyWithVIP, "no VIP has the IP version of the nodes' addresses"),
            (
                { self.canaryFlags(of: $0, now: now).contains(.available) },
                "the other nodes are draining, stopping or run an older version"
            ),
        ]
        for condition in conditions {
            members = members.filter(condition.isMet)
            if members.isEmpty { return ([], condition.obstacle) }
        }
        return (members, "")
    }

    var canaryFlags: CanaryFlags {
        var flags = CanaryFlags(canaryPath.targets.keys.map(CanaryFlags.forwards))
        if !isLeavingVIP { flags.insert(.available) }
        if canaryPath.accepting == .on { flags.insert(.accepting) }
        if canaryPath.serving != nil { flags.insert(.serving) }
        return flags
    }

    /// Empty for a node that has been unreachable for some seconds.
    func canaryFlags(of member: MemberID, now: Instant) -> CanaryFlags {
        guard let sample = overview.metrics.whole(of: member.index),
            sample.isFresh(now: now) || core.isAlive(member, now: now)
        else { return [] }
        return CanaryFlags(rawValue: sample.metrics[.canary])
    }

    private func sharesFamilyWithVIP(_ member: MemberID) -> Bool {
        vipAddresses.contains { $0.isIPv6 == configuration.nodes[member.index].gossipAddress?.isIPv6 }
    }

    func isOwnedElsewhere(_ now: Instant) -> Bool { core.owner(now: now).map { $0 != me } ?? false }

    /// The VIP is about to leave this node's interface. A former owner that keeps its connections can be a canary node.
    private var isLeavingVIP: Bool {
        moves.current != nil || (moves.kept.map { $0.drain.deadline != nil } ?? core.keepsFlows)
    }

    // MARK: The canary node

    private var acceptObstacle: String? {
        let name = configuration.nodes[me.index].id
        if configuration.vips.isEmpty || fence == nil { return "the cluster has no VIP" }
        if !core.hasGate { return "\(name) has no gate" }
        if !core.isIdle { return "\(name) became the leader" }
        if moves.current?.thenExit == true { return "\(name) is stopping" }
        return isLeavingVIP ? "\(name) is still draining after a handover" : nil
    }

    private func elapseAccepting(now: Instant) {
        if let serving = canaryPath.serving, fence?.lastOrder != serving.order {
            // This node owns the VIP now, and the diverted connections are like any other.
            endServing()
        }
        if canaryPath.accepting.isActive, let obstacle = acceptObstacle { canaryPath.accepting = .failed(obstacle) }
        if canaryPath.accepting == .starting { startAccepting(now: now) }
        guard var serving = canaryPath.serving else { return }
        if canaryPath.accepting.isActive {
            guard serving.drain != nil else { return }
            (serving.drain, serving.unreachableSince) = (nil, nil)
            canaryPath.serving = serving
            updateDraining()
        } else {
            drainCanary(serving, now: now)
        }
    }

    private func startAccepting(now: Instant) {
        let deadline = canaryPath.acceptDeadline ?? now.advanced(by: CanaryTiming.timeout)
        canaryPath.acceptDeadline = deadline
        let name = configuration.nodes[me.index].id
        if canaryPath.serving != nil {
            if hasVIPs {
                canaryPath.accepting = .on
            } else if now >= deadline {
                canaryPath.accepting = .failed("\(name) could not add the VIP to its interface in time")
            }
        } else if flows.outbound?.leadsToOwner == true, let order = fence?.lastOrder {
            canaryPath.serving = CanaryPath.Serving(order: order)
            canaryPath.acceptDeadline = nil
            fence?.yield(order: order)
            updateDraining()
        } else if now >= deadline {
            canaryPath.accepting = .failed("\(name) could not route its own programs to the VIP's owner; see its log")
        }
    }

    /// The routes can't tell, because those for the VIPs lead to the owner.
    private var hasVIPs: Bool {
        guard var watch = try? AddressWatch(), let entries = try? watch.look() else { return false }
        return vipAddresses.allSatisfy { vip in entries.contains { $0.address.hasSameHost(as: vip) } }
    }

    private func drainCanary(_ before: CanaryPath.Serving, now: Instant) {
        var serving = before
        if serving.drain == nil { dataPlane.setDraining(true) }
        var drain = serving.drain ?? Drain(.afterCanary, startedAt: now, deadline: nil)
        // A former owner gets the packets of diverted connections like those of its others, and drains them together.
        let isFormerOwner = core.keepsFlows
        let isForwarded =
            isFormerOwner
            || configuration.members.contains { canaryFlags(of: $0, now: now).contains(.forwards(to: me)) }
        // During an election this node may become the owner.
        serving.unreachableSince = isForwarded || !isOwnedElsewhere(now) ? nil : serving.unreachableSince ?? now
        if let since = serving.unreachableSince, since.duration(to: now) >= CanaryTiming.unreachable {
            drain.limit(to: now)
        }
        // The proxy's count includes clients of this node's own address, so only the kernel can tell.
        let interval: Duration = dataPlane.connections == 0 ? .milliseconds(500) : .seconds(2)
        let clients = canaryPath.clients
        advance(
            &drain, isServed: isFormerOwner || clients.areAbsent(vipAddresses, interval: interval, now: now), now: now)
        serving.drain = drain
        canaryPath.serving = serving
        guard drain.isFinished else { return }
        if !isFormerOwner { fence?.drop(order: serving.order) }
        endServing()
    }

    private func endServing() {
        canaryPath.serving = nil
        updateDraining()
    }

    // MARK: The owner

    private var splitObstacle: String? {
        let name = configuration.nodes[me.index].id
        if configuration.vips.isEmpty { return "the cluster has no VIP" }
        if !core.holdsAddress { return "\(name) no longer owns the VIP" }
        if !core.hasGate { return "the VIP's owner has no gate" }
        return moves.current == nil ? nil : "\(name) is handing over the VIP"
    }

    private func elapseSplit(now: Instant) {
        let selection = canaryPath.splitting.isActive ? select(now: now) : nil
        guard selection != nil || !canaryPath.targets.isEmpty || canaryPath.sent.order != SplitOrder() else { return }
        // After a move the new owner sends packets here for as long as this node drains.
        let getsPackets = core.keepsFlows || !isOwnedElsewhere(now)
        for (target, end) in canaryPath.targets {
            let isNeeded = getsPackets && canaryFlags(of: target, now: now).contains(.serving)
            // Counted from now: after a stall of this node, the target's flags may still wait in the socket.
            let next = isNeeded ? nil : end ?? now.advanced(by: CanaryTiming.forwardingTail)
            canaryPath.targets.updateValue(next, forKey: target)
            if let next, now >= next { canaryPath.targets.removeValue(forKey: target) }
        }
        let order = SplitOrder(targets: canaryPath.targets.keys.sorted(), selection: selection)
        guard order != canaryPath.sent.order || canaryPath.sent.at.duration(to: now) >= CanaryTiming.renewal else {
            return
        }
        canaryPath.sent = (order, now)
        fence?.split(order, until: now.advanced(by: CanaryTiming.splitLease))
    }

    /// The new connections to divert; nil while the target doesn't accept them, and when the split fails.
    private func select(now: Instant) -> SplitOrder.Selection? {
        guard let split = canaryPath.wantedSplit else { return nil }
        let deadline = canaryPath.splitDeadline ?? now.advanced(by: CanaryTiming.timeout)
        canaryPath.splitDeadline = deadline
        let name = configuration.nodes[split.target.index].id
        let ports = Set(split.ports).sorted()
        let accepts = canaryFlags(of: split.target, now: now).contains(.accepting)
        var problem = splitObstacle
        if !core.isAlive(split.target, now: now) {
            problem = problem ?? "\(name) is unreachable"
        } else if !(1...FenceLimits.splitPortsMax).contains(ports.count) {
            problem = "a traffic split needs 1 to \(FenceLimits.splitPortsMax) ports"
        } else if !accepts, canaryPath.splitting == .on || now >= deadline {
            problem = problem ?? "\(name) doesn't accept diverted connections"
        } else if now >= deadline {
            problem = problem ?? "nft did not confirm the traffic split in time"
        }
        if let problem { canaryPath.splitting = .failed(problem) }
        guard problem == nil, accepts else { return nil }
        canaryPath.targets.updateValue(nil, forKey: split.target)
        return SplitOrder.Selection(
            id: canaryPath.splitID, target: split.target, ports: ports, clients: TrafficSplit.clients, seed: split.seed)
    }

    func handle(_ report: SplitReport, now: Instant) {
        let isActive = canaryPath.splitting.isActive
        switch report {
        case .active(canaryPath.splitID) where isActive:
            (canaryPath.splitting, canaryPath.splitDeadline) = (.on, now.advanced(by: CanaryTiming.timeout))
        case .refused(canaryPath.splitID, let reason) where isActive: canaryPath.splitting = .failed(reason)
        case .active, .refused: break
        case .lost(let reason):
            if canaryPath.targets.isEmpty { return }
            log.log(.warning, "the traffic split is gone, and connections to the canary node are reset: \(reason)")
            canaryPath.targets = [:]
            if isActive { canaryPath.splitting = .failed(reason) }
        }
    }
}
