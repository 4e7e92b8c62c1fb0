// ForgetProcedure: `triad forget`, on the survivor of a pair. Pure.
//
//   new ── the core forgets the node ──▶ committing ── this node uses the last revision ──▶ applying the file without it
//
// After an interruption, the same command goes on from where the log is.

package import Gossip
import NodeSupport

/// What `ForgetProcedure` knows about the other node of a pair.
package struct PairView: Sendable {
    package var obstacle: ForgetObstacle? = .noPair
    package var absentPartner: String?
    package var forgotten: String?
    /// This node has nothing left to do for the last revision.
    package var hasTakenRevision = true

    package init() {}
}

package struct ForgetProcedure: ChangeProcedure {
    private indirect enum Phase: Sendable {
        case new
        case committing(until: Instant, recheckAt: Instant)
        case applying(ApplyProcedure)
    }

    private let id: UInt64
    private let node: String
    private let hasConsent: Bool
    private var order: ChangeOrder
    private var phase = Phase.new
    private var effects: [ProcedureEffect] = []

    /// - Parameter order: its `acceptsPlan` is the operator's consent.
    init(id: UInt64, node: String, _ order: ChangeOrder) {
        self.id = id
        self.node = node
        hasConsent = order.acceptsPlan
        self.order = order
        self.order.acceptsPlan = true
        self.order.origin = .forget(node)
        self.order.name = "the file without \(node)"
        self.order.note = "\(node) was forgotten"
        self.order.isAtOnce = true
    }

    /// What the operator consents to.
    package static func consequence(for node: String) -> String {
        "keep \(node) switched off, or wipe its data directory: if it starts while nothing answers for the VIP, it serves "
            + "its old configuration. Only a new join brings it back"
    }

    package var deadline: Instant? {
        switch phase {
        case .new: nil
        case .committing(_, let recheckAt): recheckAt
        case .applying(let apply): apply.deadline
        }
    }

    package mutating func nextEffect() -> ProcedureEffect? { effects.isEmpty ? nil : effects.removeFirst() }

    package mutating func step(_ event: ProcedureEvent, _ view: ChangeView, now: Instant) {
        let recheckAt = now.advanced(by: ApplyProcedure.Timeout.poll)
        switch phase {
        case .new:
            let isRepeated = view.pair.forgotten == node
            if let refusal = (isRepeated ? nil : obstacle(view)) ?? lackOfConsent(view) {
                return effects.append(.finish(ChangeOutcome(nothingChanged: ChangeError(description: refusal))))
            }
            if !isRepeated { effects.append(.forgetPartner) }
            phase = .committing(until: now.advanced(by: ApplyProcedure.Timeout.nodes), recheckAt: recheckAt)
        case .committing(let until, _):
            if view.pair.forgotten == node, view.hasQuorum, view.pair.hasTakenRevision {
                return apply(ApplyProcedure(id: id, order), .tick, view, now: now)
            }
            phase = .committing(until: until, recheckAt: recheckAt)
            guard now >= until else { return }
            let text = "\(node) may or may not be forgotten: see `triad status`, and repeat the command"
            effects.append(.finish(ChangeOutcome(result: .unknown, status: 503, text: text)))
        case .applying(let procedure): apply(procedure, event, view, now: now)
        }
    }

    private func obstacle(_ view: ChangeView) -> String? {
        let own = view.node
        if node == own { return "this is \(node) itself; run the command on the node that is to continue" }
        guard view.peers.contains(where: { $0.id == node }) else {
            return "there is no node \(node); the nodes are \((view.peers.map(\.id) + [own]).sorted().listed)"
        }
        switch view.pair.obstacle {
        case .noPair: return "the cluster isn't a pair; to remove nodes, delete them from `nodes` with `triad edit`"
        case .partnerIsReachable:
            return "\(node) is reachable; delete it from `nodes` with `triad edit`, or stop Triad there first"
        case .recovering:
            return "\(own) has started with an empty data directory, and only \(node) has the cluster's state"
        case .notServing: return "\(own) doesn't own the VIP, so \(node) may be serving; `triad status` says why"
        case .diskFails: return "the disk of \(own) can't be written; free disk space or repair the disk"
        case nil where view.pair.absentPartner != node: return "\(node) isn't the other node of the pair"
        case nil: return nil
        }
    }

    private func lackOfConsent(_ view: ChangeView) -> String? {
        hasConsent
            ? nil : "\(view.node) would continue alone; \(Self.consequence(for: node)). To consent, add --yes"
    }

    private mutating func apply(_ procedure: ApplyProcedure, _ event: ProcedureEvent, _ view: ChangeView, now: Instant)
    {
        var procedure = procedure
        if var outcome = procedure.step(event, view, now: now, forwardingTo: &effects) {
            outcome.plan = nil
            let manner = view.peers.isEmpty ? "as a cluster of one" : "without \(node)"
            outcome.text =
                outcome.status == 200
                ? "\(view.node) continues \(manner)\n\(Self.consequence(for: node)): `triad invite --pair`"
                : "\(node) is forgotten, but the configuration still lists it (\(outcome.text)). Then repeat this command"
            effects.append(.finish(outcome))
        }
        phase = .applying(procedure)
    }
}
