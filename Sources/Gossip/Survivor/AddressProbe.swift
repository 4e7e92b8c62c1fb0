// AddressProbe: schedules the ARP and NDP probes that check whether another machine uses a VIP. Pure; the fence sends
// and listens. The fence uses it for a VIP that the cluster has never owned, and `LinkRound` for a node without a quorum.
//
// The schedule is probe, probe, probe, evaluate. See RFC 5227, 2.1.1 and RFC 4862, 5.4. The intervals are shorter here,
// because clients wait for the result.

package struct AddressProbe: Sendable {
    package enum Step: Equatable, Sendable { case ask, evaluate }

    /// Send times, relative to the first probe. There are several because one may be lost.
    private static let asks: [Duration] = [.zero, .milliseconds(150), .milliseconds(350)]
    static let timeout = Duration.milliseconds(500)
    /// Retry interval after a conflict: the other machine may be switched off at any time.
    private static let pause = Duration.seconds(3)

    private var beginsAt: Instant?
    private var asked = 0

    package init() {}

    /// When the next step is due; nil if no probing is in progress.
    package var deadline: Instant? {
        beginsAt?.advanced(by: asked < Self.asks.count ? Self.asks[asked] : Self.timeout)
    }

    var hasAsked: Bool { asked > 0 }
    var hasAskedAll: Bool { asked == Self.asks.count }

    package mutating func begin(now: Instant) { (beginsAt, asked) = (now, 0) }

    /// Restarts the probing after a pause. Called after a conflict.
    package mutating func beginAgain(now: Instant) { begin(now: now.advanced(by: Self.pause)) }

    package mutating func end() { beginsAt = nil }

    /// Returns the step that is due, if any. `evaluate` is the last step.
    package mutating func next(now: Instant) -> Step? {
        guard let deadline, now >= deadline else { return nil }
        if asked < Self.asks.count {
            asked += 1
            return .ask
        }
        end()
        return .evaluate
    }
}
