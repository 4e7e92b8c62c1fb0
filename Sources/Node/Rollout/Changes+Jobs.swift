// Changes+Jobs: carries out the effects of `ChangeMachine` that block. Each runs on a thread of its own and reports one
// event.

package import Gossip
import NodeCertificates
import NodeConfiguration
import NodeSupport
import Proxy

extension Changes {
    /// Control thread.
    /// - Parameter table: the agreed state of the servers, for a plan.
    package func start(_ effect: ProcedureEffect, of procedure: UInt64, table: BackendTable) {
        do {
            try spawn(.job) { [self] in
                do {
                    if let event = try run(effect, table) { post(.event(procedure, event)) }
                } catch { fail(effect, of: procedure, error) }
            }
        } catch { fail(effect, of: procedure, error) }
    }

    private func run(_ effect: ProcedureEffect, _ table: BackendTable) throws -> ProcedureEvent? {
        switch effect {
        case .request(let node, let request): return .response(node: node, to: request, self.request(request, of: node))
        case .propose(let order, let log): return .proposed(.success(try propose(order, log)))
        case .draft(let order, let proposal, let findings, let log):
            let revision = try draft(order, proposal, findings, log)
            let wantsPlan = revision != nil && !order.isAtOnce
            let plan = wantsPlan ? try plan(proposal, findings, table) : nil
            return .drafted(.success(ChangeDraft(revision: revision, plan: plan)))
        case .write(let log, let version): try publish(log, replacing: version)
        case .writeReversal(let log, let version, let from, let note):
            try publish(draftReversal(log, from: from, note: note).log, replacing: version)
        case .finish: break
        }
        return nil
    }

    private func fail(_ effect: ProcedureEffect, of procedure: UInt64, _ error: any Error) {
        let problem = error as? ChangeProblem ?? ChangeProblem(status: 503, description: "\(snapshot.node): \(error)")
        let event: ProcedureEvent? =
            switch effect {
            case .request(let node, let request):
                .response(node: node, to: request, .failure(NodeProblem(description: "\(error)")))
            case .propose: .proposed(.failure(problem))
            case .draft: .drafted(.failure(problem))
            case .write(_, let version), .writeReversal(_, let version, _, _):
                .writeFailed(version: version, reason: "\(error)")
            case .finish: nil
            }
        if let event { post(.event(procedure, event)) }
    }

    private func publish(_ log: RevisionLog, replacing version: UInt64) throws {
        let keys = snapshot.configuration.gossip.keys
        guard let bytes = keys.isEmpty ? log.bytes : Vault(gossipKeys: keys).seal(log.bytes, as: RevisionLog.document)
        else { throw ChangeProblem(status: 503, description: "the revision can't be sealed without OpenSSL") }
        _ = try desk.change(RevisionLog.document, to: bytes, replacing: version)
    }
}
