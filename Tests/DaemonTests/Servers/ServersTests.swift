// ServersTests: the workers' table follows the checks and the reloads.

import Testing

@testable import Gossip
@testable import NodeDaemon

@Suite struct ServersTests {
    @Test func aServerThatFailsOnlyHereIsUnusableOnlyHere() throws {
        let cluster = try SimulatedCluster.settled()
        cluster["n1"].scout.failing = ["api/a"]
        try cluster.run(for: .seconds(2))
        #expect(cluster.nodes.map { $0.dataPlane.servers(of: "api")[0].usable } == [false, true, true])
    }

    @Test func settingsThatTheWorkersRejectChangeNothing() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1)
        let node = cluster["n1"]
        let (site, digest) = (
            SimulatedCluster.site.replacing("10.0.0.22", with: "10.0.0.23"), node.view.configuration.digest
        )
        node.dataPlane.applyError = "the port is in use"
        #expect(try cluster.reload(site).status == 409)
        #expect(node.view.configuration.digest == digest)
        node.dataPlane.applyError = nil
        #expect(try cluster.reload(site).status == 200)
        #expect(node.dataPlane.servers(of: "api")[1].address.host == "10.0.0.23")
    }
}
