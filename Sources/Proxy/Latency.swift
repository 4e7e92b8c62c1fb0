// Latency: a histogram of server response times. Its fixed buckets allow estimating any percentile, and recording costs
// two additions. Workers write it through `Counters`, and the control thread reads it.

/// A histogram of the time from choosing a server to receiving its response head, including the connect.
public struct LatencyMetrics: Sendable, Equatable {
    /// The buckets' inclusive upper bounds, in microseconds. One more bucket holds all longer times.
    public static let boundsUs: [UInt64] = [
        100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000,
        5_000_000, 10_000_000,
    ]
    public static let bucketCount = 17

    /// The number of responses in each bucket; not cumulative.
    public var counts = [UInt64](repeating: 0, count: bucketCount)
    public var sumUs: UInt64 = 0

    public init() {}

    public var count: UInt64 { counts.reduce(0, +|) }

    /// The bucket for a latency. Computed without a table, because this runs for every response.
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

    /// The latency in seconds within which the fraction `part` of the responses arrived; nil if there were none.
    /// Interpolates linearly within a bucket. For the unbounded last bucket, returns its lower bound.
    public func percentile(_ part: Double) -> Double? {
        let all = Double(count)
        guard all > 0, part > 0 else { return nil }
        // The count and the fraction of responses before the current bucket, and the bucket's lower bound.
        var (below, share, startUs) = (UInt64(0), 0.0, UInt64(0))
        for (count, endUs) in zip(counts, Self.boundsUs) {
            below = below +| count
            let next = Double(below) / all
            if next >= part {
                let fraction = share.distance(to: part) / share.distance(to: next)
                return Double(startUs).addingProduct(Double(endUs &- startUs), fraction) / 1e6
            }
            (share, startUs) = (next, endUs)
        }
        return Double(startUs) / 1e6
    }
}
