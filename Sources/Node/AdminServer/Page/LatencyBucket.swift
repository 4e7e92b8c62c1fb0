// LatencyBucket: the histogram bucket of a percentile. A histogram doesn't record where in a bucket the responses were, so
// the status page shows the bucket's range instead of the interpolated value.

import NodeSupport
import Proxy

struct LatencyBucket {
    /// In seconds. A bucket lies between the edge at its index and the next one.
    static let edges = [0] + LatencyMetrics.boundsUs.map { Double($0) / 1e6 }
    /// The charts store percentiles as `Float`, whose rounding must not move an upper bound into the next bucket.
    private static let tolerance = 1.000_001

    let index: Int
    private let seconds: Double

    init(_ seconds: Double) {
        self.seconds = seconds
        index = Self.edges.dropFirst().dropLast().count { $0 * Self.tolerance < seconds }
    }

    private var lower: Double { Self.edges[index] }
    private var upper: Double { Self.edges[index + 1] }

    /// The position on an axis with one unit per bucket, which is nearly logarithmic.
    var position: Double { Double(index) + min(1, (seconds - lower) / (upper - lower)) }

    /// `25–50ms`, `0.5–1s`, `≥ 10s`.
    var text: String {
        let isBeyondHistogram = upper == Self.edges.last && seconds >= upper
        if isBeyondHistogram { return "≥ \(StatusText.latency(upper))" }
        return "\(JSONWriter.text(upper < 1 ? lower * 1_000 : lower, decimals: 2))–\(StatusText.latency(upper))"
    }

    static func text(_ seconds: Double?) -> String { seconds.map { LatencyBucket($0).text } ?? "–" }
}
