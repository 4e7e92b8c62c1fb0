// Seeds: which seeds a simulation runs. All simulations read the same two variables, which `Tests/simulate` sets.
//
//     TRIAD_SEED=17                    this seed alone
//     TRIAD_SEEDS=500                  the seeds 1 to 500
//     TRIAD_SEED=17 TRIAD_SEEDS=500    500 seeds, from 17 on

import Foundation

enum Seeds {
    /// nil if neither variable is set: the simulation then runs its fixed seeds.
    static let requested: [UInt64]? = {
        let first = number("TRIAD_SEED")
        let count = number("TRIAD_SEEDS")
        if first == nil, count == nil { return nil }
        return (0..<(count ?? 1)).map { $0 + (first ?? 1) }
    }()

    /// The seed to print the whole trace of.
    static var traced: UInt64? { number("TRIAD_SEEDS") == nil ? number("TRIAD_SEED") : nil }

    private static func number(_ name: String) -> UInt64? {
        guard let text = ProcessInfo.processInfo.environment[name] else { return nil }
        guard let number = UInt64(text) else { fatalError("\(name)=\(text): expected a number") }
        return number
    }
}
