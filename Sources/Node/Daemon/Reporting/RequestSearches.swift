// RequestSearches: serves `triad requests`. It queries every reachable node, and merges the results in the background.
// See Rollout/Search/DESIGN.md.

import NodeAdminAPI
import NodeConfiguration
import NodeRollout
import NodeSupport

final class RequestSearches: Component {
    /// A peer accepts few calls at once, and configuration changes need some of them.
    private static let runningMax = 4
    /// The last one gets its response in time even if each search waits for a peer's timeout.
    private static let waitingMax = 12

    private let inspectors: Inspectors
    private let merging: BackgroundTask<(AdminTicket, StatusResponse)>
    private var waiting: ArraySlice<(AdminTicket, RequestSearch)> = []
    private var running: [AdminTicket: ClusterSearch] = [:]

    init(_ drivers: Drivers) {
        inspectors = drivers.inspectors
        merging = BackgroundTask("requests", limit: Self.runningMax, on: drivers.tasks)
    }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .request(.search(let search), let ticket):
            guard view.configuration.log.keepsRequests else { return respond(ticket, 409, RequestSearch.turnedOff) }
            guard waiting.count < Self.waitingMax else { return emit(.respond(ticket, .busy)) }
            waiting.append((ticket, search))
            startWaiting(view)
        case .answer(let query, let result):
            guard case .search(let ticket) = query.sender else { return }
            running[ticket]?.record(result, from: query.node)
            guard let search = running[ticket], search.awaited.isEmpty else { return }
            let node = view.snapshot(inspectors)
            if !merging.start({ (ticket, search.response(on: node)) }) { finish(ticket, .busy, view) }
        case .tick: while let (ticket, response) = merging.take() { finish(ticket, response, view) }
        default: break
        }
    }

    private func startWaiting(_ view: NodeView) {
        guard running.count < Self.runningMax, let (ticket, request) = waiting.dequeue() else { return }
        let peers = view.peerEndpoints
        var search = ClusterSearch(request, nodes: [view.node.id] + peers.map(\.id))
        for peer in peers where !peer.isAlive {
            search.record(.failure(PeerRequestError(description: "it is unreachable")), from: peer.id)
        }
        running[ticket] = search
        for node in search.awaited {
            announce(.query(Query(request: .search(request), node: node, sender: .search(ticket))))
        }
    }

    private func finish(_ ticket: AdminTicket, _ response: StatusResponse, _ view: NodeView) {
        running[ticket] = nil
        emit(.respond(ticket, response))
        startWaiting(view)
    }
}
