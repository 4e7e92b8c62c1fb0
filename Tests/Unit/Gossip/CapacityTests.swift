// CapacityTests: the replicated table grows when it must, and drops the records of former servers.

import Testing

@testable import Gossip
@testable import Simulation

@Suite struct CapacityTests {
    private func server(_ number: Int) -> ServerID { ServerID(backend: "api", server: "s\(100_000 + number)") }

    private func apply(_ command: Command, to table: inout BackendTable) -> Outcome {
        table.apply(Entry(index: 1, term: 1, request: nil, command: command))
    }

    private func piece(_ number: Int) -> Command {
        .stage(DocumentPiece(name: "d\(100_000 + number)", upload: 1, offset: 0, bytes: [1]))
    }

    @Test func aFullTableRefusesUntilItIsEnlarged() {
        var table = BackendTable()
        let initial = TableCapacity.initial
        for number in 0..<initial.records { _ = apply(.setWeight(server(number), weight: 2), to: &table) }
        for number in 0..<initial.documents { _ = apply(piece(number), to: &table) }
        let more: [Command] = [.setWeight(server(initial.records), weight: 2), piece(initial.documents)]
        let refused = more.map { apply($0, to: &table) }
        #expect(!refused.contains(.done) && table.wireVersion == SnapshotVersion.documents)
        let digest = table.digest
        _ = apply(.enlarge, to: &table)
        #expect(table.digest != digest)
        let accepted = more.map { apply($0, to: &table) }
        #expect(accepted == [.done, .done] && table.wireVersion == SnapshotVersion.bans)
        #expect(BackendTable.decode(table.encode()) == table)
    }

    @Test func aSnapshotHoldsAFullTable() {
        let record = 2 * Limits.nameBytesMax + Limits.addressBytesMax + Limits.reasonBytesMax + 24
        let large = TableCapacity.large
        let documents = large.documentBytes + large.documents * (Limits.nameBytesMax + 16)
        #expect(large.records * record + documents + (1 << 20) < Limits.snapshotBytesMax)
    }

    @Test func theLeaderEnlargesATableThatFills() throws {
        let world = ClusterWorld.settled()
        let leader = try world.someLeader()
        #expect(world.nodes.allSatisfy { $0.member?.table.capacity == .initial })
        for number in 0..<TableCapacity.initial.documents {
            world.propose(piece(number), at: leader)
            world.run(.milliseconds(5))
        }
        world.run(.seconds(1))
        #expect(world.nodes.allSatisfy { $0.member?.table.capacity == .large } && world.violation == nil)
    }

    @Test func theLeaderRemovesRecordsOfFormerServers() throws {
        let world = ClusterWorld.settled()
        let leader = try world.someLeader()
        var member = try #require(world.nodes[leader].member)
        let (used, drained) = (member.servers[0], server(0))
        for command in [.enlarge, .verdict(used, .up, reason: "", atMs: 1), Command.setAdmin(drained, .drain)] {
            _ = apply(command, to: &member.table)
        }
        for number in 1...2 * Limits.serversMax - 100 {
            _ = apply(.verdict(server(number), .up, reason: "", atMs: 1), to: &member.table)
        }
        let count = member.table.records.count
        member.makeRoom()
        for entry in member.unapplied { _ = apply(entry.command, to: &member.table) }
        #expect(member.table.records.count == count - 256)
        #expect(member.table[used]?.health == .up && member.table[drained]?.admin == .drain)
    }
}
