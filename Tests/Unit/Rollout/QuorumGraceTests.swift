// QuorumGraceTests: an operator's request outlasts a brief loss of the quorum, and is refused after a longer one.

import Gossip
import Testing

@testable import NodeRollout

@Suite final class QuorumGraceTests {
    private var procedure = OperatorRequest.apply(ChangeOrder(name: "new", from: "ann"))
        .procedure(id: 1, drain: .zero)

    /// Returns the names of the effects, or the text of the outcome.
    private func step(_ event: ProcedureEvent = .tick, atMs: Int, hasQuorum: Bool) -> [String] {
        var view = ChangeView()
        (view.node, view.hasQuorum) = ("n1", hasQuorum)
        for event in [event, .tick] {
            procedure.step(event, view, now: Instant(nanoseconds: 1).advanced(by: .milliseconds(atMs)))
            if let effect = procedure.nextEffect() {
                if case .finish(let outcome) = effect { return [outcome.text] }
                return [Mirror(reflecting: effect).children.first?.label ?? ""]
            }
        }
        return []
    }

    @Test func eventsWaitForTheQuorum() {
        #expect(step(atMs: 0, hasQuorum: false).isEmpty && procedure.deadline != nil)
        #expect(step(atMs: 2_900, hasQuorum: true) == ["propose"])
        let proposal = Proposal(text: "a", coordinator: "n1", name: "new", known: [])
        #expect(step(.proposed(.success(proposal)), atMs: 3_000, hasQuorum: false).isEmpty)
        #expect(step(atMs: 5_900, hasQuorum: true) == ["write"])
    }

    @Test func aLastingLossIsRefused() {
        #expect(step(atMs: 0, hasQuorum: false).isEmpty)
        #expect(step(atMs: 3_000, hasQuorum: false).joined().contains("n1 has no quorum"))
    }

    @Test func aCancelIsNotLost() {
        #expect(step(.cancel(reason: "interrupted"), atMs: 0, hasQuorum: false).isEmpty)
        #expect(step(atMs: 100, hasQuorum: true).joined().contains("interrupted"))
    }
}
