// CertificateRequests: carries out `triad certificates add`, `remove` and `renew`.
//
//   work out the writes ──▶ write one ──▶ this node has decoded it ──▶ the next write, or the response

import Gossip
import NodeAdminAPI
import NodeCertificates
import NodeSupport

final class CertificateRequests: Component {
    /// Operations are retried, because the leader may change the same document concurrently.
    private static let attemptsMax = 3

    private struct Request: Sendable {
        let ticket: AdminTicket
        let operation: CertificateOperation
        let attempt: Int
        var edit: CertificateOperation.Edit
        /// The last write, until this node has decoded it.
        var committed: (change: DocumentChange, result: WrittenDocument, until: Instant)?
    }

    private let task: BackgroundTask<Request>
    private var requests: [Request] = []

    init(_ tasks: any WorkRunner) { task = BackgroundTask("certificate", limit: 128, on: tasks) }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .request(.certificate(let operation), let ticket): begin(operation, ticket, attempt: 1, view)
        case .documentWritten(let change, .request(let ticket), let result):
            guard let index = requests.firstIndex(where: { $0.ticket == ticket }) else { return }
            var request = requests.remove(at: index)
            do {
                request.committed = (change, try result.get(), view.now.advanced(by: DocumentChange.applyTimeout))
                resume(request, view)
            } catch { retry(request, after: error, view) }
        case .tick:
            while let request = task.take() { writeNext(request) }
            for request in exchange(&requests, with: []) { resume(request, view) }
        default: break
        }
    }

    private func begin(_ operation: CertificateOperation, _ ticket: AdminTicket, attempt: Int, _ view: NodeView) {
        let (state, used, wallMs) = (view.certificates, view.configuration, view.wallMs)
        let isStarted = task.start {
            let vault = Vault(gossipKeys: used.gossip.keys)
            let edit = operation.edit(
                state, vault, sites: used.orderedSites, directory: used.acme.url, files: used.fileCertificates,
                wallMs: wallMs)
            return Request(ticket: ticket, operation: operation, attempt: attempt, edit: edit)
        }
        if !isStarted { emit(.respond(ticket, .busy)) }
    }

    private func resume(_ request: Request, _ view: NodeView) {
        guard let (change, result, until) = request.committed else { return requests.append(request) }
        if change.isApplied(result, in: view.certificates) { return writeNext(request) }
        if view.now < until { requests.append(request) } else { retry(request, after: change.notApplied, view) }
    }

    private func writeNext(_ request: Request) {
        var request = request
        let partialText = request.committed.take()?.result.isEverywhere == false ? request.edit.partialText : nil
        if request.edit.changes.isEmpty {
            return respond(request.ticket, request.edit.status, partialText ?? request.edit.text)
        }
        announce(.writeDocument(request.edit.changes.removeFirst(), .request(request.ticket)))
        requests.append(request)
    }

    private func retry(_ request: Request, after problem: DocumentError, _ view: NodeView) {
        if request.attempt == Self.attemptsMax { return respond(request.ticket, 503, problem.description) }
        begin(request.operation, request.ticket, attempt: request.attempt + 1, view)
    }
}
