// HealthReportsTests: a few changes of health are reported at once, and a flood in batches.

import Testing

@testable import NodeScout

@Suite struct HealthReportsTests {
    private let millisecond: UInt64 = 1_000_000

    /// One server changes at each of these times, in milliseconds. Returns the delays in each report, in milliseconds.
    private func delays(ofChangesAt times: [UInt64]) -> [[UInt64]] {
        var reports = HealthReports()
        var delays: [[UInt64]] = []
        func report(at now: UInt64) {
            let ids = reports.take(now: now)
            if !ids.isEmpty { delays.append(ids.compactMap { UInt64($0) }.map { now / millisecond - $0 }) }
        }
        for time in times {
            if let deadline = reports.deadline, deadline < time * millisecond { report(at: deadline) }
            reports.add(["\(time)"])
            report(at: time * millisecond)
        }
        if let deadline = reports.deadline { report(at: deadline) }
        return delays
    }

    @Test func theServersOfASmallSiteAreReportedAtOnce() {
        let times = Array(UInt64(0)..<16) + Array(UInt64(2_000)..<2_016)
        #expect(delays(ofChangesAt: times) == times.map { _ in [0] })
    }

    @Test func aFloodTakesFewReportsAndNoChangeWaitsLong() {
        let reports = delays(ofChangesAt: Array(UInt64(1_000)..<5_000))
        #expect(reports.count <= 16 + 4 * 10)
        #expect(reports.joined().count == 4_000)
        #expect(reports.joined().allSatisfy { $0 <= 100 })
    }

    @Test func aChangeAfterAFloodIsReportedAtOnce() {
        #expect(delays(ofChangesAt: Array(UInt64(1_000)..<5_000) + [5_200]).last == [0])
    }
}
