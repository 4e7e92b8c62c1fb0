// Selections: connects the core's selected servers (`balance: "single"`) with the data plane.
//
//   core: selections, session lease ──▶ server table, then the lease with a new number ──▶ workers
//   core: `selectionsInEffect` ◀── all workers have closed the other servers' sessions and acknowledged that number

import Gossip
import NodeConfiguration
import NodeStatus
import NodeSupport
import Proxy

final class Selections: Component {
    private let dataPlane: any DataPlaneDriver
    @Output private var number: Int
    private var lease = SessionLease()
    /// The digest of the selections that `number` stands for, and whether the workers have yet to acknowledge it.
    private var digest: UInt64 = 0
    private var isPending = false
    private var needsNumber = false
    private var backends: [SingleBackend] = []

    init(_ dataPlane: any DataPlaneDriver, _ output: Output<Int>) { (self.dataPlane, _number) = (dataPlane, output) }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .serversPublished(isRebuilt: true):
            if assign(view.servers.list.singleBackends, to: &backends) {
                feed(.singleBackends(backends))
            }
        case .syncDataPlane: needsNumber = true
        case .tick:
            if isPending, dataPlane.acknowledgedLease == number, view.kernel.enforces(selection: number) {
                isPending = false
                feed(.selectionsInEffect(digest: digest))
            }
            // A lease must not arrive before its table.
            if view.servers.isPublished { renewLease(view) }
        default: break
        }
    }

    private func renewLease(_ view: NodeView) {
        if assign(view.table.selections.digest, to: &digest) || needsNumber {
            (number, isPending, needsNumber) = (number + 1, true, false)
        }
        let before = lease
        (lease.number, lease.endMs) = (number, (view.core.sessionLeaseEnd?.nanoseconds ?? 0) / 1_000_000)
        if lease != before { dataPlane.renew(lease) }
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        for backend in backends {
            if let failure = failure(of: backend.name, view) {
                situation.facts.append(SelectionFact(backend: backend.name, failure))
            }
        }
    }

    private func failure(of backend: String, _ view: NodeView) -> SelectionFailure? {
        let selected = view.table.selections[backend]
        let health = selected.flatMap { view.servedTable[ServerID(backend: backend, server: $0.name)]?.health }
        let isUsable = selected?.isOpen == true && health == .up
        if view.core.servesAlone {
            let server = isUsable && !view.core.hasUnappliedSelection ? selected?.name : nil
            return .needsQuorum(node: view.node.id, server: server)
        }
        if selected == nil { return nil }
        return !isUsable && (view.core.lacksDisks || view.core.isForced) ? .cannotCommit : nil
    }
}
