// TurnSchedule: decides which turns of the control loop run more than the cluster core. Pure.
//
// Most turns of an idle node only send or receive a heartbeat or a summary, which concerns only the core and the fence.
// A full turn also runs the timers of all other parts, and lets them react to what has changed. Anything that isn't known to be
// routine counts as a change.

import Gossip

struct TurnSchedule {
    /// A turn is full if the last full one is this old. It bounds the delay of parts that poll without a deadline, and
    /// causes no wake-up of its own.
    static let pauseMax = Duration.milliseconds(100)

    /// The earliest deadline outside the core, as of the last full turn.
    var deadline = Instant(nanoseconds: 0)
    private var staleAt = Instant(nanoseconds: 0)
    private var hasChanged = false

    mutating func recordChange() { hasChanged = true }

    mutating func record(_ event: Event) {
        switch event {
        // New entries, commits and a peer's return show in the core's effects.
        case .tick, .informed, .message(.append, _, _), .message(.appendReply, _, _), .message(.summary, _, _): break
        default: hasChanged = true
        }
    }

    mutating func record(_ effect: Effect) {
        switch effect {
        case .send, .hold: break
        default: hasChanged = true
        }
    }

    /// Returns whether this turn must be full. A change during a full turn makes the next one full, too.
    mutating func beginFullTurn(now: Instant) -> Bool {
        guard hasChanged || now >= deadline || now >= staleAt else { return false }
        (hasChanged, staleAt) = (false, now.advanced(by: Self.pauseMax))
        return true
    }
}
