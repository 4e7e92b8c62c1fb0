// Revisions: decodes the agreed revision log, and makes this node use its last revision. `RevisionFollower` does the work
// on disk, one pass at a time.
//
//   idle ── an input changed ──▶ following ──▶ idle
//                                 ▲   ├── it has written files ──▶ reloading ──▶ idle
//                                 └───┴── it has missed the revision ──▶ asking the peers

import Gossip
import NodeRollout
import NodeStatus
import NodeSupport

struct RevisionState {
    /// nil: a later version of Triad wrote it.
    var log: RevisionLog? = RevisionLog()
    /// Grows with every write of the log.
    var version: UInt64 = 0
    /// The last revision when this node last caught up with the cluster; nil: it hasn't yet.
    var lastMissed: Int?
    var follower = RevisionFollower.Status()
    /// This node has nothing left to do for the last revision, so its file isn't about to be replaced.
    var isSettled = false
}

final class Revisions: Component {
    private static let retryPause = Duration.milliseconds(500)
    private static let reloadTimeout = Duration.seconds(20)
    /// The interval at which unused content is removed from the history.
    private static let pruneInterval = Duration.seconds(600)

    private enum Phase {
        case idle(until: Instant, hasFailed: Bool)
        case following
        case reloading(revision: Int, until: Instant)
        case asking(awaited: Int)
    }

    private let inspectors: Inspectors
    private let task: BackgroundTask<(RevisionFollower, RevisionFollower.Next)>
    @Output private var state: RevisionState
    /// The gossip keys that the log was unsealed with.
    private var keys: [[UInt8]] = []
    /// nil until the first pass has read the node's record.
    private var follower: RevisionFollower?
    private var phase = Phase.following
    private var input = RevisionFollower.Input()
    /// The node as the current pass sees it.
    private var snapshot: NodeSnapshot?
    private var hadCaughtUp = false
    private var needsPass = false
    /// By then, a node that has caught up has heard all running peers.
    private var hearsPeersAt = Instant(nanoseconds: 0)

    init(_ drivers: Drivers, _ output: Output<RevisionState>) {
        (inspectors, task) = (drivers.inspectors, BackgroundTask("revisions", on: drivers.tasks))
        _state = output
    }

    override func deadline(now: Instant) -> Instant? {
        switch phase {
        case .idle(let until, _), .reloading(_, let until): until
        case .following, .asking: nil
        }
    }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .started:
            readLog(view)
            beginPass(prunes: false, view)
        case .core(.documentsChanged), .configurationChanged(.file): readLog(view)
        case .core(.caughtUp):
            state.lastMissed = state.log?.last?.number ?? 0
            hearsPeersAt = view.now.advanced(by: view.core.configuration.timing.summary * 3)
            state.isSettled = false
            needsPass = true
        case .revisionExpired(let number): (input.expiredRevision, needsPass) = (number, true)
        // An examination stores content, so the next pass removes what earlier ones have left.
        case .query(let query): if case .examine = query.request, query.node == view.node.id { needsPass = true }
        case .answer(let query, let result):
            guard query.sender == .follower, case .asking(let awaited) = phase else { return }
            if case .success(.progress(let progress)) = result { input.peerProgress?.append(progress) }
            if awaited > 1 { phase = .asking(awaited: awaited - 1) } else { reconcile(view) }
        case .reloadFinished(let problem, _):
            needsPass = true
            finishReload(problem, view)
        case .tick: tick(view)
        default: break
        }
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        let last = state.log?.last?.number ?? 0
        let drifted = view.members.filter { last > 0 && view.freshMetrics(of: $0)?[.driftedFrom] == UInt64(last) }
        situation.facts.append(DriftFact(revision: last, nodes: drifted.map(view.name).sorted()))
        situation.facts.append(FileFact(revisionProblem: state.follower.problem))
    }

    override func addMetrics(to row: inout NodeRow, _ view: NodeView) {
        row[.driftedFrom] = UInt64(clamping: state.follower.driftedFrom)
    }

    private func readLog(_ view: NodeView) {
        let document = view.table.documents[RevisionLog.document]
        let version = document?.revision ?? 0
        guard version != state.version || view.documentKeys != keys else { return }
        keys = view.documentKeys
        let log = RevisionLog(document, keys: keys)
        if log.map(\.last) != state.log.map(\.last) {
            needsPass = true
            state.isSettled = false
        }
        state.log = log
        state.version = version
    }

    private func tick(_ view: NodeView) {
        if view.hasCaughtUp != hadCaughtUp { needsPass = true }
        if let (follower, next) = task.take() { resume(follower, next, view) }
        switch phase {
        case .reloading(_, let until) where view.now >= until: finishReload("the file wasn't read in time", view)
        case .idle(let until, let hasFailed) where needsPass || view.now >= until:
            beginPass(prunes: !hasFailed, view)
        default: break
        }
    }

    private func beginPass(prunes: Bool, _ view: NodeView) {
        (snapshot, hadCaughtUp, needsPass) = (view.snapshot(inspectors), view.hasCaughtUp, false)
        (input.prunes, input.reloadProblem, input.peerProgress) = (prunes, view.reload.problem, nil)
        input.refusedText = view.reload.refusedText
        reconcile(view)
    }

    private func reconcile(_ view: NodeView) {
        guard let node = snapshot else { return }
        let isStarted = task.start { [follower, input, now = view.now] in
            var follower = follower ?? RevisionFollower(node)
            let next = follower.reconcile(node, input, now: now)
            return (follower, next)
        }
        if isStarted { phase = .following } else { endPass(hasFailed: true, view) }
    }

    private func resume(_ follower: RevisionFollower, _ next: RevisionFollower.Next, _ view: NodeView) {
        self.follower = follower
        for (text, isError) in follower.events { record(.reload, text, level: isError ? .error : .info) }
        switch next {
        case .rest: endPass(hasFailed: false, view)
        case .retry: endPass(hasFailed: true, view)
        case .reload(let revision):
            phase = .reloading(revision: revision, until: view.now.advanced(by: Self.reloadTimeout))
            announce(.reloadFile)
        case .ask where view.now < hearsPeersAt: endPass(hasFailed: true, view)
        case .ask(let peers):
            (phase, input.peerProgress) = (.asking(awaited: peers.count), [])
            for peer in peers { announce(.query(Query(request: .progress, node: peer, sender: .follower))) }
        }
    }

    private func finishReload(_ problem: String?, _ view: NodeView) {
        guard case .reloading(let revision, _) = phase else { return }
        follower?.report(problem, of: revision)
        endPass(hasFailed: problem != nil, view)
    }

    private func endPass(hasFailed: Bool, _ view: NodeView) {
        phase = .idle(
            until: view.now.advanced(by: hasFailed ? Self.retryPause : Self.pruneInterval), hasFailed: hasFailed)
        if let follower { state.follower = follower.status }
        state.isSettled = !hasFailed && !needsPass && hadCaughtUp
        // After a reload, the snapshot may be the last owner of a large configuration.
        if let node = snapshot.take(), needsPass { announce(.discard(node)) }
    }
}
