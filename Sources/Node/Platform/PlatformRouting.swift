// PlatformRouting: decides which call to make next so that a cloud platform routes a VIP to its owner. Pure.
//
//   elected ──▶ where ──▶ routed here: `where` again after 1, 2, 4 … seconds, up to a minute for each VIP of the script
//               ▲   │
//               │   └───▶ elsewhere, or no response: take, once this node holds the VIP
//               │           │ accepted: at once; refused: after 1, 2, 4 … seconds
//               └───────────┘
//
// Only the VIP's owner calls `take`. A former owner's call may take effect late, even after its script was killed, so a
// new owner checks often at first and reclaims the address if needed. A standby node also calls `where` occasionally,
// so that missing permissions are reported before it is elected.

package import Gossip

/// Where a platform routes an address.
package enum AddressDestination: Sendable, Equatable {
    case here
    /// The platform's name for the other machine.
    case elsewhere(String)
    case nowhere
}

package struct PlatformRouting: Sendable {
    package enum Limit {
        /// Timeout for the first `where` after an election. After it the node calls `take`, which is harmless.
        static let firstCheck = Duration.seconds(5)
        /// Timeout for other calls. Cloud APIs can take a minute to respond.
        package static let call = Duration.seconds(120)
        static let checkInterval = Duration.seconds(60)
        static let betweenAttempts = Duration.seconds(30)
        /// After `persistence` without success, attempts slow down to stay within hourly limits: Hetzner Robot allows 50.
        static let persistence = Duration.seconds(300)
        static let betweenLateAttempts = Duration.seconds(180)
        static let standby = Duration.seconds(900)
        /// Checks before an accepted `take` counts as failed. Platforms apply the change after they respond.
        static let checksAfterTake = 3
    }

    /// This node's role for the VIP.
    package enum Stage: Sendable {
        /// The node only votes, and never owns the VIP.
        case votes
        case standsBy
        /// The node is elected, but doesn't hold the VIP yet.
        case leads
        case owns
    }

    package enum Call: String, Sendable {
        case locate = "where"
        case take
    }

    package enum Answer: Sendable, Equatable {
        /// - Parameter remark: a problem to show to the operator; empty if there is none.
        case leads(AddressDestination, remark: String)
        /// The platform accepted a `take`.
        case accepted
        case refused(String)
    }

    package enum Event: Sendable, Equatable {
        /// The platform routes the address here, after this delay.
        case arrived(Duration)
        /// The platform no longer routes the address here.
        case strayed(AddressDestination)
    }

    /// The number of VIPs that use this script. They share the account's rate limit, so routine calls are that much rarer.
    package var vipCount = 1
    package private(set) var stage = Stage.votes
    /// Incremented when the results of earlier calls become obsolete.
    package private(set) var generation = 0
    /// The last result of `where` in this generation.
    package private(set) var destination: AddressDestination?
    /// Since when the address has been routed to `destination`. Before it first arrives here, since when this node has
    /// waited.
    package private(set) var since = Instant(nanoseconds: 0)
    /// Why the last call failed, or the script's remark.
    package private(set) var problem: String?
    private var events: [Event] = []
    private var due: (call: Call, at: Instant)?
    /// The backoff exponent.
    private var pauses = 0
    private var checksLeft = 0

    package init() {}

    package mutating func enter(_ stage: Stage, now: Instant) {
        let before = self.stage
        guard stage != before else { return }
        self.stage = stage
        if stage == .owns, before == .leads {
            // Calls made since the election stay valid.
            if destination != .here { since = now }
            return
        }
        generation += 1
        destination = nil
        since = now
        problem = nil
        events = []
        pauses = 0
        checksLeft = 0
        switch stage {
        case .votes: due = nil
        case .standsBy: plan(.locate, at: before == .votes ? now : now.advanced(by: Limit.standby * vipCount))
        case .leads, .owns: plan(.locate, at: now)
        }
    }

    package func isDue(now: Instant) -> Bool {
        due.map { now >= $0.at && ($0.call == .locate || stage == .owns) } ?? false
    }

    /// Returns the call that is due, if any. Pass its result to `receive`, unless the generation has changed.
    package mutating func begin(now: Instant) -> (call: Call, timeout: Duration)? {
        guard isDue(now: now), let call = due?.call else { return nil }
        due = nil
        let isFirst = destination == nil && pauses == 0 && checksLeft == 0 && stage != .standsBy
        return (call, call == .locate && isFirst ? Limit.firstCheck : Limit.call)
    }

    package mutating func receive(_ answer: Answer, to call: Call, now: Instant) {
        switch answer {
        case .accepted:
            (problem, checksLeft) = (nil, Limit.checksAfterTake)
            plan(.locate, at: now)
        case .refused(let why):
            problem = why
            if call == .take {
                planRetry(now: now)
            } else {
                goOn(now: now)
            }
        case .leads(let destination, let remark):
            if destination == .here || !remark.isEmpty || stage == .standsBy { problem = remark.isEmpty ? nil : remark }
            record(destination, now: now)
            goOn(now: now)
        }
    }

    /// Returns the events since the last call.
    package mutating func drainEvents() -> [Event] { exchange(&events, with: []) }

    private mutating func record(_ destination: AddressDestination, now: Instant) {
        defer { self.destination = destination }
        guard stage != .standsBy, destination != self.destination, destination == .here || self.destination == .here
        else { return }
        pauses = 0
        if destination != .here {
            events.append(.strayed(destination))
        } else if self.destination != nil || checksLeft > 0 {
            events.append(.arrived(since.duration(to: now)))
        }
        since = now
    }

    /// Schedules the next call after a `where`.
    private mutating func goOn(now: Instant) {
        if stage == .standsBy {
            plan(.locate, at: now.advanced(by: Limit.standby * vipCount))
        } else if destination == .here {
            checksLeft = 0
            plan(.locate, at: now.advanced(by: pause(atMost: Limit.checkInterval * vipCount)))
        } else if checksLeft > 0 {
            checksLeft -= 1
            planRetry(now: now)
        } else {
            plan(.take, at: now)
        }
    }

    private mutating func planRetry(now: Instant) {
        let isLate = since.duration(to: now) >= Limit.persistence / vipCount
        plan(
            .locate,
            at: now.advanced(by: pause(atMost: isLate ? Limit.betweenLateAttempts * vipCount : Limit.betweenAttempts)))
    }

    private mutating func plan(_ call: Call, at time: Instant) { due = (call, time) }

    private mutating func pause(atMost limit: Duration) -> Duration {
        defer { pauses = min(pauses + 1, 16) }
        return min(limit, .seconds(1 << pauses))
    }
}
