// AdminPortTests: requests and denials are passed on once, and not before the node has heard its peers.

import Testing

@testable import Gossip
@testable import NodeAdminAPI
@testable import NodeDaemon
@testable import Proxy

@Suite struct AdminPortTests {
    @Test func requestsAndDenialsArePassedOnOnce() throws {
        let bench = try ComponentBench()
        bench.component = AdminPort(bench.node.statusPort)
        bench.node.statusPort.post(.reload)
        bench.node.statusPort.denial = "a wrong token"
        let effects = bench.run(for: .seconds(2))
        #expect(effects.announced.count == 1)
        #expect(effects.recorded == ["a wrong token"])
    }

    @Test func aNodeThatHasJustStartedRespondsLikeTheOthers() throws {
        let cluster = try SimulatedCluster.settled()
        let added = ServerID(backend: "api", server: "c")
        try cluster.request(.add(added, #require(SocketAddress("10.0.0.23:8080"))))
        let id = cluster.followers[0].id
        let expected: [(AdminRequest, Int)] = [
            (.forceLeader(node: id), 409), (.setAdmin(added, .drain), 200), (.handover(to: nil), 200),
        ]
        for (request, status) in expected {
            cluster[id].kill()
            try cluster.start(id)
            let response = try cluster.request(request, on: id)
            #expect(response.status == status, "\(request.path): \(response.bodyText)")
        }
    }

    @Test func aNodeThatStartsAloneCanBeForced() throws {
        let cluster = try SimulatedCluster.settled()
        for node in cluster.nodes { node.kill(withFence: true) }
        try cluster.start("n1")
        #expect(try cluster.request(.forceLeader(node: "n1")).status == 200)
    }
}
