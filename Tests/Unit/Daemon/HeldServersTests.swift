// HeldServersTests: after a reload, the former servers stay in use until the new ones have been checked.

import Gossip
import Proxy
import Testing

@testable import ConfigurationTestSupport
@testable import NodeConfiguration
@testable import NodeDaemon
@testable import NodeScout

@Suite struct HeldServersTests {
    private static let second = """
        { name: "b", servers: [{ id: "b_1", address: "10.0.0.31:80" }] }, { name: "api"
        """

    private let two = Example.least.with(
        "backends: [", "backends: [{ name: \"v1\", servers: [{ id: \"v1_1\", address: \"127.0.0.1:9002\" }] }, ")

    private func load(_ text: String) throws -> Configuration {
        try Examples.read(text, environment: Examples.secrets).get()
    }

    private func table(_ routes: [(String, [ServerEntry])]) -> ServerTable {
        ServerTable(version: 1, backends: routes.map { BackendServers(name: $0.0, servers: $0.1) })
    }

    private func route(_ id: String, usable: Bool = true) throws -> ServerEntry {
        ServerEntry(id: id, address: try #require(SocketAddress("10.0.0.9:80")), usable: usable)
    }

    /// The servers of a configuration, with verdicts on some.
    private func servers(_ configuration: Configuration, _ verdicts: [String: Health]) throws -> ServerList {
        var table = BackendTable()
        var index: UInt64 = 0
        for (name, health) in verdicts.sorted(by: { $0.key < $1.key }) {
            index += 1
            let id = try #require(ServerID(name))
            let verdict = Command.verdict(id, health, reason: "", atMs: 1)
            _ = table.apply(Entry(index: index, term: 1, request: nil, command: verdict))
        }
        return ServerList(configuration: configuration, table: table)
    }

    @Test func formerServersStandInUntilThereIsAVerdict() throws {
        let (before, after) = (
            try load(Examples.full),
            try load(Examples.full.replacing("api_1", with: "new_1").replacing("api_2", with: "new_2"))
        )
        var held = HeldServers()
        held.begin(
            from: before, to: after,
            table: table([("api", [try route("api/api_1"), try route("api/api_2", usable: false)])]))
        func routes(_ verdicts: [String: Health]) throws -> [String] {
            let list = try servers(after, verdicts)
            let table = list.table(version: 2) { _ in .up }
            return held.complete(table, of: list).backends[0].servers.filter(\.usable).map(\.id)
        }
        #expect(try routes([:]) == ["api/api_1"])
        #expect(try routes(["api/new_1": .down]) == ["api/api_1"])
        #expect(try routes(["api/new_1": .down, "api/new_2": .up]) == ["api/new_2"])
        // Once is enough: from here on they are as any other servers.
        #expect(try routes(["api/new_1": .down, "api/new_2": .down]) == [])
        #expect(held == HeldServers())
    }

    @Test(arguments: [Health.up, .down]) func aBackendWithoutFormerServersAwaitsItsFirstCheck(verdict: Health) throws {
        let after = try two.load()
        var held = HeldServers()
        held.begin(from: try Example.least.load(), to: after, table: table([]))
        func awaitsChecks(_ verdicts: [String: Health]) throws -> Bool {
            let list = try servers(after, verdicts)
            return held.complete(list.table(version: 2) { _ in .up }, of: list).backends[0].awaitsChecks
        }
        #expect(try awaitsChecks([:]))
        #expect(try !awaitsChecks(["v1/v1_1": verdict]))
    }

    @Test func serversThatAreAllDownAreDown() throws {
        let configuration = try load(Examples.full)
        var held = HeldServers()
        held.begin(from: configuration, to: configuration, table: table([("api", [try route("api/old")])]))
        let list = try servers(configuration, ["api/api_1": .down, "api/api_2": .down])
        #expect(
            held.complete(list.table(version: 2) { _ in .up }, of: list).backends[0].servers.count { $0.usable } == 0
        )
        #expect(held.byBackend.isEmpty)
    }

    @Test func formerServersStandInUntilANewNameIsResolved() throws {
        let before = try load(Examples.full)
        let after = try load(
            Examples.full.replacing(/(id: "api_(\d)", address: ")[\d.]+/) { "\($0.1)new\($0.2).example" })
        let failures = Dictionary(uniqueKeysWithValues: after.names.map { ($0, NameAnswer(problem: "no such name")) })
        var held = HeldServers()
        held.begin(from: before, to: after, table: table([("api", [try route("api/api_1")])]))
        let list = try servers(after, [:])
        for (answers, expected) in [([:], ["api/api_1"]), (failures, [])] {
            let completed = held.complete(list.table(version: 2) { _ in .up }, of: list, answers: answers)
            #expect(completed.backends[0].servers.filter(\.usable).map(\.id) == expected)
        }
    }

    /// The old backend is guarded, or it wasn't the frontend's default.
    @Test(arguments: [
        Example.least.with(backend: "rules: [{ answer: 403 }]"),
        Example.least.with("backend: \"api\"", "routes: [{ host: \"a\", backend: \"api\" }]"),
    ])
    func aNewSiteGetsNoServersOfAnother(_ before: Example) throws {
        let route = "{ host: \"b\", backend: \"b\" }"
        let routed =
            before.text.contains("routes")
            ? before.with("routes: [", "routes: [\(route), ") : before.with(frontend: "routes: [\(route)]")
        let after = routed.with("9001\" }] }", "9001\" }] }, { name: \"b\", servers: [] }")
        var held = HeldServers()
        held.begin(
            from: try before.load(), to: try after.load(), table: table([("api", [try self.route("api/api_1")])]))
        #expect(held.byBackend.mapValues { $0.map(\.id) } == ["api": ["api/api_1"], "b": []])
    }

    @Test func aFrontendsNewBackendBeginsWithTheServersOfTheFormer() throws {
        let text = Examples.full.replacing("backends: [ {\n    name: \"api\"", with: "backends: [ \(Self.second)")
        let (before, after) = (
            try load(Examples.full), try load(text.replacing("backend: \"api\"", with: "backend: \"b\""))
        )
        var held = HeldServers()
        held.begin(from: before, to: after, table: table([("api", [try route("api/api_1")])]))
        let list = try servers(after, ["api/api_1": .up, "api/api_2": .up])
        let completed = held.complete(list.table(version: 2) { _ in .up }, of: list)
        #expect(completed.backends.map(\.name) == ["b", "api"])
        #expect(completed.backends[0].servers.filter(\.usable).map(\.id) == ["api/api_1"])
        #expect(Set(held.byBackend.keys) == ["b"])
    }

    @Test func aRoutesNewBackendBeginsWithTheServersThatAnsweredSoFar() throws {
        let before = try two.with(frontend: "routes: [{ path: \"/a\", backend: \"api\" }]").load()
        let after = try two.with(frontend: "routes: [{ path: \"/a\", backend: \"v1\" }]").load()
        let former = ServerEntry(id: "api/api_1", address: try #require(SocketAddress("127.0.0.1:9001")))
        var held = HeldServers()
        held.begin(
            from: before, to: after,
            table: ServerTable(version: 1, backends: [BackendServers(name: "api", servers: [former])]))
        #expect(held.byBackend["v1"] == [former])
    }
}

extension HeldServers {
    mutating func begin(from before: Configuration, to after: Configuration, table: ServerTable) {
        begin(Plan(from: before, to: after), table: table, for: Array(after.backends.indices))
    }
}
