// LastHour: marks failovers, changes and deploys for the status page's charts, and fetches from the other nodes what
// this node has missed. The samples grow with the site, so the reporter keeps them: see Status/Hour/DESIGN.md.

import Gossip
import NodeAdminServer
import NodeConfiguration
import NodeRollout
import NodeStatus
import NodeSupport

final class LastHour: Component {
    /// After an interruption, a node replays old changes for a moment. Its peers have marked those at the right time.
    private static let catchUpTime = Duration.seconds(2)
    private static let attemptsMax = 3
    /// A shorter time without a quorum counts as part of a failover.
    private static let electionMsMax: Int64 = 5_500

    private let reporter: Reporter
    private var lastSecondAt: Instant
    /// When this node last started, stalled or was cut off; nil once it counts all traffic again.
    private var interruptedAt: Instant?
    /// The peers to ask, with the attempts that are left.
    private var unasked: [String: Int] = [:]
    private var isAsking = false
    /// The peers' queries that wait for the reporter.
    private var waiting: [Query] = []
    /// The VIP's last known owner, and for how long it had been the owner.
    private var tenure: (owner: MemberID, spanMs: UInt64)?
    /// When this node last had a quorum; nil once the loss is marked.
    private var quorumAtMs: Int64?
    /// The configurations that this node and its peers last used.
    private var fileHash: String
    private var peerDigests: [MemberID: UInt64] = [:]

    init(_ start: NodeStart, _ reporter: Reporter) {
        (self.reporter, fileHash) = (reporter, start.configuration.source.hash)
        (lastSecondAt, interruptedAt) = (start.now, start.now)
    }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        // In a rolling restart, the other nodes have their copies only for a few more seconds.
        case .started: askAll(view)
        case .secondElapsed:
            markQuorumLoss(view)
            trackInterruptions(view)
            trackPeerReloads(view)
            askNext(view)
            markMove(view)
        case .recorded(let event) where isUpToDate(view): mark(event, view)
        case .reloadFinished(problem: nil): markReload(view)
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

    // MARK: Filling gaps

    private func hasStalled(_ view: NodeView) -> Bool { lastSecondAt.duration(to: view.now) > Coverage.stallMax }

    private func isUpToDate(_ view: NodeView) -> Bool {
        !hasStalled(view) && interruptedAt.map { $0.duration(to: view.now) >= Self.catchUpTime } ?? true
    }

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

    /// A peer that has reloaded a file of its own has a mark that this node lacks.
    private func trackPeerReloads(_ view: NodeView) {
        for peer in view.peers {
            guard let used = peer.configuration, peerDigests.updateValue(used, forKey: peer.member) != used,
                used != UInt64(view.configuration.digest, radix: 16)
            else { continue }
            unasked[view.name(peer.member)] = Self.attemptsMax
        }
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

    // MARK: Marks

    /// The new owner's metrics give the time of the move, even to a node that learns of it much later.
    private func markMove(_ view: NodeView) {
        guard !view.configuration.vips.isEmpty, let current = view.owner,
            let row = view.telemetry.metrics.totals(of: current.index), row.isFresh(now: view.now),
            row.metrics[.ownsMs] > 0, let last = exchange(&tenure, with: (current, row.metrics[.ownsMs])),
            last.owner != current || last.spanMs > row.metrics[.ownsMs]
        else { return }
        let former = view.name(last.owner)
        let atMs = view.wallMs - Int64(clamping: row.metrics[.ownsMs]) - Int64(row.ageMs(now: view.now))
        let isPlanned = (view.log.events + view.telemetry.peerEvents.events).contains {
            $0.kind == EventKind.handover.rawValue && $0.node == former && abs($0.atMs - atMs) < 5_000
        }
        let text =
            last.owner == current
            ? "\(former) owns the VIP again" : "the VIP moved from \(former) to \(view.name(current))"
        reporter.post(.mark(Hour.Mark(isPlanned ? .handover : .failover, text, atMs: atMs)))
    }

    /// Explains the gap that follows. This node can't tell whether the others are down or serve clients without it.
    private func markQuorumLoss(_ view: NodeView) {
        if view.hasQuorum || hasStalled(view) && quorumAtMs != nil { quorumAtMs = view.wallMs }
        guard let atMs = quorumAtMs, view.wallMs - atMs > Self.electionMsMax else { return }
        quorumAtMs = nil
        let effect = view.configuration.vips.isEmpty ? "" : ": as far as it knows, no node owns the VIP"
        reporter.post(.mark(Hour.Mark(.quorum, "\(view.node.id) lost the quorum\(effect)", atMs: atMs)))
    }

    private func markReload(_ view: NodeView) {
        let isNewFile = assign(view.configuration.source.hash, to: &fileHash)
        guard var reload = view.log.events.last(where: { $0.kind == EventKind.reload.rawValue }),
            view.reload.hasChanges
        else { return }
        if isNewFile, let revision = view.revisions.log?.last, revision.text == fileHash {
            let origin = revision.origin > 0 ? " (rollback to \(revision.origin))" : ""
            reload.text = "revision \(revision.number)\(origin): \(reload.text)"
        }
        mark(.change, reload)
    }

    private func mark(_ event: StatusEvent, _ view: NodeView) {
        let backend = event.subject?.backendName ?? ""
        switch EventKind(rawValue: event.kind) {
        case .admin, .serverSelected: mark(.change, event, backend: backend)
        case .containers, .evacuation, .members: mark(.change, event)
        case .nodeDown where view.configuration.vips.isEmpty: mark(.failover, event)
        case .deploy, .deployFailed:
            guard let phase = view.core.table.deploys[backend]?.progress.phase else { return }
            if phase == .checking || phase == .halted || phase.isFinal { mark(.deploy, event, backend: backend) }
        default: break
        }
    }

    /// Anonymous readers see the marks too.
    private func mark(_ kind: Hour.Mark.Kind, _ event: StatusEvent, backend: String = "") {
        reporter.post(.mark(Hour.Mark(kind, event.shown(withClients: false).text, backend: backend, atMs: event.atMs)))
    }
}
