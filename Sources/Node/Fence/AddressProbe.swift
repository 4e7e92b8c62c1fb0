// AddressProbe: asks the network whether somebody has a VIP that no node of the cluster has had yet, so that a mistyped address takes
// nobody's away. Pure; FenceProcess sends and listens.
//
//            ask, ask, ask            nobody answers
//   asking ────────────────▶ judging ───────────────▶ over
//      ▲                        │ somebody does
//      └────── a pause ─────────┘
//
// RFC 5227, 2.1.1 (with shorter pauses: a cluster that starts for the first time waits for this); RFC 4862, 5.4.

import Gossip

struct AddressProbe: Sendable {
    enum Step: Equatable, Sendable { case ask, judge }

    /// Since the first one, since one may be lost.
    private static let asks: [Duration] = [.zero, .milliseconds(150), .milliseconds(350)]
    private static let patience = Duration.milliseconds(500)
    /// Whoever has the address may be switched off at any time.
    private static let pause = Duration.seconds(3)

    private var beginsAt: Instant?
    private var asked = 0

    /// nil: there is nothing to ask.
    var deadline: Instant? {
        beginsAt?.advanced(by: asked < Self.asks.count ? Self.asks[asked] : Self.patience)
    }

    mutating func begin(now: Instant) { (beginsAt, asked) = (now, 0) }

    /// Somebody had it: asks again after a while.
    mutating func beginAgain(now: Instant) { begin(now: now.advanced(by: Self.pause)) }

    mutating func end() { beginsAt = nil }

    /// What is due. `judge` ends it.
    mutating func next(now: Instant) -> Step? {
        guard let deadline, now >= deadline else { return nil }
        if asked < Self.asks.count {
            asked += 1
            return .ask
        }
        end()
        return .judge
    }
}
