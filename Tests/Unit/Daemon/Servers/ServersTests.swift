// ServersTests: the workers' table follows the checks and the reloads.

import Testing

@testable import Gossip
@testable import NodeAdminAPI
@testable import NodeAdminServer
@testable import NodeDaemon
@testable import Proxy

@Suite struct ServersTests {
    @Test func aServerThatFailsOnlyHereIsUnusableOnlyHere() throws {
        let cluster = try SimulatedCluster.settled()
        cluster["n1"].scout.failing = ["api/a"]
        try cluster.run(for: .seconds(2))
        #expect(cluster.nodes.map { $0.dataPlane.servers(of: "api")[0].usable } == [false, true, true])
    }

    @Test func aReloadKeepsTheChecksThatItDoesNotChange() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1)
        func storage() -> UnsafeRawPointer? {
            cluster["n1"].view.servers.site.targets[0].withUnsafeBytes { $0.baseAddress }
        }
        let before = storage()
        #expect(try cluster.reload(SimulatedCluster.site(backend: "balance: 'leastconn'")).status == 200)
        #expect(storage() == before, "the control thread has rebuilt the servers")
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

    @Test(arguments: [false, true]) func aForcedOwnerFollowsItsOwnChecksAndItsStoredLog(restarts: Bool) throws {
        let cluster = try SimulatedCluster.settled()
        try cluster.request(.setAdmin(ServerID(backend: "api", server: "a"), .drain))
        try cluster.request(.add(ServerID(backend: "api", server: "c"), #require(SocketAddress("10.0.0.23:8080"))))
        cluster.world.failingServers = ["10.0.0.22"]
        try forceFirstNode(of: cluster, restarts: restarts)
        #expect(cluster["n1"].usable("api").map(\.host) == ["10.0.0.23"])
        cluster.world.failingServers = ["10.0.0.23"]
        try cluster.run(for: .seconds(3))
        #expect(cluster["n1"].usable("api").map(\.host) == ["10.0.0.22"])
        cluster.heal()
        try cluster.settle()
        try cluster.request(.setAdmin(ServerID(backend: "api", server: "a"), .ready))
        try cluster.run { cluster["n1"].usable("api").map(\.host) == ["10.0.0.21", "10.0.0.22"] }
    }

    @Test(arguments: [false, true]) func aForcedOwnerRevivesNoFormerPrimary(restarts: Bool) throws {
        let cluster = try SimulatedCluster.settled(SimulatedCluster.site(backend: "balance: 'single'"))
        cluster.world.failingServers = ["10.0.0.21", "10.0.0.22"]
        try forceFirstNode(of: cluster, restarts: restarts)
        cluster.world.failingServers = []
        try cluster.run(for: .seconds(3))
        #expect(cluster["n1"].usable("api").isEmpty)
    }

    @Test func aForcedOwnerNoticesThatItsSelectedServerFailsAndRecovers() throws {
        let cluster = try SimulatedCluster.settled(SimulatedCluster.site(backend: "balance: 'single'"))
        try forceFirstNode(of: cluster, restarts: false)
        cluster.world.failingServers = ["10.0.0.21"]
        try cluster.run { cluster["n1"].usable("api").isEmpty }
        cluster.world.failingServers = []
        try cluster.run { cluster["n1"].usable("api").map(\.host) == ["10.0.0.21"] }
    }

    @Test func aForcedOwnerThatHasRestartedShowsTheServersAndBansThatItUses() throws {
        let cluster = try SimulatedCluster.settled()
        try cluster.request(.add(ServerID(backend: "api", server: "c"), #require(SocketAddress("10.0.0.23:8080"))))
        try cluster.request(.bans(BanRequest(.ban(durationMs: 0, note: ""), [#require(Network("192.0.2.7"))])))
        try forceFirstNode(of: cluster, restarts: true)
        #expect(cluster["n1"].dataPlane.bans.count == 1)
        #expect(try cluster.get(StatusView(kind: .bans), on: "n1").bodyText.contains("192.0.2.7"))
        #expect(try cluster.request(.change(.show, ["effective": true])).bodyText.contains("10.0.0.23:8080"))
    }

    private func forceFirstNode(of cluster: SimulatedCluster, restarts: Bool) throws {
        try cluster.run(for: .seconds(3))
        for node in cluster.nodes where restarts || node.id != "n1" { node.kill(withFence: true) }
        if restarts { try cluster.start("n1") }
        try cluster.run(for: .seconds(2))
        try #require(try cluster.request(.forceLeader(node: "n1")).status == 200)
        try cluster.run(for: .seconds(3))
    }
}
