// DaemonSimulationTests: runs `DaemonSimulation` with several seeds, and shows that it finds deliberate wiring faults.
//
//     TRIAD_SEEDS=500 Tests/run --filter DaemonSimulationTests/invariantsHold      more seeds, from TRIAD_SEED on if it is set
//     TRIAD_SEED=17 Tests/run --filter DaemonSimulationTests/invariantsHold        one seed, with its whole trace

import Foundation
import Testing

@testable import CommonTestSupport
@testable import NodeDaemon
@testable import NodeStatus

@Suite struct DaemonSimulationTests {
    /// A component misses one kind of event.
    struct WiringFault: Sendable, CustomStringConvertible {
        let description: String
        /// The operation that must expose it, and the violation.
        let operation: String
        let violation: String
        let misses: @Sendable (Component, NodeEvent) -> Bool

        init(
            _ description: String, _ operation: String, _ violation: String,
            misses: @escaping @Sendable (Component, NodeEvent) -> Bool
        ) {
            (self.description, self.operation, self.violation, self.misses) = (
                description, operation, violation, misses
            )
        }
    }

    private static let wiringFaults = [
        WiringFault("AddressLists ignores a reload", "list", "guard `listed`") {
            if case .configurationChanged = $1 { $0 is AddressLists } else { false }
        },
        WiringFault("KernelForwarding ignores new tables", "name", "the kernel's servers") {
            if case .serversPublished = $1 { $0 is KernelForwarding } else { false }
        },
        WiringFault("FenceControl ignores new keys", "key rotation", "the fence's keys") {
            if case .fileAdopted = $1 { $0 is FenceControl } else { false }
        },
        WiringFault("Bans gets no tick", "ban", "guard `banned`") { if case .tick = $1 { $0 is Bans } else { false } },
        WiringFault("FormerOwner ignores a move", "handover", "keeps the VIP's address") {
            if case .core(.yield) = $1 { $0 is FormerOwner } else { false }
        },
        WiringFault("HandoverRequests gets no tick", "handover", "no spinning") {
            if case .tick = $1 { $0 is HandoverRequests } else { false }
        },
    ]

    @Test func invariantsHold() throws {
        let began = TurnMeter.processorTime()
        var (steps, seconds) = (0, 0.0)
        for seed in Seeds.requested ?? [1, 2] {
            let simulation = try DaemonSimulation(seed: seed)
            do { try simulation.run(steps: 12) } catch {
                let command = "TRIAD_SEED=\(seed) Tests/run --filter DaemonSimulationTests/invariantsHold"
                Issue.record("seed \(seed): \(simulation.history.joined(separator: ", "))\n\(command)\n\(error)")
            }
            if seed == Seeds.traced {
                print(simulation.world.trace.joined(separator: "\n"), "\nfingerprint", simulation.world.fingerprint)
            }
            (steps, seconds) = (steps + simulation.history.count, seconds + simulation.world.elapsedSeconds)
        }
        print(
            "\(steps) steps and \(Int(seconds)) simulated seconds in \((TurnMeter.processorTime() - began) / 1_000_000) ms of CPU"
        )
    }

    /// Swift seeds each hash table by its address, so two runs iterate in different orders, as two processes do.
    @Test func everyOperationAndFaultReplaysExactly() throws {
        let runs = try (0..<2).map { _ in
            let simulation = try DaemonSimulation(seed: Seeds.traced ?? 0)
            try simulation.converge()
            for operation in SimulatedOperation.all + SimulatedOperation.returns { try simulation.perform(operation) }
            for fault in SimulatedFault.all { try simulation.endure(fault) }
            return simulation
        }
        let difference = zip(runs[0].world.trace, runs[1].world.trace).first { $0 != $1 }
        #expect(difference.map { "\($0)\n\($1)" } == nil)
        #expect(runs[0].world.fingerprint == runs[1].world.fingerprint)
    }

    @Test func aChangeThatUndoesAManualEditGetsACanary() throws {
        let simulation = try DaemonSimulation(seed: 1)
        try simulation.converge()
        try simulation.perform(.named("apply"))
        simulation.toggle(.timeout)
        try simulation.reloadAll("triad.json5", simulation.model.text)
        try simulation.perform(.named("canary"))
        #expect(simulation.world.trace.mention("canary passed"))
    }

    @Test func aNodeGetsAFileFromBeforeTheKeptRevisions() throws {
        let simulation = try DaemonSimulation(seed: 1)
        try simulation.converge()
        try simulation.sendFileWithoutOneNode(isLong: true)
        try simulation.converge()
    }

    @Test(arguments: wiringFaults) func findsAWiringFault(fault: WiringFault) throws {
        let simulation = try DaemonSimulation(seed: 1) { component in
            ComponentFilter(component) { !fault.misses(component, $0) }
        }
        simulation.timeout = .seconds(4)
        let error = #expect(throws: SimulationError.self) {
            try simulation.converge()
            for name in ["reload", fault.operation] {
                try simulation.perform(.named(name))
            }
        }
        let violation = error?.violation ?? ""
        #expect(violation.contains(fault.violation))
    }
}
