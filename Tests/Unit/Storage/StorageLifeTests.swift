// StorageLifeTests: a data directory that has no record of one of its node's runs, and slow disks.

import Gossip
import ProxySystem
import Testing

@testable import CommonTestSupport
@testable import NodeStorage

@Suite struct StorageLifeTests {
    private let scratch = Scratch()

    @Test func aLaterBootIsDurableBeforeItIsTold() throws {
        let faults = Faults()
        let storage = try Storage(directory: scratch.file("data"), disk: faults.disk, retryMs: 5)
        let known = storage.boot + 3_600_000_000
        faults.fail("fdatasync")
        storage.raiseBoot(above: known)
        let calls = faults.calls.count
        #expect(eventually { faults.calls.count > calls + 6 })
        #expect(storage.durableBoot == storage.boot, "nothing is on disk yet")
        faults.fail(nil)
        #expect(eventually { storage.durableBoot > known })
        let raised = storage.durableBoot
        // Asked for the same again, it has one.
        storage.raiseBoot(above: known)
        storage.submit([.vote(term: 3, votedFor: "n1")], ticket: 1)
        #expect(eventually { storage.drainCompletions().contains(.persisted(ticket: 1)) })
        #expect(storage.durableBoot == raised)
        storage.close()
        let again = try Storage(directory: scratch.file("data"))
        defer { again.close() }
        #expect(again.boot == raised + 1)
        #expect(again.recovered.term == 3)
    }

    /// With a vote, an outdated disk would look like that of a founding member.
    @Test func aForgottenLifeLeavesNoVote() throws {
        let storage = try Storage(directory: scratch.file("data"))
        storage.submit([.vote(term: 3, votedFor: "n1"), .joined(votesFromTerm: 0)], ticket: 1)
        #expect(eventually { storage.drainCompletions().contains(.persisted(ticket: 1)) })
        storage.raiseBoot(above: storage.boot + 1)
        #expect(eventually { storage.durableBoot > storage.boot })
        storage.close()
        let again = try Storage(directory: scratch.file("data"))
        defer { again.close() }
        #expect(again.recovered == RecoveredState(term: 3))
    }

    @Test func aSlowWriteIsKnownWhileItLastsAndForAWhile() throws {
        let faults = Faults()
        let storage = try Storage(directory: scratch.file("data"), disk: faults.disk)
        defer { storage.close() }
        faults.hang(at: "fdatasync")
        storage.submit([.vote(term: 1, votedFor: nil)], ticket: 1)
        #expect(eventually { storage.slowestWrite(now: System.bootNanoseconds()) > .milliseconds(50) })
        faults.hang(at: nil)
        #expect(eventually { storage.drainCompletions() == [.persisted(ticket: 1)] })
        let now = System.bootNanoseconds()
        #expect(storage.slowestWrite(now: now) > .milliseconds(50))
        #expect(storage.slowestWrite(now: now + 60_000_000_000) == .zero)
    }
}
