// ChangeMachine: everything that one node decides about configuration changes and restarts. Pure: no I/O, clock or
// thread.
//
// Like `Member`, it has `step`, `nextEffect` and `deadline`. `Rollouts` is its shell, and a seeded simulation drives the
// same code. It runs one procedure for each operator request, takes part in canaries that other nodes coordinate, and
// starts procedures of its own: to undo a revision that nobody confirmed, and to stop a change after a reload or after
// its procedure has ended.

package import Gossip

package struct ChangeMachine {
    package enum Event: Sendable {
        /// The view changed, or the deadline has passed.
        case tick
        /// An operator's request. Its id must not be 0.
        case start(UInt64, any ChangeProcedure)
        case procedure(UInt64, ProcedureEvent)
        /// A request of a canary's coordinator. `CanaryParticipant.state(for:)` has the response.
        case canary(CanaryRequest)
    }

    package indirect enum Effect: Sendable {
        case procedure(UInt64, ProcedureEffect)
        case canary(CanaryDemand)
        /// Nobody confirmed this revision, and the cluster can't undo it: this node has to undo it alone.
        case expire(revision: Int)
    }

    /// The id of the procedure that the machine starts by itself. There is at most one at a time.
    package static let ownID: UInt64 = 0
    /// Between two procedures of its own, so that a failing disk or network isn't hammered.
    private static let retryPause = Duration.seconds(1)

    package private(set) var participant = CanaryParticipant()
    private var timer = ConfirmationTimer()
    private var procedures: [(id: UInt64, procedure: any ChangeProcedure)] = []
    private var effects: [Effect] = []
    private var reloads = 0
    /// The change that was pending when an operator last reloaded this node.
    private var overtakenByReload: UInt64?
    private var retryAt: Instant?

    package init() {}

    package var deadline: Instant? {
        let others = earlier(earlier(participant.deadline, timer.deadline), retryAt)
        return procedures.reduce(others) { earlier($0, $1.procedure.deadline) }
    }

    package func isRunning(_ id: UInt64) -> Bool { procedures.contains { $0.id == id } }

    package mutating func nextEffect() -> Effect? { effects.isEmpty ? nil : effects.removeFirst() }

    package mutating func step(_ event: Event, _ view: ChangeView, now: Instant) {
        if view.reloads != reloads { (reloads, overtakenByReload) = (view.reloads, view.pending?.id) }
        var request: CanaryRequest?
        switch event {
        case .tick: break
        case .start(let id, let procedure): procedures.append((id, procedure))
        case .procedure(let id, let event): advance(id, event, view, now: now)
        case .canary(let received): request = received
        }
        for id in procedures.map(\.id) { advance(id, .tick, view, now: now) }
        participant.step(request, view, now: now)
        while let demand = participant.nextEffect() { effects.append(.canary(demand)) }
        timer.step(view, now: now)
        while let revision = timer.nextEffect() { effects.append(.expire(revision: revision)) }
        if let retryAt, now < retryAt { return }
        retryAt = nil
        if !isRunning(Self.ownID), view.hasQuorum, let edit = ownEdit(view) {
            procedures.append((Self.ownID, LogEditor(edit)))
            advance(Self.ownID, .tick, view, now: now)
        }
    }

    private mutating func advance(_ id: UInt64, _ event: ProcedureEvent, _ view: ChangeView, now: Instant) {
        guard let index = procedures.firstIndex(where: { $0.id == id }) else { return }
        procedures[index].procedure.step(event, view, now: now)
        while let effect = procedures[index].procedure.nextEffect() {
            effects.append(.procedure(id, effect))
            guard case .finish(let outcome) = effect else { continue }
            procedures.remove(at: index)
            if id == Self.ownID, outcome.status != 200 { retryAt = now.advanced(by: Self.retryPause) }
            return
        }
    }

    private func ownEdit(_ view: ChangeView) -> LogEditor.Edit? {
        if let pending = view.pending {
            if pending.id == overtakenByReload, !view.breaks(.reloadIgnored) {
                return .stop(pending, reason: "\(view.node) was reloaded meanwhile. Try again")
            }
            if pending.node == view.node, !isRunning(pending.id) {
                return .stop(pending, reason: "its coordinator gave up")
            }
        }
        guard view.leads, let number = timer.overdue else { return nil }
        return .undo(revision: number, from: "triad", note: "nobody confirmed revision \(number)")
    }
}
