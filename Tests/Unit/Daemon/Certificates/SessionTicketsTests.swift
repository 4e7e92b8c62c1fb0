// SessionTicketsTests: all nodes get the leader's ticket keys.

import Testing

@testable import Gossip
@testable import NodeDaemon
@testable import Proxy

@Suite struct SessionTicketsTests {
    @Test func theNodesShareOneKey() throws {
        var rings: [TLSTicketRing] = []
        let site =
            SimulatedCluster.site.replacing("port: 80,", with: "port: 443, tls: true,")
            + "certificates: [{names: ['shop.example'], acme: true}]"
        let cluster = try SimulatedCluster(SimulatedCluster.text(site)) { component in
            guard component is SessionTickets else { return component }
            let ring = TLSTicketRing()
            rings.append(ring)
            return SessionTickets(ring: ring, now: Instant(nanoseconds: 0))
        }
        #expect(rings[0].current != rings[1].current)
        try cluster.run { rings.allSatisfy { $0.current == rings[0].current } }
    }
}
