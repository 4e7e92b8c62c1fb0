// SelectionTests: which server a backend with `balance: "single"` gets, and how the selection is stored.

import Testing

@testable import Gossip
@testable import Simulation

@Suite("Selected servers") struct SelectionTests {
    private let servers = ["a", "b", "c"].map { SingleBackend.Server(name: $0, address: "\($0):5432") }
    private let onB = Command.select(backend: "db", SelectedServer(name: "b", address: "b:5432", isOpen: true))

    private func id(_ name: String) -> ServerID { ServerID(backend: "db", server: name) }

    private func table(up: [String], _ commands: [Command] = []) -> BackendTable {
        var table = BackendTable()
        for command in up.map({ Command.verdict(id($0), .up, reason: "", atMs: 0) }) + commands {
            _ = table.apply(Entry(index: 1, term: 1, request: nil, command: command))
        }
        return table
    }

    private func choice(_ table: BackendTable, inherited: [String] = []) -> SingleBackend.Choice {
        SingleBackend(name: "db", servers: servers).choice(in: table, inherited: inherited)
    }

    @Test func theFirstServerIsPreferred() {
        #expect(choice(table(up: ["a", "b"])) == .select(servers[0], reason: "", isTentative: false))
        #expect(choice(table(up: ["b"])) == .select(servers[1], reason: "", isTentative: true))
        #expect(choice(table(up: [])) == .keep)
    }

    @Test func aRenamedBackendKeepsItsServer() {
        let found = choice(table(up: ["a", "c"]), inherited: ["c:5432"])
        #expect(found == .select(servers[2], reason: "", isTentative: false))
    }

    @Test func onlyAnIneligibleServerIsReplaced() {
        #expect(choice(table(up: ["a", "b"], [onB])) == .keep)
        let causes: [(Command, String)] = [
            (.verdict(id("b"), .down, reason: "", atMs: 0), "b is down"), (.setAdmin(id("b"), .drain), "b is drained"),
            (.setAdmin(id("b"), .maint), "b is in maintenance"), (.setWeight(id("b"), weight: 0), "b has weight 0"),
            (.remove(id("b")), "b was removed"),
        ]
        for (command, reason) in causes {
            #expect(
                choice(table(up: ["b", "c"], [onB, command])) == .select(servers[2], reason: reason, isTentative: false)
            )
            #expect(choice(table(up: ["b"], [onB, command])) == .keep)
        }
    }

    @Test func onlyASelectionNeedsTheNewerWireVersion() {
        let selected = table(up: ["b"], [onB])
        #expect(selected.wireVersion == SnapshotVersion.bans)
        #expect(BackendTable.decode(selected.encode()) == selected)
        #expect(table(up: ["b"], [onB, .select(backend: "db", nil)]).encode() == table(up: ["b"]).encode())
    }

    /// Otherwise a member that starts without a quorum would use the selection again.
    @Test func aLiftedSelectionLeavesTheSnapshot() throws {
        let world = ClusterWorld.settled()
        // No backend needs it, so the leader lifts it.
        world.nodes[try world.someLeader()].member?.appendAsLeader(onB, request: nil)
        world.run(.seconds(3))
        for node in world.nodes {
            let snapshot = try #require(node.disk.durable.snapshot)
            #expect(BackendTable.decode(snapshot.bytes)?.selections.isEmpty == true)
        }
    }
}
