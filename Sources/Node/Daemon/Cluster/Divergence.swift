// Divergence: notices that this node's committed state isn't the cluster's. Raft never compares committed entries, so it
// can't repair that. The usual cause is data directories from backups of different ages.
//
// Digests are comparable only at the same index, so a result stands until there is evidence for the opposite.

import Gossip
import NodeStatus

final class Divergence: Component {
    /// A datagram that arrives out of order can give false evidence for a moment.
    private static let secondsMin = 2

    @Output private var hasDiverged: Bool
    private var secondsInARow = 0

    init(_ output: Output<Bool>) { _hasDiverged = output }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        guard case .secondElapsed = event else { return }
        let own = AppliedState(index: view.core.appliedIndex, digest: view.core.table.digest)
        func state(of member: MemberID) -> AppliedState? {
            if member == view.me { return own }
            return view.freshMetrics(of: member).map { AppliedState(index: $0[.stateIndex], digest: $0.stateDigest) }
        }
        let agreed = view.members.compactMap(state).first { one in view.roster.isMajority { state(of: $0) == one } }
        let differs = agreed != own && (view.core.isAheadOfLeader || agreed.map { isComparable($0, view) } == true)
        secondsInARow = differs ? secondsInARow + 1 : 0
        hasDiverged = agreed != own && (hasDiverged || secondsInARow >= Self.secondsMin)
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) { situation.node.hasDiverged = hasDiverged }

    /// Replication lag can't explain a difference from this state. No node is further than a leader with a lease.
    private func isComparable(_ state: AppliedState, _ view: NodeView) -> Bool {
        let isFurthest = view.core.hasAppliedOwnTerm && view.hasQuorum
        let index = view.core.appliedIndex
        return state.digest > 0 && (state.index == index || state.index > index && isFurthest)
    }
}

private struct AppliedState: Equatable {
    let index: UInt64
    /// 0 from versions that don't send it.
    let digest: UInt64
}
