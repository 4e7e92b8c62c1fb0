// FormerServers: the leader removes the agreed health of servers that no configuration lists any more. Otherwise each
// rename would add a record to every node's memory and snapshots. An operator's settings are never removed.

import Gossip
import NodeConfiguration
import NodeRollout

final class FormerServers: Component {
    /// Up to this many records stay, so that the servers of a rollback usually have their health at once.
    private let recordsMax: Int
    private let sweepInterval: Duration

    private var nextSweep = Instant(nanoseconds: 0)
    /// The former servers of the previous sweep. Only these are removed, because a new leader's list may be incomplete.
    private var candidates: Set<ServerID> = []

    init(recordsMax: Int = 256, sweepInterval: Duration = .seconds(60)) {
        self.recordsMax = recordsMax
        self.sweepInterval = sweepInterval
    }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        guard case .secondElapsed = event, view.now >= nextSweep else { return }
        nextSweep = view.now.advanced(by: sweepInterval)
        let former = formerServers(view)
        let confirmed = former.filter(candidates.contains)
        candidates = Set(former)
        if confirmed.count > recordsMax { feed(.locate(confirmed.map { LocatedServer($0, address: nil) })) }
    }

    /// Empty unless this node leads, and its list of servers is the cluster's.
    private func formerServers(_ view: NodeView) -> [ServerID] {
        let mayRollBack = view.revisions.log?.last?.awaitsConfirmation == true
        guard view.maintainsDocuments, view.nodesWithOtherBackends.isEmpty, !mayRollBack else { return [] }
        let list = view.servers.list
        return view.table.records
            .filter { $0.origin == .file && !$0.hasOrders && list.position(of: $0.id) == nil }.map(\.id)
    }
}
