// Preemption: timers for handing over to a follower that is fitter, or equally fit with a higher priority. Pure.
//
// The condition must last for a hold time, and a leader that was chosen for its fitness stays for a hold-down period.
// Member+Fitness.swift compares the members.

struct Preemption: Sendable {
    enum Reason: Sendable { case fitness, priority }

    /// How long each condition must last.
    struct HoldTimes: Sendable {
        var fitness: Duration
        var priority: Duration
        /// The hold-down applies, because this member can still serve clients.
        var hasHoldDown: Bool
    }

    private var fitterSince: Instant?
    private var preferredSince: Instant?
    /// No handover for fitness happens before this time.
    private var holdDownUntil = Instant(nanoseconds: 0)

    /// Called when this member becomes the leader.
    mutating func begin(holdDownUntil: Instant) { self.holdDownUntil = holdDownUntil }

    /// Called when this member steps down or hands over.
    mutating func end() {
        fitterSince = nil
        preferredSince = nil
    }

    /// Restarts the fitness timer, so that a leader that was already less fit still waits for its peers' link reports.
    mutating func linkChanged() { fitterSince = nil }

    /// As leader: updates the timers. Call it periodically.
    /// - Returns: the reason to hand over now, if any. If no follower takes over, it recurs after the same hold time.
    mutating func step(hasFitter: Bool, hasPreferred: Bool, holdTimes: HoldTimes, now: Instant) -> Reason? {
        fitterSince = hasFitter ? fitterSince ?? now : nil
        preferredSince = hasPreferred ? preferredSince ?? now : nil
        guard let reason = reason(holdTimes, now: now) else { return nil }
        end()
        return reason
    }

    private func reason(_ holdTimes: HoldTimes, now: Instant) -> Reason? {
        if let due = fitterSince?.advanced(by: holdTimes.fitness),
            now >= (holdTimes.hasHoldDown ? max(due, holdDownUntil) : due)
        {
            return .fitness
        }
        if let due = preferredSince?.advanced(by: holdTimes.priority), now >= due { return .priority }
        return nil
    }
}
