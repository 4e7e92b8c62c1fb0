// Publications: responds to `triad publish`, and runs a `Publication` for each change.
//
// A request waits until its pieces are on the disk, and then until the node wants more, the change has ended, or half a
// second has passed.

import Gossip
import NodeAdminAPI
import NodeCertificates
import NodeRollout
import NodeSites
import NodeStorage
import NodeSupport
import Proxy

final class Publications: Component {
    private enum Limit {
        static let changes = 16
        static let hold = Duration.milliseconds(500)
    }

    private struct Change {
        let backend: String
        let author: String
        var publication: Publication
        var request: (ticket: AdminTicket, isStored: Bool, until: Instant)?
        /// Kept until the command's next request.
        var result: (value: Result<PublishResponse.Outcome, PublishError>, until: Instant)?
    }

    private let shelf: SiteShelf
    private let reading: BackgroundTask<(AdminTicket, [UInt8])>
    private var changes: [Change] = []

    init(_ drivers: Drivers) {
        shelf = drivers.sites
        reading = BackgroundTask("index", limit: Limit.changes, on: drivers.tasks)
    }

    override func deadline(now: Instant) -> Instant? {
        changes.contains { $0.result == nil } ? now.advanced(by: Publication.Timeout.poll / 2) : nil
    }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .request(.publish(let body), let ticket): accept(body, ticket, view)
        case .piecesStored(let ticket, let refusal):
            guard let index = changes.firstIndex(where: { $0.request?.ticket == ticket }) else { return }
            if let refusal {
                changes.remove(at: index)
                return respond(ticket, 409, refusal)
            }
            changes[index].request?.isStored = true
            reply(index, view)
        case .answer(let query, let result):
            guard case .publication(let id) = query.sender else { return }
            step(id, .standing(node: query.node, Self.standing(result)), view)
        case .documentWritten(_, .publication(let id), let result):
            var problem: String?
            switch result {
            case .success(let written): attribute(id, revision: written.revision, view)
            case .failure(let error): problem = error.description
            }
            step(id, .written(problem: problem), view)
        case .tick:
            while let (ticket, bytes) = reading.take() { respond(ticket, .piece(bytes)) }
            for index in changes.indices {
                step(changes[index].publication.id, .tick, view)
                reply(index, view)
            }
            changes.removeAll { $0.result.map { $0.until <= view.now } ?? false }
        default: break
        }
    }

    // MARK: Requests

    private func accept(_ body: [UInt8], _ ticket: AdminTicket, _ view: NodeView) {
        guard let request = PublishRequest(bytes: body) else {
            return respond(ticket, 400, "the request is malformed; use `triad publish` of the node's version")
        }
        if let (status, text) = refusal(of: request, ticket, view) { return respond(ticket, status, text) }
        let backend = request.backend
        switch request.action {
        case .list:
            let lacking = view.possibleOwners.filter { view.abilities(of: $0)[.releases] == false }.map(view.name)
            respond(ticket, .releases(list(of: backend, view), lacking: lacking))
        case .index(let piece):
            let isStarted = reading.start { [shelf] in
                (ticket, shelf.read([piece], of: backend, onlyOfIndexes: true).first ?? [])
            }
            if !isStarted { emit(.respond(ticket, .busy)) }
        case .change(let id, let order, let pieces): change(id, order, pieces, of: backend, ticket, view)
        }
    }

    private func refusal(of request: PublishRequest, _ ticket: AdminTicket, _ view: NodeView) -> (Int, String)? {
        let backend = request.backend
        if let scope = ticket.scope, !scope.backends.contains(backend) {
            return (403, "token \(scope.name) may publish only \(scope.backends.listed(atMost: 10))")
        }
        if view.isWitness(view.me) {
            return (503, "\(view.node.id) is a witness, and stores no releases; give --url of another node")
        }
        if let problem = TLSLibrary.problem {
            return (409, "\(view.node.id) needs OpenSSL to store releases: \(problem)")
        }
        guard !view.servesFiles(backend) else { return nil }
        // The releases of a removed backend stay for a rollback, until they are forgotten.
        if view.sites.agreed[backend] != nil {
            switch request.action {
            case .list, .change(_, .forget, _): return nil
            case .index, .change: break
            }
        }
        if case .change(let id, .forget, _) = request.action, changes.contains(where: { $0.publication.id == id }) {
            return nil
        }
        if view.configuration.backends.contains(where: { $0.name == backend }) {
            return (409, "backend \(backend) has servers; to publish a site, add a backend with `files: true`")
        }
        let known = ticket.scope == nil ? view.configuration.backends.filter { $0.files != nil }.map(\.name) : []
        let advice =
            known.isEmpty
            ? "add { name: \"\(backend)\", files: true } to `backends` with `triad edit`"
            : "the backends with `files` are \(known.listed(atMost: 10))"
        return (404, "there is no backend \(backend); \(advice)")
    }

    private func change(
        _ id: UInt64, _ order: ReleaseOrder, _ pieces: [[UInt8]], of backend: String, _ ticket: AdminTicket,
        _ view: NodeView
    ) {
        if !changes.contains(where: { $0.publication.id == id }) {
            guard changes.count < Limit.changes else { return emit(.respond(ticket, .busy)) }
            let author = String(ticket.author.cut(toBytes: Release.noteBytesMax))
            let publication = Publication(id: id, order, by: author, self.view(of: backend, view), now: view.now)
            changes.append(Change(backend: backend, author: author, publication: publication))
        }
        guard let index = changes.firstIndex(where: { $0.publication.id == id && $0.backend == backend }),
            changes[index].publication.order == order
        else { return respond(ticket, 409, "another change has the same id; repeat the command") }
        if let former = changes[index].request { respond(former.ticket, 503, "the command has sent a newer request") }
        changes[index].request = (ticket, pieces.isEmpty, view.now.advanced(by: Limit.hold))
        if !pieces.isEmpty { announce(.storePieces(backend: backend, pieces, ticket)) }
        step(id, .asked, view)
    }

    private func reply(_ index: Int, _ view: NodeView) {
        let change = changes[index]
        guard let request = change.request, request.isStored else { return }
        switch change.result?.value {
        case .success(let outcome): respond(request.ticket, .done(outcome, list(of: change.backend, view)))
        case .failure(let error): respond(request.ticket, error.status, error.text)
        case nil:
            var wanted: [Piece] = []
            if case .publish = change.publication.order, let target = change.publication.target {
                wanted = view.sites.reports[change.backend]?.holdings[target]?.wanted ?? []
            }
            guard !wanted.isEmpty || view.now >= request.until else { return }
            respond(request.ticket, .progress(wanted: wanted, change.publication.progress))
        }
        changes[index].request = nil
        changes[index].result?.until = view.now
    }

    private func respond(_ ticket: AdminTicket, _ response: PublishResponse) {
        emit(.respond(ticket, StatusResponse(200, type: "application/octet-stream", body: response.bytes)))
    }

    private func list(of backend: String, _ view: NodeView) -> ReleaseList {
        view.sites.agreed[backend]?.list ?? ReleaseList()
    }

    // MARK: The procedure

    private func step(_ id: UInt64, _ event: Publication.Event, _ view: NodeView) {
        guard let index = changes.firstIndex(where: { $0.publication.id == id }) else { return }
        let backend = changes[index].backend
        changes[index].publication.step(event, self.view(of: backend, view), now: view.now)
        while let effect = changes[index].publication.nextEffect() {
            switch effect {
            case .ask(let node, let release):
                let request = PeerRequest.site(SiteQuery.standing(of: release, backend: backend).bytes)
                announce(.query(Query(request: request, node: node, sender: .publication(id))))
            case .write(let list, let revision):
                let name = AgreedReleases.document(of: backend)
                announce(
                    .writeDocument(DocumentChange(name: name, bytes: list?.bytes, replaced: revision), .publication(id))
                )
            case .finish(let result):
                changes[index].result = (result, view.now.advanced(by: Publication.Timeout.stall))
                reply(index, view)
            }
        }
    }

    private func view(of backend: String, _ view: NodeView) -> PublicationView {
        var own = PublicationView()
        own.nodes = view.possibleOwners.map(view.name)
        own.allNodes = view.members.filter { !view.isWitness($0) }.map(view.name)
        own.lackOfQuorum = view.hasCaughtUp ? nil : view.lackOfQuorum
        own.agreed = view.sites.agreed[backend] ?? AgreedReleases()
        own.isConfigured = view.servesFiles(backend)
        own.wallMs = view.wallMs
        return own
    }

    private func attribute(_ id: UInt64, revision: UInt64, _ view: NodeView) {
        guard let change = changes.first(where: { $0.publication.id == id }), !change.author.isEmpty else { return }
        let key = AgreedReleases.journalKey(change.backend, revision)
        let record = Journal.Record(author: change.author, of: key, origin: view.node.id, atMs: view.wallMs)
        announce(.keep(.events, [record], isUrgent: false))
    }

    private static func standing(_ result: PeerResult) -> Result<SiteStanding, PublishError> {
        switch result {
        case .success(let response):
            if case .content(let bytes) = response, let standing = SiteStanding(bytes: bytes) {
                return .success(standing)
            }
            return .failure(PublishError(unanswered: "its response is malformed"))
        case .failure(let error): return .failure(PublishError(unanswered: error.description))
        }
    }
}

extension NodeView {
    fileprivate func servesFiles(_ backend: String) -> Bool {
        configuration.backends.contains { $0.name == backend && $0.files != nil }
    }
}
