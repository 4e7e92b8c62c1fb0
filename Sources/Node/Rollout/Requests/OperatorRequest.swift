// OperatorRequest: the admin routes that concern the cluster's configuration: parsing, and the procedure that carries
// each out.

import Gossip
package import NodeAdminAPI
import NodeConfiguration
import NodeSupport
import Proxy

package enum OperatorRequest: Sendable {
    /// Also a plan or a rollback.
    case apply(ChangeOrder)
    case confirm
    case cancel(from: String)
    case restart(node: String, wantsCanary: Bool, from: String, atMs: Int64)
    case forget(node: String, ChangeOrder)

    package func procedure(id: UInt64, drain: Duration) -> any ChangeProcedure {
        switch self {
        case .apply(let order): QuorumGrace { _ in ApplyProcedure(id: id, order) }
        case .confirm: QuorumGrace { view throws(ChangeError) in try LogEditor(confirming: view) }
        case .cancel(let author):
            QuorumGrace { view throws(ChangeError) in try LogEditor(cancelling: view, from: author) }
        case .restart(let node, let wantsCanary, let author, let atMs):
            RestartProcedure(id: id, node: node, wantsCanary: wantsCanary, drain: drain, from: author, atMs: atMs)
        case .forget(let node, let order): ForgetProcedure(id: id, node: node, order)
        }
    }
}

package enum OperatorAction: Sendable {
    case respond(StatusResponse)
    case start(OperatorRequest, cancelsOnDisconnect: Bool)
}

extension NodeSnapshot {
    /// Parses a request, and answers it unless it needs a procedure.
    package func action(for request: ChangeRequest, from origin: RequestOrigin, scout: Int32?) -> OperatorAction {
        let client = AdminClient(origin, isOtherProgram: inspectors.machine.isLocal(origin, scout: scout))
        do {
            var fields = try AdminFields(request.body)
            let wanted: OperatorRequest
            switch request.verb {
            case .apply, .plan, .rollback: wanted = .apply(try ChangeOrder(&fields, request.verb, client, atMs: wallMs))
            case .confirm:
                _ = try ChangeOrder.author(&fields, client)
                wanted = .confirm
            case .cancel: wanted = .cancel(from: try ChangeOrder.author(&fields, client))
            case .restart:
                wanted = .restart(
                    node: try fields.text("node") ?? id, wantsCanary: try fields.flag("tries"),
                    from: try ChangeOrder.author(&fields, client), atMs: wallMs)
            case .forget:
                let order = ChangeOrder(
                    from: try ChangeOrder.author(&fields, client), atMs: wallMs, acceptsPlan: try fields.flag("yes"))
                wanted = .forget(node: try fields.requiredText("node").printable, order)
                try requireMayForget(client)
            case .explain:
                return .respond(
                    .admin(200, try Explanation(&fields).text(configuration, bans: inspectors.dataPlane.bans)))
            case .invite:
                let makesPair = try fields.flag("pair")
                try fields.finish()
                return .respond(JoinServer(self).invite(from: client, makesPair: makesPair))
            case .show, .question, .join: return .respond(try show(&fields, to: client))
            }
            let followsClient = try fields.flag("cancelOnDisconnect")
            try fields.finish()
            return .start(wanted, cancelsOnDisconnect: followsClient)
        } catch let problem as AdminRequest.ParseError {
            return .respond(ChangeOutcome(ChangeError(status: 400, description: problem.text)).response)
        } catch {
            return .respond(ChangeOutcome(ChangeError(error, on: id)).response)
        }
    }

    /// `triad forget` commits the whole stored log, and no peer is left to send the content of its last revision.
    private func requireMayForget(_ client: AdminClient) throws(ChangeError) {
        if let restriction = client.restriction {
            throw ChangeError(description: "forgetting a node is a privileged change: \(restriction)")
        }
        guard let last = RevisionLog(agreed.documents[RevisionLog.document], keys: documentKeys)?.last else { return }
        let hasFiles = last.files.map { file.history.bytes($0, .files) != nil } ?? true
        let isTaken = file.history.record?.taken ?? 0 >= last.number
        if revisionProblem == nil, isTaken || hasFiles && file.history.bytes(last.text, .text) != nil { return }
        let cause = revisionProblem ?? "\(id) lacks the content of revision \(last.number)"
        throw ChangeError(description: "nothing changed: \(cause). Fix that first, or bring the other node back")
    }
}
