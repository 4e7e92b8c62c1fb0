// PeerCalls: carries queries between nodes. A query to another node becomes a sealed call to its status port, and an
// incoming call becomes a query to this node. So the other components treat local and remote queries alike.

import Gossip
import NodeAdminAPI
import NodeRollout
import NodeStorage
import NodeSupport

/// A request to one node, which may be this one. Each `query` event gets exactly one `answer`.
struct Query: Sendable {
    enum Sender: Sendable, Equatable {
        case procedure(UInt64)
        case follower, lastHour
        case peer(AdminTicket)
        case search(AdminTicket)
        case journal(Journal.Kind)
        case publication(UInt64)
        case releases(backend: String)
    }

    let request: PeerRequest
    let node: String
    let sender: Sender
}

final class PeerCalls: Component {
    private static let incomingMax = 16
    /// How long gossip may take to report the new incarnation of a peer that has restarted.
    private static let restartTimeout = Duration.milliseconds(2_500)

    private let transport: any PeerTransport
    private let clock: any NodeClock
    private var outgoing: [(call: PeerCall, query: Query, isRetry: Bool)] = []
    /// The queries that were addressed to a peer's former incarnation.
    private var stale: [(query: Query, boot: UInt64, result: PeerResult, until: Instant)] = []
    private var incoming: [AdminTicket: IncomingCall] = [:]
    private var replays = ReplayWindow(capacity: 65_536)
    private let sealing: BackgroundTask<(AdminTicket, StatusResponse)>

    init(_ drivers: Drivers) {
        (transport, clock) = (drivers.peers, drivers.clock)
        sealing = BackgroundTask("seal", limit: Self.incomingMax, on: drivers.tasks)
    }

    override func deadline(now: Instant) -> Instant? { stale.first?.until }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .query(let query) where query.node != view.node.id: call(query, isRetry: false, view)
        case .request(.configuration(let request), let ticket) where request.verb == .question:
            accept(request.body, ticket, view)
        case .answer(let query, let result): if case .peer(let ticket) = query.sender { reply(to: ticket, result) }
        case .tick:
            while let (ticket, response) = sealing.take() { emit(.respond(ticket, response)) }
            while let (call, result) = transport.nextResult() { complete(call, result, view) }
            if !stale.isEmpty { retryStale(view) }
        default: break
        }
    }

    // MARK: Outgoing

    private func call(_ query: Query, isRetry: Bool, _ view: NodeView) {
        do throws(PeerRequestError) {
            guard let peer = view.peerEndpoints.first(where: { $0.id == query.node }) else {
                throw PeerRequestError(description: "it isn't a member any more")
            }
            let call = try PeerCall(
                query.request, to: peer, view.configuration, wallMs: view.wallMs, random: clock.uniqueID())
            outgoing.append((call, query, isRetry))
            transport.send(call)
        } catch { announce(.answer(query, .failure(error))) }
    }

    private func complete(_ call: PeerCall, _ result: PeerResult, _ view: NodeView) {
        guard let index = outgoing.firstIndex(where: { $0.call == call }) else { return }
        let (_, query, isRetry) = outgoing.remove(at: index)
        guard case .failure(let problem) = result, problem.isStale, !isRetry else {
            return announce(.answer(query, result))
        }
        stale.append((query, call.peer.boot, result, view.now.advanced(by: Self.restartTimeout)))
    }

    private func retryStale(_ view: NodeView) {
        for entry in exchange(&stale, with: []) {
            if view.peerEndpoints.contains(where: { $0.id == entry.query.node && $0.boot != entry.boot }) {
                call(entry.query, isRetry: true, view)
            } else if view.now >= entry.until {
                announce(.answer(entry.query, entry.result))
            } else {
                stale.append(entry)
            }
        }
    }

    // MARK: Incoming

    private func accept(_ body: [UInt8], _ ticket: AdminTicket, _ view: NodeView) {
        do {
            let call = try IncomingCall(body, to: view.node.id, boot: view.boot, view.configuration, &replays)
            guard incoming.count < Self.incomingMax else { return emit(.respond(ticket, .busy)) }
            incoming[ticket] = call
            announce(.query(Query(request: call.request, node: view.node.id, sender: .peer(ticket))))
        } catch { emit(.respond(ticket, StatusResponse(error.status, error.description))) }
    }

    private func reply(to ticket: AdminTicket, _ result: PeerResult) {
        guard let call = incoming.removeValue(forKey: ticket) else { return }
        switch call.request {
        // These responses can have megabytes.
        case .content, .examine, .sample, .hour, .search, .journal, .site:
            if !sealing.start({ (ticket, call.response(result)) }) { emit(.respond(ticket, .busy)) }
        default: emit(.respond(ticket, call.response(result)))
        }
    }
}
