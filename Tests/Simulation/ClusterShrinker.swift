// ClusterShrinker: reduces a failing schedule to the entries that cause the failure.
//
// Delta debugging (Zeller & Hildebrandt 2002): removes ever smaller parts while the run still fails. Any violation
// counts, not only the original one.

struct ClusterShrinker {
    private static let runsMax = 600
    private let simulation: ClusterRun

    init(_ simulation: ClusterRun) { self.simulation = simulation }

    /// Returns the indices of a failing subset, which is minimal unless `runsMax` was reached.
    func shrink(from kept: [Int]?) -> [Int] {
        var runs = 0
        func breaks(_ positions: [Int]) -> Bool {
            runs += 1
            return simulation.run(keeping: positions).violation != nil
        }
        var positions = kept ?? Array(simulation.schedule.faults.indices)
        for episode in 0..<simulation.schedule.episodes {
            let rest = positions.filter { simulation.schedule.faults[$0].episode != episode }
            if breaks(rest) { positions = rest }
        }
        var parts = 2
        while positions.count > 1, runs < Self.runsMax {
            let size = (positions.count + parts - 1) / parts
            var isSmaller = false
            for start in stride(from: 0, to: positions.count, by: size) where runs < Self.runsMax {
                let rest = Array(positions[..<start] + positions[min(positions.count, start + size)...])
                guard breaks(rest) else { continue }
                positions = rest
                parts = max(2, parts - 1)
                isSmaller = true
                break
            }
            if isSmaller { continue }
            if size == 1 { break }
            parts = min(positions.count, parts * 2)
        }
        return positions
    }
}
