// FileBackendTests: nothing in a node expects servers of a backend with `files`.

import Testing

@testable import Gossip
@testable import NodeAdminAPI
@testable import NodeDaemon
@testable import NodeStatus
@testable import Proxy

@Suite struct FileBackendTests {
    private static let site = """
        vip: {address: "10.0.0.100/24", interface: "eth0"},
        frontends: [{name: "http", port: 80, backend: "api"}],
        backends: [{name: "api", files: true}],
        """

    @Test func aClusterWithoutServersIsReady() throws {
        let cluster = try SimulatedCluster.settled(Self.site)
        #expect(try cluster.get(.ready).status == 200)
        let metrics = try cluster.get(.metrics).bodyText
        #expect(metrics.contains("triad_ready 1") && metrics.contains("triad_backend_requests_total{backend=\"api\""))
        #expect(!metrics.contains("triad_backend_servers_up{"))
        #expect(try cluster.status().backends.map(\.servesFiles) == [true])
        #expect(try !cluster.problems().contains { $0.contains("server") })
    }

    @Test func aPairsOwnerServesAloneWithoutServers() throws {
        let cluster = try SimulatedCluster.settled(nodes: 2, Self.site + "leadership: {withoutQuorum: 'serve'},")
        let owner = try #require(cluster.owner)
        cluster.followers[0].kill(withFence: true)
        try cluster.run(for: .seconds(20))
        #expect(owner.ownsVIP && owner.view.unready == nil)
    }

    @Test func commandsForServersAreRefused() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1, Self.site)
        let id = ServerID(backend: "api", server: "a")
        let requests: [AdminRequest] = [
            .add(id, .nowhere), .remove(id), .setAdmin(id, .drain), .setWeight(id, 2),
            try .deploy("api", ["10.0.0.31:80"]),
        ]
        for request in requests {
            let response = try cluster.request(request)
            #expect(response.status == 409 && response.bodyText.contains("`triad publish api FOLDER`"))
        }
    }

    @Test func deployedServersEndWithFilesAndDontReturn() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1)
        try cluster.request(.deploy("api", ["10.0.0.31:80"], ["watch": "0s"]))
        try cluster.run(to: .deployed)
        for (sections, addresses) in [(Self.site, []), (SimulatedCluster.site, ["10.0.0.21:8080", "10.0.0.22:8080"])] {
            let text = SimulatedCluster.text(nodes: 1, sections)
            let response = try cluster.request(.change(.apply, ["text": text, "yes": true]))
            #expect(response.status == 200, "\(response.bodyText)")
            try cluster.run(for: .seconds(3))
            #expect(cluster["n1"].addresses == addresses)
            #expect(try cluster.status().backends[0].deploy == nil)
        }
    }
}
