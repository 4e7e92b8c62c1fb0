// LogEditor: `triad confirm` and `triad cancel`, and what a node does by itself to the same effect. Pure.
//
// Each is one compare-and-swap of the agreed log. The editor writes once for each version of the log, until the log
// shows that the edit was made or can't be made any more.

import Gossip
import NodeSupport

struct LogEditor: ChangeProcedure {
    enum Edit: Sendable {
        case confirm(revision: Int)
        /// Returns from an unconfirmed revision to the last confirmed one.
        case undo(revision: Int, from: String, note: String)
        case stop(PendingChange, reason: String)
    }

    private let edit: Edit
    private var written: (version: UInt64, problem: String?)?
    private var effects: [ProcedureEffect] = []
    private(set) var deadline: Instant?

    init(_ edit: Edit) { self.edit = edit }

    /// The editor for `triad confirm`.
    init(confirming view: ChangeView) throws(ChangeError) {
        if let writeError = view.writeError { throw writeError }
        guard let revision = view.unconfirmed else {
            throw ChangeError(description: "no revision is waiting for confirmation; see `triad history`")
        }
        edit = .confirm(revision: revision.number)
    }

    /// The editor for `triad cancel`.
    init(cancelling view: ChangeView, from author: String) throws(ChangeError) {
        if let writeError = view.writeError { throw writeError }
        if let pending = view.pending {
            edit = .stop(
                pending, reason: "\(author.isEmpty ? "an operator" : author) cancelled the change on \(view.node)")
        } else if let number = view.unconfirmed?.number {
            edit = .undo(revision: number, from: author, note: "cancelled revision \(number)")
        } else {
            throw ChangeError(description: "no change is pending; `triad history` lists the finished ones")
        }
    }

    mutating func nextEffect() -> ProcedureEffect? { effects.isEmpty ? nil : effects.removeFirst() }

    mutating func step(_ event: ProcedureEvent, _ view: ChangeView, now: Instant) {
        var timeout = deadline ?? now.advanced(by: ApplyProcedure.Timeout.write)
        if case .writeFailed(let version, let reason) = event, written?.version == version {
            written?.problem = reason
            timeout = min(timeout, now.advanced(by: ApplyProcedure.Timeout.settle))
        }
        deadline = timeout
        if let outcome = view.log.flatMap(outcome) { return effects.append(.finish(outcome)) }
        if now >= timeout {
            let text = "the cluster didn't acknowledge it (\(written?.problem ?? "no response")); see `triad history`"
            return effects.append(.finish(ChangeOutcome(result: .unknown, status: 503, text: text)))
        }
        guard var log = view.log, written?.version != view.version else { return }
        written = (view.version, nil)
        switch edit {
        case .confirm:
            log.confirm()
            effects.append(.write(log, version: view.version))
        case .undo(_, let from, let note):
            effects.append(.writeReversal(log.with(nil), version: view.version, from: from, note: note))
        case .stop(var pending, let reason):
            pending.stopReason = String(reason.cut(toBytes: PendingChange.reasonBytesMax))
            effects.append(.write(log.with(pending), version: view.version))
        }
    }

    /// nil: the edit is still to be made.
    private func outcome(_ log: RevisionLog) -> ChangeOutcome? {
        func done(_ text: String) -> ChangeOutcome {
            ChangeOutcome(result: .done, text: text, revision: log.last?.number ?? 0)
        }
        func late(_ text: String) -> ChangeOutcome { ChangeOutcome(ChangeError(description: "too late: \(text)")) }
        switch edit {
        case .confirm(let number):
            if log[number]?.isConfirmed == true { return done("revision \(number) is confirmed") }
            return log.last.flatMap { $0.number == number ? nil : late("there is \($0.attribution)") }
        case .undo(let number, _, _):
            if let revision = log[number], revision.isConfirmed {
                return late("revision \(number) is confirmed. `\(log.command(undoing: revision))` undoes it")
            }
            return log.last.flatMap {
                $0.number == number ? nil : done("revision \(number) is undone by revision \($0.number)")
            }
        case .stop(let pending, _):
            if log.pending?.id == pending.id, log.pending?.stopReason == "" { return nil }
            if pending.isRestart { return done("cancelled the canary by \(pending.author)") }
            // Later revisions may have followed before this node learned of the commit.
            let committed = log.revisions.first {
                $0.number > pending.base && ($0.text, $0.node, $0.from) == (pending.text, pending.node, pending.from)
            }
            if let committed {
                return late("the change is agreed as revision \(committed.number); see `triad history`")
            }
            return done("cancelled the change by \(pending.author); nothing changed")
        }
    }
}
