// ResolvedServersTests: the changes that the leader proposes after DNS lookups, and the warnings about them.

import Gossip
import Proxy
import Testing

@testable import ConfigurationTestSupport
@testable import NodeConfiguration
@testable import NodeDaemon
@testable import NodeScout
@testable import NodeSupport

@Suite struct ResolvedServersTests {
    private static func address(_ last: Int, port: UInt16 = 80) throws -> SocketAddress {
        try #require(SocketAddress("10.0.0.\(last):\(port)"))
    }

    private func backend(_ keys: String) -> Example {
        Example.least.with("servers: [{ id: \"api_1\", address: \"127.0.0.1:9001\" }]", keys)
    }

    @Test func incompleteListsAreReported() throws {
        let configuration = try backend("discover: { name: \"web\", port: 80 }").load()
        let many = (1...257).map { SocketAddress(high: UInt64($0) << 32, low: 0, port: 80, isIPv6: false) }
        var memory = NameMemory()
        func problem(_ found: FoundServers) -> String {
            memory.record(.success(found), nowMs: 0)
            return configuration.problem(with: HostName(name: "web", port: 80), memory.answer) ?? ""
        }
        let partial = problem(FoundServers(addresses: [many[0]], warning: "TCP failed"))
        let full = problem(FoundServers(addresses: Array(many.dropLast())))
        let excessive = problem(FoundServers(addresses: many))
        #expect(partial == "servers of web may be missing: TCP failed" && full.isEmpty)
        #expect(excessive.hasPrefix("web has more than 256 addresses"))
    }

    @Test("the leader proposes new addresses and keeps those that are still valid") func places() throws {
        let file = "discover: { name: \"web\", port: 80 }, servers: [{ id: \"a\", address: \"db:5432\" }]"
        let configuration = try backend(file).load()
        let (web, database) = (HostName(name: "web", port: 80), HostName(name: "db", port: 5432))
        let first = try Self.address(7, port: 5432)
        var answers = [
            database: NameAnswer(latest: [first, try Self.address(8, port: 5432)]),
            web: NameAnswer(recent: [try Self.address(1), try Self.address(2)]),
        ]
        func id(_ name: String) -> ServerID { ServerID(backend: "api", server: name) }
        var table = BackendTable()
        func agree() {
            for (index, place) in configuration.relocations(by: answers, table).enumerated() {
                let command = Command.locate(place.server, address: place.address)
                _ = table.apply(Entry(index: UInt64(index + 1), term: 1, request: nil, command: command))
            }
        }
        agree()
        #expect(table[id("a")]?.address == "10.0.0.7:5432")
        #expect(table.added.map(\.id) == [id("10.0.0.1_80"), id("10.0.0.2_80"), id("a")])
        // The other one is as good; nothing is known of the others.
        answers = [database: NameAnswer(latest: [first]), web: NameAnswer(problem: "timed out")]
        #expect(configuration.relocations(by: answers, table).isEmpty)
        answers[web] = NameAnswer(recent: [try Self.address(2)])
        answers[database] = NameAnswer(latest: [try Self.address(9, port: 5432)])
        agree()
        #expect(table.added.compactMap(\.address) == ["10.0.0.2:80", "10.0.0.9:5432"])
        // All nodes have the agreed one, whatever they find themselves.
        let own = configuration.located(by: [database: NameAnswer(latest: [first])])
        let servers = ServerList(configuration: own, table: table).backends[0]
        #expect(servers.map(\.address.description) == ["10.0.0.9:5432", "10.0.0.2:80"])
        answers = [database: NameAnswer(isGone: true), web: NameAnswer(problem: "timed out")]
        agree()
        #expect(table.added.compactMap(\.address) == ["10.0.0.2:80"])
        answers[web] = NameAnswer(isGone: true)
        agree()
        #expect(table.added.isEmpty)
    }
}
