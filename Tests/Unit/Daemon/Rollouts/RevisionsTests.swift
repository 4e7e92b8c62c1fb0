// RevisionsTests: a node follows the revision log by itself.

import Testing

@testable import NodeDaemon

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
