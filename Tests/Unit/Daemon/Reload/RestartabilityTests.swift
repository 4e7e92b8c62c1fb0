// RestartabilityTests: damaged files and a new binary show before the next restart.

import Testing

@testable import Gossip
@testable import NodeDaemon

@Suite struct RestartabilityTests {
    @Test func changesOnDiskAreReported() throws {
        let bench = try ComponentBench()
        bench.component = Restartability(bench.node.installation, bench.node.process)
        bench.step(.started)
        func problems(after file: String, _ text: String) -> [String] {
            bench.node.write(file, text)
            bench.run(for: .seconds(5))
            return bench.problems
        }
        #expect(problems(after: "triad.json5", "{").count == 1)
        #expect(problems(after: "triad.json5", SimulatedCluster.text()).isEmpty)
        bench.node.installation.version = .success("99.0.0")
        #expect(problems(after: "triad", "a new binary").mention("99.0.0"))
    }
}
