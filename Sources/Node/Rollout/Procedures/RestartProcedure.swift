// RestartProcedure: `triad restart` for one node. The command sends one request for each node in turn. Pure.
//
//   checking ── its binary runs ──▶ ordering ── it has accepted ──▶ returning ── it has caught up ──▶ settling ──▶ canary
//
// A node that restarts itself responds as soon as it has accepted.

import Gossip
import NodeSupport

struct RestartProcedure: ChangeProcedure {
    private enum Timeout {
        /// In addition to the node's drain.
        static let back = Duration.seconds(60)
        static let poll = Duration.milliseconds(200)
        /// A node that has just started doesn't know to whom it last promised the VIP, and may delay the next handover.
        static let settling = Duration.seconds(2)
    }

    private indirect enum Phase: Sendable {
        case new, checking, ordering
        case returning(until: Instant)
        case settling
        case canary(CanaryRun)
    }

    /// The pending change that the status shows while the canary runs.
    private var pending: PendingChange
    private var isAnnounced = false
    private let node: String
    private let wantsCanary: Bool
    private let drain: Duration
    private var phase = Phase.new
    private var formerBoot: UInt64?
    private var version = ""
    private var problem = "it doesn't respond"
    private var wakeAt: Instant?
    private var effects: [ProcedureEffect] = []

    /// - Parameter atMs: milliseconds since 1970.
    init(id: UInt64, node: String, wantsCanary: Bool, drain: Duration, from author: String = "", atMs: Int64 = 0) {
        (self.node, self.wantsCanary, self.drain) = (node, wantsCanary, drain)
        pending = PendingChange(
            id: id, node: "", boot: 0, text: "", from: author, note: "restart of \(node)", atMs: atMs, canary: node)
    }

    var deadline: Instant? { if case .canary(let run) = phase { run.deadline } else { wakeAt } }

    mutating func nextEffect() -> ProcedureEffect? { effects.isEmpty ? nil : effects.removeFirst() }

    mutating func step(_ event: ProcedureEvent, _ view: ChangeView, now: Instant) {
        switch (phase, event) {
        case (.new, _):
            if let problem = restartError(view) { return effects.append(.finish(ChangeOutcome(problem))) }
            (phase, formerBoot) = (.checking, view.peers.first { $0.id == node }?.boot)
            effects.append(.request(node: node, .binary))
        case (.checking, .response(_, .binary, .success(.text(let installed)))):
            // Another node may have gone down meanwhile.
            if let problem = restartError(view) { return effects.append(.finish(ChangeOutcome(problem))) }
            (phase, version) = (.ordering, installed)
            effects.append(.request(node: node, .restart))
        case (.ordering, .response(_, .restart, .success)):
            if node == view.node { return succeed("\(node) restarts with triad \(version)") }
            (phase, wakeAt) = (.returning(until: now.advanced(by: drain + Timeout.back)), now)
        case (.ordering, .response(_, _, .failure(let problem))) where problem.isUnreachable:
            let text = "\(node) may or may not be restarting: \(problem). No other node was restarted"
            effects.append(.finish(ChangeOutcome(result: .unknown, status: 503, text: text)))
        case (.checking, .cancel(let reason)): fail("nothing was restarted: \(reason)")
        case (.ordering, .cancel(let reason)), (.returning, .cancel(let reason)), (.settling, .cancel(let reason)):
            fail("\(reason); the restart of \(node) goes on")
        case (.checking, .response(_, _, .failure(let problem))), (.ordering, .response(_, _, .failure(let problem))):
            fail("nothing was restarted: \(node): \(problem)")
        case (.returning(let until), _): awaitReturn(event, view, until: until, now: now)
        case (.settling, _) where isDue(now):
            guard wantsCanary else { return succeed("\(node) runs triad \(version)") }
            watch(CanaryRun(CanarySession(id: pending.id), on: node), event, view, now: now)
        case (.canary(let run), _): watch(run, event, view, now: now)
        default: break
        }
    }

    private func restartError(_ view: ChangeView) -> ChangeError? {
        let members = (view.peers.map(\.id) + [view.node]).sorted()
        guard members.contains(node) else {
            return ChangeError(status: 404, description: "there is no node \(node); there are \(members.listed)")
        }
        // The entry of this command's own canary is removed a moment after its end.
        if let pending = view.pending, !(pending.isRestart && pending.node == view.node) {
            let text = "a change by \(pending.author) is in progress. Wait for it, or stop it with `triad cancel`"
            return ChangeError(description: "nothing was restarted: \(text)")
        }
        if let other = view.evacuated.first, !view.evacuated.contains(node) {
            let text = "\(other) is evacuated and may go down at any moment. Wait until it is restored"
            return ChangeError(description: "nothing was restarted: \(text)")
        }
        let unreachable = members.filter { $0 != node && !view.reachable.contains($0) }
        let text = "\(unreachable.listed) can't be reached, so restarting \(node) could leave the VIP without an owner"
        return unreachable.isEmpty ? nil : ChangeError(description: "nothing was restarted: \(text). Fix that first")
    }

    private mutating func awaitReturn(_ event: ProcedureEvent, _ view: ChangeView, until: Instant, now: Instant) {
        if case .response(_, .standing, let result) = event {
            wakeAt = now.advanced(by: Timeout.poll)
            if case .success(.standing(let standing)) = result {
                // A problem that keeps all nodes from serving isn't held against this one.
                problem = view.canServe && !standing.problem.isEmpty ? standing.problem : "it hasn't caught up"
                if standing.problem.isEmpty || !view.canServe, standing.index >= view.index {
                    (phase, version, wakeAt) = (.settling, standing.version, now.advanced(by: Timeout.settling))
                    return
                }
            }
        }
        guard let due = wakeAt, now >= due else { return }
        if now >= until {
            return fail("\(node) didn't come back properly (\(problem)); see its log. No other node was restarted")
        }
        let isBack = view.peers.contains { $0.id == node && $0.isAlive && $0.boot != formerBoot }
        wakeAt = isBack ? nil : now.advanced(by: Timeout.poll)
        if isBack { effects.append(.request(node: node, .standing)) }
    }

    private mutating func watch(_ run: CanaryRun, _ event: ProcedureEvent, _ view: ChangeView, now: Instant) {
        var run = run
        run.step(event, view, now: now)
        var stopReason = view.log?.pending.flatMap { $0.id == pending.id ? $0.stopReason : nil } ?? ""
        if case .cancel(let reason) = event { stopReason = reason }
        if !stopReason.isEmpty { run.end() }
        while let effect = run.nextEffect() { effects.append(effect) }
        phase = .canary(run)
        if !stopReason.isEmpty {
            return fail("\(node) runs triad \(version); \(stopReason). No other node was restarted")
        }
        switch run.result {
        case .failed(let reason):
            let remedy =
                "Install the previous version on \(node) and run `triad restart \(node)`, or skip the canary with --at-once"
            fail("\(node) was restarted, and the canary failed: \(reason). No other node was restarted. \(remedy)")
        case .some(let result): succeed("\(node) runs triad \(version); \(result.text)")
        case nil: if run.servingNode != nil { announce(view) }
        }
    }

    /// Enters the canary as the pending change, so that operators see it and can cancel it. `ChangeMachine` removes it
    /// afterwards.
    private mutating func announce(_ view: ChangeView) {
        guard !isAnnounced, let log = view.log, view.pending == nil else { return }
        (pending.node, pending.boot, isAnnounced) = (view.node, view.boot, true)
        effects.append(.write(log.with(pending), version: view.version))
    }

    private mutating func succeed(_ text: String) { effects.append(.finish(ChangeOutcome(result: .done, text: text))) }

    private mutating func fail(_ text: String) {
        effects.append(.finish(ChangeOutcome(ChangeError(description: text))))
    }
}

extension RestartProcedure {
    private func isDue(_ now: Instant) -> Bool { now >= (wakeAt ?? now) }
}
