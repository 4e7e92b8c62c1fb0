// LinkHealth: whether clients can reach this node through one of its interfaces, by the state of its link. Pure.
//
//            the link goes            it comes back           up for `proof`
//   sound ─────────────────▶ down ───────────────────▶ probation ─────────────▶ sound
//                              ▲                          │
//                              └─────── it goes again ────┘  and the next probation lasts twice as long
//
// A link that is down counts at once. A node on probation isn't given the VIP. A leader on probation keeps it,
// unless its link went down `flapsMax` times within `flapSpan`. So a flapping link moves the VIP once, and a switch
// that restarts doesn't move it. Probation is skipped when no node can serve clients.

import Gossip

/// Why clients can't reach a node through an interface, or shouldn't be sent there. Nodes tell each other the numbers.
enum LinkFault: UInt64, Sendable, CaseIterable {
    case missing = 1
    /// Not set up (`ip link set … down`).
    case off = 2
    case noCarrier = 3
    /// The link is up but still on probation.
    case unproven = 4
}

struct LinkHealth: Equatable, Sendable {
    static let proofMin = Duration.seconds(1)
    static let proofMax = Duration.seconds(60)
    static let flapsMax = 3
    static let flapSpan = Duration.seconds(10)

    /// nil: there is a link; never `unproven`.
    private var fault: LinkFault?
    /// The recent losses of the link.
    private var losses = Losses(memory: .seconds(300))
    /// The end of the probation that began when the link came back.
    private var provenAt = Instant(nanoseconds: 0)

    /// Records the link's current state.
    /// - Returns: whether the state changed.
    mutating func record(_ fault: LinkFault?, now: Instant) -> Bool {
        guard fault != self.fault else { return false }
        if self.fault == nil {
            losses.record(now: now)
        } else if fault == nil {
            provenAt = now.advanced(by: losses.holdDown(Self.proofMin, atMost: Self.proofMax, now: now))
        }
        self.fault = fault
        return true
    }

    /// Why this link disqualifies the node as the VIP's owner; nil: it doesn't.
    /// - Parameter leads: this node has the VIP, or is about to.
    func fault(leads: Bool, now: Instant) -> LinkFault? {
        if let fault { return fault }
        return now >= provenAt || leads && !isFlapping(now: now) ? nil : .unproven
    }

    /// Ends the probation early. Call it when no node can serve clients.
    mutating func spare(now: Instant) {
        if fault == nil, !isFlapping(now: now) { provenAt = min(provenAt, now) }
    }

    /// When time alone changes `fault`; nil when it doesn't.
    func deadline(now: Instant) -> Instant? { fault == nil && now < provenAt ? provenAt : nil }

    private func isFlapping(now: Instant) -> Bool {
        losses.count(within: Self.flapSpan, now: now) >= Self.flapsMax
    }
}
