// BanTests: bans reach all members, end on time whatever their wall clocks say, and leave nothing behind.

import Testing

@testable import Gossip
@testable import Simulation

@Suite("Bans") struct BanTests {
    private func ban(_ networks: [String], forMs durationMs: UInt64 = 0, note: String = "", at clockMs: UInt64 = 0)
        -> BanChange
    {
        var change = BanChange(.ban(durationMs: durationMs, note: note), networks)
        change.clockMs = clockMs
        return change
    }

    private func counts(_ world: ClusterWorld) -> Set<Int> {
        Set(world.nodes.compactMap { $0.member?.table.bans.all.count })
    }

    private func settled() -> ClusterWorld {
        let world = ClusterWorld.settled()
        return world
    }

    @Test func aTableIsTheSameAfterASnapshot() {
        var table = BackendTable()
        let changes = [
            ban(["a", "b", "b"], forMs: 50, at: 100), ban(["c"], note: "why", at: 110), ban(["a"], forMs: 500, at: 120),
            ban([], at: 150), BanChange(.unban, ["c", "unknown"]), ban([], at: 620),
        ]
        for (change, expected) in zip(changes, ["ab", "abc", "abc", "ac", "a", ""]) {
            let entry = Entry(index: 1, term: 1, request: nil, command: .bans(change))
            #expect(Entry.decode(entry.encode()) == entry)
            #expect(table.apply(entry) == .done)
            #expect(table.bans.all.map(\.network).joined() == expected)
            #expect(BackendTable.decode(table.encode()) == table)
        }
        #expect(table == BackendTable())
    }

    @Test func theLargestChangeAndTableFit() {
        var table = BanTable()
        let note = String(repeating: "n", count: Limits.reasonBytesMax)
        func change(_ number: Int) -> BanChange {
            let networks = (0..<Limits.bansPerChangeMax).map {
                "\(1_000_000 + number)\(10 + $0)" + String(repeating: "f", count: 34)
            }
            return ban(networks, forMs: 1 << 41, note: note, at: 1 << 41)
        }
        let request = RequestID(origin: MemberID(1), boot: .max, number: 1 << 40)
        let entry = Entry(index: 1 << 40, term: 1 << 30, request: request, command: .bans(change(0)))
        #expect(entry.encode().count <= Member.entriesBytesMax && Entry.decode(entry.encode()) == entry)
        var number = 0
        while table.apply(change(number)) == .done { number += 1 }
        #expect(table.apply(change(0)) == .done, "a full table still renews its bans")
        var writer = ByteWriter()
        table.write(to: &writer)
        #expect(abs(writer.bytes.count - Limits.bansBytesMax) < 4_096)
    }

    @Test(arguments: [-86_400_000, 86_400_000] as [Int64]) func aNewLeaderWithAWrongClockEndsABanOnTime(errorMs: Int64)
        throws
    {
        let world = settled()
        let leader = try world.someLeader()
        for node in 0..<3 { world.step(node, .wallClock(1 << 40 + (node == leader ? 0 : errorMs))) }
        world.propose(.bans(ban(["192.0.2.7"], forMs: 8_000)), at: (leader + 1) % 3)
        world.run(.seconds(1))
        #expect(counts(world) == [1])
        world.crash(leader)
        world.run(.milliseconds(6_800))
        #expect(world.leader != nil && counts(world) == [1])
        world.run(.milliseconds(600))
        #expect(counts(world) == [0] && world.violation == nil)
    }

    @Test func theDowntimeOfTheWholeClusterCounts() throws {
        let world = settled()
        for (network, durationMs) in [("short", 20_000), ("long", 60_000)] as [(String, UInt64)] {
            world.propose(.bans(ban([network], forMs: durationMs)), at: 0)
        }
        world.run(.seconds(1))
        for node in 0..<3 { world.crash(node) }
        world.run(.seconds(30))
        for node in 0..<3 { world.start(node) }
        world.run(.seconds(4))
        #expect(world.nodes.allSatisfy { $0.member?.table.bans.all.map(\.network) == ["long"] })
    }

    @Test func eachOwnerChangesOnlyItsOwnBan() {
        var table = BackendTable()
        func ban(_ owner: String, _ durationMs: UInt64) -> BanChange {
            BanChange(.ban(durationMs: durationMs, note: "why"), ["a"], owner: owner)
        }
        let steps: [(BanChange, [String])] = [
            (ban("tool", 50), ["tool"]), (ban("", 0), ["", "tool"]), (ban("tool", 70), ["", "tool"]),
            (BanChange(.unban, ["a"], owner: "other"), ["", "tool"]), (BanChange(.unban, ["a"], owner: "tool"), [""]),
            (ban("other", 0), ["", "other"]), (BanChange(.unban, ["a"]), []), (ban("tool", 50), ["tool"]),
            (ban("other", 0), ["other", "tool"]), (self.ban([], at: 60), ["other"]),
        ]
        for (change, owners) in steps {
            let entry = Entry(index: 1, term: 1, request: nil, command: .bans(change))
            #expect(Entry.decode(entry.encode()) == entry && table.apply(entry) == .done)
            #expect(table.bans["a"].map(\.owner) == owners && table.bans.all.allSatisfy { $0.note == "why" })
            #expect(BackendTable.decode(table.encode()) == table)
            #expect((table.wireVersion == SnapshotVersion.banOwners) == (owners.count > 1))
        }
    }

    /// An entry and a snapshot as wire version 6 writes them: `a` is banned at 100 for 50 ms with the note `x`.
    @Test func bansOfTheEarlierFormatHaveNoOwner() throws {
        let entry = try #require(Entry.decode([1, 1, 0, 12, 100, 1, 1, 97, 1, 50, 1, 120]))
        let snapshot: [UInt8] = [6, 0, 0, 0, 0, 0, 0, 0, 0, 100, 1, 1, 97, 1, 120, 100, 50]
        var table = BackendTable()
        #expect(table.apply(entry) == .done && table.encode() == snapshot && BackendTable.decode(snapshot) == table)
        #expect(table.bans.all == [Ban(network: "a", owner: "", note: "x", sinceMs: 100, durationMs: 50)])
    }
}
