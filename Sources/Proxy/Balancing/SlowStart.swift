// SlowStart: the fraction of its weight that a server has shortly after it came up.

public enum SlowStart {
    /// Percent of the weight, from 10 at first to 100.
    /// - Parameter leftMs: milliseconds to the end of the span; 0 when it is over.
    @inline(__always) public static func percent(leftMs: UInt64, of spanMs: UInt64) -> UInt64 {
        spanMs == 0 ? 100 : 100 - 90 * min(leftMs, spanMs) / spanMs
    }
}
