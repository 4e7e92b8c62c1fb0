// ConfigurationCapacityTests: capacity settings of servers and frontends.

import Gossip
import Testing

@testable import ConfigurationTestSupport
@testable import NodeConfiguration
@testable import Proxy

@Suite struct ConfigurationCapacityTests {
    private static let limited = Example.full
        .with(frontend: "maxConnections: 5000", backend: "maxConnections: 100, queue: 50")
        .with("weight: 3", "weight: 3, maxConnections: 7").adding("queue: \"2s\"", to: "timeouts")

    @Test func aDefaultValueInTheFileIsExplicit() throws {
        let written = Example.least.with(backend: "queue: 1024").with(top: "limits: { connections: 20000 }")
        let explicit = try written.load().proxySettings(workers: 1)
        #expect(explicit.backends[0].isQueueExplicit && explicit.limits.areConnectionsExplicit)
        let plain = try Example.least.load().proxySettings(workers: 1)
        #expect(!plain.backends[0].isQueueExplicit && !plain.limits.areConnectionsExplicit)
        #expect(try written.load().digest == Example.least.load().digest)
    }

    @Test func limitsReachTheDataPlane() throws {
        let configuration = try Self.limited.load()
        let settings = configuration.proxySettings(workers: 1)
        #expect(settings.frontends[0].connectionsMax == 5000 && settings.timeouts.queueMs == 2_000)
        #expect(settings.backends[0].queueMax == 50)
        // A server that was added at run time has its backend's limit.
        var table = BackendTable()
        let id = try #require(ServerID("api/added"))
        _ = table.apply(
            Entry(index: 1, term: 1, request: nil, command: .add(id, address: "10.0.0.30:8080")))
        func limits(_ configuration: Configuration) -> [Int] {
            ServerList(configuration: configuration, table: table).table(version: 1) { _ in .up }
                .backends[0].servers.map(\.connectionsMax)
        }
        #expect(limits(configuration) == [100, 7, 100])
        let plain = try Example.full.load()
        #expect(limits(plain) == [0, 0, 0])
        let unlimited = plain.proxySettings(workers: 1)
        #expect(unlimited.frontends[0].connectionsMax == nil && unlimited.timeouts.queueMs == 5_000)
        #expect(unlimited.backends[0].queueMax == 1_024)
    }

    @Test(arguments: [
        ("maxConnections: 100", "maxConnections: 101", "backend api: changed maxConnections"),
        ("queue: 50", "queue: 51", "backend api: changed queue"),
        ("maxConnections: 7", "maxConnections: 8", "backend api: changed servers api_2"),
        ("maxConnections: 5000", "maxConnections: 5001", "frontend http: changed maxConnections"),
        ("queue: \"2s\"", "queue: \"3s\"", "changed timeouts"),
    ])
    func nodesAgreeOnThemAndReloadsNameThem(_ old: String, _ new: String, _ text: String) throws {
        let before = try Self.limited.load()
        let after = try Self.limited.with(old, new).load()
        #expect(before.changes(to: after) == text && before.sectionsDiffering(from: after.sectionDigests).count == 1)
        var taken = before
        taken.adopt(after, connectionsMax: 65_536)
        #expect(taken.whatNeedsRestart(comparedTo: after).isEmpty)
        #expect(taken.proxySettings(workers: 1) == after.proxySettings(workers: 1))
    }
}
