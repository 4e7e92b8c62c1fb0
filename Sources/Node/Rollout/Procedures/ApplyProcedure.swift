// ApplyProcedure: `triad apply`, `rollback` and `plan`, on the node that received the request (the coordinator). Pure.
//
//   phase       waits for                                                 then
//   proposing   the configuration to be stored                            locking (a plan: examining)
//   cancelling  the log to show that the other change has stopped         the end of a rollback that has no target
//   locking     the log to name this change as pending                    examining
//   examining   every reachable node's findings                           drafting
//   drafting    the next revision and the plan                            canary, verifying, or the end of a plan
//   canary      its result                                                verifying
//   verifying   every node to confirm that its file wasn't edited         resetting, or committing
//   resetting   the log to have removed the change's `StaleState`         committing
//   committing  the log to have the revision                              awaiting
//   awaiting    every reachable node to use it                            the end
//   releasing   the log to show that the change has stopped               the end
//
// Nothing in use changes before the write in `committing`, whichever node crashes. After it, each node follows the log by
// itself.

import Gossip
import NodeSupport

struct ApplyProcedure: ChangeProcedure {
    enum Timeout {
        /// For the cluster to agree on a write.
        static let write = Duration.seconds(10)
        /// After a failed write, for the view to show who overtook it. Also for the peers in a rollback.
        static let settle = Duration.seconds(3)
        /// For all nodes to examine a configuration, or to start using it.
        static let nodes = Duration.seconds(20)
        static let poll = Duration.milliseconds(50)
    }

    private indirect enum Phase: Sendable {
        case new, proposing, locking, examining, drafting
        case cancelling(LogEditor, ChangeError)
        case canary(CanaryRun)
        case verifying, resetting, committing
        case awaiting(Rollout)
        case releasing(ChangeOutcome)
        case finished
    }

    /// A request that a node has yet to respond to.
    private struct OpenRequest: Sendable {
        /// The incarnation of the peer that it was sent to.
        let boot: UInt64?
        var timeout: Instant
        var problem: PeerRequestError?
    }

    private let id: UInt64
    private let order: ChangeOrder
    private var phase = Phase.new
    private var effects: [ProcedureEffect] = []
    /// The last revision when the request arrived. The change is based on it.
    private var base: Revision?
    private var proposal = Proposal(text: "", coordinator: "", name: "", known: [])
    private var findings: [String: Examination] = [:]
    /// Nodes that have yet to respond in this phase.
    private var awaited: [String: OpenRequest] = [:]
    private var draft = ChangeDraft()
    private var canaryResult: CanaryResult?
    /// The version of the log that the last write was based on, and why that write failed.
    private var written: (version: UInt64, problem: String?)?
    private var timeout: Instant?
    /// The pending change whose lock a rollback takes.
    private var displaced: (change: PendingChange, isStopped: Bool)?

    init(id: UInt64, _ order: ChangeOrder) { (self.id, self.order) = (id, order) }

    var deadline: Instant? {
        switch phase {
        case .canary(let run): run.deadline
        case .awaiting(let rollout): rollout.deadline
        case .cancelling(let editor, _): editor.deadline
        case .examining, .verifying: awaited.values.reduce(timeout) { earlier($0, $1.timeout) }
        default: timeout
        }
    }

    mutating func nextEffect() -> ProcedureEffect? { effects.isEmpty ? nil : effects.removeFirst() }

    mutating func step(_ event: ProcedureEvent, _ view: ChangeView, now: Instant) {
        if case .writeFailed(let version, let reason) = event, written?.version == version {
            written?.problem = reason
            timeout = timeout.map { min($0, now.advanced(by: Timeout.settle)) }
        }
        do throws(Stop) {
            try requireStillValid(event, view)
            try advance(event, view, now: now)
        } catch {
            let isOnlyPlan = order.isPlan && !order.precedesApply
            stop(
                isOnlyPlan ? ChangeOutcome(error.problem) : .init(nothingChanged: error.problem, error.result), view,
                now: now)
        }
    }

    /// Ends the change before its commit.
    private struct Stop: Error {
        var problem: ChangeError
        var result = ChangeOutcome.Result.refused

        init(_ problem: ChangeError) { self.problem = problem }

        init(_ text: String, status: Int = 409, _ result: ChangeOutcome.Result = .refused) {
            (problem, self.result) = (ChangeError(status: status, description: text), result)
        }
    }

    private mutating func requireStillValid(_ event: ProcedureEvent, _ view: ChangeView) throws(Stop) {
        switch phase {
        case .cancelling, .committing, .awaiting, .releasing, .finished: return
        case .new: base = view.log?.last
        default: break
        }
        if case .cancel(let reason) = event { throw Stop(reason, .cancelled) }
        if !view.hasQuorum, !findings.isEmpty {
            throw Stop("\(view.node) lost contact with the other nodes during the change. Try again", status: 503)
        }
        if let writeError = view.writeError { throw Stop(writeError) }
        if let last = view.log?.last, last != base {
            throw Stop("meanwhile there is \(last.attribution). See `triad diff`, and apply your file again")
        }
        switch phase {
        case .new, .proposing, .locking: if !order.isPlan || order.precedesApply { try requireTurn(view) }
        default: if !order.isPlan { try requireLock(view) }
        }
    }

    private func requireTurn(_ view: ChangeView) throws(Stop) {
        // A rollback takes the lock from a pending change, which stops that one.
        if let other = view.pending, other.id != id, !order.isRollback, !view.breaks(.noLock) {
            throw Stop("a change by \(other.author) is in progress. Wait for it, or stop it with `triad cancel`")
        }
        if let revision = view.unconfirmed, !order.isRollback {
            throw Stop(
                "\(revision.attribution) is unconfirmed. Keep it with `triad confirm`, or undo it with `triad cancel`")
        }
        let baseNumber = base?.number ?? 0
        if let expected = order.ifRevision, expected != baseNumber {
            throw Stop(
                "the change is based on revision \(expected), but the last one is \(base?.attribution ?? "none"). See `triad diff`"
            )
        }
    }

    private func requireLock(_ view: ChangeView) throws(Stop) {
        if view.pending?.id == id { return }
        guard let pending = view.log?.pending, pending.id == id else {
            throw Stop("the change was cancelled, or a rollback replaced it", .cancelled)
        }
        throw Stop(pending.stopReason, .cancelled)
    }

    private mutating func advance(_ event: ProcedureEvent, _ view: ChangeView, now: Instant) throws(Stop) {
        let log = view.log ?? RevisionLog()
        switch (phase, event) {
        case (.new, _):
            phase = .proposing
            effects.append(.propose(order, log))
        case (.proposing, .proposed(.failure(let problem))) where order.isRollback:
            guard view.pending != nil, let editor = try? LogEditor(cancelling: view, from: order.from) else {
                throw Stop(problem)
            }
            cancel(editor, problem, .tick, view, now: now)
        case (.cancelling(let editor, let problem), _): cancel(editor, problem, event, view, now: now)
        case (.proposing, .proposed(let result)):
            proposal = try result.mapError(Stop.init).get()
            if order.isPlan { return ask(.examine(proposal), view.reachable, in: .examining, view, now: now) }
            enter(.locking, timeout: writeTimeout(view), now: now)
        case (.locking, _): try lock(log, view, now: now)
        case (.examining, _): try examine(event, log, view, now: now)
        case (.drafting, .drafted(let result)):
            draft = try result.mapError(Stop.init).get()
            try decide(view, now: now)
        case (.canary(let run), _): try watch(run, event, log, view, now: now)
        case (.verifying, _): try verify(event, view, now: now)
        case (.resetting, .wasReset(let problem?)): throw Stop("\(problem). Try again", status: 503)
        case (.resetting, .wasReset(nil)): beginCommit(view, now: now)
        case (.committing, _): commit(view, now: now)
        case (.awaiting(let rollout), _): awaitRollout(rollout, event, view, now: now)
        case (.releasing(let outcome), _): release(outcome, view, now: now)
        default: break
        }
    }

    // MARK: - Phases

    private mutating func lock(_ log: RevisionLog, _ view: ChangeView, now: Instant) throws(Stop) {
        if log.pending?.id == id {
            displaced?.isStopped = true
            return ask(.examine(proposal), view.reachable, in: .examining, view, now: now)
        }
        if hasTimedOut(now) { throw Stop(written?.problem ?? "the cluster doesn't respond", status: 503) }
        // The first write may have succeeded and been cancelled since, which a second one would undo.
        if let written, written.version != view.version { throw Stop("another change came first. Try again") }
        let pending = PendingChange(
            id: id, node: view.node, boot: view.boot, text: proposal.text, base: base?.number ?? 0, from: order.from,
            note: order.note, atMs: order.atMs)
        displaced = view.pending.map { ($0, false) }
        write(log.with(pending), view)
    }

    /// A rollback stops the pending change even if it has no revision to return to.
    private mutating func cancel(
        _ editor: LogEditor, _ problem: ChangeError, _ event: ProcedureEvent, _ view: ChangeView, now: Instant
    ) {
        var editor = editor
        if var outcome = editor.step(event, view, now: now, forwardingTo: &effects) {
            if outcome.result == .done {
                // Before the first revision, stopping the change is all that a rollback can mean.
                let status = order.revision == nil && base == nil ? 200 : problem.status
                outcome = ChangeOutcome(result: .cancelled, status: status, text: "\(outcome.text): \(problem)")
            }
            return finish(outcome, view)
        }
        phase = .cancelling(editor, problem)
    }

    private mutating func examine(
        _ event: ProcedureEvent, _ log: RevisionLog, _ view: ChangeView, now: Instant
    ) throws(Stop) {
        if case .response(let node, .examine, .success(.examination(let found))) = event { findings[node] = found }
        guard try haveAllResponded(to: .examine(proposal), event, view, now: now) else { return }
        if let reason = Examination.objections(findings, older: view.older) { throw Stop(reason) }
        if let reason = Examination.leadershipObjection(findings) { throw Stop(reason) }
        enter(.drafting, timeout: nil, now: now)
        effects.append(.draft(order, proposal, findings, log))
    }

    private mutating func decide(_ view: ChangeView, now: Instant) throws(Stop) {
        guard let revision = draft.revision?.log.last else {
            let text = "nothing changed: all nodes already use this configuration (revision \(base?.number ?? 0))"
            return stop(ChangeOutcome(result: .unchanged, text: text, inUse: findings.keys.sorted()), view, now: now)
        }
        if order.isPlan {
            return stop(
                ChangeOutcome(result: .done, text: draft.plan?.text ?? "", files: revision.fileNames), view, now: now)
        }
        let restricts = draft.plan?.needsConsent ?? false
        if restricts, !order.acceptsPlan { throw Stop("\(ChangeOrder.consentNeeded)\n\(draft.plan?.text ?? "")") }
        if order.isAtOnce { return verifyFiles(view, now: now) }
        if let reason = order.skipsCanary ? "--no-canary was given" : CanaryRun.reasonToSkip(revision, draft.plan) {
            canaryResult = .skipped(because: reason)
            return verifyFiles(view, now: now)
        }
        let run = CanaryRun(CanarySession(id: id, text: proposal.text, version: view.version), plan: draft.plan)
        enter(.canary(run), timeout: nil, now: now)
    }

    private mutating func watch(
        _ run: CanaryRun, _ event: ProcedureEvent, _ log: RevisionLog, _ view: ChangeView, now: Instant
    ) throws(Stop) {
        var run = run
        run.step(event, view, now: now)
        while let effect = run.nextEffect() { effects.append(effect) }
        phase = .canary(run)
        canaryResult = run.result
        if case .failed(let reason) = run.result {
            throw Stop(
                "canary failed: \(reason)\nAll clients use the previous configuration. Correct the cause, and apply again"
            )
        }
        if run.result != nil { return verifyFiles(view, now: now) }
        guard let node = run.servingNode, var pending = log.pending, pending.canary.isEmpty else { return }
        pending.canary = node
        write(log.with(pending), view)
    }

    private mutating func verifyFiles(_ view: ChangeView, now: Instant) {
        ask(.fileDigest, findings.keys.sorted(), in: .verifying, view, now: now)
    }

    private mutating func verify(_ event: ProcedureEvent, _ view: ChangeView, now: Instant) throws(Stop) {
        if case .response(let node, .fileDigest, .success(.text(let digest))) = event,
            digest != findings[node]?.fileDigest, !view.breaks(.editIgnored)
        {
            throw Stop(
                "the configuration file on \(node) was edited meanwhile. Check it, and apply your file again",
                .cancelled)
        }
        guard try haveAllResponded(to: .fileDigest, event, view, now: now) else { return }
        guard let resets = draft.revision?.resets, !resets.isEmpty else { return beginCommit(view, now: now) }
        enter(.resetting, timeout: nil, now: now)
        effects.append(.reset(resets))
    }

    private mutating func beginCommit(_ view: ChangeView, now: Instant) {
        // The draft is older by the length of the canary.
        draft.revision?.log.postponeLast(toMs: view.wallMs)
        enter(.committing, timeout: writeTimeout(view), now: now)
        commit(view, now: now)
    }

    private mutating func commit(_ view: ChangeView, now: Instant) {
        guard let next = draft.revision?.log, let revision = next.last else { return }
        if let agreed = view.log?[revision.number],
            (agreed.text, agreed.node, agreed.atMs) == (revision.text, revision.node, revision.atMs)
        {
            return awaitRollout(
                Rollout(revision, findings, notes: draft.revision?.notes ?? [], view, now: now), .tick, view, now: now)
        }
        if view.pending?.id != id || view.log?.last != base {
            // The log has changed, so the write can't succeed any more.
            let reason = view.log?.pending.flatMap { $0.id == id ? $0.stopReason : nil } ?? ""
            let problem = ChangeError(
                description: reason.isEmpty ? "another change came first. See `triad history`" : reason)
            return stop(ChangeOutcome(nothingChanged: problem, .cancelled), view, now: now)
        }
        guard hasTimedOut(now) else { return write(next.with(nil), view) }
        let cause = written?.problem ?? "the cluster doesn't respond"
        let text =
            "revision \(revision.number) may or may not be agreed: \(cause). `triad history` shows it once there is a quorum"
        finish(ChangeOutcome(result: .unknown, status: 503, text: text), view)
    }

    private mutating func awaitRollout(_ rollout: Rollout, _ event: ProcedureEvent, _ view: ChangeView, now: Instant) {
        var rollout = rollout
        if let outcome = rollout.step(event, view, now: now, forwardingTo: &effects) { return finish(outcome, view) }
        phase = .awaiting(rollout)
    }

    private mutating func stop(_ outcome: ChangeOutcome, _ view: ChangeView, now: Instant) {
        if case .canary(var run) = phase {
            run.end()
            while let effect = run.nextEffect() { effects.append(effect) }
        }
        enter(.releasing(outcome), timeout: Timeout.settle, now: now)
        release(outcome, view, now: now)
    }

    /// The operator's next command mustn't find this change pending. If the write fails, `ChangeMachine` repeats it
    /// later.
    private mutating func release(_ outcome: ChangeOutcome, _ view: ChangeView, now: Instant) {
        guard let log = view.log, view.pending?.id == id, view.hasQuorum, !hasTimedOut(now) else {
            return finish(outcome, view)
        }
        write(log.with(nil), view)
    }

    private mutating func finish(_ outcome: ChangeOutcome, _ view: ChangeView) {
        var outcome = outcome
        (outcome.revision, outcome.plan, outcome.canary) = (
            outcome.revision ?? view.log?.last?.number ?? 0, draft.plan, canaryResult
        )
        if let canaryResult, !view.peers.isEmpty, [.applied, .agreed].contains(outcome.result) {
            outcome.text += "\n\(canaryResult.text)"
        }
        if let (change, isStopped) = displaced, isStopped {
            outcome.text += "\ncancelled the \(change.isRestart ? "canary" : "change") by \(change.author)"
        }
        phase = .finished
        effects.append(.finish(outcome))
    }

    // MARK: - Requests, writes and timeouts

    private mutating func enter(_ next: Phase, timeout span: Duration?, now: Instant) {
        (phase, written, timeout) = (next, nil, span.map { now.advanced(by: $0) })
    }

    private func hasTimedOut(_ now: Instant) -> Bool { timeout.map { now >= $0 } ?? false }

    /// A crashed node delays every write until it counts as unreachable.
    private func writeTimeout(_ view: ChangeView) -> Duration { max(Timeout.write, view.crashDetection) }

    /// Writes once for each version of the log.
    private mutating func write(_ log: RevisionLog, _ view: ChangeView) {
        guard written?.version != view.version else { return }
        written = (view.version, nil)
        effects.append(.write(log, version: view.version))
    }

    private mutating func ask(
        _ request: PeerRequest, _ nodes: [String], in next: Phase, _ view: ChangeView, now: Instant
    ) {
        // This limit ends the phase even if a node keeps restarting.
        enter(next, timeout: Timeout.nodes + view.crashDetection, now: now)
        awaited = [:]
        for node in nodes { send(request, to: node, view, now: now) }
    }

    private mutating func send(_ request: PeerRequest, to node: String, _ view: ChangeView, now: Instant) {
        let span = max(Timeout.nodes, view.crashDetection)
        awaited[node] = OpenRequest(boot: view.boot(of: node), timeout: now.advanced(by: span))
        effects.append(.request(node: node, request))
    }

    /// A node whose status port doesn't respond may have crashed. If it becomes unreachable, it isn't waited for, and
    /// takes the revision when it is back. If it restarts first, the new process gets the request.
    private mutating func haveAllResponded(
        to request: PeerRequest, _ event: ProcedureEvent, _ view: ChangeView, now: Instant
    ) throws(Stop) -> Bool {
        if case .response(let node, request, let result) = event, let open = awaited.removeValue(forKey: node) {
            if order.isRollback, node == view.node { timeout = now.advanced(by: Timeout.settle) }
            if case .failure(let problem) = result {
                guard problem.isUnreachable else { throw Stop("\(node): \(problem)") }
                awaited[node] = OpenRequest(
                    boot: open.boot, timeout: now.advanced(by: view.crashDetection), problem: problem)
            }
        }
        awaited = awaited.filter { view.reachable.contains($0.key) }
        let restarted = awaited.filter { $0.value.problem != nil && $0.value.boot != view.boot(of: $0.key) }
        for node in restarted.keys.sorted() { send(request, to: node, view, now: now) }
        for late in awaited.filter({ hasTimedOut(now) || now >= $0.value.timeout }).keys.sorted() {
            let problem = awaited.removeValue(forKey: late)?.problem?.description
            // A rollback mustn't depend on a node that may be part of the trouble. That node follows the log by itself.
            if order.isRollback, late != view.node { continue }
            let cause =
                problem
                ?? "it didn't respond in time. Checks of new servers may be slow, or a firewall may block its status "
                + "port, which `triad status` would show"
            throw Stop("\(late): \(cause). To go on without that node, stop Triad there", status: 503)
        }
        return awaited.isEmpty
    }
}
