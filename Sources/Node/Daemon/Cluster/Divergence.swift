// Divergence: notices that this node's committed state isn't the cluster's. Raft never compares committed entries, so it
// can't repair that. The usual cause is data directories from backups of different ages.
//
// Digests are comparable only at the same index, so a result stands until there is evidence for the opposite.

import Gossip
import NodeStatus

struct Divergence {
    /// A datagram that arrives out of order can give false evidence for a moment.
    private static let secondsMin = 2

    private(set) var hasDiverged = false
    private var secondsInARow = 0
    /// This node's recent digests by index, because the peers' metrics are up to a second old.
    private var digests: [UInt64: (digest: UInt64, at: Instant)] = [:]

    /// Call it whenever the node may have applied entries.
    mutating func recordState(_ view: NodeView) { digests[view.core.appliedIndex] = (view.core.table.digest, view.now) }

    /// Call it once a second.
    mutating func judge(_ view: NodeView) {
        digests = digests.filter { view.isFresh($0.value.at) }
        let isConfirmed = view.roster.isMajority { agrees($0, view) == true }
        let isContradicted = view.core.isAheadOfLeader || view.roster.isMajority { agrees($0, view) == false }
        secondsInARow = isContradicted && !isConfirmed ? secondsInARow + 1 : 0
        hasDiverged = !isConfirmed && (hasDiverged || secondsInARow >= Self.secondsMin)
    }

    /// nil if the states can't be compared.
    private func agrees(_ member: MemberID, _ view: NodeView) -> Bool? {
        if member == view.me { return true }
        guard let row = view.freshMetrics(of: member), row.stateDigest > 0 else { return nil }
        // No node is further than a leader with a lease.
        if view.core.hasAppliedOwnTerm, view.hasQuorum, row[.stateIndex] > view.core.appliedIndex { return false }
        return digests[row[.stateIndex]].map { $0.digest == row.stateDigest }
    }
}
