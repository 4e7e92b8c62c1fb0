// ClusterSeedTests: many short seeded cluster simulations, and proof that the simulator finds deliberate bugs. A
// failure prints the seed and the command that traces the run.

import Gossip
import Testing

@testable import Simulation

@Suite("Cluster by seeds") struct ClusterSeedTests {
    /// Each run takes about 0.2 s of CPU in a debug build.
    static let runs = 192
    /// Runs per test case: enough cases for all cores.
    static let batch = 12
    static let seconds = 4

    @Test("invariants hold in every simulated run", arguments: 0..<(runs / batch))
    func promisesHold(_ number: Int) {
        for seed in (number * Self.batch)..<((number + 1) * Self.batch) {
            live(seed: UInt64(seed), members: [3, 3, 3, 3, 1, 5, 3, 3][seed % 8], seconds: Self.seconds)
        }
    }

    /// Found among thousands: a vote within a promise; a fence that started again and was not told to forward.
    @Test("seeds that once failed pass", arguments: [(seed: 2651, seconds: 10), (1661, 20)])
    func holdsNow(_ seed: UInt64, _ seconds: Int) { live(seed: seed, members: 5, seconds: seconds) }

    /// Voters waited for a candidate that couldn't be elected any more: its disk was empty, or it heard nobody.
    @Test(
        "seeds that once failed on slow disks pass",
        arguments: [(seed: 2499, members: 3, seconds: 30), (15, 5, 20), (2533, 3, 30)])
    func holdsNowOnSlowDisks(_ seed: UInt64, _ members: Int, _ seconds: Int) {
        live(seed: seed, members: members, seconds: seconds, hasSlowDisks: true)
    }

    @Test("membership is agreed although one node's file doesn't name the leader")
    func holdsNowWithFiles() { live(seed: 508, members: 5, seconds: 10, hasSlowDisks: true, hasFiles: true) }

    @Test("a candidate doesn't wait for disks if it lacks the vote of a node with intact state")
    func holdsNowWithForgetfulVoters() { live(seed: 224, members: 5, seconds: 5, hasSlowDisks: true, hasFiles: true) }

    @Test("a node that got later entries from a peer accepts none from a deposed leader")
    func holdsNowAfterCatchingUp() { live(seed: 919, members: 5, seconds: 5, hasFiles: true) }

    @Test("a node that can't hear the leader catches up as fast as peers can send")
    func holdsNowWithALongLog() { live(seed: 99, members: 3, seconds: 5, isMixed: true, hasFiles: true) }

    @Test(
        "a cluster makes progress if its first term was cut short before files changed",
        arguments: [(5689, 5), (5089, 7), (7539, 7)])
    func holdsNowAfterAShortFirstTerm(_ seed: UInt64, _ members: Int) {
        live(seed: seed, members: members, seconds: 5, hasFiles: true)
    }

    @Test("invariants hold while nodes of two wire versions run side by side", arguments: 0..<4, [false, true])
    func mixedVersions(_ number: Int, hasFiles: Bool) {
        for seed in (number * 8)..<((number + 1) * 8) {
            live(seed: UInt64(seed), members: 3, seconds: Self.seconds, isMixed: true, hasFiles: hasFiles)
        }
    }

    @Test("invariants hold while members, addresses and timings change", arguments: 0..<8)
    func changingFiles(_ number: Int) {
        for seed in (number * 8)..<((number + 1) * 8) {
            live(seed: UInt64(seed), members: [3, 5, 1, 3][seed % 4], seconds: Self.seconds, hasFiles: true)
        }
    }

    @Test("a failing disk doesn't take the VIP from an owner that can't be replaced", arguments: 0..<8)
    func badDisks(_ number: Int) {
        for seed in (number * 4)..<((number + 1) * 4) {
            live(seed: UInt64(seed), members: [3, 5, 3, 1][seed % 4], seconds: Self.seconds, hasBadDisks: true)
        }
    }

    @Test("two servers never have sessions at once, and a switch always ends", arguments: 0..<6)
    func singleServer(_ number: Int) {
        let switches = ((number * 5)..<((number + 1) * 5)).map { seed in
            live(
                seed: UInt64(seed), members: [3, 3, 5, 3, 1][seed % 5], seconds: 10, isMixed: number == 0,
                hasBadDisks: number == 1, hasFiles: number % 2 == 0, hasSingleServer: true)
        }
        // With mixed versions, no server is selected before the last upgrade.
        #expect(switches.contains { $0 > (number == 0 ? 0 : 1) }, "the runs tested no switch")
    }

    @Test("invariants hold while leadership checks fail, flap and hang", arguments: 0..<4)
    func leadershipChecks(_ number: Int) {
        for seed in (number * 5)..<((number + 1) * 5) {
            live(
                seed: UInt64(seed), members: [3, 3, 5, 3, 1][seed % 5], seconds: 10, isMixed: number == 0,
                hasBadDisks: number == 1, hasFiles: number == 2, hasChecks: true)
        }
    }

    /// - Returns: how often clients went to another selected server.
    @discardableResult
    private func live(
        seed: UInt64, members: Int, seconds: Int, isMixed: Bool = false, hasSlowDisks: Bool = false,
        hasBadDisks: Bool = false, hasFiles: Bool = false, hasSingleServer: Bool = false, hasChecks: Bool = false
    ) -> Int {
        var simulation = ClusterRun(seed: seed, members: members, seconds: seconds, hasFiles: hasFiles)
        simulation.settings.isMixed = isMixed
        if hasSlowDisks { simulation.settings.slowDisks(seed) }
        simulation.settings.hasBadDisks = hasBadDisks
        simulation.settings.hasSingleServer = hasSingleServer
        simulation.settings.hasChecks = hasChecks
        let end = simulation.run(logging: .buffered)
        guard let violation = end.violation else { return end.switches }
        Issue.record(
            """
            seed \(seed), step \(end.steps), at \(end.nanoseconds / 1_000_000) ms: \(violation)
            \(end.eventLog.suffix(40).joined(separator: "\n"))
            again: swift run simulator --seed \(seed) --nodes \(members) --seconds \(seconds)\(hasFiles ? "" : " --fixed")\(isMixed ? " --mixed" : "")\(hasSlowDisks ? " --slow-disks" : "")\(hasBadDisks ? " --bad-disks" : "")\(hasSingleServer ? " --single" : "")\(hasChecks ? " --checks" : "") --trace
            """)
        return end.switches
    }

    @Test("the same seed gives the same trace, and another seed a different one") func deterministic() {
        func trace(_ seed: UInt64) -> UInt64 { ClusterRun(seed: seed, seconds: Self.seconds).run().trace }
        let first = trace(5)
        #expect(trace(5) == first)
        #expect(trace(6) != first)
        #expect(
            ClusterRun(seed: 5, seconds: Self.seconds).run(logging: .buffered).trace == first, "telling changes it")
    }

    @Test(
        "deliberately injected bugs are detected",
        arguments: [
            Breakage.leaseBeyondElection, .voteBeforeSync, .countsUnsynced, .barrierIgnored, .answersForgotten,
            .releaseWithoutDrop, .doneBeforeCommit, .keepsConflicts, .localApply, .verdictOfOne, .gateOutlivesLease,
            .leaderNeedsDisk, .fileDecides, .ownTimingBinds, .foundsByMajority,
            .switchesAtOnce, .forgetsSessionLeases, .forceEndsAtMajority, .forcedOwnerIgnored, .servesUntested,
            .leftBehindHurries, .leftBehindGivesUp, .loneOwnerKeepsSessions, .loneOwnerStays,
            .carriesOnAfterLapse, .bothOwnersGiveWay, .forgetDropsEntries, .forgottenNodeIsHeard,
        ])
    func breakagesAreFound(_ breakage: Breakage) {
        #expect(BreakageSearch(breakage).run(runsMax: 200) != nil)
    }

    @Test("the shrinker reduces a failing run to the necessary steps") func shrinks() {
        var simulation = ClusterRun(seed: 3, seconds: Self.seconds)
        simulation.settings.breakage = .gateOutlivesLease
        simulation.settings.fencing = .gate
        simulation.settings.gated = [true, true, true]
        let crash = Fault(episode: 0, at: 900_000_000, kind: .killAll(.leader, down: 500_000_000))
        let work = (0..<30).map { number in
            Fault(episode: 0, at: UInt64(number) * 20_000_000, kind: .suspect(.node(0), server: number % 5))
        }
        simulation = ClusterRun(
            seed: 3, settings: simulation.settings, schedule: simulation.schedule.with(work + [crash] + work))
        #expect(simulation.run().violation?.hasPrefix("two owners") ?? false)
        #expect(ClusterShrinker(simulation).shrink(from: nil) == [work.count])
    }
}
