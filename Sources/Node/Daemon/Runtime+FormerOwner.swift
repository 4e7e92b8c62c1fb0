// Runtime+FormerOwner: a node that has given up the VIP and keeps running serves its connections until they end.
// Control thread.

import Gossip
import NodeConfiguration
import NodeFence
import Proxy

/// The connections that this node kept when the VIP moved.
struct KeptConnections {
    let since: Instant
    var drain: Drain
    /// The proxy's count includes clients of this node's own address, and lacks other programs' clients.
    let clients = VIPConnections(.atVIP)
    let outsideClients = VIPConnections(.fromOutside)
    /// Since when this node has been unable to serve them.
    var failingSince: Instant?

    init(now: Instant) { (since, drain) = (now, Drain(.afterMove, startedAt: now, deadline: nil)) }

    /// The end of the last connection is not an event, so the drain polls.
    func deadline(now: Instant) -> Instant { drain.deadline ?? now.advanced(by: .milliseconds(250)) }
}

extension Runtime {
    /// Connections outlast a fault of this node that is shorter than this, such as a link that flaps.
    private static var faultTimeout: Duration { .seconds(3) }
    /// The gate of an older version forgets its node's connections after an hour of forwarding, and breaks them.
    private static var olderOwnerTimeout: Duration { .seconds(50 * 60) }

    func elapseKeptConnections(now: Instant) {
        routeOutbound(now: now)
        // A deposed leader that is cut off must not wait, because it drains as soon as it hears its successor.
        let isFailing = checks.result == .failing && !core.holdsAddress
        let wasFailing = exchange(&flows.resetsServices, with: isFailing)
        if isFailing { resetServiceConnections(isFirst: !wasFailing, now: now) }
        guard var kept = moves.kept else { return }
        // The core ends the drain by itself when the last VIP is removed.
        guard core.isDraining else { return endKeptConnections() }
        let isServing = network.hasLink && core.hasGate && answersClients && !isOwnerOffLink(now: now)
        kept.failingSince = isServing ? nil : kept.failingSince ?? now
        if kept.drain.deadline == nil, let reason = drainLimitReason(kept, now: now) {
            log.add(.drain, "\(reason): its remaining connections end within timeouts.drain")
            kept.drain.limit(to: now.advanced(by: configuration.timeouts.drain))
        }
        // Local programs keep connecting here if their packets can't be routed to the owner, so they can't prolong the drain.
        let clients = kept.since.duration(to: now) < configuration.timeouts.drain ? kept.clients : kept.outsideClients
        advance(&kept.drain, isServed: areServed(clients, now: now), now: now)
        moves.kept = kept
        guard kept.drain.isFinished else { return }
        endKeptConnections()
        feed(.drained, now: now)
    }

    func endKeptConnections() {
        guard moves.kept.take() != nil else { return }
        updateDraining()
    }

    /// Has the proxy ask HTTP clients to reconnect for as long as new connections go to another node.
    func updateDraining() {
        let isLeft = canaryPath.serving.map { $0.drain != nil } ?? (moves.kept != nil)
        dataPlane.setDraining(isLeft || moves.current != nil)
    }

    private func routeOutbound(now: Instant) {
        let owner = core.knownLeader(now: now).flatMap { configuration.nodes[$0.index].gossipAddress }
        let isOwner = !core.keepsFlows && (core.role == .leader || core.isForced)
        let isServing = core.keepsFlows || canaryPath.accepting.isActive || canaryPath.serving != nil
        let role: OutboundRouting.Role = isOwner ? .owner : isServing ? .serving(owner: owner) : .standby
        if flows.outbound == nil { flows.outbound = OutboundRouting(gate: gateTableName) }
        let problem = flows.outbound?.follow(role, vips: configuration.fenceAddresses(on: me), now: now)
        guard let problem, problem != exchange(&flows.outboundProblem, with: problem) else { return }
        log.log(
            .warning, "programs on this node can't reach the VIP's owner while it drains or serves a canary: \(problem)"
        )
    }

    /// A failed check may mean that this machine's database is no longer the primary, so its clients must move at once.
    private func resetServiceConnections(isFirst: Bool, now: Instant) {
        let proxied = configuration.frontends.lazy.filter { !$0.isForwardedByKernel }.flatMap {
            [vipAddresses] frontend in
            frontend.hosts(among: vipAddresses).map { $0.at(frontend.port) }
        }
        // While this node drains, a client with an outdated ARP entry can still connect.
        let interval: Duration = isFirst ? .zero : core.keepsFlows ? .milliseconds(250) : .seconds(5)
        let outcome = flows.services.reset(at: vipAddresses, except: Set(proxied), every: interval, now: now)
        if outcome.closed > 0 {
            log.add(.drain, "this node fails a leadership check: it reset its services' connections: \(outcome.closed)")
        }
        // Without the address, the connections get no more packets.
        guard outcome.mayHaveSurvivors else { return }
        moves.kept?.drain.limit(to: now)
        guard case .draining(var drain) = moves.current?.phase else { return }
        drain.limit(to: now)
        moves.current?.phase = .draining(drain)
    }

    /// Why this node can't keep its connections for as long as they last.
    private func drainLimitReason(_ kept: KeptConnections, now: Instant) -> String? {
        if kept.failingSince.map({ $0.duration(to: now) >= Self.faultTimeout }) ?? false {
            return isOwnerOffLink(now: now)
                ? "the VIP's owner is behind a router and can't forward packets to this node"
                : "this node can't serve clients"
        }
        if checks.result == .failing { return "this node fails a leadership check" }
        if !core.configuration.roster.votes(me) { return "this node is leaving the cluster" }
        guard kept.since.duration(to: now) >= Self.olderOwnerTimeout, let owner = core.owner(now: now), owner != me,
            !sharesFlows(owner)
        else { return nil }
        return "the VIP's owner runs an older version, which can't forward packets to this node any longer"
    }

    private func isOwnerOffLink(now: Instant) -> Bool { core.owner(now: now).map(network.offLink.contains) ?? false }

    /// No connection is left at the VIPs, and no canary needs this node to serve or forward any.
    private func areServed(_ clients: VIPConnections, now: Instant) -> Bool {
        guard canaryPath.serving == nil, canaryPath.targets.isEmpty else { return false }
        let interval: Duration = dataPlane.connections == 0 ? .milliseconds(500) : .seconds(2)
        let owner = core.owner(now: now).flatMap { configuration.nodes[$0.index].gossipAddress }
        return clients.areAbsent(vipAddresses, owner: owner, interval: interval, now: now)
    }
}
