// FormerServersTests: the records of servers leave the agreed state after the servers have left all configurations.

import Testing

@testable import Gossip
@testable import NodeDaemon

@Suite struct FormerServersTests {
    @Test func recordsAreRemovedOnceNoNodeListsTheirServers() throws {
        let count = 4
        let servers = (1...count).map { "{id: 's\($0)', address: '10.0.0.30:\($0)'}, " }.joined()
        let site = SimulatedCluster.site.replacing("servers: [", with: "servers: [\(servers)")
        let cluster = try SimulatedCluster(SimulatedCluster.text(site)) { component in
            component is FormerServers ? FormerServers(recordsMax: 2, sweepInterval: .seconds(1)) : component
        }
        let leader = try cluster.settle()
        try cluster.run { leader.view.core.table.records.count == count + 2 }
        try cluster.request(.setAdmin(ServerID(backend: "api", server: "s1"), .drain))

        try cluster.reload(SimulatedCluster.site, on: leader.id)
        try cluster.reload(SimulatedCluster.site, on: cluster.followers[0].id)
        try cluster.run(for: .seconds(5))
        #expect(leader.view.core.table.records.count == count + 2)

        try cluster.reload(SimulatedCluster.site, on: cluster.followers[1].id)
        try cluster.run {
            cluster.nodes.allSatisfy { $0.view.core.table.records.count == 3 }
        }
        #expect(leader.view.core.table.records.map(\.id.server) == ["a", "b", "s1"])
        #expect(leader.events(.names).isEmpty)
    }
}
