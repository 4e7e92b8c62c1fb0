// EditedFileTests: a node starts with a file that no reload has judged.

import Testing

@testable import Gossip
@testable import NodeAdminAPI
@testable import NodeConfiguration
@testable import NodeDaemon
@testable import Proxy

@Suite struct EditedFileTests {
    private static let listed = ["10.0.0.21:8080", "10.0.0.22:8080"]
    private static let deployed = ["10.0.0.21:8082", "10.0.0.22:8082"]
    private static let renamed = SimulatedCluster.site.replacing("api", with: "shop")

    @Test(arguments: [1, 3]) func aRefusedFileWaitsForAReload(nodes: Int) throws {
        let cluster = try deployedCluster(nodes: nodes)
        cluster.world.failingServers = .init(Self.listed)
        try restart(cluster, with: Self.renamed + "limits: {buffer: '48KiB'},")
        try expectRefusal(cluster, "backend shop would have no server that works")
        #expect(cluster.nodes.allSatisfy { $0.addresses == Self.deployed })

        // The next release starts on the file's port.
        cluster.world.failingServers = []
        try cluster.run(for: .seconds(5))
        #expect(cluster.nodes.allSatisfy { $0.addresses == Self.deployed })

        for node in cluster.nodes { try cluster.request(.reload, on: node.id) }
        try cluster.run("the file") { cluster.nodes.allSatisfy { $0.view.servers.list.names == ["shop"] } }
        #expect(
            cluster["n1"].view.reload.problem == nil && cluster["n1"].view.configuration.limits.bufferBytes == 48 << 10)
    }

    @Test(arguments: [(listed, "api"), (deployed, "shop"), (deployed + [listed[0]], "shop")])
    func afterAColdStartTheServersThatReturnDecide(stopped: [String], backend: String) throws {
        let cluster = try deployedCluster(nodes: 1)
        var servers: [ActiveServer] { cluster["n1"].view.servers.list.backends[0] }
        cluster.world.failingServers = .init(Self.listed + Self.deployed)
        try restart(cluster, with: Self.renamed)
        try cluster.run("the outage") { servers.allSatisfy { $0.health == .down } }
        try cluster.run(for: .seconds(2))
        cluster.world.failingServers = .init(stopped)
        try cluster.run("a working server") { servers.contains { $0.health == .up } }
        #expect(cluster["n1"].view.servers.list.names == [backend])
    }

    @Test func aRejectedVersionStaysOutOfUse() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1)
        try cluster.request(.deploy("api", Self.deployed))
        try cluster.run(to: .watching)
        try cluster.request(.deploy(DeployRequest(.abort, of: "api")))
        try cluster.run(to: .returned)
        try restart(cluster, with: SimulatedCluster.site.replacing(":8080", with: ":8082"))
        try expectRefusal(cluster, "which the last deploy rejected")
        cluster.world.failingServers = .init(Self.listed)
        try cluster.run(for: .seconds(10))
        #expect(cluster["n1"].addresses == Self.listed)
    }

    @Test func anUnrelatedEditNeedsNoServer() throws {
        let cluster = try deployedCluster(nodes: 1)
        cluster.world.failingServers = .init(Self.listed + Self.deployed)
        try restart(cluster, with: SimulatedCluster.site.replacing("port: 80", with: "port: 81"))
        #expect(cluster["n1"].start.configuration.frontends[0].port == 81)
    }

    @Test func aStartTellsWhichStatesItEnds() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1)
        try cluster.request(.setAdmin(ServerID(backend: "api", server: "b"), .drain))
        try restart(cluster, with: Self.renamed)
        #expect(cluster["n1"].events(.admin).mention("the drain of api/b (10.0.0.22:8080) ends"))
    }

    private func deployedCluster(nodes: Int) throws -> SimulatedCluster {
        let cluster = try SimulatedCluster.settled(nodes: nodes)
        try cluster.request(.deploy("api", Self.deployed, ["watch": "0s"]))
        try cluster.run(to: .deployed)
        try cluster.run(for: .seconds(2))
        return cluster
    }

    private func restart(_ cluster: SimulatedCluster, with sections: String) throws {
        for node in cluster.nodes {
            node.kill()
            node.write("triad.json5", SimulatedCluster.text(nodes: cluster.nodes.count, sections))
        }
        for node in cluster.nodes { try cluster.start(node.id) }
        try cluster.settle()
    }

    private func expectRefusal(_ cluster: SimulatedCluster, _ reason: String) throws {
        try cluster.run(for: .seconds(5))
        #expect(try cluster.problems().mention(reason))
    }
}
