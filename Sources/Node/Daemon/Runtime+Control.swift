// Runtime+Control: operators' requests, signals, planned moves, stop.
//
// A planned move (a hand-over, or a stop of the leader):
//
//   with the gate (nftables rules that let connections survive a move):
//     moving ───────────────▶ draining ──────────────▶ done: exit if stopping
//       the successor is        this node serves the connections it has, and says
//       elected; this node      `Connection: close` on each response; over when none
//       yields the VIP          is left (Runtime+FormerOwner), or on a node that
//                               stops when `timeouts.drain` has passed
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

import Glibc
import Gossip
import NodeAdminAPI
import NodeSupport
import Proxy

/// A planned move under way.
struct Move {
    enum Phase {
        case draining(Drain)
        case moving(until: Instant), resigning(until: Instant)
    }

    let target: MemberID?
    var thenExit: Bool
    /// The gate lets this node serve its connections after the move: it drains last instead of first.
    var keepsFlows: Bool
    /// A move that began without the gate switches to it if it becomes available before this time.
    var awaitsGateUntil: Instant?
    let startedAt: Instant
    var phase: Phase
    /// Data that the kernel still has to deliver on closed connections.
    let deliveries = UnackedBytes()
}

/// An operator's pending handover request.
struct MoveRequest {
    let ticket: AdminTicket
    let target: MemberID?
    let from: MemberID
    let deadline: Instant
    var askAgainAt: Instant
    /// Another node has led since.
    var hasMoved = false
}

/// The planned move and the requests that wait for it.
struct Moves {
    var current: Move?
    /// Set after a move until the connections have ended, unless this node is stopping.
    var kept: KeptConnections?
    /// The order to drop the VIP, delayed until no client is connected or until `at`.
    var pendingDrop: (order: UInt64, at: Instant)?
    var requests: [MoveRequest] = []
    /// Events for the core that are deferred to the next turn, because they arise while the core's effects are being
    /// carried out.
    var mustHandOver = false
    var mustResign = false
}

/// Commands that were proposed to the cluster and aren't committed yet.
struct Proposals {
    var count: UInt64 = 0
    /// The operators' requests that wait for an outcome.
    var waiting: [RequestID: AdminTicket] = [:]
    var document: DocumentWriting?
    /// The term in which this node, as leader, last cleaned up after writers that died.
    var tidiedTerm: UInt64 = 0
}

extension Runtime {
    /// The polling interval during a drain.
    private static var drainPoll: Duration { .milliseconds(2) }
    private static var dropPoll: Duration { .milliseconds(1) }
    private static var dropTimeout: Duration { .milliseconds(60) }
    /// How long a move may wait for the gate. The drain then restarts, and a stop must end within the time given to
    /// systemd.
    private static var gateTimeout: Duration { .seconds(5) }

    // MARK: Operators

    func takeAdminRequests(now: Instant) {
        for (ticket, request) in status.takeAdminRequests() {
            switch request {
            case .setAdmin where configuration.backends.isEmpty, .setWeight where configuration.backends.isEmpty,
                .add where configuration.backends.isEmpty:
                status.answer(ticket, status: 404, text: "this cluster has no backends", now: now.nanoseconds)
            case .setAdmin(let id, let state): propose(.setAdmin(id, state), ticket, now: now)
            case .setWeight(let id, let weight): propose(.setWeight(id, weight: weight), ticket, now: now)
            case .remove(let id): propose(.remove(id), ticket, now: now)
            case .add(let id, let address):
                guard configuration.backends.contains(where: { $0.name == id.backend }) else {
                    let known = configuration.backends.map(\.name).joined(separator: ", ")
                    status.answer(
                        ticket, status: 404, text: "there is no backend \(id.backend); the backends are \(known)",
                        now: now.nanoseconds)
                    continue
                }
                propose(.add(id, address: address.description), ticket, now: now)
            case .handover(let node): requestMove(to: node, ticket, now: now)
            case .reload: reload(for: ticket, now: now)
            case .bans(let request): changeBans(request, ticket, now: now)
            case .retry(let name): retry(name, ticket, now: now)
            case .forceLeader(let node): forceLeader(node, ticket, now: now)
            case .configuration(let request): change(request, ticket, now: now)
            case .certificate(let operation):
                do {
                    try operations.begin(
                        operation, ticket, certificates, sites: configuration.orderedSites,
                        directory: configuration.acme.url)
                } catch {
                    status.answer(ticket, status: 503, text: "\(error)", now: now.nanoseconds)
                }
            }
        }
    }

    /// Makes the last surviving node the leader. There is no quorum to relay the request, so it must be sent to that
    /// node.
    private func forceLeader(_ node: String, _ ticket: AdminTicket, now: Instant) {
        func answer(_ code: Int, _ text: String) {
            status.answer(ticket, status: code, text: text, now: now.nanoseconds)
        }
        guard let place = configuration.index(of: node) else {
            let known = configuration.memberNames
            return answer(404, "there is no node \(node); the nodes are \(known)")
        }
        guard MemberID(place) == me else {
            let url = configuration.statusURL(of: MemberID(place))
            return answer(
                409, "this is \(configuration.nodes[me.index].id); send the command to \(node) itself: --url \(url)")
        }
        if let problem = core.forceProblem(now: now) { return answer(409, problem) }
        let awaited = core.hasMajority(now: now) ? core.awaitedFounders(now: now) : []
        feed(.forceLeader, now: now)
        if !awaited.isEmpty {
            let names = awaited.map { configuration.nodes[$0.index].id }.joined(separator: " and ")
            return answer(200, "the new cluster begins without \(names)")
        }
        answer(
            200,
            "\(node) takes the VIP without a majority. As soon as a majority is reachable, the cluster elects a leader again"
        )
    }

    private func propose(_ command: Command, _ ticket: AdminTicket, now: Instant) {
        let request = nextRequest()
        proposals.waiting[request] = ticket
        feed(.propose(command, request), now: now)
    }

    func nextRequest() -> RequestID {
        proposals.count += 1
        return RequestID(origin: me, boot: boot, number: proposals.count)
    }

    func answer(_ request: RequestID, _ outcome: Outcome, now: Instant) {
        if let writing = proposals.document, writing.request == request {
            return resume(with: writing, outcome, now: now)
        }
        guard let ticket = proposals.waiting.removeValue(forKey: request) else { return }
        let ofBans = banning.responses.removeValue(forKey: request)
        let (code, text) =
            switch outcome {
            case .done: ofBans ?? (200, "done: a majority of the nodes has it on disk")
            case .refused(let reason): (409, reason)
            case .unacknowledged(let reason): (503, reason)
            }
        status.answer(ticket, status: code, text: text, now: now.nanoseconds)
    }

    private func requestMove(to node: String?, _ ticket: AdminTicket, now: Instant) {
        func refuse(_ code: Int, _ text: String) {
            status.answer(ticket, status: code, text: text, now: now.nanoseconds)
        }
        var target: MemberID?
        if let node {
            guard let place = configuration.index(of: node) else {
                return refuse(
                    404, "there is no node \(node); the nodes are \(configuration.memberNames)")
            }
            target = MemberID(place)
        }
        guard let leader = core.knownLeader(now: now) else { return refuse(503, "there is no leader to hand over now") }
        if target == leader { return refuse(409, "\(configuration.nodes[leader.index].id) is already the leader") }
        if let target, isWitness(target) {
            return refuse(409, "\(configuration.nodes[target.index].id) only votes (votesOnly): it never owns the VIP")
        }
        if let target, !core.isAlive(target, now: now) {
            return refuse(409, "\(configuration.nodes[target.index].id) can't take over: it is unreachable")
        }
        if let target, hasBlockedPorts(target, now: now, within: PortProbes.tick * 2),
            !hasBlockedPorts(leader, now: now)
        {
            let why = "clients couldn't reach a frontend's port there; `triad status` shows the remedy"
            return refuse(409, "\(configuration.nodes[target.index].id) can't take over: \(why)")
        }
        if let target, let why = kernelObjection(to: target, from: leader) {
            return refuse(409, "\(configuration.nodes[target.index].id) can't take over: \(why)")
        }
        if let problem = checkObjection(toHandoverFrom: leader, to: target, now: now) { return refuse(409, problem) }
        if core.role == .leader, let problem = core.handoverProblem(to: target, now: now) {
            return refuse(409, problem)
        }
        let timeout = configuration.timeouts.drain + .seconds(3)
        moves.requests.append(
            MoveRequest(
                ticket: ticket, target: target, from: leader, deadline: now.advanced(by: timeout),
                askAgainAt: now.advanced(by: .milliseconds(250))))
        feed(.requestHandover(to: target), now: now)
    }

    // MARK: Moves

    /// Hands over, drains, and then restarts in place. Has no effect on a node that is stopping.
    func beginRestart(now: Instant) {
        guard exitCode == nil, moves.current?.thenExit != true else { return }
        isRestarting = true
        resetProbesEverywhere(now: now)
        beginMove(to: nil, thenExit: true, now: now)
    }

    /// - Parameter thenExit: the process ends afterwards.
    func beginMove(to target: MemberID?, thenExit: Bool, now: Instant) {
        // The stop timeout covers the drain, an election and the resignation after it.
        if isRestarting {
            // After STOPPING=1 systemd would wait for the process to exit.
            service.reloading()
        } else if thenExit {
            service.stopping(within: configuration.timeouts.drain + handoverTimeout + .seconds(10))
        }
        if thenExit, moves.kept != nil {
            log.add(.drain, "\(isRestarting ? "restarting" : "stopping"): draining open connections")
            return drainBeforeExit(now: now)
        }
        guard moves.current == nil else {
            if thenExit { moves.current?.thenExit = true }
            return
        }
        let keepsFlows = canKeepFlows(to: target, now: now)
        // A node that can't serve clients has nothing to drain.
        let drain = Drain(
            canaryPath.serving == nil ? .beforeMove : .afterCanary, startedAt: now,
            deadline: now.advanced(by: core.condition.serves ? configuration.timeouts.drain : .zero))
        moves.current = Move(
            target: target, thenExit: thenExit, keepsFlows: keepsFlows,
            awaitsGateUntil: keepsFlows ? nil : now.advanced(by: Self.gateTimeout), startedAt: now,
            phase: keepsFlows ? .moving(until: now.advanced(by: handoverTimeout)) : .draining(drain))
        log.add(
            .drain,
            (isRestarting ? "restarting" : thenExit ? "stopping" : "handing over")
                + (keepsFlows ? ": open connections continue on this node" : ": draining open connections"))
        if !keepsFlows { dataPlane.setDraining(true) }
        moves.mustHandOver = keepsFlows
    }

    private func canKeepFlows(to target: MemberID?, now: Instant) -> Bool {
        core.role == .leader && core.movesKeepFlows(to: target, now: now)
    }

    /// How long a stopping node waits for its fence to remove the VIP. If it exits earlier, it can't report
    /// `vip-released`, and the notify command doesn't run.
    private static let releaseTimeout: Duration = .seconds(5)

    private var handoverTimeout: Duration { configuration.gossip.electionTimeoutMax * 2 }

    /// The core gave the VIP away. This node keeps serving its open connections until they end.
    func yield(order: UInt64, now: Instant) {
        fence?.yield(order: order)
        if moves.current?.thenExit ?? false { return drainBeforeExit(now: now) }
        (moves.current, moves.kept) = (nil, KeptConnections(now: now))
        updateDraining()
    }

    /// Drains a stopping node that has given up the VIP.
    private func drainBeforeExit(now: Instant) {
        let drain = Drain(.afterMove, startedAt: now, deadline: now.advanced(by: configuration.timeouts.drain))
        moves.current = Move(target: nil, thenExit: true, keepsFlows: true, startedAt: now, phase: .draining(drain))
        // A stopping node must not be elected again.
        (moves.kept, moves.mustResign) = (nil, true)
        updateDraining()
    }

    /// Drops the VIP. In a planned move it first waits briefly for a moment without clients. That is safe: the lease
    /// still runs, the successor waits for the release, and the fence removes the VIP when the lease expires.
    func relinquish(order: UInt64, now: Instant) {
        guard let move = moves.current, !move.keepsFlows else {
            fence?.drop(order: order)
            return
        }
        moves.pendingDrop = (order, now.advanced(by: Self.dropTimeout))
        elapseDrop(now: now)
    }

    private func elapseDrop(now: Instant) {
        guard let pending = moves.pendingDrop, now >= pending.at || dataPlane.connections == 0 else { return }
        moves.pendingDrop = nil
        fence?.drop(order: pending.order)
    }

    func moveDeadline(now: Instant) -> Instant? {
        if moves.pendingDrop != nil { return now.advanced(by: Self.dropPoll) }
        if moves.mustHandOver || moves.mustResign { return now }
        if moves.current != nil { return now.advanced(by: Self.drainPoll) }
        var times = moves.requests.map { min($0.askAgainAt, $0.deadline) }
        if let kept = moves.kept { times.append(kept.deadline(now: now)) }
        return times.min()
    }

    func elapseMove(now: Instant) {
        elapseDrop(now: now)
        answerMoveRequests(now: now)
        if moves.mustHandOver {
            moves.mustHandOver = false
            feed(.handover(to: moves.current?.target), now: now)
        }
        if moves.mustResign {
            moves.mustResign = false
            feed(.resign, now: now)
        }
        elapseKeptConnections(now: now)
        guard let current = moves.current else { return }
        switch current.phase {
        case .draining
        where !current.keepsFlows && now < current.awaitsGateUntil ?? now && canKeepFlows(to: current.target, now: now):
            log.add(.drain, "the gate is available now: open connections continue on this node")
            moves.current?.awaitsGateUntil = nil
            moves.current?.keepsFlows = true
            handOver(to: current.target, now: now)
        case .draining(var drain):
            advance(&drain, isServed: isServed(current, now: now), now: now)
            moves.current?.phase = .draining(drain)
            guard drain.isFinished else { return }
            guard current.keepsFlows else { return handOver(to: current.target, now: now) }
            feed(.drained, now: now)
            // This node may still have to forward packets to an earlier owner.
            if !core.keepsFlows { endMove(now: now) }
        case .moving(let deadline):
            if core.isIdle { return endMove(now: now) }
            guard now >= deadline else { return }
            guard current.thenExit else { return endMove(now: now) }
            if current.keepsFlows { return drainAsOwner(current, now: now) }
            moves.current?.phase = .resigning(until: now.advanced(by: Self.releaseTimeout))
            feed(.resign, now: now)
        case .resigning(let deadline):
            if core.isIdle || now >= deadline { endMove(now: now) }
        }
    }

    private func handOver(to target: MemberID?, now: Instant) {
        moves.current?.phase = .moving(until: now.advanced(by: handoverTimeout))
        feed(.handover(to: target), now: now)
    }

    /// Drains a stopping node that no other node took over from.
    private func drainAsOwner(_ move: Move, now: Instant) {
        let deadline = now.advanced(by: configuration.timeouts.drain)
        moves.current?.keepsFlows = false
        moves.current?.phase = .draining(Drain(.beforeMove, startedAt: move.startedAt, deadline: deadline))
        dataPlane.setDraining(true)
    }

    /// Steps a drain and carries out its effects.
    func advance(_ drain: inout Drain, isServed: @autoclosure () -> Bool, now: Instant) {
        drain.step(isServed: isServed(), now: now)
        while let effect = drain.nextEffect() {
            switch effect {
            case .closeIdle: dataPlane.closeIdle()
            case .reset: dataPlane.abandon(vipAddresses)
            }
        }
    }

    private func endMove(now: Instant) {
        guard let ended = moves.current, !ended.thenExit || !isSendingLastFlows(now: now) else { return }
        moves.current = nil
        if ended.thenExit {
            fence?.finish()
            log.add(.stopped, isRestarting ? "the node has shut down to restart" : "the node has shut down")
            exitCode = 0
        } else {
            updateDraining()
        }
    }

    private func answerMoveRequests(now: Instant) {
        var open: [MoveRequest] = []
        for var request in moves.requests {
            let leader = core.knownLeader(now: now)
            let owner = core.owner(now: now)
            if let leader, leader != request.from { request.hasMoved = true }
            if let leader, leader != request.from, configuration.vips.isEmpty || owner == leader {
                let isWanted = request.target == nil || request.target == leader
                status.answer(
                    request.ticket, status: isWanted ? 200 : 503,
                    text: "\(configuration.nodes[leader.index].id) leads now", now: now.nanoseconds)
            } else if request.hasMoved, leader == request.from {
                // Another request would move the VIP back and forth until the deadline.
                let name = configuration.nodes[request.from.index].id
                status.answer(
                    request.ticket, status: 503,
                    text: "\(name) leads again: the node that took over couldn't get the VIP; see its events",
                    now: now.nanoseconds)
            } else if now >= request.deadline {
                let name = configuration.nodes[request.from.index].id
                status.answer(
                    request.ticket, status: 503, text: "\(name) still leads: no node took over in time; see its events",
                    now: now.nanoseconds)
            } else {
                if now >= request.askAgainAt {
                    request.askAgainAt = now.advanced(by: .milliseconds(250))
                    if leader == request.from { feed(.requestHandover(to: request.target), now: now) }
                }
                open.append(request)
            }
        }
        moves.requests = open
    }

    /// Resets the remaining connections, so that no client mistakes them for complete, and flushes the access log and
    /// syslog. Called after the node has stopped. Waits at most a second for a worker that hangs.
    func endDataPlane() {
        defer { log.finish() }
        kernel.forwarder?.stop(keepsFlows: isRestarting)
        flows.outbound?.finish(configuration.fenceAddresses(on: me), now: Instant.now)
        for _ in 0..<100 {
            if dataPlane.isResponsive() { return dataPlane.stop() }
            usleep(10_000)
        }
    }

    // MARK: Signals

    func takeSignals(now: Instant) {
        for signal in SignalDescriptor.take(signals) {
            switch signal {
            case SIGHUP: reload(now: now)
            case SIGUSR1: dataPlane.reopenLog()
            default:
                // A second signal skips the drain.
                let isSecond = !isRestarting && (moves.current?.thenExit ?? false)
                isRestarting = false
                if isSecond {
                    feed(.resign, now: now)
                    moves.current?.phase = .resigning(until: now.advanced(by: .seconds(1)))
                } else {
                    beginMove(to: nil, thenExit: true, now: now)
                }
            }
        }
    }
}
