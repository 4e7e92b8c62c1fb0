// LocateTests: addresses that the leader resolved are replicated and kept in snapshots. Operator commands take precedence.

import Testing

@testable import Gossip
@testable import Simulation

@Suite("Servers' addresses by name") struct LocateTests {
    private let server = ServerID(backend: "api", server: "a")

    private func apply(_ commands: Command..., to table: inout BackendTable) {
        for command in commands { _ = table.apply(Entry(index: 1, term: 1, request: nil, command: command)) }
    }

    @Test func anOperatorsWordComesFirst() {
        var table = BackendTable()
        apply(.locate(server, address: "10.0.0.1:80"), .setAdmin(server, .drain), to: &table)
        apply(.locate(server, address: "10.0.0.2:80"), to: &table)
        #expect(table[server]?.admin == .drain && table[server]?.address == "10.0.0.2:80")
        // The drain is kept until the name resolves to the server again.
        apply(.locate(server, address: nil), to: &table)
        #expect(table.added.isEmpty && table[server]?.admin == .drain && table[server]?.health == .unknown)
        apply(.locate(server, address: "10.0.0.2:80"), to: &table)
        #expect(table.added.map(\.admin) == [.drain])
        apply(.remove(server), .locate(server, address: "10.0.0.2:80"), to: &table)
        #expect(table.added.isEmpty)
        apply(.add(server, address: "10.0.0.3:80"), .locate(server, address: "10.0.0.2:80"), to: &table)
        #expect(table[server]?.origin == .operator && table[server]?.address == "10.0.0.3:80")
    }

    @Test("a server that no name resolves to any more leaves no state") func leavesNothing() throws {
        var table = BackendTable()
        apply(.locate(server, address: "10.0.0.1:80"), to: &table)
        #expect(table.wireVersion == 3 && table[server]?.origin == .name)
        #expect(try #require(BackendTable.decode(table.encode())) == table)
        apply(.verdict(server, .up, reason: "", atMs: 1), .locate(server, address: nil), to: &table)
        #expect(table == BackendTable() && table.wireVersion == 1)
    }

    @Test("a resolved address reaches all nodes in one entry, and survives a restart") func agreed() throws {
        let world = ClusterWorld.settled()
        let leader = try world.someLeader()
        for _ in 0..<3 { world.step(leader, .locate([LocatedServer(server, address: "10.0.0.1:80")])) }
        #expect(
            world.run(atMost: .seconds(1)) { world in
                world.nodes.allSatisfy { $0.member?.table[server]?.address == "10.0.0.1:80" }
            })
        #expect(world.nodes[leader].member?.log.entries.count { $0.command.wireVersion == 3 } == 1)
        for node in 0..<3 { world.crash(node) }
        for node in 0..<3 { world.start(node) }
        #expect(world.run(atMost: .seconds(4)) { $0.hasConverged })
        #expect(world.nodes.allSatisfy { $0.member?.table[server]?.address == "10.0.0.1:80" })
    }
}
