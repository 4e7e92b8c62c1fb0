// ServerOriginTests: an operator's server settings survive changes to the file.

import Testing

@testable import Gossip
@testable import Simulation

@Suite("Where servers come from") struct ServerOriginTests {
    private func apply(_ commands: [Command], to table: inout BackendTable) {
        for command in commands {
            let entry = Entry(index: 1, term: 1, request: nil, command: command)
            let outcome = table.apply(entry)
            #expect(outcome == .done, "\(command)")
        }
    }

    @Test("drain, maintenance and weight persist when the file drops a server and adds it again")
    func outlivesTheFile() throws {
        let world = ClusterWorld.settled()
        let servers = world.settings.servers
        let word: [Command] = [
            .setAdmin(servers[0], .drain), .setAdmin(servers[1], .maint), .setWeight(servers[2], weight: 7),
        ]
        let requests = word.map { world.propose($0, at: world.followers[0]) }
        let allDone = world.run(atMost: .seconds(1)) { world in requests.allSatisfy { world.isDone($0) } }
        #expect(allDone)

        // One node after another reads the file that names none of them.
        for node in 0..<3 {
            world.readFile(naming: Array(servers[3...]), at: node)
            world.run(.milliseconds(200))
        }
        #expect(world.nodes.allSatisfy { $0.member?.servers == Array(servers[3...]).sorted() })
        // The power fails meanwhile; the nodes start with the file that names them again.
        for node in 0..<3 { world.crash(node) }
        for node in 0..<3 { world.start(node) }
        #expect(world.run(atMost: .seconds(4)) { $0.hasConverged })
        for case let member? in world.nodes.map(\.member) {
            #expect(member.servers == servers.sorted())
            #expect(member.table[servers[0]]?.admin == .drain)
            #expect(member.table[servers[1]]?.admin == .maint)
            #expect(member.table[servers[2]]?.weight == 7)
        }
    }

    @Test("an operator's server stays drained when the file adds or drops it") func outlivesTheFilesWord() {
        let server = ServerID(backend: "api", server: "extra")
        var table = BackendTable()
        apply([.add(server, address: "10.0.0.9:80"), .setAdmin(server, .drain)], to: &table)
        for configured in [[], [server], []] {
            #expect(table.servers(configured: configured) == [server])
            #expect(table[server]?.admin == .drain)
        }
    }

    @Test("a server that an operator removes and adds again starts with fresh state") func beginsAnew() {
        let server = ServerID(backend: "api", server: "extra")
        var table = BackendTable()
        apply(
            [
                .add(server, address: "10.0.0.9:80"), .setAdmin(server, .drain), .remove(server),
                .add(server, address: "10.0.0.10:80"),
            ], to: &table)
        #expect(table[server]?.admin == .ready && table[server]?.address == "10.0.0.10:80")
    }

    @Test("a server's origin is derived from fields that the first version already stored") func derived() throws {
        let (named, extra) = (ServerID(backend: "api", server: "a"), ServerID(backend: "api", server: "b"))
        var table = BackendTable()
        apply([.setAdmin(named, .drain), .add(extra, address: "10.0.0.9:80")], to: &table)
        #expect(table.wireVersion == 1)
        let restored = try #require(BackendTable.decode(table.encode()))
        #expect(restored[named]?.origin == .file && restored[extra]?.origin == .operator)
        #expect(restored.added.map(\.id) == [extra])
    }
}

extension ClusterWorld {
    fileprivate func readFile(naming servers: [ServerID], at node: Int) {
        step(node, .reconfigured(servers: servers, digest: 7, sections: [], leadership: settings.leadership))
    }
}
