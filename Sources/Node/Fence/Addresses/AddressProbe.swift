// AddressProbe: schedules the ARP and NDP probes that check whether another machine uses a VIP that the cluster has
// never owned, so that a mistyped VIP can't take over that machine's address. Pure; FenceProcess sends and listens.
//
// The schedule is probe, probe, probe, evaluate. After a conflict it starts again after a pause.
// See RFC 5227, 2.1.1 and RFC 4862, 5.4. The intervals are shorter here, because a new cluster waits for the result.

import Gossip

struct AddressProbe: Sendable {
    enum Step: Equatable, Sendable { case ask, evaluate }

    /// Send times, relative to the first probe. There are several because one may be lost.
    private static let asks: [Duration] = [.zero, .milliseconds(150), .milliseconds(350)]
    private static let timeout = Duration.milliseconds(500)
    /// Retry interval after a conflict: the other machine may be switched off at any time.
    private static let pause = Duration.seconds(3)

    private var beginsAt: Instant?
    private var asked = 0

    /// When the next step is due; nil if no probing is in progress.
    var deadline: Instant? {
        beginsAt?.advanced(by: asked < Self.asks.count ? Self.asks[asked] : Self.timeout)
    }

    mutating func begin(now: Instant) { (beginsAt, asked) = (now, 0) }

    /// Restarts the probing after a pause. Called after a conflict.
    mutating func beginAgain(now: Instant) { begin(now: now.advanced(by: Self.pause)) }

    mutating func end() { beginsAt = nil }

    /// Returns the step that is due, if any. `evaluate` is the last step.
    mutating func next(now: Instant) -> Step? {
        guard let deadline, now >= deadline else { return nil }
        if asked < Self.asks.count {
            asked += 1
            return .ask
        }
        end()
        return .evaluate
    }
}
