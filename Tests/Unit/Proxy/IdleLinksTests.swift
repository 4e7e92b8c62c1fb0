// IdleLinksTests: the idle lists of two workers, without sockets.

import Testing

@testable import Proxy

@Suite struct IdleLinksTests {
    private func withWorkers(_ body: (IdleLinks, IdleLinks) -> Void) throws {
        let reactor = try Reactor()
        let table = IdleLinkTable(workers: 2, linksMax: 10)
        let owner = table.links(ofWorker: 0, reactor: reactor.remote)
        for slot in 0..<3 {
            owner.add(LinkSlot(slot), IdleLink(channel: .none, sinceMs: UInt64(slot + 1), maxMs: 0), server: 7)
        }
        body(owner, table.links(ofWorker: 1, reactor: reactor.remote))
        withExtendedLifetime(table) {}
        _ = consume reactor
    }

    @Test func theNewestIsUsedAndTheOldestIsClosed() throws {
        try withWorkers { owner, _ in
            #expect(owner.count(of: 7) == 3 && owner.takeNewest(of: 6) == nil && owner.oldest(of: 7) == LinkSlot(0))
            #expect(!owner.remove(LinkSlot(1)) { _ in true } && owner.remove(LinkSlot(1)))
            #expect(owner.takeNewest(of: 7) == LinkSlot(2) && owner.takeNewest(of: 7) == LinkSlot(0))
            #expect(owner.isEmpty && owner.oldest(of: 7) == nil)
        }
    }

    @Test func theOwnerNeverTouchesALostLink() throws {
        try withWorkers { owner, other in
            #expect((0..<4).map { _ in other.takeFromOthers(of: 7, forUse: true)?.sinceMs } == [3, 2, 1, nil])
            let isRemoved = owner.remove(LinkSlot(2)) { _ in
                Issue.record("the socket belongs to the other worker")
                return false
            }
            #expect(!isRemoved && owner.takeNewest(of: 7) == nil && !owner.isEmpty)
            #expect((0..<4).map { _ in owner.takeLost()?.index } == [0, 1, 2, nil] && owner.isEmpty)
        }
    }

    @Test func aWorkerTakesOnlyALinkThatIsNewerThanItsOwn() throws {
        try withWorkers { owner, other in
            #expect(
                (0..<2).map { _ in other.takeFromOthers(of: 7, newerThanMs: 2, forUse: true)?.sinceMs } == [3, nil])
            #expect(owner.newestMs(of: 7) == 2 && other.newestMs(of: 7) == 0)
        }
    }

    @Test func aLinkOfAnotherTableCanOnlyBeClosed() throws {
        try withWorkers { _, other in
            other.setTableVersion(1)
            #expect(other.takeFromOthers(of: 7, forUse: true) == nil)
            #expect(other.takeFromOthers(of: 7, forUse: false) != nil)
        }
    }

    @Test func aBusyWorkerTakesOverAHundredLinksASecond() {
        var budget = TakeoverBudget()
        let spent = (0..<100_000).count { budget.spend(nowMs: 50_000 + UInt64($0 / 10)) }
        #expect(spent == 256 + 1_000)
    }
}
