// StatusRanges: a set of HTTP statuses, as people write it: `200–399, 404`. Pure.

/// Single statuses and ranges. Never empty.
public struct StatusRanges: Sendable, Equatable, CustomStringConvertible {
    /// Sorted, and neither overlapping nor adjacent.
    public let ranges: [ClosedRange<Int>]

    /// - Parameter ranges: in any order; those that overlap or touch become one.
    public init(_ ranges: [ClosedRange<Int>]) {
        var merged: [ClosedRange<Int>] = []
        for range in ranges.sorted(by: { $0.lowerBound < $1.lowerBound }) {
            if let last = merged.last, range.lowerBound <= last.upperBound + 1 {
                merged[merged.count - 1] = last.lowerBound...max(last.upperBound, range.upperBound)
            } else {
                merged.append(range)
            }
        }
        self.ranges = merged
    }

    public init(_ status: Int) { self.init([status...status]) }

    public func contains(_ status: Int) -> Bool { ranges.contains { $0.contains(status) } }

    /// `200–399, 404`.
    public var description: String {
        ranges.map { $0.count == 1 ? "\($0.lowerBound)" : "\($0.lowerBound)–\($0.upperBound)" }.joined(separator: ", ")
    }
}
