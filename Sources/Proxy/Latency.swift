// Latency: how long servers take to answer, counted in fixed buckets, so that any percentile can be told afterwards and
// counting is two additions. Written by workers through Counters, read by the control thread.

/// Answers by the time from the choice of the server to its response's head, connecting included.
public struct LatencyMetrics: Sendable, Equatable {
    /// The buckets' upper bounds in microseconds, inclusive; a last bucket has what took longer.
    public static let boundsUs: [UInt64] = [
        100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000,
        5_000_000, 10_000_000,
    ]
    public static let bucketCount = 17

    /// Answers in each bucket, not added up.
    public var counts = [UInt64](repeating: 0, count: bucketCount)
    public var sumUs: UInt64 = 0

    public init() {}

    public var count: UInt64 { counts.reduce(0, +|) }

    /// The bucket that a time belongs to. Without a table, since it runs for each answer.
    @inline(__always) static func bucket(us: UInt64) -> Int {
        var unit: UInt64 = 100
        var index = 0
        while index < 15 {
            if us <= unit { return index }
            if us <= unit &* 5 / 2 { return index + 1 }
            if us <= unit &* 5 { return index + 2 }
            unit &*= 10
            index += 3
        }
        return us <= unit ? 15 : 16
    }

    /// The time within which that part of the answers came, in seconds; nil when there were none. Within a bucket they are
    /// taken to be evenly spread; the last one has no end and counts as its beginning.
    public func percentile(_ part: Double) -> Double? {
        let all = Double(count)
        guard all > 0, part > 0 else { return nil }
        // What was counted before a bucket, what part of all that is, and the time with which the bucket begins.
        var (below, share, startUs) = (UInt64(0), 0.0, UInt64(0))
        for (count, endUs) in zip(counts, Self.boundsUs) {
            below = below +| count
            let next = Double(below) / all
            if next >= part {
                let place = share.distance(to: part) / share.distance(to: next)
                return Double(startUs).addingProduct(Double(endUs &- startUs), place) / 1e6
            }
            (share, startUs) = (next, endUs)
        }
        return Double(startUs) / 1e6
    }
}
