// ServerWatchesTests: a drain is complete only when every node that may have sessions has reported none.

import Testing

@testable import Gossip
@testable import NodeDaemon
@testable import Proxy

@Suite struct ServerWatchesTests {
    @Test func aDrainWaitsForEveryNode() throws {
        let cluster = try SimulatedCluster(wrap: { component in
            ComponentFilter(component) { if case .watchServers([], _) = $0 { false } else { true } }
        })
        let leader = try cluster.settle()
        let (busy, hung) = (cluster.followers[0], cluster.followers[1])
        func usage(closes: Bool, after span: Duration) throws -> String {
            let watch = ServerWatch(id: 7, servers: [ServerID(backend: "api", server: "a")], closes: closes)
            for node in cluster.running { node.send(.watchServers([watch], for: .deploys)) }
            try cluster.run(for: span)
            let usage = leader.view.usage(of: 7)
            return "\(usage.sessions) \(usage.awaited.count) \(usage.ignored.count) \(usage.isDrained)"
        }
        busy.dataPlane.serverTraffic["api/a", default: ServerTraffic()].sessions = 3
        hung.dataPlane.hangs = true
        var seen = [try usage(closes: false, after: .seconds(5)), try usage(closes: true, after: .seconds(1))]
        hung.kill(withFence: true)
        seen += [try usage(closes: true, after: .seconds(3)), try usage(closes: true, after: .seconds(1))]
        #expect(seen == ["3 1 0 false", "0 1 0 false", "0 1 0 false", "0 0 1 true"])
    }
}
