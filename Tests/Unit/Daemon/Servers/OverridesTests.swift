// OverridesTests: whole nodes let the file end the overrides of commands. `ServerRuleTests` covers the rule itself.

import Testing

@testable import Gossip
@testable import NodeAdminAPI
@testable import NodeConfiguration
@testable import NodeDaemon
@testable import NodeRollout
@testable import Proxy

@Suite struct OverridesTests {
    private static func text(nodes: Int = 3, port: Int) -> String {
        SimulatedCluster.text(nodes: nodes, SimulatedCluster.site.replacing(":8080", with: ":\(port)"))
    }

    @Test func aRecordedDeployKeepsItsServersUntilTheFileMovesThem() throws {
        let cluster = try SimulatedCluster.settled()
        var servers: [ActiveServer] { cluster["n2"].view.servers.list.backends[0] }
        let listed = servers.map(\.id)
        try cluster.request(.deploy("api", ["10.0.0.21:8082", "10.0.0.22:8082"], ["watch": "0s"]))
        try cluster.run(to: .deployed)
        cluster.world.failingServers = ["10.0.0.21:8080", "10.0.0.22:8080"]
        let deployed = servers.map(\.id)
        #expect(try cluster.request(.change(.apply, ["text": Self.text(port: 8082), "noCanary": true])).status == 200)
        #expect(try cluster.request(.setAdmin(listed[1], .maint)).status == 200)
        try cluster.run(for: .seconds(2))
        #expect(servers.map(\.id) == deployed && servers.map(\.origin) == [.file, .file])
        #expect(try cluster.request(.change(.rollback, ["overwrite": true])).status == 409)

        for node in cluster.nodes {
            node.kill()
            node.write("triad.json5", Self.text(port: 8083))
        }
        for node in cluster.nodes { try cluster.start(node.id) }
        try cluster.run("the file's servers") { cluster["n2"].view.hasQuorum && servers.map(\.id) == listed }
        #expect(servers.map(\.admin) == [.ready, .maint] && servers.map(\.address.port) == [8083, 8083])
    }

    @Test func onlyAConfirmedRevisionEndsAnOverride() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1)
        var server: ActiveServer { cluster["n1"].view.servers.list.backends[0][0] }
        try cluster.request(.setWeight(server.id, 7))
        let text = SimulatedCluster.text(nodes: 1, SimulatedCluster.site.replacing("id:", with: "weight: 2, id:"))
        for (seconds, weight) in [(3, 7), (0, 2)] {
            try cluster.run(for: .seconds(1))
            #expect(try cluster.request(.change(.apply, ["text": text, "confirmSeconds": seconds])).status == 200)
            try cluster.run(for: .seconds(8))
            #expect(server.weight == weight)
        }
    }

    @Test func aRefusedFileStaysRefusedAfterARestart() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1)
        var listedPort: Int { Int(cluster["n1"].view.configuration.backends[0].servers[0].address.port) }
        func restart() throws {
            try cluster.run(for: .seconds(1))
            cluster["n1"].kill()
            try cluster.start("n1")
            try cluster.settle()
        }
        try cluster.request(.deploy("api", ["10.0.0.21:8082"], ["watch": "0s"]))
        try cluster.run(to: .deployed)
        try cluster.run(for: .seconds(3))
        cluster.world.failingServers = ["10.0.0.21:8083", "10.0.0.22:8083"]
        cluster["n1"].write("triad.json5", Self.text(nodes: 1, port: 8083))
        #expect(try cluster.request(.reload).status == 409)
        try restart()
        #expect(listedPort == 8080 && cluster["n1"].view.reload.problem != nil)

        cluster.world.failingServers = []
        #expect(try cluster.request(.reload).status == 200)
        try restart()
        #expect(listedPort == 8083 && cluster["n1"].view.reload.problem == nil)
    }

    @Test func aRenamedBackendMayListItsDeployedServers() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1)
        try cluster.request(.deploy("api", ["10.0.0.21:8082", "10.0.0.22:8082"], ["watch": "0s"]))
        try cluster.run(to: .deployed)
        let view = cluster["n1"].view
        for port in [8080, 8082] {
            let text = Self.text(nodes: 1, port: port).replacing("api", with: "shop")
            let new = try NodeFile(view.configuration).load(Array(text.utf8), for: .reload).get()
            let plan = Plan(from: view.configuration, to: new, samples: [], table: view.core.table, replacedFiles: [])
            #expect(plan.text.contains("under another name") == (port == 8080), "\(plan.text)")
            #expect(plan.text.contains("triad show --effective") == (port == 8080), "\(plan.text)")
            #expect(plan.needsConsent == (port == 8080), "\(plan.text)")
        }
    }

    @Test func aRollbackNamesTheServersThatItRemoves() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1)
        #expect(try cluster.request(.change(.apply, ["text": Self.text(nodes: 1, port: 8082)])).status == 200)
        try cluster.run(for: .seconds(1))
        #expect(try cluster.request(.change(.rollback)).bodyText.contains("traffic leaves a (10.0.0.21:8082)"))
    }
}
