// ClusterBreakages: shows that the simulator finds each deliberate bug in the core within a limited number of runs.
//
// Only where TRIAD_BREAKAGES is defined; a release build has none of it.

#if TRIAD_BREAKAGES
    package import Gossip

    package struct BreakageSearch {
        package struct Found {
            /// Runs until the first violation.
            package let runs: Int
            package let seed: UInt64
            package let violation: String
        }

        let breakage: Breakage
        var members = 3
        var seconds = 10

        package init(_ breakage: Breakage) {
            self.breakage = breakage
            // Conflicts between leaders' logs need more nodes.
            if breakage == .commitOldTerm { members = 5 }
            if breakage == .voteUnstickyInTerm || breakage == .fileDecides { members = 5 }
            // Two new machines beside one founder.
            if breakage == .foundsByMajority { members = 1 }
        }

        private static let ofFiles: [Breakage] = [.fileDecides, .ownTimingBinds, .foundsByMajority]
        private static let ofSurvivors: [Breakage] = [
            .servesUntested, .leftBehindHurries, .leftBehindGivesUp, .loneOwnerKeepsSessions, .loneOwnerStays,
        ]

        private static let ofPairs: [Breakage] = [
            .carriesOnAfterLapse, .bothOwnersGiveWay, .forgetDropsEntries, .forgottenNodeIsHeard,
        ]

        /// Tries seeds from 0 until one violates an invariant; nil if none does.
        package func run(runsMax: Int) -> Found? {
            for seed in 0..<UInt64(runsMax) {
                if let violation = violation(seed: seed) {
                    return Found(runs: Int(seed) + 1, seed: seed, violation: violation)
                }
            }
            return nil
        }

        private func violation(seed: UInt64) -> String? {
            if [.forceEndsAtMajority, .forcedOwnerIgnored].contains(breakage) {
                return ForcedRun(seed: seed, members: members) { $0.breakage = breakage }.run()
            }
            if Self.ofPairs.contains(breakage) { return PairRun(seed: seed) { $0.breakage = breakage }.run() }
            if Self.ofSurvivors.contains(breakage) {
                return SurvivorRun(seed: seed, members: members) { $0.breakage = breakage }.run()
            }
            var simulation = ClusterRun(
                seed: seed, members: members, seconds: seconds, hasFiles: Self.ofFiles.contains(breakage))
            simulation.settings.breakage = breakage
            simulation.settings.hasBadDisks = breakage == .leaderNeedsDisk
            simulation.settings.hasSingleServer = [.switchesAtOnce, .forgetsSessionLeases].contains(breakage)
            return simulation.run().violation
        }
    }
#endif

extension SimulatorCommand {
    /// Looks for each deliberate fault; the exit status.
    func searchBreakages(runsMax: Int, _ print: (String) -> Void) -> Int32 {
        #if TRIAD_BREAKAGES
            var missed = 0
            for breakage in Breakage.allCases where only == nil || only == breakage.rawValue {
                let search = BreakageSearch(breakage)
                if let found = search.run(runsMax: runsMax) {
                    print(
                        "\(breakage.rawValue): found after \(found.runs) lives (seed \(found.seed)): \(found.violation)"
                    )
                } else {
                    missed += 1
                    print("\(breakage.rawValue): NOT FOUND in \(runsMax) lives")
                }
            }
            return missed == 0 ? 0 : 1
        #else
            print("this build has no deliberate faults: swift run simulator --breakages (a debug build)")
            return 2
        #endif
    }
}
