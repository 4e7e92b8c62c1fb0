// TurnOrder: says which server has a turn of round robin, given only the turn's number. Pure.
//
// So workers that know the same servers agree on every turn, and share nothing but a counter (`TurnClaims`).
//
// Servers with equal shares form a group, and follow each other in the table's order. Turns are divided between the
// two halves of the groups as evenly as their shares allow (Bresenham's algorithm), and then within each half. Any run
// of as many turns as the sum of the weights has each server's weight.

struct TurnOrder {
    struct Member: BitwiseCopyable {
        /// The candidate's index.
        let index: Int32
        let share: Int32
    }

    private struct Group: BitwiseCopyable {
        let firstMember: Int
        /// The sum of the shares of all earlier groups.
        let sharesBefore: UInt64
    }

    private var members: ContiguousArray<Member> = []
    /// The last entry only marks the end.
    private var groups: ContiguousArray<Group> = []

    /// - Parameter servers: in the table's order, each with a share above 0.
    mutating func update(_ servers: some Sequence<Member>) {
        members.removeAll(keepingCapacity: true)
        members.append(contentsOf: servers)
        members.sort { $0.share > $1.share }
        groups.removeAll(keepingCapacity: true)
        var shares: UInt64 = 0
        for position in members.indices {
            if position == 0 || members[position].share != members[position - 1].share {
                groups.append(Group(firstMember: position, sharesBefore: shares))
            }
            shares += UInt64(members[position].share)
        }
        groups.append(Group(firstMember: members.count, sharesBefore: shares))
    }

    /// The index of the candidate that has this turn.
    /// - Precondition: there is a server.
    @inline(__always) func candidate(ofTurn number: UInt64) -> Int {
        var turn = number
        var low = 0
        var high = groups.count - 1
        while high - low > 1 {
            let middle = (low + high) / 2
            let all = groups[high].sharesBefore - groups[low].sharesBefore
            let left = groups[middle].sharesBefore - groups[low].sharesBefore
            turn %= all
            let earlierOnLeft = (turn * left + all - 1) / all
            if earlierOnLeft * all < (turn + 1) * left {
                turn = earlierOnLeft
                high = middle
            } else {
                turn -= earlierOnLeft
                low = middle
            }
        }
        let first = groups[low].firstMember
        return Int(members[first + Int(turn % UInt64(groups[high].firstMember - first))].index)
    }
}
