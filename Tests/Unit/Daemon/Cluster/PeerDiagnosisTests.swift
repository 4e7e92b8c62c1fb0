// PeerDiagnosisTests: a peer's different configuration is a problem only if it lasts.

import Testing

@testable import Gossip
@testable import NodeDaemon

@Suite struct PeerDiagnosisTests {
    @Test func aDifferenceIsReportedAfterAGrace() throws {
        let cluster = try SimulatedCluster.settled()
        try cluster.reload(SimulatedCluster.site(backend: "balance: 'first'"), on: "n2")
        try cluster.run(for: .seconds(1))
        #expect(try !cluster.problems().mention("backends"))
        try cluster.run(for: .seconds(4))
        #expect(try cluster.problems().mention("backends"))
    }
}
