// FormerOwner: a node that has given up the VIP and keeps running serves its connections until they end, and routes its
// own programs to the new owner meanwhile.

import Gossip
import NodeFence
import NodeSupport

struct FormerOwnerState {
    /// Set after a move until the connections have ended, unless this node is stopping.
    var drain: Drain?
}

final class FormerOwner: Component {
    /// Connections outlast a fault of this node that is shorter than this, such as a link that flaps.
    private static let faultTimeout = Duration.seconds(3)
    /// Packet loss that the traffic has caused is over this long after a move.
    private static let lossTimeout = Duration.seconds(20)

    private let dataPlane: any DataPlaneDriver
    private let outbound: any OutboundDriver
    private let table: any ConnectionTable
    private let services: BackgroundTask<ServiceConnections.Outcome>
    private var clients: VIPConnections
    @Output private var state: FormerOwnerState
    private var movedAt = Instant(nanoseconds: 0)
    private var idleClosedAt = Instant(nanoseconds: 0)
    /// Since when this node has been unable to serve its connections.
    private var failingSince: Instant?
    /// nil unless this node fails a leadership check.
    private var servicesResetAt: Instant?
    private var loggedRoutingError: String?

    init(_ drivers: Drivers, _ output: Output<FormerOwnerState>) {
        (dataPlane, outbound, table) = (drivers.dataPlane, drivers.machine.outbound, drivers.connections)
        (services, clients, _state) = (BackgroundTask("services", on: drivers.tasks), VIPConnections(drivers), output)
    }

    /// The end of the last connection is not an event, so the drain polls.
    override func deadline(now: Instant) -> Instant? {
        state.drain.map { $0.deadline ?? now.advanced(by: .milliseconds(250)) }
    }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .tick:
            routeOutbound(view)
            resetServices(view)
            if let drain = state.drain { advance(drain, view) }
        case .core(.yield) where view.move.exit == nil:
            (movedAt, failingSince, state.drain) = (
                view.now, nil, Drain(.afterMove, startedAt: view.now, deadline: nil)
            )
        case .acquiringVIP, .stopping: state.drain = nil
        case .abortDrain: state.drain?.limit(to: view.now)
        default: break
        }
    }

    override func shutDown(_ exit: NodeExit, _ view: NodeView) { outbound.finish(view.vips.addresses, now: view.now) }

    private func advance(_ before: Drain, _ view: NodeView) {
        // The core ends the drain by itself when the last VIP is removed.
        guard view.core.isDraining else { return state.drain = nil }
        var drain = before
        let timeout = view.configuration.timeouts.drain
        let isServing = view.links.areUp && view.core.hasGate && view.workers.areResponsive && !isOwnerOffLink(view)
        failingSince = isServing ? nil : failingSince ?? view.now
        closeIdleIfFaulty(view)
        if drain.deadline == nil, let reason = limitReason(view) {
            record(.drain, "\(reason): its remaining connections end within timeouts.drain")
            drain.limit(to: view.now.advanced(by: timeout))
        }
        // Local programs keep connecting here if their packets can't be routed to the owner, so they can't prolong the drain.
        drain.advance(dataPlane, view) {
            view.canaryPath.serving == nil && view.canaryPath.targets.isEmpty
                && clients.areAbsent(countingLocal: movedAt.duration(to: view.now) < timeout, view)
        }
        state.drain = drain.isFinished ? nil : drain
        if drain.isFinished { feed(.drained) }
    }

    /// An idle client would learn of the move only with its next request, which this node's network fault would fail.
    private func closeIdleIfFaulty(_ view: NodeView) {
        guard idleClosedAt < movedAt, movedAt.duration(to: view.now) >= Drain.idleGrace else { return }
        let missesBackend = !view.core.missedBackends(of: view.me, now: view.now).isEmpty
        let lacksAbility = !view.core.missingAbilities(of: view.me, now: view.now).isEmpty
        guard missesBackend || lacksAbility || view.paths.lossyMembers.contains(view.me) else { return }
        idleClosedAt = view.now
        dataPlane.closeIdle()
    }

    /// Why this node can't keep its connections for as long as they last.
    private func limitReason(_ view: NodeView) -> String? {
        if let failingSince, failingSince.duration(to: view.now) >= Self.faultTimeout {
            return isOwnerOffLink(view)
                ? "the VIP's owner is behind a router and can't forward packets to this node"
                : "this node can't serve clients"
        }
        if view.checks.result == .failing { return "this node fails a leadership check" }
        if view.core.isLossy(view.me), movedAt.duration(to: view.now) >= Self.lossTimeout {
            return "this node loses packets"
        }
        return view.roster.votes(view.me) ? nil : "this node is leaving the cluster"
    }

    private func isOwnerOffLink(_ view: NodeView) -> Bool { view.owner.map(view.links.offLink.contains) ?? false }

    private func routeOutbound(_ view: NodeView) {
        var role = OutboundRouting.Role.standby
        if !view.core.keepsFlows, view.leads || view.core.isForced {
            role = .owner
        } else if view.core.keepsFlows || view.canaryPath.accepting.isActive || view.canaryPath.serving != nil {
            role = .serving(owner: view.leader.flatMap { view.configuration.nodes[$0.index].gossipAddress })
        }
        guard let error = outbound.update(role, vips: view.vips.addresses, now: view.now),
            assign(error, to: &loggedRoutingError)
        else { return }
        log(.warning, "programs on this node can't reach the VIP's owner while it drains or serves a canary: \(error)")
    }

    /// A failed check may mean that this machine's database is no longer the primary, so its clients must move at once.
    /// A deposed leader that is cut off must not wait either, because it drains as soon as it hears its successor.
    private func resetServices(_ view: NodeView) {
        if let outcome = services.take() {
            if outcome.closed > 0 {
                record(
                    .drain, "this node fails a leadership check: it reset its services' connections: \(outcome.closed)")
            }
            // Without the address, the connections get no more packets.
            if outcome.mayHaveSurvivors, !view.core.holdsAddress { announce(.abortDrain) }
        }
        guard view.checks.result == .failing, !view.core.holdsAddress else { return servicesResetAt = nil }
        // While this node drains, a client with an outdated ARP entry can still connect.
        let interval: Duration = view.core.keepsFlows ? .milliseconds(250) : .seconds(5)
        guard !services.isPending, servicesResetAt.map({ $0.duration(to: view.now) >= interval }) ?? true else {
            return
        }
        servicesResetAt = view.now
        let scope = view.connectionScope
        let proxied = Set(view.configuration.probeTargets.map(\.address))
        if !services.start({ [table] in table.resetServices(in: scope, except: proxied) }) { announce(.abortDrain) }
    }
}
