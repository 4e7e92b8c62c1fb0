// PlatformsTests: the owner runs the platform's script, and a reload keeps its result.

import Testing

@testable import CommonTestSupport
@testable import Gossip
@testable import NodeDaemon

@Suite struct PlatformsTests {
    @Test func theOwnerClaimsTheRouteOnce() throws {
        let scratch = Scratch()
        let script = scratch.program(
            "move", "#!/bin/sh\n[ $1 = take ] && touch $0.taken\n[ -e $0.taken ] && echo here || echo elsewhere n9\n")
        let site = SimulatedCluster.site.replacing("interface:", with: "platform: '\(script)', interface:")
        let cluster = try SimulatedCluster.settled(nodes: 1, site)
        let node = cluster["n1"]
        try cluster.run { node.events(.network).mention("leads 10.0.0.100 here") }
        try cluster.reload(site)
        try cluster.run(for: .seconds(2))
        #expect(scratch.exists("move.taken") && node.events(.network).count == 1)
    }
}
