// DisposalTests: a discarded value outlives its use by the workers, and nothing else keeps it.

import Testing

@testable import Gossip
@testable import NodeDaemon

@Suite struct DisposalTests {
    private final class Value: Sendable {
    }

    @Test func aValueIsFreedAfterASecond() throws {
        let sender = Component()
        let cluster = try SimulatedCluster(SimulatedCluster.text(nodes: 1)) { $0 is AdminPort ? sender : $0 }
        weak var discarded: Value?
        do {
            let value = Value()
            discarded = value
            sender.announce(.discard(value))
        }
        try cluster.run(for: .seconds(1))
        #expect(discarded != nil)
        try cluster.run(for: .seconds(3))
        #expect(discarded == nil)
    }
}
