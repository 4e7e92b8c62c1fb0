// ReportingTests: the order of problems, the event stream and the live page.

import Testing

@testable import Gossip
@testable import NodeDaemon

@Suite struct ReportingTests {
    @Test func anUnreachablePeerComesBeforeAFullDisk() throws {
        let cluster = try SimulatedCluster.settled()
        cluster["n1"].storage.lacksRoom = true
        cluster["n3"].kill()
        try cluster.run(for: .seconds(5))
        let problems = try cluster.problems()
        #expect(problems.count == 3 && problems[0].contains("n3") && problems[1].contains("nearly full"), "\(problems)")
    }

    @Test func eachEventIsStreamedOnceAndOnlyViewersGetFrames() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1)
        let node = cluster["n1"]
        #expect(node.statusPort.published == node.view.log.events)
        #expect(node.statusPort.frames.isEmpty)
        node.statusPort.livePages = [[]]
        try cluster.run(for: .seconds(3))
        #expect((3...6).contains(node.statusPort.frames.count))
    }
}
