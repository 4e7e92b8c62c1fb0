// OperatorRequest: the admin routes that concern the cluster's configuration: parsing, and the procedure that carries each out.

import Gossip
import NodeBase
import NodeConfiguration
import NodeReport
import Proxy

enum OperatorRequest: Sendable {
    /// Also a plan or a rollback.
    case apply(ChangeOrder)
    case confirm
    case cancel(from: String)
    /// nil: the node that received the request.
    case restart(node: String?, wantsCanary: Bool, from: String)

    func procedure(id: UInt64, _ view: ChangeView, drain: Duration) throws(ChangeProblem) -> any ChangeProcedure {
        switch self {
        case .apply(let order): ApplyProcedure(id: id, order)
        case .confirm: try LogEditor(confirming: view)
        case .cancel(let author): try LogEditor(cancelling: view, from: author)
        case .restart(let node, let wantsCanary, let author):
            RestartProcedure(
                id: id, node: node ?? view.node, wantsCanary: wantsCanary, drain: drain, from: author,
                atMs: System.wallMilliseconds())
        }
    }
}

extension Changes {
    /// Blocks until the request has been carried out.
    /// - Parameter client: the address that the request came from; empty: this machine.
    func respond(toOperator request: ChangeRequest, _ ticket: AdminTicket, from client: String) -> StatusResponse {
        if request.verb == .explain { return Explanation.respond(to: request.body, snapshot.configuration) }
        do {
            let parsed = JSON5.parse(request.body, bytesMax: ChangeRequest.bytesMax)
            if !request.body.isEmpty, parsed.value == nil {
                throw ChangeProblem(status: 400, description: "body: \(parsed.problems.first?.text ?? "it isn't JSON")")
            }
            let json = JSONValue(parsed.value)
            let wanted: OperatorRequest
            switch request.verb {
            case .apply, .plan, .rollback: wanted = .apply(try ChangeOrder(json, request.verb, client: client))
            case .confirm: wanted = .confirm
            case .cancel: wanted = .cancel(from: ChangeOrder.author(json, client: client))
            case .restart:
                wanted = .restart(
                    node: json["node"].text, wantsCanary: json["tries"].flag,
                    from: ChangeOrder.author(json, client: client))
            default:
                return .admin(200, try show(json["revision"].isMissing ? nil : Int(clamping: json["revision"].count)))
            }
            return perform(wanted, cancelledBy: json["cancelOnDisconnect"].flag ? ticket : nil).response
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
