// DocumentTests: documents come whole or not at all, the same on every node, and of two writers one is refused.

import Testing

@testable import Gossip
@testable import Simulation

@Suite("Documents") struct DocumentTests {
    private let text = (0..<2_500).map { UInt8(truncatingIfNeeded: $0) }

    private func apply(_ commands: [Command], from index: UInt64 = 1, to table: inout BackendTable) -> [Outcome] {
        commands.enumerated().map { offset, command in
            table.apply(Entry(index: index + UInt64(offset), term: 1, request: nil, command: command))
        }
    }

    private func staged(_ bytes: [UInt8], upload: UInt64) -> [Command] {
        DocumentPiece.pieces(of: bytes, name: "site", upload: upload).map { .stage($0) }
    }

    @Test("a staged document is invisible until published") func whole() throws {
        var table = BackendTable()
        #expect(apply(staged(text, upload: 7), to: &table) == [.done, .done, .done])
        #expect(table.documents["site"] == nil && table.wireVersion == 4)
        #expect(apply([.publish(document: "site", upload: 7, replacing: 0)], from: 4, to: &table) == [.done])
        #expect(table.documents["site"]?.bytes == text && table.documents["site"]?.revision == 4)
        #expect(try #require(BackendTable.decode(table.encode())) == table)
        // The way back to an earlier version: nothing is left of it.
        #expect(apply([.discard(document: "site", revision: 4)], from: 5, to: &table) == [.done])
        #expect(table == BackendTable() && table.wireVersion == 1)
    }

    @Test("a write based on another revision is refused") func twoWriters() {
        var table = BackendTable()
        _ = apply(staged(text, upload: 1) + [.publish(document: "site", upload: 1, replacing: 0)], to: &table)
        // The second began before the first was done, and has seen nothing.
        let outcomes = apply(
            staged([1], upload: 2) + [.publish(document: "site", upload: 2, replacing: 0)], from: 5, to: &table)
        #expect(outcomes == [.done, .refused("site was changed by another node at the same time")])
        #expect(table.documents["site"]?.bytes == text)
        // Pieces of two writers never make one document.
        let (first, second) = (staged(text, upload: 3), staged(text, upload: 4))
        let mixed = apply([first[0], second[0], first[1], second[1]], from: 7, to: &table)
        #expect(mixed == [.done, .done, .refused("site was changed by another node at the same time"), .done])
        #expect(apply([.discard(document: "site", revision: 1)], from: 11, to: &table) != [.done])
    }

    @Test func limits() {
        var table = BackendTable()
        let long = apply(staged([UInt8](repeating: 0, count: Limits.documentBytesMax + 1), upload: 1), to: &table)
        #expect(long.last == .refused("site is larger than 32 KiB") && table == BackendTable())
        for number in 0..<TableCapacity.initial.documents {
            _ = table.apply(
                Entry(
                    index: 1, term: 1, request: nil,
                    command: .stage(DocumentPiece(name: "d\(number)", upload: 1, offset: 0, bytes: [1]))))
        }
        let why = "the cluster can't store more than 600 documents (certificates and revisions)"
        #expect(apply(staged([1], upload: 1), to: &table) == [.refused(why)])
    }

    @Test("a document written through a follower is on all nodes after a restart") func agreed() throws {
        let world = ClusterWorld.settled()
        let leader = try world.someLeader()
        let writer = (leader + 1) % 3
        let commands = staged(text, upload: 9) + [.publish(document: "site", upload: 9, replacing: 0)]
        for command in commands {
            world.propose(command, at: writer)
            world.run(.milliseconds(100))
        }
        let hasIt: (ClusterWorld) -> Bool = { world in
            world.nodes.allSatisfy { $0.member?.table.documents["site"]?.bytes == text }
        }
        #expect(world.run(atMost: .seconds(2), until: hasIt))
        for node in 0..<3 { world.crash(node) }
        for node in 0..<3 { world.start(node) }
        #expect(world.run(atMost: .seconds(4), until: hasIt))
    }
}
