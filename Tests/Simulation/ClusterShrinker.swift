// ClusterShrinker: of a schedule that leads to a violation, the entries that are needed for it.
//
// Delta debugging (Zeller & Hildebrandt 2002): leaves out ever smaller parts for as long as some promise still breaks.
// Another violation counts as well: what is wanted is a short way to any.

struct ClusterShrinker {
    private static let runsMax = 600
    private let simulation: ClusterRun

    init(_ simulation: ClusterRun) { self.simulation = simulation }

    /// Places in the schedule; leaving any one of them out, nothing breaks (unless that took too many runs to show).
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
