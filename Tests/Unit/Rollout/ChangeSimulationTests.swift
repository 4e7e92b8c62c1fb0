// ChangeSimulationTests: runs `ChangeSimulation` with many seeds, and shows that it finds deliberate faults.
//
//     TRIAD_SEEDS=20000 Tests/run --filter ChangeSimulationTests      more seeds
//     TRIAD_SEED=17 Tests/run --filter ChangeSimulationTests          one seed, with its whole trace

import Foundation
import Testing

@testable import CommonTestSupport
@testable import NodeRollout

@Suite struct ChangeSimulationTests {
    /// Several times as many as any deliberate fault needs.
    private static let searchSeeds: ClosedRange<UInt64> = 1...1_000

    private func run(_ seed: UInt64, _ prepare: (ChangeSimulation) -> Void = { _ in }) -> ChangeSimulation {
        let simulation = ChangeSimulation(seed: seed)
        prepare(simulation)
        simulation.run()
        return simulation
    }

    private func trace(of seed: UInt64) -> [String] { run(seed) { $0.trace = [] }.trace ?? [] }

    @Test func invariantsHold() {
        if let seed = Seeds.traced { print(trace(of: seed).joined(separator: "\n")) }
        var counts: [String: Int] = [:]
        for seed in Seeds.requested ?? Array(1...150) {
            let simulation = run(seed)
            counts.merge(simulation.counts, uniquingKeysWith: +)
            guard let violation = simulation.violation else { continue }
            let command = "TRIAD_SEED=\(seed) Tests/run --filter ChangeSimulationTests/invariantsHold"
            Issue.record("seed \(seed) \(violation)\n\(command)\n\(trace(of: seed).suffix(40).joined(separator: "\n"))")
            return
        }
        guard Seeds.requested == nil else { return }
        let expected = [
            "apply applied", "apply agreed", "apply unchanged", "apply refused", "apply cancelled", "apply unknown",
            "rollback applied", "plan done", "confirm done", "cancel done", "cancel refused", "undo done",
            "restart done", "restart refused", "canary passed", "canary failed", "canary skipped",
            "a write lands late", "a revision is undone", "a node undoes a revision alone",
            "the canary node takes the VIP",
        ]
        #expect(expected.filter { counts[$0] == nil } == [], "the runs no longer reach these cases")
    }

    @Test(arguments: [1_000, 9_600, 60_000], [500, 100_000])
    func anApplyRightAfterACrashSucceeds(peerTimeoutMs: Int, downMs: Int) {
        for seed: UInt64 in 1...10 {
            let simulation = ChangeSimulation(seed: seed)
            let outcome = simulation.applyAfterCrash(peerTimeoutMs: peerTimeoutMs, downMs: downMs)
            #expect(outcome?.result == .applied, "seed \(seed): \(outcome?.text ?? "")")
            #expect(simulation.violation == nil, "seed \(seed)")
        }
    }

    @Test func aSeedAlwaysGivesTheSameTrace() {
        for seed: UInt64 in 1...5 { #expect(trace(of: seed) == trace(of: seed), "seed \(seed)") }
        #expect(trace(of: 1) != trace(of: 2))
    }

    /// Expects a seed to find the violation that the fault should cause. The fault may also cause others.
    private func search(for fault: String, causing symptom: String, _ prepare: (ChangeSimulation) -> Void) {
        for seed in Self.searchSeeds {
            guard let violation = run(seed, prepare).violation, violation.contains(symptom) else { continue }
            print("\(fault) is found by seed \(seed) \(violation)")
            return
        }
        Issue.record("no seed finds \(fault)")
    }

    @Test(arguments: ChangeSimulation.ShellBreakage.allCases)
    func findsAFaultOfTheShell(_ breakage: ChangeSimulation.ShellBreakage) {
        let symptom =
            switch breakage {
            case .ownerKeepsCandidate: "serves all clients"
            case .returnsToPreviousRevision: "was confirmed last"
            case .interruptIgnored: "after Ctrl-C"
            case .writeIgnoresVersion: "replaces an agreed revision"
            }
        search(for: "\(breakage)", causing: symptom) { $0.shellBreakage = breakage }
    }

    #if TRIAD_BREAKAGES
        @Test(arguments: ChangeBreakage.allCases) func findsAFaultOfTheStateMachines(_ breakage: ChangeBreakage) {
            let symptom =
                switch breakage {
                case .noLock: "was in progress"
                case .cancelIgnored: "cancelled the change"
                case .reloadIgnored, .editIgnored: "after a reload or a manual edit"
                case .noDataPasses: "the canary had no requests"
                case .canaryOutlivesChange: "outlives its canary"
                }
            search(for: "\(breakage)", causing: symptom) { $0.blankView.breakage = breakage }
        }
    #endif
}
