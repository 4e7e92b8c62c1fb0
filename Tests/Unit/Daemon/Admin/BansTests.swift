// BansTests: bans reach the workers and expire, and never cut off the cluster.

import Testing

@testable import Gossip
@testable import NodeAdminAPI
@testable import NodeDaemon
@testable import Proxy

@Suite struct BansTests {
    @Test func aBanExpiresAndSparesTheNodes() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1)
        let node = cluster["n1"]
        let networks = ["192.0.2.7", "10.0.0.11"].compactMap { Network($0) }
        let response = try cluster.request(.bans(BanRequest(.ban(durationMs: 3_000, note: ""), networks)))
        #expect(response.status == 409 && response.bodyText.contains("overlaps node n1"))
        try cluster.run { node.dataPlane.bans.count == 1 }
        try cluster.run { node.dataPlane.bans.count == 0 }
    }

    @Test func aNodeStartsWithItsBans() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1)
        try cluster.request(.bans(BanRequest(.ban(durationMs: 0, note: ""), [BanRequest.network("192.0.2.7")])))
        cluster["n1"].kill()
        #expect(try cluster.start("n1").dataPlane.bans.count == 1)
    }

    @Test func twoNodesBanAfterAPowerCutThatTheThirdNeverReturnsFrom() throws {
        let cluster = try SimulatedCluster.settled()
        for node in cluster.nodes { node.kill() }
        for id in ["n1", "n2"] { _ = try cluster.start(id) }
        try cluster.run("a leader") { cluster["n1"].view.leader != nil && cluster["n1"].view.hasCaughtUp }
        let ban = try BanRequest(.ban(durationMs: 0, note: ""), [BanRequest.network("192.0.2.7")])
        #expect(try cluster.request(.bans(ban)).status == 200)
        try cluster.run { cluster["n2"].dataPlane.bans.count == 1 }
    }

    @Test func onlyTenBansAMinuteAreEvents() throws {
        let bench = try ComponentBench()
        bench.component = Bans(bench.node.dataPlane, bench.node.process)
        let effects = (0..<12).flatMap { _ in bench.step(.core(.log(LogEvent(kind: .ban, text: "banned")))) }
        #expect(effects.recorded.count == 10)
        #expect(effects.logged.count == 2)
    }
}
