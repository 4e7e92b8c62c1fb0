// ChangeSimulation+Invariants: what has to hold in every run. The checks use what the model saw, never a state machine's own state.

import Gossip

@testable import NodeRollout

extension ChangeSimulation {
    private enum Margin {
        /// A canary's last renewal may be on its way, and then its lease has to expire.
        static let canaryMs = Timing.messageMsMax + 5_000 + 500
        /// After this long without trouble, all nodes know the true state and none waits for an earlier write.
        static let calmMs = 12_000
        /// For the news of a reload to reach the coordinator.
        static let newsMs = 500
    }

    func require(_ condition: Bool, _ text: @autoclosure () -> String) {
        if !condition, violation == nil { violation = "at \(nowMs) ms: \(text())" }
    }

    private func isCalm(sinceMs: Int) -> Bool { troubleAtMs < sinceMs - Margin.calmMs }

    /// After every action.
    func checkCandidates() {
        for node in nodes {
            guard let candidate = node.candidate else { continue }
            require(node !== leader, "\(node.name) serves all clients with \(candidate.text), which wasn't agreed")
            guard let endedAtMs = request(candidate.id)?.endedAtMs else { continue }
            require(nowMs - endedAtMs <= Margin.canaryMs, "\(candidate.text) outlives its canary on \(node.name)")
        }
    }

    /// Before a write takes effect.
    func checkWrite(_ next: RevisionLog, from node: ModelNode, for id: UInt64) {
        require(log.revisions.allSatisfy { next[$0.number]?.text == $0.text }, "a write replaces an agreed revision")
        if let first = log.pending, first.stopReason.isEmpty, let second = next.pending, second.id != first.id,
            let other = request(first.id), other.endedAtMs == nil
        {
            // A coordinator loses its turn to a rollback, or if it seems to have crashed. It can't commit afterwards.
            let isRollback = if case .rollback = request(second.id)?.kind { true } else { false }
            require(
                isRollback || !isCalm(sinceMs: other.startedAtMs),
                "#\(second.id) began while #\(first.id) was in progress")
            count("a change displaces another")
        }
        guard let last = next.last else { return }
        defer { if !last.awaitsConfirmation { confirmedText = last.text } }
        guard last.number != log.last?.number else { return }
        revisionFacts[last.number] = (nowMs, confirmedText)
        switch request(id)?.kind {
        case .apply, .rollback, .plan: checkCommit(of: requests[Int(id) - 1], as: last)
        default:
            require(log.last?.awaitsConfirmation == true, "a confirmed revision was undone")
            checkReturn(from: last.number - 1, to: last.text, isAutomatic: id == ChangeMachine.ownID)
            count("a revision is undone")
        }
    }

    private func checkCommit(of change: ModelRequest, as revision: Revision) {
        let name = "#\(change.id)"
        require(change.revision == nil, "\(name) was committed twice")
        change.revision = revision.number
        require(log.pending?.id == change.id, "\(name) was committed while it wasn't the pending change")
        require(!change.isInterrupted, "\(name) was committed after Ctrl-C")
        require(flaws[revision.text] != .invalid, "\(name) was committed although the nodes refused it")
        if case .plan = change.kind { require(false, "the plan \(name) was committed") }
        if case .apply = change.kind {
            require(log.last?.awaitsConfirmation != true, "\(name) was committed on top of an unconfirmed revision")
        }
        if let atMs = change.overtakenAtMs, let decidedAtMs = change.decidedAtMs, isCalm(sinceMs: change.startedAtMs) {
            require(decidedAtMs - atMs < Margin.newsMs, "\(name) was committed after a reload or a manual edit")
        }
    }

    func checkReturn(from number: Int, to text: String, isAutomatic: Bool) {
        guard let facts = revisionFacts[number], let seconds = log[number]?.confirmSeconds else { return }
        require(
            text == facts.fallback, "revision \(number) returns to \(text), but \(facts.fallback) was confirmed last")
        require(!isAutomatic || nowMs >= facts.atMs + seconds * 1_000, "revision \(number) was undone too early")
    }

    /// When the operator gets the outcome.
    func checkRollout(of change: ModelRequest, _ outcome: ChangeOutcome) {
        guard [.applied, .agreed].contains(outcome.result) else { return }
        let name = "#\(change.id)"
        guard let number = change.revision, number == outcome.revision else {
            return require(false, "\(name) reports a revision that it didn't commit")
        }
        require(
            (outcome.inUse + outcome.notYetInUse).sorted() == nodes.map(\.name), "\(name) doesn't list each node once")
        for node in outcome.inUse.map(node) {
            let hasUsed = node.used.contains(number) || node.taken > number || node.running == log[number]?.text
            require(hasUsed, "\(name) is reported as in use on \(node.name), which hasn't used it")
        }
        let isEverywhere = Set(outcome.inUse).isSuperset(of: change.node.view.reachable)
        require(
            isEverywhere == (outcome.result == .applied), "\(name) is \(outcome.result), and in use on \(outcome.inUse)"
        )
    }

    /// At the end, when no write is on its way any more.
    func checkOutcome(of request: ModelRequest) {
        guard let outcome = request.outcome else { return }
        let claim = "#\(request.id) reported \"\(outcome.text)\""
        if [.unchanged, .refused, .cancelled].contains(outcome.result) || outcome.text.hasPrefix("nothing changed") {
            require(request.revision == nil, "\(claim), but it was committed")
        }
        if case .passed = outcome.canary {
            require(request.canaryRequests > 0, "\(claim), but the canary had no requests")
            let flaw = request.text.flatMap { flaws[$0] }
            require(flaw == nil || request.hadBrokenBaseline, "\(claim), but the configuration is flawed")
        }
        if case .failed = outcome.canary { require(request.revision == nil, "\(claim), but it was committed") }
        if outcome.result == .unknown { return }
        let isDone = outcome.result == .done
        switch request.kind {
        case .cancel(let change):
            require(isDone == (self.request(change)?.revision == nil), "\(claim), which is false for #\(change)")
        case .confirm(let number): require(isDone == log[number]?.isConfirmed, "\(claim), which is false")
        case .undo(let number):
            require(isDone == (log[number]?.isConfirmed == false && log[number + 1] != nil), "\(claim), which is false")
        case .restart:
            require(!request.isInterrupted || !request.hasRestarted, "#\(request.id) restarted a node after Ctrl-C")
            require(!isDone || request.hasRestarted, "\(claim), but no node was restarted")
            require(!outcome.text.hasPrefix("nothing was") || !request.hasRestarted, "\(claim), but a node was")
        case .apply, .rollback, .plan: break
        }
    }

    /// Long after the last fault.
    func checkSettled() {
        require(isIdle, "the cluster doesn't come to rest")
        for request in requests { require(request.endedAtMs != nil, "#\(request.id) never got an outcome") }
        require(log.last?.awaitsConfirmation != true, "the last revision stays unconfirmed")
        let agreed = log.last?.text ?? Self.firstText
        for node in nodes {
            require(node.view.pending == nil, "\(node.name) shows a change as pending forever")
            require(node.demand == CanaryDemand() && node.candidate == nil, "\(node.name) stays in a canary")
            // A manual edit stays until the next revision.
            require(node.isEdited || node.file == agreed, "\(node.name) has \(node.file), but \(agreed) is agreed")
            require(
                node.isEdited || node.running == agreed, "\(node.name) uses \(node.running), but \(agreed) is agreed")
        }
    }
}
