// Losses: flap damping for a link or a member. Counts recent outages, and doubles the time for which the link or member
// must be stable with each one. Pure.

public struct Losses: Equatable, Sendable {
    /// How long an outage is remembered.
    private let memory: Duration
    /// The times of recent outages, oldest first.
    private var times: [Instant] = []

    /// This many outages are enough to reach the longest delay.
    private static let countMax = 12

    public init(memory: Duration) { self.memory = memory }

    public mutating func record(now: Instant) {
        times.removeAll { $0.duration(to: now) >= memory }
        times = times.suffix(Self.countMax - 1) + [now]
    }

    /// The number of outages in the last `span`, or all remembered ones if `span` is nil.
    public func count(within span: Duration? = nil, now: Instant) -> Int {
        times.count { $0.duration(to: now) < span ?? memory }
    }

    /// How long the link or member must be stable before it is trusted again.
    /// - Parameter first: the delay after a single outage.
    public func holdDown(_ first: Duration, atMost longest: Duration, now: Instant) -> Duration {
        min(first * (1 << max(0, count(now: now) - 1)), max(first, longest))
    }
}
