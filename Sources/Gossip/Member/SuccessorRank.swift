// SuccessorRank: orders the members that a leader could hand over to, from the worst to the best. Pure.

struct SuccessorRank: Comparable {
    let condition: Summary.Condition
    /// How many backends and abilities the member misses.
    let gaps: Int
    let isLossy: Bool
    /// The last handover to this member failed.
    let hasFailed: Bool
    let priority: Int
    let logIndex: UInt64

    static func < (left: Self, right: Self) -> Bool { left.criteria.lexicographicallyPrecedes(right.criteria) }

    /// The most important one first. Higher is better.
    private var criteria: [Int] {
        [
            condition.standing, -gaps, condition.rank, isLossy ? 0 : 1, hasFailed ? 0 : 1, priority,
            Int(clamping: logIndex),
        ]
    }
}

extension Summary.Condition {
    /// Ranks the faults that matter more than a gap. Higher is better.
    var standing: Int {
        let owning = (answersClients ? 4 : 0) | (isOffLink ? 0 : 2) | (failsChecks ? 0 : 1)
        let serving = (reach > 0 ? 4 : 0) | (reachesGateway ? 2 : 0) | (lacksRevision ? 0 : 1)
        return owning << 4 | serving << 1 | (isEvacuated ? 0 : 1)
    }

    /// Ranks all faults of the condition.
    var rank: Int { standing << 3 | reach << 1 | (canWrite ? 1 : 0) }
}
