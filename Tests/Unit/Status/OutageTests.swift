// OutageTests: a backend that gives its clients errors is known, whatever keeps its servers from serving.

import Gossip
import Proxy
import Testing

@testable import ConfigurationTestSupport
@testable import NodeConfiguration
@testable import NodeStatus

@Suite struct OutageTests {
    private func configuration(_ extra: String = "") throws -> Configuration {
        let text = """
            { cluster: "c", nodes: [ { id: "n1", address: "127.0.0.1" } ],
              frontends: [ { name: "web", port: 80, backend: "api" } ],
              backends: [
                { name: "api", \(extra) servers: [
                  { id: "a", address: "10.0.0.1:80" }, { id: "b", address: "10.0.0.2:80" }, { id: "c", address: "10.0.0.3:80" } ] },
                { name: "unused", servers: [ { id: "a", address: "10.0.0.1:80" } ] } ] }
            """
        return try Example(text: text).load()
    }

    private func outage(_ commands: [Command], _ extra: String = "") throws -> String? {
        let configuration = try configuration(extra)
        var table = BackendTable()
        for (index, command) in commands.enumerated() {
            _ = table.apply(Entry(index: UInt64(index + 1), term: 1, request: nil, command: command))
        }
        let list = ServerList(configuration: configuration, table: table)
        return list.outage(used: configuration.backendsInUse, held: [])
    }

    private func verdict(_ server: String, _ health: Health, _ reason: String = "") -> Command {
        .verdict(ServerID(backend: "api", server: server), health, reason: reason, atMs: 1)
    }

    @Test func oneServerThatServesIsEnough() throws {
        #expect(try outage([verdict("a", .down), verdict("b", .up), verdict("c", .down)]) == nil)
    }

    @Test func unavailableServersAreCountedByCause() throws {
        let drain = Command.setAdmin(ServerID(backend: "api", server: "b"), .drain)
        #expect(
            try outage([verdict("a", .down), verdict("b", .up), verdict("c", .down), drain])
                == "clients of backend api get errors: no server can serve (1 drained, 2 down); `triad ready api/b` puts one back "
                + "into service")
        #expect(try outage([])?.hasSuffix("(3 not checked yet)") ?? false)
        let all = [verdict("a", .down, "timeout"), verdict("b", .down, "HTTP 500"), verdict("c", .down, "timeout")]
        #expect(try outage(all)?.hasSuffix("(3 down); health checks report: HTTP 500 and timeout") ?? false)
    }

    @Test func inAPanicServersThatAreDownServe() throws {
        let down = ["a", "b", "c"].map { verdict($0, .down) }
        #expect(try outage(down) != nil)
        #expect(try outage(down, "panicThreshold: \"50%\",") == nil)
    }

    @Test func theLastServerIsKnown() {
        var backend = StatusReport.Backend(name: "api", servers: [])
        for (id, health, admin) in [("a", "up", "ready"), ("b", "down", "ready"), ("c", "up", "drain")] {
            backend.servers.append(
                .init(
                    id: id, address: "", health: health, admin: admin, weight: 1, reason: "", sinceSeconds: 0, views: []
                ))
        }
        #expect(backend.serving == 1)
        #expect(backend.isLast("a") && !backend.isLast("b") && !backend.isLast("c"))
        backend.servers[1].health = "up"
        #expect(!backend.isLast("a"))
    }
}
