// Queries: answers what a coordinator asks about this node, except for examinations. A query that needs the disk, the
// binary or the data plane's counters goes to a background task.

import Gossip
import NodeRollout
import NodeSupport

final class Queries: Component {
    /// The response to `triad restart` has to leave before the node stops.
    private static let restartDelay = Duration.milliseconds(300)

    private let inspectors: Inspectors
    private let installation: any Installation
    private let task: BackgroundTask<(Query, PeerResult)>
    private var rates = TrafficRates()
    private var restartAt: Instant?

    init(_ drivers: Drivers) {
        (inspectors, installation) = (drivers.inspectors, drivers.installation)
        task = BackgroundTask("query", limit: 128, on: drivers.tasks)
    }

    override func deadline(now: Instant) -> Instant? { restartAt }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .query(let query) where query.node == view.node.id: answer(query, view)
        case .canaryStepped(let query, let state):
            let used = view.servers.candidate?.configuration ?? view.configuration
            inBackground(query, view) { .canary(CanaryReport(state: state, stats: $0.trafficStats(used))) }
        case .secondElapsed: recordRates(view)
        case .tick:
            while let (query, result) = task.take() { announce(.answer(query, result)) }
            guard let due = restartAt, view.now >= due else { return }
            restartAt = nil
            announce(.restart)
        default: break
        }
    }

    private func answer(_ query: Query, _ view: NodeView) {
        func reply(_ response: PeerResponse) { announce(.answer(query, .success(response))) }
        switch query.request {
        // `Examinations`, `Rollouts`, `LastHour`, `JournalKeeper` and `Releases` get these.
        case .examine, .canary, .hour, .journal, .site: break
        case .progress: reply(.progress(view.revisions.follower.progress(running: view.configuration.source.hash)))
        case .standing:
            reply(.standing(.init(problem: view.unready ?? "", version: Version.text, index: view.core.indexInUse)))
        case .restart:
            restartAt = view.now.advanced(by: Self.restartDelay)
            reply(.content([]))
        case .content(let hash, let kind):
            inBackground(query, view) { .content($0.contentForPeer(hash, kind)) }
        case .fileDigest: inBackground(query, view) { .text($0.fileDigest()) }
        case .files(let paths):
            let revision = view.revisions.follower.usedRevision
            inBackground(query, view) { .files(UsedFiles(revision: revision, versions: $0.versions(of: paths))) }
        case .sample: inBackground(query, view) { .sample(TrafficSample($0.inspectors.dataPlane, $0.configuration)) }
        case .search(let search):
            inBackground(query, view) { node throws(PeerRequestError) in .found(try node.result(of: search)) }
        case .canaryOffer:
            let (members, reason) = view.canaryTargets
            let (nodes, rates) = (members.map(view.name), rates.perMinute)
            inBackground(query, view) { .offer($0.canaryOffer(to: nodes, unless: reason, rates)) }
        case .binary: checkBinary(query, view)
        }
    }

    private func checkBinary(_ query: Query, _ view: NodeView) {
        if let problem = view.addressFact?.problems.first {
            return announce(.answer(query, .failure(PeerRequestError(description: problem.text))))
        }
        inBackground(query, view) { [installation] node throws(PeerRequestError) in
            let (version, used) = (try installation.binaryVersion(), node.configuration)
            if used.members.count == 2, Version.lacksPairs(Version.number(of: version)) {
                throw PeerRequestError(
                    description: "the installed binary is Triad \(version), which can't run a pair: first add a third "
                        + "node with `triad invite`, or remove one with `triad edit`")
            }
            let restart = installation.restartFact(used, node: node.id)
            if let error = restart.failureReason {
                throw PeerRequestError(description: "it wouldn't start again: \(error)")
            }
            if let problem = restart.heldBackCertificates {
                throw PeerRequestError(description: "a restart would lose its working certificate: \(problem)")
            }
            let file = node.fileDigest() == node.running ? used.file : nil
            try node.inspectors.machine.checkBinary(file: file, data: used.data)
            return .text(version)
        }
    }

    private func inBackground(
        _ query: Query, _ view: NodeView,
        _ work: @escaping @Sendable (NodeSnapshot) throws(PeerRequestError) -> PeerResponse
    ) {
        let node = view.snapshot(inspectors)
        let isStarted = task.start { (query, Result { () throws(PeerRequestError) in try work(node) }) }
        if !isStarted { announce(.answer(query, .failure(.busy))) }
    }

    private func recordRates(_ view: NodeView) {
        var totals: [Int: TrafficRates.Counts] = [:]
        for member in view.members {
            totals[member.index] = view.metrics(of: member).map {
                .init(requests: Int(clamping: $0[.requests]), connections: Int(clamping: $0[.accepted]))
            }
        }
        rates.record(totals, now: view.now)
    }
}
