// SourceRate: a rate limit, and the decision whether it admits an event. Pure.
//
// The generic cell rate algorithm (GCRA, ITU-T I.371) is a token bucket in one word: the time until which past events
// are paid for. Each event advances that time by one interval, and is refused if the time would be more than one burst
// ahead of the present. Several workers can share the single word by compare-and-swap.

public struct SourceRate: Sendable, Equatable {
    /// The average time between two events at the sustained rate.
    let intervalNs: UInt64
    /// The interval times the burst size.
    let toleranceNs: UInt64

    /// - Parameters:
    ///   - events: the events allowed per `seconds`, at least 1.
    ///   - burst: the events allowed at once after an idle period, at least 1.
    public init(events: Int, seconds: Int, burst: Int) {
        let events = UInt64(max(1, events))
        let seconds = UInt64(max(1, min(seconds, 86_400)))
        intervalNs = max(1, seconds * 1_000_000_000 / events)
        toleranceNs = intervalNs * UInt64(max(1, min(burst, 1_000_000)))
    }

    /// The most events that are admitted within a period: a burst, and what the rate adds to it.
    public func eventsMax(inMs periodMs: UInt64) -> Int {
        Int(clamping: (toleranceNs +| periodMs *| 1_000_000) / intervalNs)
    }

    /// Returns the new paid-until time for an event at `nowNs`; nil if the event must be refused.
    @inline(__always) func admit(paidUntilNs: UInt64, nowNs: UInt64) -> UInt64? {
        let next = start(paidUntilNs, nowNs) + intervalNs
        return next - nowNs > toleranceNs ? nil : next
    }

    /// How long an event that is refused now would have to wait.
    func waitNs(paidUntilNs: UInt64, nowNs: UInt64) -> UInt64 {
        let next = start(paidUntilNs, nowNs) + intervalNs
        return next - nowNs > toleranceNs ? next - nowNs - toleranceNs : 0
    }

    /// Caps the debt at one burst, so that debt from an earlier limit doesn't outlast a configuration change.
    @inline(__always) private func start(_ paidUntilNs: UInt64, _ nowNs: UInt64) -> UInt64 {
        min(max(paidUntilNs, nowNs), nowNs + toleranceNs)
    }
}
