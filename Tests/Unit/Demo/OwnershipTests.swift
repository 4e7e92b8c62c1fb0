// OwnershipTests: the ownership record, its parser, and the time window that evaluates a demo step. Each check is given
// a violation to show that it can fail.

import Testing

@testable import NodeDemo

@Suite struct OwnershipTests {
    private func record(_ changes: [(UInt64, String, Bool)]) -> OwnershipRecord {
        OwnershipRecord(changes: changes.map { .init(at: $0.0 * 1_000_000, node: $0.1, owns: $0.2) })
    }

    private func request(_ startMs: UInt64, _ outcome: LoadOutcome, lasting: UInt64 = 1) -> LoadResult {
        LoadResult(
            start: startMs * 1_000_000, end: (startMs + lasting) * 1_000_000, outcome: outcome,
            who: outcome.isSuccess ? "API #1" : nil)
    }

    private func window(
        _ ownership: OwnershipRecord, fresh: [LoadResult], kept: [LoadResult] = [], from: UInt64 = 100
    ) -> DemoWindow {
        DemoWindow(
            from: from * 1_000_000, to: 2_000_000_000, ownership: ownership, fresh: fresh + [request(1500, .answered)],
            kept: kept + [request(1500, .answered)])
    }

    @Test func overlapIsJudgedByOrderNotByTime() {
        let record = record([(10, "n1", true), (10, "n2", true), (10, "n1", false)])
        #expect(record.overlaps == [.init(nodes: ["n1", "n2"], from: 10_000_000, to: 10_000_000)])
        #expect(record.owners == ["n2"])
    }

    /// An observer's order is that of its probes, and the last answer of one owner may come after the first of the next.
    @Test func answersMayOvertakeEachOther() {
        let moved = window(record([(10, "n1", true), (200, "n1", false), (199, "n2", true)]), fresh: [])
        #expect(moved.withoutOwnerMs == 0 && moved.broken(.init()) == [])
        let shared = record([(10, "n1", true), (200, "n2", true), (199, "n1", false)])
        #expect(window(shared, fresh: []).broken(.init()) == [])
    }

    @Test func renewalsAndRepeatedDropsChangeNothing() {
        let record = record([(1, "n1", true), (2, "n1", true), (3, "n1", false), (4, "n1", false), (9, "n2", true)])
        #expect(record.changes.count == 3)
        #expect(record.gaps == [.init(after: "n1", from: 3_000_000, before: "n2", to: 9_000_000)])
        #expect(record.owners(at: 2_000_000) == ["n1"] && record.owners(at: 5_000_000) == [])
        #expect(record.since(5_000_000).changes.map(\.node) == ["n2"])
    }

    @Test func addressEventsAreRead() throws {
        let added = try #require(
            AddressEvent(
                line: "[2026-11-23T08:46:14.761610] [nsid 0]2: br0    inet 10.77.0.100/32 scope global dynamic eth0"))
        #expect(added.at == 1_795_423_574_761_610_000)
        #expect(added.namespace == 0 && !added.isDeleted && added.address == "10.77.0.100/32")
        let deleted = try #require(
            AddressEvent(line: "[2024-02-29T00:00:00.000001] [nsid current]Deleted 1: lo    inet 10.9.9.9 scope global")
        )
        #expect(deleted.at == 1_709_164_800_000_001_000)
        #expect(deleted.namespace == nil && deleted.isDeleted && deleted.address == "10.9.9.9/32")
        #expect(AddressEvent(line: "netlink receive error No buffer space available (105)") == nil)
        #expect(AddressEvent(line: "") == nil)
    }

    @Test func twoOwnersAreABrokenPromise() {
        let record = record([(10, "n1", true), (200, "n2", true), (210, "n1", false)])
        #expect(window(record, fresh: []).broken(.init()) == ["n1 and n2 owned the VIP together for 10.0 ms"])
        #expect(window(record, fresh: []).broken(.init(overlapMs: 9)).count == 1)
        #expect(window(record, fresh: []).broken(.init(overlapMs: 11)) == [])
    }

    @Test func aBusyMachineExcusesFailedRequestsButNeverTwoOwners() {
        let record = record([(10, "n1", true), (200, "n2", true), (210, "n1", false)])
        let verdict = window(record, fresh: [request(205, .refused)]).verdict(.init(), isBusy: true)
        #expect(verdict.broken == ["n1 and n2 owned the VIP together for 10.0 ms"])
        #expect(verdict.unmeasured == ["1 request failed, expected none"])
    }

    @Test func aMachineIsBusyAfterOneLongStallOrManyOnOneProcessor() {
        func isBusy(_ processors: [Int], ms: UInt64) -> Bool {
            let stalls = processors.map { HiccupMeter.Stall(processor: $0, from: 0, to: ms * 1_000_000) }
            return HiccupMeter.isBusy(stalls, spanNs: 4_000_000_000)
        }
        #expect(isBusy([0], ms: 60))
        #expect(isBusy(Array(repeating: 0, count: 64), ms: 4))
        #expect(!isBusy(Array(0..<64), ms: 4))
    }

    @Test func failuresAreAllowedOnlyWhereTheyMustBe() {
        let record = record([(10, "n1", true), (200, "n1", false), (240, "n2", true)])
        let during = window(record, fresh: [request(205, .refused), request(250, .answered)])
        #expect(during.broken(.init(outageMs: 50)) == [])
        #expect(during.broken(.init(outageMs: 40)).count == 1)
        #expect(during.broken(.init(outageMs: 50, withoutOwnerMs: 30)).count == 1)
        #expect(during.broken(.init()).count == 1)
        let late = window(record, fresh: [request(300, .refused), request(301, .answered)])
        #expect(late.broken(.init(outageMs: 50)).count == 1)
        #expect(during.moves == "n1 → n2 after 140 ms, no owner for 40.0 ms")
    }

    @Test func keptConnectionsLoseOnlyWhatWasUnderWay() {
        let record = record([(10, "n1", true), (200, "n1", false), (202, "n2", true)])
        let planned = DemoWindow.Allowance(outageMs: 50, withoutOwnerMs: 10, onlyInFlight: true)
        let crossing = window(record, fresh: [], kept: [request(199, .answerTimeout, lasting: 250)])
        #expect(crossing.broken(planned) == [])
        #expect(crossing.broken(.init(outageMs: 50, withoutOwnerMs: 10)).count == 1)
        let before = window(record, fresh: [], kept: [request(150, .closed)])
        #expect(before.broken(planned).count == 1)
    }

    @Test func aDelayedRequestIsNotLostButCountsForThePromise() {
        let record = record([(10, "n1", true), (200, "n1", false), (440, "n2", true)])
        let requests = [request(199, .reset), request(205, .answered, lasting: 1020), request(449, .answered)]
        #expect(DemoWindow.describe(requests) == "3 requests: 1 delayed by up to 1.02 s, 1 lost (reset 1)")
        let strict = window(record, fresh: requests).countingDelays
        #expect(strict.broken(.init(outageMs: 350)) == [])
        #expect(strict.broken(.init(outageMs: 50)) == ["requests were lost or delayed for 250 ms, longer than 50.0 ms"])
    }

    @Test func aClientThatSentNothingProvesNothing() {
        let record = record([(10, "n1", true)])
        let empty = DemoWindow(from: 20_000_000, to: 30_000_000, ownership: record, fresh: [], kept: [])
        #expect(empty.broken(.init()) == ["a client sent nothing"])
    }
}

extension DemoWindow {
    fileprivate func broken(_ allowance: Allowance) -> [String] { verdict(allowance, isBusy: false).broken }
}
