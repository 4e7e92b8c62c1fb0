// RemovedNodesTests: a removed node is a problem until it stops or is a member again.

import Testing

@testable import Gossip
@testable import NodeDaemon

@Suite struct RemovedNodesTests {
    @Test func aRemovedNodeIsReportedWhileItRuns() throws {
        let cluster = try SimulatedCluster.settled()
        func reported() throws -> [String] {
            try cluster.run(for: .seconds(3))
            let problems = try cluster.problems()
            return ["n2", "n3"].filter { problems.mention("node \($0) was removed") }
        }
        func list(nodes count: Int) throws {
            for node in cluster.nodes {
                node.write("triad.json5", SimulatedCluster.text(nodes: count))
                node.send(.reloadSignal)
            }
            try cluster.run("\(count) members") { cluster["n1"].view.roster.voters.count == count }
        }
        #expect(try reported() == [])
        try list(nodes: 1)
        #expect(try reported() == ["n2", "n3"])
        cluster.world.failingServers = ["10.0.0.13"]
        #expect(try reported() == ["n2"])
        try list(nodes: 3)
        #expect(try reported() == [])
    }
}
