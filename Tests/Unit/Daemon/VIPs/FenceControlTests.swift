// FenceControlTests: the fence runs only while there is a VIP, and all its reports are read.

import Testing

@testable import Gossip
@testable import NodeDaemon

@Suite struct FenceControlTests {
    @Test func theFenceEndsAndStartsWithTheVIP() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1)
        let node = cluster["n1"]
        let first = try #require(node.fence)
        try cluster.reload(String(SimulatedCluster.site.drop { $0 != "\n" }))
        try cluster.run { node.fence == nil }
        #expect(first.isFinished)
        try cluster.reload(SimulatedCluster.site)
        try cluster.run { node.ownsVIP }
    }

    @Test func oneWakeUpReadsAllReports() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1)
        let node = cluster["n1"]
        node.fence?.answers = [.contested("a clash"), .contested("a clash"), .gate(isUsable: false, reason: "no nft")]
        node.loop.handle(.ready(.fence))
        #expect(node.events(.vipContested).count == 1)
        #expect(node.view.gateProblem == "no nft" && !node.view.core.hasGate)
    }
}
