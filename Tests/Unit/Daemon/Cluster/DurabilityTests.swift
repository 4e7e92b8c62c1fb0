// DurabilityTests: completed and failed writes reach the core and the status.

import Testing

@testable import Gossip
@testable import NodeDaemon

@Suite struct DurabilityTests {
    @Test func writesAreTimedAndCounted() throws {
        let bench = try ComponentBench()
        bench.component = Durability(bench.node.storage)
        bench.step(.core(.persist([], ticket: 4)))
        bench.run(for: .milliseconds(250))
        bench.node.storage.completions = [.persisted(ticket: 4), .failed(reason: "full")]
        let fed = bench.step(.ready(.storage)).fed
        guard case .persisted(ticket: 4) = fed.first, case .storageFailed(reason: "full") = fed.last else {
            Issue.record("the core got \(fed)")
            return
        }
        #expect(bench.status.storage.syncSeconds == 0.25)
        #expect(bench.status.storage.failures == 1)
    }
}
