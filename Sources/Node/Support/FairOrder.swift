// FairOrder: decides which items get room in a bounded list, so that a flood displaces only its own kind. Pure.

package enum FairOrder {
    /// The positions of the items, which are sorted from old to new, in the order in which they get room.
    ///
    /// The groups of the first level take turns, within each of them those of the second level, and so on. Within the
    /// smallest group, newer items come first.
    /// - Parameter groups: for each item, its group at each level.
    package static func priorities<Group: Hashable>(_ groups: [[Group]]) -> [Int] {
        let levels = groups.lazy.map(\.count).max() ?? 0
        return (0..<levels).reversed().reduce(Array(groups.indices.reversed())) { positions, level in
            takingTurns(positions) { groups[$0].prefix(level + 1) }
        }
    }

    /// The first position of each group, then the second of each, and so on.
    private static func takingTurns<Group: Hashable>(_ positions: [Int], groupOf: (Int) -> Group) -> [Int] {
        var counts: [Group: Int] = [:]
        var rounds: [[Int]] = []
        for position in positions {
            let group = groupOf(position)
            let round = counts[group, default: 0]
            counts[group] = round + 1
            if round == rounds.count { rounds.append([]) }
            rounds[round].append(position)
        }
        return rounds.flatMap(\.self)
    }
}
