// QuorumGrace: pauses a procedure while its node briefly has no quorum. Pure.
//
// A healthy cluster has such gaps: during an election or a handover, after a stall, and for one heartbeat after the
// leader has lost its gate. The procedure gets its events when the quorum is back, or when the grace period is over.

import Gossip

struct QuorumGrace: ChangeProcedure {
    typealias Start = @Sendable (ChangeView) throws(ChangeError) -> any ChangeProcedure

    private let start: Start
    private var procedure: (any ChangeProcedure)?
    private var held: [ProcedureEvent] = []
    private var effects: [ProcedureEffect] = []
    private var lostAt: Instant?
    /// Set during a pause. The view is refreshed at a deadline.
    private var recheckAt: Instant?

    /// - Parameter start: creates the procedure, from the first view after a pause.
    init(_ start: @escaping Start) { self.start = start }

    var deadline: Instant? { recheckAt ?? procedure?.deadline }

    mutating func nextEffect() -> ProcedureEffect? { effects.isEmpty ? nil : effects.removeFirst() }

    mutating func step(_ event: ProcedureEvent, _ view: ChangeView, now: Instant) {
        lostAt = view.hasQuorum ? nil : lostAt ?? now
        let isPaused = lostAt.map { $0.duration(to: now) < ApplyProcedure.Timeout.settle } ?? false
        recheckAt = isPaused ? now.advanced(by: ApplyProcedure.Timeout.poll) : nil
        if isPaused, case .tick = event { return }
        held.append(event)
        if isPaused { return }
        do throws(ChangeError) {
            if procedure == nil { procedure = try start(view) }
        } catch { return effects.append(.finish(ChangeOutcome(error))) }
        while !held.isEmpty {
            procedure?.step(held.removeFirst(), view, now: now)
            while let effect = procedure?.nextEffect() {
                effects.append(effect)
                if case .finish = effect { return }
            }
        }
    }
}
