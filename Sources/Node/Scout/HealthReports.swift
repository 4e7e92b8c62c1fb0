// HealthReports: decides when the scout reports changes of health. Pure.
//
// Each report costs every node a turn of its control thread, a datagram and a disk write. That thread has priority over
// the workers, so a report for each of thousands of changes would starve them. A few changes go at once, and a flood
// goes in batches. The limit is a token bucket.

import Proxy

struct HealthReports {
    /// The reports that may follow each other at once, and the time in which one more is earned.
    static let burst: UInt64 = 16
    static let intervalNs: UInt64 = 100_000_000

    /// The IDs of the servers whose change hasn't been reported.
    private var waiting: [String] = []
    /// When the bucket is full again.
    private var fullAt: UInt64 = 0

    /// When `take` returns the waiting servers; nil if there are none.
    var deadline: UInt64? { waiting.isEmpty ? nil : fullAt -| (Self.burst - 1) * Self.intervalNs }

    mutating func add(_ ids: [String]) { waiting += ids }

    /// Call it when another report has covered the waiting servers.
    mutating func removeAll() { waiting = [] }

    /// The servers to report now.
    mutating func take(now: UInt64) -> [String] {
        guard let deadline, now >= deadline else { return [] }
        fullAt = max(fullAt, now) +| Self.intervalNs
        defer { waiting = [] }
        return waiting
    }
}
