// Handover: a planned move of the VIP away from this node, and this node's stop or restart.
//
//   with the gate (nftables rules that let connections survive a move):
//     moving ───────────────▶ draining ──────────────▶ done: exit if stopping
//       the successor is        this node serves the connections it has, and says
//       elected; this node      `Connection: close` on each response; over when none
//       yields the VIP          is left (`FormerOwner`), or on a node that stops
//                               when its time limits have passed (`Timeouts`)
//
//   without:
//     draining ─────────────▶ moving ──────────────▶ done: take requests again, or exit
//       as above, idle          the successor is        │
//       clients are shed        elected and this node   └ nobody took over: go on as before,
//                               lets go (core)            or, when stopping, resign and exit
//
// A stop also takes the second path when no node can take over, or on a follower, which has nothing to move. A move on
// the second path switches to the first if the gate becomes available soon: a node that has just started needs a moment
// to install it.

import Gossip

struct MoveState {
    var isActive = false
    /// HTTP clients are asked to reconnect.
    var isDraining = false
    /// How the process ends after the move.
    var exit: NodeExit?
}

final class Handover: Component {
    private enum Phase {
        case draining(Drain)
        case moving(until: Instant), resigning(until: Instant)
    }

    private static let dropTimeout = Duration.milliseconds(60)
    /// How long a move may wait for the gate. The drain then restarts, and a stop must end within the time given to
    /// systemd.
    private static let gateTimeout = Duration.seconds(5)
    /// How long a stopping node waits for its fence to remove the VIP. If it exits earlier, it can't report
    /// `vip-released`, and the notify command doesn't run.
    private static let releaseTimeout = Duration.seconds(5)

    private let machine: any Machine
    private let dataPlane: any DataPlaneDriver
    private var unacked: UnackedBytes
    @Output private var state: MoveState
    private var phase: Phase? {
        didSet {
            state.isActive = phase != nil
            if case .draining = phase { state.isDraining = true } else if phase == nil { state.isDraining = false }
        }
    }
    private var target: MemberID?
    /// The gate lets this node serve its connections after the move: it drains last instead of first.
    private var keepsFlows = false
    /// A stop has tried a second successor. The first may have stopped too recently for this node to know.
    private var hasRetried = false
    private var startedAt = Instant(nanoseconds: 0)
    /// Until when a stopping node may finish requests after the move. It counts from the signal, as a supervisor does.
    private var requestDeadline: Instant?
    /// A move that began without the gate switches to it if it becomes available before this time.
    private var awaitsGateUntil: Instant?
    /// The order to drop the VIP, delayed until no client is connected or until `at`.
    private var pendingDrop: (order: UInt64, at: Instant)?

    init(_ drivers: Drivers, _ output: Output<MoveState>) {
        machine = drivers.machine
        dataPlane = drivers.dataPlane
        unacked = UnackedBytes(drivers)
        _state = output
    }

    /// The end of the last connection is not an event, so a move polls.
    override func deadline(now: Instant) -> Instant? {
        pendingDrop == nil && phase == nil ? nil : now.advanced(by: .milliseconds(pendingDrop == nil ? 2 : 1))
    }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .tick:
            unacked.collect(now: view.now)
            dropIfDue(now: view.now)
            if let phase { advance(phase, view) }
        case .core(.handoverWanted(let target)): begin(to: target, view)
        case .restart where state.exit == nil: stop(.restart, view)
        case .stopSignal where state.exit != .stop: stop(.stop, view)
        case .stopSignal:
            // A second signal skips the drain.
            phase = .resigning(until: view.now.advanced(by: .seconds(1)))
            feed(.resign)
        case .abortDrain:
            guard case .draining(var drain) = phase else { return }
            drain.limit(to: view.now)
            phase = .draining(drain)
        case .acquiringVIP: pendingDrop = nil
        case .core(.yield(let order)):
            machine.fence?.yield(order: order)
            if state.exit == nil { phase = nil } else { drainBeforeExit(view) }
        case .core(.drop(let order)):
            // A planned move waits briefly for a moment without clients. That is safe: the lease still runs, the
            // successor waits for the release, and the fence removes the VIP when the lease expires.
            pendingDrop = (order, phase == nil || keepsFlows ? view.now : view.now.advanced(by: Self.dropTimeout))
            dropIfDue(now: view.now)
        default: break
        }
    }

    private var activity: String { state.exit.map { $0 == .restart ? "restarting" : "stopping" } ?? "handing over" }

    private func electionTimeout(_ view: NodeView) -> Duration { view.configuration.gossip.electionTimeoutMax * 2 }

    private func drainEnd(_ view: NodeView) -> Instant { view.now.advanced(by: view.configuration.timeouts.drain) }

    private func canKeepFlows(_ view: NodeView) -> Bool {
        view.leads && view.core.movesKeepFlows(to: target, now: view.now)
    }

    private func stop(_ exit: NodeExit, _ view: NodeView) {
        state.exit = exit
        requestDeadline = view.now.advanced(by: view.configuration.timeouts.requestDrain)
        // The drain, an election and its retry, and the resignation after it.
        let timeout = view.configuration.timeouts.requestDrain + electionTimeout(view) * 2 + .seconds(10)
        announce(.stopping(isRestart: exit == .restart, within: timeout))
        guard view.formerOwner.drain != nil else { return begin(to: nil, view) }
        record(.drain, "\(activity): draining open connections")
        drainBeforeExit(view)
    }

    private func begin(to target: MemberID?, _ view: NodeView) {
        guard phase == nil else { return }
        (self.target, startedAt) = (target, view.now)
        unacked.reset()
        keepsFlows = canKeepFlows(view)
        awaitsGateUntil = keepsFlows ? nil : view.now.advanced(by: Self.gateTimeout)
        record(
            .drain, activity + (keepsFlows ? ": open connections continue on this node" : ": draining open connections")
        )
        if keepsFlows { return transferLeadership(view) }
        // A node that can't serve clients has nothing to drain.
        phase = .draining(
            Drain(
                view.canaryPath.serving == nil ? .beforeMove : .afterCanary, startedAt: view.now,
                deadline: view.core.condition.serves ? drainEnd(view) : view.now))
    }

    /// Drains a stopping node that has given up the VIP, and keeps it from being elected again.
    private func drainBeforeExit(_ view: NodeView) {
        target = nil
        keepsFlows = true
        startedAt = view.now
        awaitsGateUntil = nil
        unacked.reset()
        phase = .draining(
            Drain(.afterMove, startedAt: view.now, deadline: drainEnd(view), requestDeadline: requestDeadline))
        feed(.resign)
    }

    private func transferLeadership(_ view: NodeView) {
        phase = .moving(until: view.now.advanced(by: electionTimeout(view)))
        // A single node that stops has no successor to miss.
        if state.exit == nil || !view.otherMembers.isEmpty { feed(.handover(to: target)) }
    }

    private func dropIfDue(now: Instant) {
        guard let pending = pendingDrop, now >= pending.at || dataPlane.connections == 0 else { return }
        pendingDrop = nil
        machine.fence?.drop(order: pending.order)
    }

    private func advance(_ current: Phase, _ view: NodeView) {
        let now = view.now
        let awaitsGate = awaitsGateUntil.map { now < $0 } ?? false
        switch current {
        case .draining where !keepsFlows && awaitsGate && canKeepFlows(view):
            record(.drain, "the gate is available now: open connections continue on this node")
            (awaitsGateUntil, keepsFlows) = (nil, true)
            transferLeadership(view)
        case .draining(var drain):
            // Clients that this node forwards to a canary node count, too.
            drain.advance(dataPlane, view) {
                dataPlane.connections == 0 && view.canaryPath.targets.isEmpty
                    && unacked.areDelivered(from: view.vips.hosts, now: now)
            }
            phase = .draining(drain)
            guard drain.isFinished else { return }
            guard keepsFlows else { return transferLeadership(view) }
            feed(.drained)
            // This node may still have to forward packets to an earlier owner.
            if !view.core.keepsFlows { end(view) }
        case .moving(let deadline):
            if view.core.isIdle { return end(view) }
            guard now >= deadline else { return }
            guard state.exit != nil else { return end(view) }
            // No node took over from a node that stops.
            if keepsFlows, !hasRetried, canKeepFlows(view) {
                hasRetried = true
                return transferLeadership(view)
            }
            if exchange(&keepsFlows, with: false) {
                return phase = .draining(Drain(.beforeMove, startedAt: startedAt, deadline: drainEnd(view)))
            }
            phase = .resigning(until: now.advanced(by: Self.releaseTimeout))
            feed(.resign)
        case .resigning(let deadline): if view.core.isIdle || now >= deadline { end(view) }
        }
    }

    private func end(_ view: NodeView) {
        guard let exit = state.exit else { return phase = nil }
        // The new owner doesn't have all of this node's kernel flows yet.
        if view.kernel.report.own.isSending, view.isOwnedElsewhere { return }
        record(.stopped, exit == .restart ? "the node has shut down to restart" : "the node has shut down")
        emit(.exit(exit))
    }
}

extension Drain {
    /// Steps the drain and carries out its effects.
    mutating func advance(_ dataPlane: any DataPlaneDriver, _ view: NodeView, isServed: () -> Bool) {
        step(isServed: isServed(), now: view.now)
        while let effect = nextEffect() {
            switch effect {
            case .closeIdle: dataPlane.closeIdle()
            case .endStreams: dataPlane.endStreams()
            case .reset: dataPlane.abandon(view.vips.hosts)
            }
        }
    }
}
