// RollbackTests: a rollback stops the pending change and says so, also if it has no revision to return to.

import Gossip
import Testing

@testable import NodeRollout

@Suite struct RollbackTests {
    private let now = Instant(nanoseconds: 0)

    /// Runs a rollback beside a pending change. Every write succeeds, and every request to a node fails.
    private func rollBack(to revision: Int?, _ proposed: Result<Proposal, ChangeError>) -> (
        ChangeOutcome?, ChangeView
    ) {
        var view = ChangeView(node: "n1", hasQuorum: true)
        view.log = RevisionLog().with(PendingChange(id: 1, node: "n1", boot: 0, text: "new", from: "anna"))
        var procedure = ApplyProcedure(id: 2, ChangeOrder(isRollback: true, revision: revision))
        procedure.step(.tick, view, now: now)
        while let effect = procedure.nextEffect() {
            switch effect {
            case .propose: procedure.step(.proposed(proposed), view, now: now)
            case .write(let log, let version): (view.log, view.version) = (log, version + 1)
            case .request(let node, let request):
                let failure = PeerRequestError(description: "its disk is full")
                procedure.step(.response(node: node, to: request, .failure(failure)), view, now: now)
            case .finish(let outcome): return (outcome, view)
            default: break
            }
            procedure.step(.tick, view, now: now)
        }
        return (nil, view)
    }

    @Test(arguments: [(nil, 200), (7, 404)] as [(Int?, Int)])
    func withoutATarget(revision: Int?, status: Int) {
        let (outcome, view) = rollBack(to: revision, .failure(ChangeError(status: 404, description: "no revision")))
        #expect(view.pending == nil && outcome?.result == .cancelled && outcome?.status == status)
        #expect(outcome?.text == "cancelled the change by anna on n1; nothing changed: no revision")
    }

    @Test func aTimeoutNamesSlowChecksAsACause() {
        var view = ChangeView(node: "n1", hasQuorum: true)
        var procedure = ApplyProcedure(id: 2, ChangeOrder(isRollback: true, revision: nil))
        var texts: [String] = []
        for second: UInt64 in 0...30 where texts.isEmpty {
            let now = Instant(nanoseconds: second * 1_000_000_000)
            procedure.step(.tick, view, now: now)
            while let effect = procedure.nextEffect() {
                switch effect {
                case .propose:
                    let proposal = Proposal(text: "old", coordinator: "n1", name: "", known: [])
                    procedure.step(.proposed(.success(proposal)), view, now: now)
                case .write(let log, let version): (view.log, view.version) = (log, version + 1)
                case .finish(let outcome): texts.append(outcome.text)
                default: break
                }
            }
        }
        #expect(texts.first?.contains("n1: it didn't respond in time. Checks of new servers may be slow") == true)
    }

    @Test func theAdviceToUndoARollbackNamesTheRevision() {
        var log = RevisionLog()
        for number in 1...4 { log.add(Revision(number: number, text: "", origin: number == 4 ? 2 : 0)) }
        #expect(log.revisions.suffix(2).map(log.command(undoing:)) == ["triad rollback", "triad rollback 3"])
    }

    @Test func withATarget() {
        let (outcome, view) = rollBack(to: nil, .success(Proposal(text: "old", coordinator: "n1", name: "", known: [])))
        #expect(view.pending == nil && outcome?.text.hasSuffix("\ncancelled the change by anna on n1") == true)
    }
}
