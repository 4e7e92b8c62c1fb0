// EchoSchedule: the random times of one round's ICMP echoes, which all paths share. Pure.
//
// A host's rate limit drops most of a burst, and favours the node that sends after the longest pause. Single echoes at
// random times are treated alike for all nodes.

import Gossip

struct EchoSchedule {
    struct Slot {
        let at: Instant
        let isLarge: Bool
        /// Only a close measurement has this echo.
        let isExtra: Bool
    }

    /// The small and the large echoes of a round in a close measurement. Other rounds have one of each.
    private static let closeRound = (small: 20, large: 4)
    /// The rest of the second is left for the replies.
    private static let windowUs: UInt64 = 700_000

    /// The latest first.
    private var slots: [Slot] = []

    init() {}

    init(from start: Instant, isClose: Bool, random: () -> UInt64) {
        let (small, large) = isClose ? Self.closeRound : (1, 1)
        for number in 0..<small + large {
            let time = start.advanced(by: .microseconds(random() % Self.windowUs))
            slots.append(Slot(at: time, isLarge: number >= small, isExtra: number != 0 && number != small))
        }
        slots.sort { $0.at > $1.at }
    }

    var deadline: Instant? { slots.last?.at }

    /// Removes and returns the next echo that is due.
    mutating func next(now: Instant) -> Slot? {
        guard let deadline, deadline <= now else { return nil }
        return slots.removeLast()
    }
}
