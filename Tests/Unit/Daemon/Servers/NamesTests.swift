// NamesTests: servers follow their host names.

import Testing

@testable import Gossip
@testable import NodeDaemon

@Suite struct NamesTests {
    @Test func aServerFollowsItsName() throws {
        let cluster = try SimulatedCluster.settled(
            nodes: 1, SimulatedCluster.site.replacing("10.0.0.21", with: "a.example"))
        let node = cluster["n1"]
        #expect(try cluster.problems().mention("a.example has no address"))
        for host in ["10.0.0.31", "10.0.0.32"] {
            cluster.world.names["a.example"] = [host]
            try cluster.run { node.view.core.table[ServerID(backend: "api", server: "a")]?.address == "\(host):8080" }
            #expect(node.dataPlane.servers(of: "api")[0].address.host == host)
        }
        #expect(node.events(.names).mention("resolves again"))
    }
}
