// MovePause: spaces out the handovers for a fault that may follow the VIP, such as a saturated link. Pure.
//
// Every member counts the moves that it sees, so a successor knows of those before it. The pause after a move doubles with
// the count. A move is refunded if the former leader still has the fault a minute later, because then the fault belongs
// to that node.

/// A fault that only a comparison with the other members reveals.
public enum NetworkFault: Int, Sendable, CaseIterable {
    case missedBackend, missingAbility, packetLoss
}

/// The moves for one kind of fault.
struct MovePause: Sendable {
    /// The pause after the second move, and the longest one.
    static let pauses = Duration.seconds(30)...Duration.seconds(3600)
    /// One move is forgotten for each such span that follows a pause without a move.
    static let decay = Duration.seconds(600)
    static let reviewDelay = Duration.seconds(60)
    /// This many moves reach the longest pause.
    private static let countMax = 9

    private var count = 0
    /// When the pause began, or when a move was last forgotten.
    private var since = Instant(nanoseconds: 0)
    /// Oldest first.
    private var unreviewed: [(from: MemberID, at: Instant)] = []
    /// The whole length of the current pause; nil if a move is allowed.
    private(set) var length: Duration?

    /// Whether `reviewed` has anything to do.
    var isActive: Bool { count > 0 }

    mutating func record(from member: MemberID, now: Instant) {
        count = min(count + 1, Self.countMax)
        since = now
        unreviewed = unreviewed.suffix(Self.countMax - 1) + [(member, now)]
        length = pause
    }

    /// Returns the state after the refunds, the end of the pause and the decay that are due.
    /// - Parameter hasKept: whether a member has the fault without leading.
    func reviewed(now: Instant, hasKept: (MemberID) -> Bool) -> MovePause {
        var next = self
        while let move = next.unreviewed.first, move.at.duration(to: now) >= Self.reviewDelay {
            next.unreviewed.removeFirst()
            if hasKept(move.from) { next.count = max(0, next.count - 1) }
        }
        let elapsed = since.duration(to: now)
        if length != nil {
            next.length = next.pause.flatMap { elapsed < $0 ? $0 : nil }
            if next.length == nil { next.since = now }
        } else if elapsed >= Self.decay {
            next.count = max(0, next.count - 1)
            next.since = now
        }
        return next
    }

    private var pause: Duration? {
        count < 2 ? nil : min(Self.pauses.lowerBound * (1 << (count - 2)), Self.pauses.upperBound)
    }
}
