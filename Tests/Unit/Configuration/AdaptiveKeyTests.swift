// AdaptiveKeyTests: the backends that `adaptive` applies to, and the servers that may fail open.

import Proxy
import Testing

@testable import ConfigurationTestSupport
@testable import Gossip
@testable import NodeConfiguration

@Suite struct AdaptiveKeyTests {
    private static let server = ServerID(backend: "web", server: "a")

    private func load(_ top: String = "adaptive: true,", backend: String = "") throws -> Configuration {
        let text = """
            { cluster: "web", nodes: [{ id: "n1", address: "127.0.0.1" }], \(top)
              frontends: [{ name: "http", port: 80, backend: "web" }],
              backends: [{ name: "web", servers: [{ id: "a", address: "10.0.0.21:8080" }], \(backend) }] }
            """
        return try Example(text: text, environment: [:]).load()
    }

    private func failsOpen(
        _ configuration: Configuration, health: Health = .down, own: CheckVerdict = .down, admin: AdminState = .ready
    ) -> Bool {
        var table = BackendTable()
        _ = table.apply(Entry(index: 1, term: 1, request: nil, command: .setAdmin(Self.server, admin)))
        _ = table.apply(
            Entry(index: 2, term: 1, request: nil, command: .verdict(Self.server, health, reason: "", atMs: 1)))
        let list = ServerList(configuration: configuration, table: table)
        return list.table(version: 1) { _ in own }.backends[0].servers[0].lastResortSinceMs != nil
    }

    @Test(arguments: [
        ("", "", true), ("adaptive: false,", "", false), ("adaptive: false,", "adaptive: true", true),
        ("adaptive: true,", "adaptive: false", false), ("adaptive: true,", #"balance: "single""#, false),
    ])
    func aBackendOverridesTheTopLevel(top: String, backend: String, isAdaptive: Bool) throws {
        let configuration = try load(top, backend: backend)
        #expect(configuration.proxySettings(workers: 1).backends[0].rules.isAdaptive == isAdaptive)
        #expect(failsOpen(configuration) == isAdaptive)
    }

    @Test func nodesSeeThatTheirFilesDiffer() throws {
        #expect(try load("adaptive: false,").digest == load("").digest)
        #expect(try load().digest != load("").digest)
        #expect(try load().digest != load(backend: "adaptive: false").digest)
    }

    @Test(arguments: [
        #"check: { type: "http", path: "/primary" }"#, #"check: { type: "http", path: "/v1/sys/health" }"#,
        #"check: { type: "redis" }"#, #"discover: { name: "web.test", port: 80 }"#,
    ])
    func rolesAndDiscoveredAddressesNeverFailOpen(backend: String) throws {
        #expect(try !failsOpen(load(backend: backend)))
    }

    @Test(arguments: [
        ("", AdminState.ready, true), ("", .maint, false), ("", .drain, false),
        (#"check: { type: "http", path: "/primary" }"#, .ready, false),
    ])
    func onlyAFailedServerMayBeRestarting(keys: String, admin: AdminState, expected: Bool) throws {
        var table = BackendTable()
        _ = table.apply(Entry(index: 1, term: 1, request: nil, command: .setAdmin(Self.server, admin)))
        _ = table.apply(
            Entry(index: 2, term: 1, request: nil, command: .verdict(Self.server, .down, reason: "", atMs: 1)))
        let list = ServerList(configuration: try load(backend: #"waitForServer: "20s", "# + keys), table: table)
        let entry = list.table(version: 1) { _ in .down }.backends[0].servers[0]
        #expect(entry.mayBeRestarting == expected)
    }

    /// Until this node's own check fails, the reason that the cluster has agreed on counts.
    @Test(arguments: [
        (CheckVerdict.down, true, "no response", true), (.down, false, "HTTP 503", false),
        (.up, false, "HTTP 503", true), (.up, false, "gRPC: not serving", true), (.up, false, "HTTP 500", false),
    ])
    func aServerThatSaysNoIsBelieved(own: CheckVerdict, ownIs503: Bool, agreed: String, isUnavailable: Bool) throws {
        var table = BackendTable()
        _ = table.apply(
            Entry(index: 1, term: 1, request: nil, command: .verdict(Self.server, .down, reason: agreed, atMs: 1)))
        let list = ServerList(configuration: try load(""), table: table)
        let servers = list.table(version: 1, ownHealth: { _ in own }, isUnavailable: { _ in ownIs503 })
        #expect(servers.backends[0].servers[0].isUnavailable == isUnavailable)
    }

    @Test func drainsHold() throws {
        let configuration = try load()
        #expect(failsOpen(configuration, health: .up))
        #expect(!failsOpen(configuration, health: .drain) && !failsOpen(configuration, own: .drain))
        #expect(!failsOpen(configuration, admin: .drain) && !failsOpen(configuration, admin: .maint))
    }
}
