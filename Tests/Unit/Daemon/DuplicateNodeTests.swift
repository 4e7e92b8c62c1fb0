// DuplicateNodeTests: two machines that run as one node, as the others and as they themselves see it.

import Gossip
import Testing

@testable import NodeDaemon
@testable import NodeStatus

@Suite("DuplicateNode") struct DuplicateNodeTests {
    private static let second: UInt64 = 1_000_000_000

    private func envelope(_ me: Int, boot: UInt64) -> Envelope {
        Envelope(
            Naming(cluster: "c", members: ["a", "b", "c"]), me: MemberID(me), memberCount: 3, boot: boot,
            keys: [[UInt8](repeating: 1, count: 32)],
            knownBoots: [0, 500, 0])
    }

    @Test("a duplicate of another node is detected while both are sending") func others() {
        var twins = DuplicateNode(memberCount: 3)
        var earlier = envelope(0, boot: 100)
        let member = MemberID(0)
        for tenth in UInt64(0)..<30 {
            let now = Self.second * 10 + tenth * Self.second / 10
            twins.recordContact(member, now: now)
            twins.record(earlier.seal([1], to: MemberID(1)), now: now)
            #expect(twins.second(of: member, now: now) == (tenth >= 10 ? 100 : nil))
        }
        let now = Self.second * 13
        #expect(twins.second(of: MemberID(2), now: now) == nil)
        #expect(twins.second(of: member, now: now + 3 * Self.second) == nil, "one of them is gone")
    }

    @Test("replayed datagrams of an earlier run don't count as a duplicate node") func recordings() {
        var twins = DuplicateNode(memberCount: 3)
        var earlier = envelope(0, boot: 100)
        let recorded = (0..<5).map { _ in earlier.seal([1], to: MemberID(1)) }
        for tenth in UInt64(0)..<40 {
            let now = Self.second * 10 + tenth * Self.second / 10
            twins.recordContact(MemberID(0), now: now)
            twins.record(recorded[Int(tenth) % 5], now: now)
            #expect(twins.second(of: MemberID(0), now: now) == nil)
        }
    }

    @Test("a superseded node waits until no peer hears its duplicate") func own() {
        var twins = DuplicateNode(memberCount: 3)
        #expect(twins.later(now: Self.second) == nil)
        twins.record(later: 200, age: .milliseconds(50), now: 10 * Self.second)
        #expect(twins.later(now: 10 * Self.second) == 200 && twins.former(now: 10 * Self.second) == nil)
        for seconds in UInt64(1)...8 {
            let now = (10 + seconds) * Self.second
            twins.record(later: 200, age: .seconds(Int64(seconds)), now: now)
            #expect(twins.former(now: now) == (seconds >= 5 ? 200 : nil))
        }
        #expect(twins.former(now: 30 * Self.second) == nil, "nobody speaks to it at all")
        #expect(twins.later(now: 18 * Self.second) == 200)
        twins.endLater()
        #expect(twins.later(now: 18 * Self.second) == nil)
    }

    @Test("problems name both boots of a duplicate node and the remedy, and which disks fail since when") func facts() {
        let twin = DuplicateNodeFact(
            node: "n2", boots: [1_766_446_264_000_000, 1_766_446_300_000_000], own: 1_766_446_264_000_000)
        let text = twin.problems.map(\.text).joined()
        #expect(twin.problems.map(\.what) == ["two machines run as node n2"])
        #expect(text.contains("1766446264000000, 2025-12-22T23:31:04") && text.contains("boot 1766446300000000"))
        #expect(text.contains("switch off the copy"))
        #expect(DiskFact(data: "/d").problems.isEmpty)
        let disk = DiskFact(
            data: "/d", lacksRoom: true, others: ["n2"], standstill: "the disk of node n2 can't be written")
        #expect(
            disk.problems.map(\.what) == [
                "changes and elections are blocked", "node n2 can't write its state",
                "the disk of /d is nearly full",
            ])
        let absence = AbsenceFact(node: "n1", losses: 3, waitSeconds: 40)
        #expect(absence.problems.map(\.what) == ["node n1 is flapping"])
    }
}
