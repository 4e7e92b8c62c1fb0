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
    /// nil: the node that received the request.
    case restart(node: String?, wantsCanary: Bool, from: String)

    package func procedure(id: UInt64, _ view: ChangeView, drain: Duration) -> any ChangeProcedure {
        switch self {
        case .apply(let order): QuorumGrace { _ in ApplyProcedure(id: id, order) }
        case .confirm: QuorumGrace { view throws(ChangeProblem) in try LogEditor(confirming: view) }
        case .cancel(let author):
            QuorumGrace { view throws(ChangeProblem) in try LogEditor(cancelling: view, from: author) }
        case .restart(let node, let wantsCanary, let author):
            RestartProcedure(
                id: id, node: node ?? view.node, wantsCanary: wantsCanary, drain: drain, from: author,
                atMs: System.wallMilliseconds())
        }
    }
}

extension Changes {
    /// Blocks until the request has been carried out.
    package func respond(
        toOperator request: ChangeRequest, _ ticket: AdminTicket, from client: AdminClient, _ joinServer: JoinServer
    ) -> StatusResponse {
        do {
            var fields = try AdminFields(request.body)
            let wanted: OperatorRequest
            switch request.verb {
            case .apply, .plan, .rollback: wanted = .apply(try ChangeOrder(&fields, request.verb, client))
            case .confirm:
                _ = try ChangeOrder.author(&fields, client)
                wanted = .confirm
            case .cancel: wanted = .cancel(from: try ChangeOrder.author(&fields, client))
            case .restart:
                wanted = .restart(
                    node: try fields.text("node"), wantsCanary: try fields.flag("tries"),
                    from: try ChangeOrder.author(&fields, client))
            case .explain:
                return .admin(200, try Explanation(&fields).text(snapshot.configuration, bans: dataPlane.bans))
            case .invite:
                try fields.finish()
                return joinServer.invite(from: client)
            case .show, .question, .join:
                let revision = try fields.integer("revision", in: ChangeOrder.revisions)
                try fields.finish()
                return .admin(200, try show(revision))
            }
            let followsClient = try fields.flag("cancelOnDisconnect")
            try fields.finish()
            return perform(wanted, cancelledBy: followsClient ? ticket : nil).response
        } catch let problem as AdminRequest.Problem {
            return ChangeOutcome(ChangeProblem(status: 400, description: problem.text)).response
        } catch {
            let problem =
                error as? ChangeProblem ?? ChangeProblem(status: 503, description: "\(snapshot.node): \(error)")
            return ChangeOutcome(problem).response
        }
    }

    /// The configuration of a revision; nil: the one that this node uses.
    private func show(_ number: Int?) throws -> String {
        guard let number else { return try SavedText.decode(snapshot.configuration.source.text) }
        let revision = try (snapshot.log ?? RevisionLog()).revision(number)
        return try SavedText.decode(content(revision.text, .text, from: revision.node))
    }
}
