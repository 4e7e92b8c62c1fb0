// PeerStatusPortsTests: a blocked status port is a problem only if it lasts.

import Testing

@testable import Gossip
@testable import NodeDaemon

@Suite struct PeerStatusPortsTests {
    @Test func aBlockedPortIsReportedAfterAGrace() throws {
        let cluster = try SimulatedCluster.settled()
        cluster["n1"].scout.failing = ["status port of n2"]
        try cluster.run(for: .seconds(10))
        #expect(try !cluster.problems().mention("10.0.0.12"))
        try cluster.run(for: .seconds(8))
        #expect(try cluster.problems().mention("10.0.0.12"))
    }
}
