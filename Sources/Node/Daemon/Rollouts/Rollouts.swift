// Rollouts: the shell around `ChangeMachine`, which decides everything about apply, rollback, confirm and restart. It
// turns the machine's effects into queries, writes of the revision log and background jobs, and feeds the results back.

import Gossip
import NodeRollout
import NodeStatus
import NodeSupport
import Proxy

final class Rollouts: Component {
    private enum JobResult {
        case event(ProcedureEvent)
        case write(RevisionLog, version: UInt64)
    }

    private let inspectors: Inspectors
    private let jobs: BackgroundTask<(UInt64, JobResult)>
    private var machine = ChangeMachine()
    /// The machine's input at its last step.
    private var input = ChangeView()
    private var isStale = true
    /// By procedure: a draft whose plan waits for the nodes' traffic samples, and those that have arrived.
    private var sampling: [UInt64: (draft: ProcedureEffect, samples: [String: PeerResult])] = [:]

    init(_ drivers: Drivers) {
        (inspectors, jobs) = (drivers.inspectors, BackgroundTask("job", limit: 128, on: drivers.tasks))
    }

    override func deadline(now: Instant) -> Instant? { machine.deadline }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .startProcedure(let id, let request):
            let drain = view.configuration.timeouts.requestDrain
            advance(.start(id, request.procedure(id: id, drain: drain)), view)
        case .procedure(let id, let event): advance(.procedure(id, event), view)
        case .answer(let query, let result):
            guard case .procedure(let id) = query.sender else { return }
            if query.request != .sample {
                return advance(.procedure(id, .response(node: query.node, to: query.request, result)), view)
            }
            sampling[id]?.samples[query.node] = result
            draftIfSampled(id, view)
        case .query(let query):
            guard case .canary(let request) = query.request, query.node == view.node.id else { return }
            advance(.canary(request), view)
            announce(.canaryStepped(query, machine.participant.state(for: request)))
        case .documentWritten(let change, .procedure(let id), .failure(let problem)):
            advance(.procedure(id, .writeFailed(version: change.replaced, reason: problem.description)), view)
        case .decided(.reset(let id, let remaining), let outcome):
            guard case .unacknowledged(let reason) = outcome else { return reset(remaining, for: id) }
            advance(.procedure(id, .wasReset(problem: reason)), view)
        case .secondElapsed, .core(.documentsChanged), .configurationChanged: isStale = true
        case .tick:
            while let (id, result) = jobs.take() { complete(id, result, view) }
            let isDue = isStale || machine.deadline.map { view.now >= $0 } ?? false
            if isDue || input.reloads != view.reload.requested || input.canary != view.canaryProgress {
                advance(.tick, view)
            }
        default: break
        }
    }

    override func addStatus(to report: inout StatusReport, _ view: NodeView) {
        let log = input.log ?? RevisionLog()
        report.revision = log.number(ofText: view.configuration.source.hash) ?? 0
        report.revisions = log.revisions.map {
            StatusReport.Revision(
                number: $0.number, atMs: $0.atMs, node: $0.node, from: $0.from, note: $0.note, sections: $0.sections,
                files: $0.fileNames, isUnconfirmed: $0.number == input.unconfirmed?.number)
        }
        if let pending = input.pending {
            report.change = StatusReport.Change(
                phase: pending.canary.isEmpty ? .checking : .canary, atMs: pending.atMs, node: pending.node,
                from: pending.from, note: pending.note)
            report.change?.canary = pending.canary.isEmpty ? nil : pending.canary
        } else if let revision = input.unconfirmed {
            report.change = StatusReport.Change(
                phase: .unconfirmed, atMs: revision.atMs, node: revision.node, from: revision.from, note: revision.note)
            report.change?.revision = revision.number
            report.change?.untilMs = revision.atMs +| Int64(revision.confirmSeconds) *| 1_000
        }
    }

    private func advance(_ event: ChangeMachine.Event, _ view: NodeView) {
        (input, isStale) = (view.changeView, false)
        machine.step(event, input, now: view.now)
        while let effect = machine.nextEffect() {
            switch effect {
            case .procedure(let id, let effect): carryOut(effect, of: id, view)
            case .expire(let revision): announce(.revisionExpired(revision))
            case .canary(let demand):
                let node = view.snapshot(inspectors)
                announce(.canary(demand) { try node.content($0, .text, from: "") })
            }
        }
    }

    private func carryOut(_ effect: ProcedureEffect, of id: UInt64, _ view: NodeView) {
        switch effect {
        case .request(let node, let request):
            announce(.query(Query(request: request, node: node, sender: .procedure(id))))
        case .propose(let order, let log):
            let drifted = view.revisions.follower.driftedFrom
            startJob(effect, of: id, view) {
                .event(.proposed(.success(try $0.propose(order, log, driftedFrom: drifted))))
            }
        case .draft(let order, _, let findings, _):
            sampling[id] = (effect, [:])
            for node in findings.keys.sorted() where !order.isAtOnce {
                carryOut(.request(node: node, .sample), of: id, view)
            }
            draftIfSampled(id, view)
        case .reset(let commands): reset(commands, for: id)
        case .write(let log, let version):
            guard let change = log.change(replacing: version, keys: view.configuration.gossip.keys) else {
                let reason = "the revision can't be sealed without OpenSSL"
                return announce(.procedure(id, .writeFailed(version: version, reason: reason)))
            }
            announce(.writeDocument(change, .procedure(id)))
        case .writeReversal(let log, let version, let from, let note):
            startJob(effect, of: id, view) {
                .write(try $0.draftReversal(log, from: from, note: note).log, version: version)
            }
        case .forgetPartner: feed(.forgetPartner)
        case .finish(let outcome):
            sampling[id] = nil
            if id == ChangeMachine.ownID, outcome.status == 503 { record(.reload, outcome.text, level: .warning) }
            announce(.procedureFinished(id, outcome))
        }
    }

    /// Proposes one entry at a time, so that a large backend doesn't fill the queue that operators' changes share.
    private func reset(_ commands: [Command], for id: UInt64) {
        guard let next = commands.first, machine.isRunning(id) else {
            return announce(.procedure(id, .wasReset(problem: nil)))
        }
        announce(.propose(next, .reset(procedure: id, remaining: Array(commands.dropFirst()))))
    }

    private func draftIfSampled(_ id: UInt64, _ view: NodeView) {
        guard let (effect, samples) = sampling[id],
            case .draft(let order, let proposal, let findings, let log) = effect,
            order.isAtOnce || samples.count == findings.count
        else { return }
        sampling[id] = nil
        startJob(effect, of: id, view) { [table = view.table, owner = view.owner.map(view.name)] node in
            guard let revision = try node.draft(order, proposal, findings, log) else {
                return .event(.drafted(.success(ChangeDraft())))
            }
            let plan =
                order.isAtOnce
                ? try node.criticalPlan(order, proposal, findings, log, table, owner: owner)
                : try node.plan(order, proposal, findings, samples, table, owner: owner)
            return .event(.drafted(.success(ChangeDraft(revision: revision, plan: plan))))
        }
    }

    private func startJob(
        _ effect: ProcedureEffect, of id: UInt64, _ view: NodeView,
        _ work: @escaping @Sendable (NodeSnapshot) throws -> JobResult
    ) {
        let isStarted = jobs.start { [node = view.snapshot(inspectors)] in
            do { return (id, try work(node)) } catch { return (id, .event(effect.failure(error, on: node.id))) }
        }
        let busy = ChangeError(status: 503, description: PeerRequestError.busy.description)
        if !isStarted { announce(.procedure(id, effect.failure(busy, on: view.node.id))) }
    }

    private func complete(_ id: UInt64, _ result: JobResult, _ view: NodeView) {
        switch result {
        case .event(let event): advance(.procedure(id, event), view)
        case .write(let log, let version): carryOut(.write(log, version: version), of: id, view)
        }
    }
}

extension ProcedureEffect {
    /// The event for a job that has failed.
    fileprivate func failure(_ error: any Error, on node: String) -> ProcedureEvent {
        switch self {
        case .writeReversal(_, let version, _, _): .writeFailed(version: version, reason: "\(error)")
        case .propose: .proposed(.failure(ChangeError(error, on: node)))
        default: .drafted(.failure(ChangeError(error, on: node)))
        }
    }
}
