// ConfigurationBalancingTests: parsing, applying and comparing balancing settings, and reporting them after a reload.

import Gossip
import Proxy
import Testing

@testable import ConfigurationTestSupport
@testable import NodeConfiguration

@Suite struct ConfigurationBalancingTests {
    private func backend(_ text: String) throws -> BackendSettings {
        try Example.least.with(backend: text).settings().backends[0]
    }

    @Test func serversMaySpeakHTTP2() throws {
        #expect(try backend("http2: true").speaksHTTP2 && !backend("").speaksHTTP2)
    }

    @Test func reachesTheDataPlane() throws {
        let choices: [(String, Balance)] = [
            ("roundrobin", .roundRobin), ("leastconn", .leastConnections), ("random", .random), ("hash", .hash),
            ("first", .first),
        ]
        for (name, balance) in choices { #expect(try backend("balance: \"\(name)\"").balance == balance) }
        #expect(try backend("").balance == .roundRobin && backend("").slowStartMs == 0)
        #expect(try backend("balance: \"hash\"").hashOn == .source)
        let keys: [(String, HashOn)] = [
            ("source", .source), ("uri", .uri), ("header:X-User", .header("X-User")), ("cookie:sid", .cookie("sid")),
        ]
        for (text, key) in keys { #expect(try backend("balance: \"hash\", hashOn: \"\(text)\"").hashOn == key) }
        _ = try Example.least.with(frontend: "mode: \"tcp\"", backend: "balance: \"hash\"").load()
        #expect(try backend("slowStart: \"30s\"").slowStartMs == 30_000)
        let list = ServerList(
            configuration: try Example.least.with(server: "backup: true").load(), table: BackendTable())
        #expect(list.table(version: 1, ownHealth: { _ in .up }).backends[0].servers[0].isBackup)
    }

    @Test func nodesMustAgree() throws {
        let variants = [
            "", "balance: \"hash\"", "balance: \"hash\", hashOn: \"uri\"", "balance: \"hash\", hashOn: \"header:a\"",
            "balance: \"hash\", hashOn: \"cookie:a\"", "slowStart: \"30s\"", "slowStart: \"31s\"",
        ]
        var digests = Set(try variants.map { try Example.least.with(backend: $0).load().digest })
        digests.insert(try Example.least.with(server: "backup: true").load().digest)
        #expect(digests.count == variants.count + 1)
    }

    @Test func aReloadSaysWhatChanged() throws {
        let before = try Example.least.with(backend: "balance: \"hash\"").load()
        let changes = [
            ("balance: \"hash\", hashOn: \"uri\"", "hashOn"), ("balance: \"hash\", slowStart: \"5s\"", "slowStart"),
            ("balance: \"random\"", "balance to random"), ("balance: \"hash\", sendProxy: \"v2\"", "sendProxy"),
        ]
        for (text, told) in changes {
            #expect(before.changes(to: try Example.least.with(backend: text).load()) == "backend api: changed \(told)")
        }
        let spare = try Example.least.with(backend: "balance: \"hash\"", server: "backup: true").load()
        #expect(before.changes(to: spare) == "backend api: changed servers api_1")
    }
}
