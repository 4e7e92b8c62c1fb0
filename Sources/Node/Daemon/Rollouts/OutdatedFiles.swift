// OutdatedFiles: warns when this node uses a file that a revision has replaced, unlike its peers. It runs `FileAudit`
// whenever the node has loaded files, and repeats it only while a file has replaced content.

import Gossip
import NodeConfiguration
import NodeRollout
import NodeStatus
import NodeSupport

final class OutdatedFiles: Component {
    private static let interval = Duration.seconds(5)

    private let inspectors: Inspectors
    private let task: BackgroundTask<(FileAudit, OutdatedFilesFact)>
    private var audit = FileAudit()
    private var fact = OutdatedFilesFact(paths: [], peers: [])
    private var hasLoadedFiles = true
    private var repeatAt = Instant(nanoseconds: 0)

    init(_ drivers: Drivers) {
        inspectors = drivers.inspectors
        task = BackgroundTask("file-audit", on: drivers.tasks)
    }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .reloadFinished(nil, _), .configurationChanged(.certificates), .listsReread: hasLoadedFiles = true
        case .tick: if let result = task.take() { (audit, fact) = result }
        case .secondElapsed where hasLoadedFiles || audit.hasSuspects && view.now >= repeatAt: start(view)
        default: break
        }
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        if !view.isWitness(view.me) { situation.facts.append(fact) }
    }

    private func start(_ view: NodeView) {
        guard view.revisions.isSettled, view.revisions.log?.last != nil else { return }
        let isStarted = task.start { [audit, hasLoadedFiles, node = view.snapshot(inspectors)] in
            var audit = audit
            if hasLoadedFiles { audit.readOwnFiles(node) }
            let (paths, peers) = audit.compareWithPeers(node)
            return (audit, OutdatedFilesFact(paths: paths, peers: peers))
        }
        guard isStarted else { return }
        hasLoadedFiles = false
        repeatAt = view.now.advanced(by: Self.interval)
    }
}
