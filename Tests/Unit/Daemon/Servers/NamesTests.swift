// NamesTests: servers follow their host names.

import Testing

@testable import Gossip
@testable import NodeAdminAPI
@testable import NodeConfiguration
@testable import NodeDaemon
@testable import NodeRollout
@testable import Proxy

@Suite struct NamesTests {
    private static let forms = [
        "servers: ['a.example:8080']", "servers: [{id: 'a', address: 'a.example:8080'}]",
        "discover: {name: 'a.example', port: 8080}",
    ]

    private func site(_ servers: String, backend: String = "api") -> String {
        """
        vip: {address: '10.0.0.100/24', interface: 'eth0'},
        frontends: [{name: 'http', port: 80, backend: '\(backend)'}], backends: [{name: '\(backend)', \(servers)}],
        """
    }

    /// One node, whose only server works at its agreed address.
    private func serving(_ servers: String) throws -> SimulatedCluster {
        let cluster = try SimulatedCluster.settled(nodes: 1, site(servers))
        cluster.world.names["a.example"] = ["10.0.0.31"]
        try cluster.run { cluster["n1"].view.core.table.records.contains { $0.origin == .name && $0.health == .up } }
        return cluster
    }

    private func read(_ site: String, _ view: NodeView) throws -> Configuration {
        try NodeFile(view.configuration).load(Array(SimulatedCluster.text(nodes: 1, site).utf8), for: .reload).get()
    }

    @Test(arguments: forms) func onlyAWorkingServerReplacesANamedOne(servers: String) throws {
        let cluster = try serving(servers)
        cluster.world.failingServers = ["10.0.0.31:8081"]
        let edits = [
            ("8080", "8081", "fails its check"), ("a.example", "typo.example", "can't be resolved"),
            ("8080", "8082", "is in use"),
        ]
        for (old, new, expected) in edits {
            let text = SimulatedCluster.text(nodes: 1, site(servers.replacing(old, with: new)))
            let response = try cluster.request(.change(.apply, ["text": text]))
            #expect(response.bodyText.contains(expected))
            #expect((response.status == 200) == (new == "8082"), "\(response.bodyText)")
        }
    }

    @Test(arguments: forms) func anAgreedAddressEndsWithItsName(servers: String) throws {
        let cluster = try serving(servers)
        let view = cluster["n1"].view
        let new = try read(site("servers: [{id: 'a', address: '10.0.0.32:8080'}]"), view)
        #expect(ServerList(configuration: new, table: view.core.table).backends[0].map(\.address.host) == ["10.0.0.32"])
    }

    @Test(arguments: forms) func aRenameThatEndsADrainNeedsConsent(servers: String) throws {
        let cluster = try serving(servers)
        let view = cluster["n1"].view
        let id = view.servers.list.backends[0][0].id
        let new = try read(site(servers, backend: "shop"), view)
        for state in [AdminState.ready, .drain, .maint] {
            var table = view.core.table
            _ = table.apply(Entry(index: 1, term: 1, request: nil, command: .setAdmin(id, state)))
            let plan = Plan(from: view.configuration, to: new, samples: [], table: table, replacedFiles: [])
            #expect(plan.needsConsent == (state != .ready), "\(plan.text)")
        }
    }

    @Test func aPlanShowsWhereTheTrafficOfANameGoes() throws {
        let cluster = try serving("servers: ['a.example:8080']")
        let view = cluster["n1"].view
        let new = try read(site("servers: ['b.example:8080']"), view)
        let text = Plan(from: view.configuration, to: new, samples: [], table: view.core.table, replacedFiles: []).text
        #expect(text.contains("traffic leaves a.example_8080") && text.contains("traffic goes to b.example:8080"))
        let renamed = try read(site("servers: ['a.example:8080']", backend: "shop"), view)
        let plan = Plan(from: view.configuration, to: renamed, samples: [], table: view.core.table, replacedFiles: [])
        #expect(!plan.text.contains("a.example"))
    }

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
