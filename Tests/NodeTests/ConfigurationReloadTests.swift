// ConfigurationReloadTests: what of a changed file a running node takes over, how it says so, and which servers stand in
// until new ones have a verdict.

import Gossip
import Proxy
import Testing

@testable import Node
@testable import NodeConfiguration

@Suite struct ConfigurationReloadTests {
    private func load(_ text: String) throws -> Configuration {
        try Examples.read(text, environment: Examples.secrets).get()
    }

    struct Change: Sendable, CustomTestStringConvertible {
        let old: String
        let new: String
        /// What the event says.
        let text: String
        /// Paths that need a restart.
        let fixed: [String]
        init(_ old: String, _ new: String, _ text: String, fixed: [String] = []) {
            (self.old, self.new, self.text, self.fixed) = (old, new, text, fixed)
        }
        var testDescription: String { new }
    }

    private static let second = """
        { name: "b", servers: [{ id: "b_1", address: "10.0.0.31:80" }] }, { name: "api"
        """

    @Test(arguments: [
        Change("port: 80,", "port: 81,", "frontend http: changed address to *:81"),
        Change("{ name: \"http\"", "{ name: \"web\"", "frontend web added; frontend http removed"),
        Change("backends: [ {\n    name: \"api\"", "backends: [ \(second)", "backend b added"),
        Change("weight: 3", "weight: 4", "backend api: changed servers api_2"),
        Change("\"api_2\"", "\"api_3\"", "backend api: changed servers +api_3 -api_2"),
        Change("roundrobin", "leastconn", "backend api: changed balance to leastconn"),
        Change("rise: 2", "rise: 3", "backend api: changed check"),
        Change("client: \"30s\"", "client: \"31s\"", "changed timeouts"),
        Change("retries: 2", "retries: 1", "changed limits"), Change("\"info\"", "\"debug\"", "changed log"),
        Change("fitnessHold: \"2s\"", "fitnessHold: \"3s\"", "changed leadership"),
        Change("connections: 20000", "connections: 65536", "changed limits"),
        Change(
            "connections: 20000", "connections: 65537", "changed limits", fixed: ["limits.connections (above 65536)"]),
        Change(
            "buffer: \"16KiB\"", "buffer: \"32KiB\"", "nothing has changed for this node",
            fixed: ["limits.buffer"]),
        Change("workers: 2", "workers: 3", "nothing has changed for this node", fixed: ["workers"]),
        Change("\"web\"", "\"web2\"", "nothing has changed for this node", fixed: ["cluster"]),
        Change("\"wait\"", "\"trust\"", "nothing has changed for this node", fixed: ["vip.fencing"]),
        Change(
            "lease: \"150ms\"", "lease: \"140ms\"", "nothing has changed for this node",
            fixed: ["gossip.lease"]),
        Change(
            "heartbeat: \"30ms\", lease: \"150ms\", electionTimeout: [\"200ms\"",
            "heartbeat: \"20ms\", lease: \"150ms\", electionTimeout: [\"210ms\"",
            "nothing has changed for this node", fixed: ["gossip.heartbeat", "gossip.electionTimeout"]),
        Change("priority: 10", "priority: 11", "changed nodes"),
        Change("{ id: \"n3\"", "{ id: \"n4\"", "changed nodes"),
        Change("interface: \"eth0\"", "interface: \"eth1\"", "vip 10.0.0.100: changed interface to eth1"),
        Change("10.0.0.100/32", "10.0.0.101/24", "vip 10.0.0.101 added; vip 10.0.0.100 removed"),
        Change("port: 8084", "port: 8085", "changed nodes; changed status"),
        Change("port: 7946", "port: 7947", "changed nodes; changed gossip"),
        Change(
            "port: 8084", "address: \"127.0.0.1\"", "nothing has changed for this node", fixed: ["status.address"]),
        Change("retries: 2", "retries: 2", "nothing has changed for this node"),
    ])
    func aChangeIsTakenOverOrWaits(_ change: Change) throws {
        let text = Examples.full
        try #require(text.contains(change.old))
        let (before, fresh) = (try load(text), try load(text.replacing(change.old, with: change.new)))
        var after = before
        after.takeOver(fresh, connectionsMax: 65_536)
        let fixed = after.whatNeedsRestart(comparedTo: fresh)
        #expect(fixed == change.fixed)
        after.adoptDigests(of: fresh, without: Configuration.sections(named: fixed))
        // A section of which something waits counts as different, so its name is left out with the rest of it.
        let isLimits = fixed.first?.hasPrefix("limits.connections") == true
        #expect(before.changes(to: after) == (isLimits ? "nothing has changed for this node" : change.text))
        #expect(
            (after.digest == fresh.digest) == (fixed.isEmpty || fixed == ["workers"]), "\(after.digest) \(fresh.digest)"
        )
    }

    // MARK: servers that stand in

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
            let table = list.table(version: 2) { _ in false }
            return held.complete(table, of: list).backends[0].servers.filter(\.usable).map(\.id)
        }
        #expect(try routes([:]) == ["api/api_1"])
        #expect(try routes(["api/new_1": .down]) == ["api/api_1"])
        #expect(try routes(["api/new_1": .down, "api/new_2": .up]) == ["api/new_2"])
        // Once is enough: from here on they are as any other servers.
        #expect(try routes(["api/new_1": .down, "api/new_2": .down]) == [])
        #expect(held == HeldServers())
    }

    @Test func serversThatAreAllDownAreDown() throws {
        let configuration = try load(Examples.full)
        var held = HeldServers()
        held.begin(from: configuration, to: configuration, table: table([("api", [try route("api/old")])]))
        let list = try servers(configuration, ["api/api_1": .down, "api/api_2": .down])
        #expect(
            held.complete(list.table(version: 2) { _ in false }, of: list).backends[0].servers.count { $0.usable } == 0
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
            let completed = held.complete(list.table(version: 2) { _ in false }, of: list, answers: answers)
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
        #expect(Set(held.byBackend.keys) == ["api"])
    }

    @Test func aFrontendsNewBackendBeginsWithTheServersOfTheFormer() throws {
        let text = Examples.full.replacing("backends: [ {\n    name: \"api\"", with: "backends: [ \(Self.second)")
        let (before, after) = (
            try load(Examples.full), try load(text.replacing("backend: \"api\"", with: "backend: \"b\""))
        )
        var held = HeldServers()
        held.begin(from: before, to: after, table: table([("api", [try route("api/api_1")])]))
        let list = try servers(after, ["api/api_1": .up, "api/api_2": .up])
        let completed = held.complete(list.table(version: 2) { _ in false }, of: list)
        #expect(completed.backends.map(\.name) == ["b", "api"])
        #expect(completed.backends[0].servers.filter(\.usable).map(\.id) == ["api/api_1"])
        #expect(Set(held.byBackend.keys) == ["b"])
    }
}
