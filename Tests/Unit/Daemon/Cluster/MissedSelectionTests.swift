// MissedSelectionTests: a node that was away reports the selected server of a `single` backend once, if it has changed.

import Testing

@testable import Gossip
@testable import NodeAdminAPI
@testable import NodeDaemon

@Suite struct MissedSelectionTests {
    private let cluster: SimulatedCluster

    init() throws {
        let site = SimulatedCluster.site(backend: "balance: 'single'")
        cluster = try SimulatedCluster.settled(site.replacing("servers: [", with: "servers: ['10.0.0.23:8080', "))
        try cluster.run(for: .seconds(5))
    }

    /// - Returns: the `server-selected` events of a follower from its departure on.
    private func events(after absence: CatchingUpTests.Absence, meanwhile: () throws -> Void) throws -> [String] {
        let node = cluster.followers[0]
        let known = node.events(.serverSelected).count
        switch absence {
        case .lostDisk: try node.loseDisk()
        case .off: node.kill()
        case .cutOff: cluster.world.isolate(node.id)
        case .frozen: node.process.isFrozen = true
        }
        try cluster.run(for: .seconds(2))
        try meanwhile()
        cluster.heal()
        try cluster.run(for: .seconds(40))
        return Array(cluster[node.id].events(.serverSelected).dropFirst(cluster[node.id] === node ? known : 0))
    }

    @Test(arguments: CatchingUpTests.Absence.allCases, [false, true])
    func onlyThePresentServerIsReported(absence: CatchingUpTests.Absence, getsSnapshot: Bool) throws {
        let leader = try #require(cluster.leader).id
        let events = try events(after: absence) {
            for host in ["10.0.0.23", "10.0.0.21"] {
                cluster.world.failingServers.insert(host)
                try cluster.run(for: .seconds(6))
            }
            // Lifting the last ban compacts the log.
            for action in [BanChange.Action.ban(durationMs: 0, note: ""), .unban] where getsSnapshot {
                try cluster.request(.bans(BanRequest(action, [BanRequest.network("192.0.2.3")])), on: leader)
            }
        }
        #expect(events == ["backend api uses only b (10.0.0.22:8080)"])
    }

    @Test(arguments: [CatchingUpTests.Absence.off, .cutOff, .frozen])
    func aKnownServerIsNotReportedAgain(absence: CatchingUpTests.Absence) throws {
        #expect(try events(after: absence) {} == [])
    }
}
