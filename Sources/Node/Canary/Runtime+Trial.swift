// Runtime+Trial: the control thread's part in a trial. It tells the other threads how things are, and has the fence take packets for VIPs
// that another node owns.
//
//   no ── wanted ──▶ begun ── the VIPs are here, silent ──▶ yes ── not wanted any more ──▶ draining ── no client is left ──▶ no
//
// For the fence that is a yield like the one after a planned move, with the number of the core's last order. Any later order of the core ends
// it: then that counts.

import Gossip
import NodeConfiguration
import NodeFence
import Proxy

/// Of the control thread alone.
struct TrialState {
    struct Guesthood {
        /// The core's last order when it began.
        let order: UInt64
        var isHere = false
        /// The drain, once it has begun.
        var move: Move?
    }

    var borrowed: Guesthood?
    /// The process becomes the program anew when it has stopped.
    var restarts = false
    var toldAt = Instant(nanoseconds: 0)
    var pace = Pace()

    /// They are told in the next turn: a restart may be asked for right after a change.
    mutating func outdateFacts() { toldAt = Instant(nanoseconds: 0) }
}

/// How many requests there are in a minute.
struct Pace: Sendable {
    private static let span = Duration.seconds(60)
    private var marks: [(at: Instant, requests: Int)] = []

    /// - Parameter requests: since the node's start.
    /// - Returns: those of a minute, by the last one; before the first is over by what there was of it.
    mutating func note(_ requests: Int, now: Instant) -> Int {
        marks.removeAll { $0.at.duration(to: now) > Self.span }
        marks.append((now, requests))
        let passed = marks[0].at.duration(to: now).milliseconds
        return passed > 0 ? Int(Double(requests - marks[0].requests) * Self.span.milliseconds / passed) : 0
    }
}

extension Runtime {
    private static var factsEvery: Duration { .seconds(1) }
    /// The kernel may have begun connections that no worker has seen yet.
    private static var borrowedAtLeast: Duration { .seconds(1) }
    /// Idle clients are told so long before the drain's end, and busy ones are reset so long before the VIPs go.
    private static var sheddingTime: Duration { .milliseconds(500) }
    private static var resetTime: Duration { .milliseconds(50) }

    /// In each turn.
    func elapseTrial(now: Instant) {
        if now >= trial.toldAt.advanced(by: Self.factsEvery) {
            trial.toldAt = now
            changes.trial.note(trialFacts(now: now))
        }
        if !trial.restarts, exitCode == nil, moves.current?.thenExit != true, now >= changes.trial.restartsAt {
            trial.restarts = true
            beginMove(to: nil, thenExit: true, now: now)
        }
        if let borrower = changes.trial.borrower, !core.isAlive(borrower, now: now) || !core.holdsAddress {
            changes.trial.finish()
        }
        let isWanted = changes.trial.borrowsUntil > now
        guard let borrowed = trial.borrowed else {
            if isWanted { beginBorrowing(now: now) }
            return
        }
        guard fence?.lastOrder == borrowed.order else {
            // The core has decided otherwise meanwhile.
            if borrowed.move != nil { dataPlane.setDraining(moves.current != nil) }
            trial.borrowed = nil
            return changes.trial.note(isWanted ? .refused("it has another part in the cluster now") : .no)
        }
        if isWanted { goOnBorrowing(borrowed, now: now) } else { drainBorrowed(borrowed, now: now) }
    }

    private func beginBorrowing(now: Instant) {
        if let problem = borrowingProblem { return changes.trial.note(.refused(problem)) }
        guard let order = fence?.lastOrder else { return }
        trial.borrowed = TrialState.Guesthood(order: order)
        changes.trial.note(.begun)
        fence?.yield(order: order)
    }

    private var borrowingProblem: String? {
        if configuration.vips.isEmpty || fence == nil { return "the cluster has no VIP" }
        if !core.hasGate { return "it has no gate" }
        if core.role == .leader || core.holdsAddress { return "it leads" }
        return core.keepsFlows || moves.current != nil
            ? "it still serves clients of an earlier move, or is stopping" : nil
    }

    private func goOnBorrowing(_ borrowed: TrialState.Guesthood, now: Instant) {
        if borrowed.move != nil {
            // The next trial came before the last one's clients had left.
            trial.borrowed?.move = nil
            dataPlane.setDraining(moves.current != nil)
        }
        if borrowed.isHere { return }
        let vips = configuration.vips.compactMap { SocketAddress(address: $0.host, port: 0) }
        guard vips.allSatisfy({ network.routes?.route(to: $0)?.isLocal ?? false }) else { return }
        trial.borrowed?.isHere = true
        changes.trial.note(.yes)
    }

    /// As after a planned move.
    private func drainBorrowed(_ borrowed: TrialState.Guesthood, now: Instant) {
        guard let move = borrowed.move else {
            dataPlane.setDraining(true)
            trial.borrowed?.move = Move(
                target: nil, thenExit: false, keepsFlows: true, startedAt: now, yieldedAt: now, phase: .draining,
                deadline: now.advanced(by: configuration.timeouts.drain))
            return
        }
        let isOver = now >= move.startedAt.advanced(by: Self.borrowedAtLeast) && isServed(move, now: now)
        if !isOver, now < move.deadline {
            if now >= move.deadline.advanced(by: .zero - Self.sheddingTime) { dataPlane.closeIdle() }
            return
        }
        if !isOver, !move.hasAbandoned {
            trial.borrowed?.move?.hasAbandoned = true
            trial.borrowed?.move?.deadline = now.advanced(by: Self.resetTime)
            return dataPlane.abandon(configuration.vips.compactMap { SocketAddress(address: $0.host, port: 0) })
        }
        fence?.drop(order: borrowed.order)
        trial.borrowed = nil
        dataPlane.setDraining(moves.current != nil)
        changes.trial.note(.no)
    }

    private func trialFacts(now: Instant) -> TrialDesk.Facts {
        var facts = changes.trial.facts
        (facts.unready, facts.index) = (unready(now: now), core.appliedIndex)
        facts.addressProblem = addressFact(now: now)?.problems.first?.text
        facts.owner = core.owner(now: now).map { configuration.nodes[$0.index].id }
        facts.requestsPerMinute = trial.pace.note(dataPlane.totals[.requests], now: now)
        let others = configuration.members.filter { $0 != me }
        let able = core.holdsAddress ? others.filter { core.movesKeepFlows(to: $0, now: now) } : []
        facts.borrowers = able.map { configuration.nodes[$0.index].id }
        facts.problem =
            configuration.vips.isEmpty
            ? "the cluster has no VIP"
            : core.hasGate ? "no other node with a gate is on the VIP's link" : "the VIP's owner has no gate"
        return facts
    }
}
