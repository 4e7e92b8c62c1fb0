// RevisionsTests: a node follows the revision log by itself.

import Testing

@testable import Gossip
@testable import NodeDaemon
@testable import NodeRollout

@Suite struct RevisionsTests {
    private let cluster: SimulatedCluster

    init() throws {
        cluster = try SimulatedCluster()
        try cluster.settle()
    }

    @Test func aNodeWithoutARecordAsksItsPeersAndCatchesUp() throws {
        cluster["n3"].kill()
        try cluster.settle()
        #expect(try cluster.applyChange().status == 200)
        try cluster.start("n3")
        try cluster.run { cluster.nodesWithChange.count == 3 }
    }

    @Test func aReplacementKeepsItsAddressWhileAPeerUsesTheRevision() throws {
        cluster["n3"].kill(withFence: true)
        try cluster.settle()
        try cluster.applyChange()
        let moved = SimulatedCluster.changedText.replacing("10.0.0.13", with: "10.0.0.33")
        for node in cluster.nodes { node.write("triad.json5", moved) }
        for id in ["n1", "n2"] { try cluster.request(.reload, on: id) }
        try cluster.run(for: .seconds(3))
        cluster["n2"].write("triad.json5", SimulatedCluster.changedText)
        try cluster.request(.reload, on: "n2")
        try cluster.start("n3")
        try cluster.run { cluster["n3"].view.revisions.follower.driftedFrom == 2 }
        #expect(try NodeFile(cluster["n3"].view.configuration).read().text == Array(moved.utf8))
    }

    @Test func aManualEditStaysAndCountsAsDrift() throws {
        try cluster.applyChange()
        cluster["n2"].write("triad.json5", SimulatedCluster.text())
        try cluster.request(.reload, on: "n2")
        try cluster.run { cluster["n1"].view.freshMetrics(of: cluster["n2"].view.me)?[.driftedFrom] == 2 }
        #expect(cluster.nodesWithChange == ["n1", "n3"])
    }

    @Test func aRefusedReloadIsReportedAndRetried() throws {
        cluster["n3"].kill()
        try cluster.settle()
        try cluster.applyChange()
        let node = try cluster.start("n3")
        node.dataPlane.applyError = "the port is taken"
        try cluster.run { node.view.revisionProblem == "revision 2 isn't used here: the port is taken" }
        node.dataPlane.applyError = nil
        try cluster.run { node.view.revisionProblem == nil }
        #expect(cluster.nodesWithChange.count == 3)
    }

    @Test func aNodeWithoutAQuorumUndoesAnUnconfirmedRevision() throws {
        try cluster.applyChange(confirmSeconds: 3)
        for id in ["n1", "n2"] { cluster[id].kill() }
        try cluster.run { cluster["n3"].view.revisions.follower.undoneAlone == 2 }
        #expect(cluster.nodesWithChange.isEmpty)
    }
}
