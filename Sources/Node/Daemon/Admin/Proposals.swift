// Proposals: submits commands to the cluster, and returns each outcome to its proposer. It also turns operators' changes of
// servers into commands.

import Gossip
import NodeAdminAPI
import NodeConfiguration

final class Proposals: Component {
    private var count: UInt64 = 0
    private var waiting: [RequestID: Proposer] = [:]

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .propose(let command, let proposer): propose(command, proposer, view)
        case .request(let request, let ticket): changeServer(request, ticket, view)
        case .core(.log(let note)):
            guard let author = note.request.flatMap({ waiting[$0]?.ticket?.author }), !author.isEmpty else { return }
            announce(.attributed(note, author: author))
        case .core(.answer(let request, let outcome)):
            let proposer = waiting.removeValue(forKey: request) ?? .nobody
            switch (proposer, outcome) {
            case (.nobody, _): break
            case (.deploy, _), (.documents, _), (.overrides, _), (.request, _), (.reset, _):
                announce(.decided(proposer, outcome))
            case (.client(let ticket, let code, let text), .done): respond(ticket, code, text)
            case (.client(let ticket, _, _), .refused(let reason)): respond(ticket, 409, reason)
            case (.client(let ticket, _, _), .unacknowledged(let reason)): respond(ticket, 503, reason)
            }
        default: break
        }
    }

    private func propose(_ command: Command, _ proposer: Proposer, _ view: NodeView) {
        count += 1
        let request = RequestID(origin: view.me, boot: view.boot, number: count)
        waiting[request] = proposer
        feed(.propose(command, request))
    }

    private func changeServer(_ request: AdminRequest, _ ticket: AdminTicket, _ view: NodeView) {
        let backends = view.configuration.backends
        func isDiscovered(_ id: ServerID) -> Bool { backends.contains { $0.name == id.backend && $0.isDiscovered } }
        func servesFiles(_ id: ServerID) -> Bool { backends.contains { $0.name == id.backend && $0.servesFiles } }
        let list = view.servers.list
        let command: Command
        switch request {
        case .setAdmin where backends.isEmpty, .setWeight where backends.isEmpty, .add where backends.isEmpty:
            return respond(ticket, 404, "this cluster has no backends")
        case .add(let id, _) where !backends.contains { $0.name == id.backend }:
            let known = backends.map(\.name).joined(separator: ", ")
            return respond(ticket, 404, "there is no backend \(id.backend); the backends are \(known)")
        case .add(let id, _) where isDiscovered(id), .remove(let id) where isDiscovered(id):
            return respond(
                ticket, 409, "the servers of \(id.backend) come from labels; start or stop a container instead")
        case .add(let id, _) where servesFiles(id), .remove(let id) where servesFiles(id),
            .setAdmin(let id, _) where servesFiles(id), .setWeight(let id, _) where servesFiles(id):
            return respond(ticket, 409, Configuration.Backend.refusalOfServers(for: id.backend))
        case .add(let id, let address): command = .add(list.resolve(id), address: address.description)
        case .setAdmin(let id, let state): command = .setAdmin(list.resolve(id), state)
        case .setWeight(let id, let weight): command = .setWeight(list.resolve(id), weight: weight)
        case .remove(let id): command = .remove(list.resolve(id))
        default: return
        }
        propose(command, .client(ticket, code: 200, text: list.confirmation(of: command)), view)
    }
}
