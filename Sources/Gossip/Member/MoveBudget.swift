// MoveBudget: limits the handovers for a network fault that may follow the VIP, such as a saturated link. Pure.
//
// Every member counts the moves that it sees, so a successor knows of those before it. A move is refunded if the former
// leader still has the fault a minute later, because then the fault belongs to that node.

/// A fault that only a comparison with the other members reveals.
public enum NetworkFault: Sendable, CaseIterable {
    case missedBackend, packetLoss
}

struct MoveBudget: Sendable {
    static let movesMax = 2
    static let period = Duration.seconds(3600)
    static let reviewDelay = Duration.seconds(60)

    private struct Move: Sendable {
        let fault: NetworkFault
        let from: MemberID
        let at: Instant
        var isReviewed = false
    }

    private var moves: [Move] = []

    func allowsMove(for fault: NetworkFault) -> Bool { moves.count { $0.fault == fault } < Self.movesMax }

    mutating func record(_ fault: NetworkFault, from member: MemberID, now: Instant) {
        if allowsMove(for: fault) { moves.append(Move(fault: fault, from: member, at: now)) }
    }

    /// Returns the budget without the moves that have expired or are refunded.
    /// - Parameter hasKept: whether a member has the fault without leading.
    func reviewed(now: Instant, hasKept: (MemberID, NetworkFault) -> Bool) -> MoveBudget {
        var budget = MoveBudget()
        for var move in moves where move.at.duration(to: now) < Self.period {
            if !move.isReviewed, move.at.duration(to: now) >= Self.reviewDelay {
                if hasKept(move.from, move.fault) { continue }
                move.isReviewed = true
            }
            budget.moves.append(move)
        }
        return budget
    }
}
