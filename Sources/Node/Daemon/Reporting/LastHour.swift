// LastHour: fetches from the other nodes the traffic that this node has missed for the status page's charts. The samples
// grow with the site, so the reporter keeps them: see Status/Hour/DESIGN.md.

import Gossip
import NodeAdminServer
import NodeConfiguration
import NodeRollout
import NodeStatus
import NodeSupport

final class LastHour: Component {
    private static let attemptsMax = 3

    private let reporter: Reporter
    private var lastSecondAt: Instant
    /// When this node last started, stalled or was cut off; nil once it counts all traffic again.
    private var interruptedAt: Instant?
    /// The peers to ask, with the attempts that are left.
    private var unasked: [String: Int] = [:]
    private var isAsking = false
    /// The peers' queries that wait for the reporter.
    private var waiting: [Query] = []

    init(_ start: NodeStart, _ reporter: Reporter) {
        self.reporter = reporter
        (lastSecondAt, interruptedAt) = (start.now, start.now)
    }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        // In a rolling restart, the other nodes have their copies only for a few more seconds.
        case .started: askAll(view)
        case .secondElapsed:
            trackInterruptions(view)
            askNext(view)
        case .query(let query) where query.request == .hour && query.node == view.node.id:
            if waiting.isEmpty { reporter.post(.export) }
            waiting.append(query)
        case .hourExported(let bytes):
            for query in exchange(&waiting, with: []) { announce(.answer(query, .success(.content(bytes)))) }
        case .answer(let query, let result) where query.sender == .lastHour:
            isAsking = false
            guard case .success(.content(let bytes)) = result else { return }
            // There may be a new reason to ask since the query was sent.
            if unasked[query.node] != Self.attemptsMax { unasked[query.node] = nil }
            reporter.post(.merge(bytes))
        default: break
        }
    }

    private func hasStalled(_ view: NodeView) -> Bool { lastSecondAt.duration(to: view.now) > Coverage.stallMax }

    private func trackInterruptions(_ view: NodeView) {
        if hasStalled(view) || !view.coverage.isComplete { interruptedAt = view.now }
        lastSecondAt = view.now
        guard let since = interruptedAt else { return }
        // Each backend has a row of outcomes beside those of its servers.
        let warmUp = HourRecorder.warmUp(rowCount: view.servers.list.backends.reduce(0) { $0 + $1.count + 1 })
        guard since.duration(to: view.now) >= warmUp + .seconds(1) else { return }
        interruptedAt = nil
        askAll(view)
    }

    private func askAll(_ view: NodeView) {
        for member in view.otherMembers { unasked[view.name(member)] = Self.attemptsMax }
    }

    /// An older version refuses the request, which uses up its attempts.
    private func askNext(_ view: NodeView) {
        guard !isAsking, !unasked.isEmpty else { return }
        let reachable = view.otherMembers.filter(view.isAlive).map(view.name)
        guard let peer = reachable.max(by: { unasked[$0, default: 0] < unasked[$1, default: 0] }),
            let attempts = unasked[peer]
        else { return }
        (unasked[peer], isAsking) = (attempts > 1 ? attempts - 1 : nil, true)
        announce(.query(Query(request: .hour, node: peer, sender: .lastHour)))
    }
}
