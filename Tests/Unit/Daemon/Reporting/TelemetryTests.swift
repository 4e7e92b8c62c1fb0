// TelemetryTests: a node's events and problems reach its peers.

import Testing

@testable import Gossip
@testable import NodeDaemon

@Suite struct TelemetryTests {
    @Test func peersLearnOfAProblemAndOfItsEnd() throws {
        let cluster = try SimulatedCluster.settled()
        cluster["n2"].dataPlane.logProblem = "the disk is full"
        try cluster.run(for: .seconds(2))
        #expect(try cluster.problems().mention("the disk is full"))
        #expect(cluster["n1"].view.telemetry.peerEvents.events.map { $0.text }.mention("the disk is full"))
        cluster["n2"].dataPlane.logProblem = nil
        try cluster.run(for: .seconds(2))
        #expect(try !cluster.problems().mention("the disk is full"))
    }
}
