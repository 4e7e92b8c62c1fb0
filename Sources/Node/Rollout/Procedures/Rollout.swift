// Rollout: watches the nodes start to use an agreed revision, and reports how far they got. It changes nothing. Pure.

import Gossip
import NodeSupport

struct Rollout: ChangeProcedure {
    private let revision: Revision
    private let findings: [String: Examination]
    private let notes: [String]
    private let timeout: Instant
    private var inUse: Set<String> = []
    /// Why a node that has taken the revision can't use it.
    private var problems: [String: String] = [:]
    private var asked: Set<String> = []
    private var pollAt: Instant
    private var effects: [ProcedureEffect] = []

    /// - Parameter findings: of the nodes that examined the configuration.
    init(_ revision: Revision, _ findings: [String: Examination], notes: [String], _ view: ChangeView, now: Instant) {
        (self.revision, self.findings, self.notes) = (revision, findings, notes)
        (pollAt, timeout) = (now, now.advanced(by: max(ApplyProcedure.Timeout.nodes, view.crashDetection)))
    }

    var deadline: Instant? { min(pollAt, timeout) }

    mutating func nextEffect() -> ProcedureEffect? { effects.isEmpty ? nil : effects.removeFirst() }

    mutating func step(_ event: ProcedureEvent, _ view: ChangeView, now: Instant) {
        if case .response(let node, .progress, let result) = event {
            asked.remove(node)
            if case .success(.progress(let progress)) = result, progress.taken >= revision.number {
                if progress.taken > revision.number || progress.running == revision.text {
                    inUse.insert(node)
                } else if !progress.problem.isEmpty {
                    problems[node] = progress.problem
                }
            }
        }
        let late = view.reachable.filter { !inUse.contains($0) }
        let undecided = late.filter { problems[$0] == nil }
        var isOver = undecided.isEmpty || now >= timeout
        if case .cancel = event { isOver = true }
        if isOver { return effects.append(.finish(outcome(late: late, view))) }
        guard now >= pollAt else { return }
        pollAt = now.advanced(by: ApplyProcedure.Timeout.poll)
        for node in undecided where asked.insert(node).inserted { effects.append(.request(node: node, .progress)) }
    }

    private func outcome(late: [String], _ view: ChangeView) -> ChangeOutcome {
        let sections = revision.sections.isEmpty ? "" : ": \(revision.sections.joined(separator: ", "))"
        var lines = ["revision \(revision.number) is in use on \(inUse.sorted().listed)\(sections)"]
        if !late.isEmpty {
            let undo = (view.log ?? RevisionLog()).command(undoing: revision)
            lines = ["revision \(revision.number) is agreed, but not yet in use on \(late.listed). `\(undo)` undoes it"]
            lines += late.compactMap { node in problems[node].map { "\(node): \($0)" } }
        }
        if revision.origin > 0 { lines.append("it restores the configuration of revision \(revision.origin)") }
        let away = (view.peers.map(\.id) + [view.node]).filter { !inUse.contains($0) && !late.contains($0) }.sorted()
        if !away.isEmpty {
            lines.append("not yet in use on \(away.listed): an unreachable node takes it when it is back")
        }
        if !revision.fileNames.isEmpty { lines.append("replaced files: \(revision.fileNames.joined(separator: ", "))") }
        let restarts = Set(findings.values.flatMap(\.awaitsRestart)).sorted()
        if !restarts.isEmpty {
            lines.append("in effect only after `triad restart`: \(restarts.joined(separator: ", "))")
        }
        lines += notes + Set(findings.values.map(\.note)).filter { !$0.isEmpty }.sorted()
        if revision.awaitsConfirmation {
            lines.append(
                "it will be undone unless you run `triad confirm` within \(Quantity.text(.seconds(revision.confirmSeconds)))"
            )
        }
        return ChangeOutcome(
            result: late.isEmpty ? .applied : .agreed, status: late.isEmpty ? 200 : 409,
            text: lines.joined(separator: "\n"),
            revision: revision.number, inUse: inUse.sorted(), notYetInUse: (late + away).sorted(),
            files: revision.fileNames)
    }
}
