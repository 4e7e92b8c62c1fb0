// VIPsTests: the VIPs change with a majority of the files.

import Testing

@testable import Gossip
@testable import NodeDaemon
@testable import NodeFence

@Suite struct VIPsTests {
    @Test func aVIPChangesWithTheSecondFile() throws {
        let cluster = try SimulatedCluster.settled()
        let site = SimulatedCluster.site.replacing("10.0.0.100", with: "10.0.0.101")
        #expect(try cluster.reload(site).bodyText.contains("once a majority"))
        try cluster.run(for: .seconds(2))
        #expect(cluster["n1"].view.vips.hosts.first?.host == "10.0.0.100")
        try cluster.reload(site, on: "n2")
        try cluster.run { cluster["n3"].fence?.settings.vips.first?.address.host == "10.0.0.101" }
        #expect(cluster["n3"].view.vips.neverOwned == [0])
        try cluster.run { cluster["n3"].view.vips.neverOwned.isEmpty }
    }
}
