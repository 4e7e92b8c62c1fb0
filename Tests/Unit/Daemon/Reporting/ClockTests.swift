// ClockTests: the status warns of a peer's wrong clock, but not of late datagrams or of an older version.

import Testing

@testable import Gossip
@testable import NodeDaemon
@testable import NodeStatus

@Suite struct ClockTests {
    private let bench: ComponentBench

    init() throws {
        bench = try ComponentBench()
        bench.component = Telemetry(bench.node.start.gossip, bench.node.machine, bench.outputs.telemetry)
    }

    /// n2 sends its metrics once a second. Without an offset, they have no time.
    private func problems(after seconds: Int, offsetMs: Int64?) -> [String] {
        for _ in 0..<seconds {
            bench.run(for: .seconds(1))
            var row = NodeRow()
            if let offsetMs { row[.wallMs] = UInt64(Int64(bench.metrics[.wallMs]) + offsetMs) }
            bench.step(.bulletin(.metrics([row.row]), from: MemberID(1), boot: 1))
        }
        return bench.problems
    }

    @Test func aWrongClockIsReportedUntilItIsSet() {
        #expect(problems(after: 7, offsetMs: -30_000).mention("the clocks of the nodes differ: n2 is 30s behind n1"))
        #expect(problems(after: 1, offsetMs: 1_900).mention("n2 is 2s ahead of n1"))
        #expect(problems(after: 1, offsetMs: 20) == [])
    }

    @Test func randomDelaysAndOlderVersionsAreNoProblem() {
        for _ in 0..<20 {
            let delayMs = Int64(bench.world.number(below: 60_000))
            #expect(problems(after: bench.world.number(below: 5), offsetMs: -delayMs) == [])
            #expect(problems(after: 1, offsetMs: Int64(bench.world.number(below: 3_000)) - 1_500) == [])
        }
        #expect(problems(after: 7, offsetMs: nil) == [])
    }
}
