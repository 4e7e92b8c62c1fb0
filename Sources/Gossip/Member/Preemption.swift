// Preemption: when a leader makes way for a follower that is fitter, or as fit and preferred. Pure.
//
// It must have been so for a while, and whoever came to lead for its fitness stays for some time. Member+Fitness.swift
// says who is fitter, and why.

struct Preemption: Sendable {
    enum Reason: Sendable { case fitness, priority }

    /// How long it must have been so.
    struct HoldTimes: Sendable {
        var fitness: Duration
        var priority: Duration
        /// Clients are served here, if not as well as elsewhere: the hold-down counts.
        var hasHoldDown: Bool
    }

    private var fitterSince: Instant?
    private var preferredSince: Instant?
    /// Fitness doesn't move the lead on before this.
    private var holdDownUntil = Instant(nanoseconds: 0)

    /// This member leads from now on.
    mutating func begin(holdDownUntil: Instant) { self.holdDownUntil = holdDownUntil }

    /// It leads no longer, or hands over.
    mutating func end() {
        fitterSince = nil
        preferredSince = nil
    }

    /// What was less fit in another way is no reason to skip the wait for the others' word.
    mutating func linkChanged() { fitterSince = nil }

    /// As leader, told regularly whether followers are fitter or preferred.
    /// - Returns: why one of them should lead now. If none takes over, the same comes again at the same pace.
    mutating func step(hasFitter: Bool, hasPreferred: Bool, patience: HoldTimes, now: Instant) -> Reason? {
        fitterSince = hasFitter ? fitterSince ?? now : nil
        preferredSince = hasPreferred ? preferredSince ?? now : nil
        guard let reason = reason(patience, now: now) else { return nil }
        end()
        return reason
    }

    private func reason(_ patience: HoldTimes, now: Instant) -> Reason? {
        if let due = fitterSince?.advanced(by: patience.fitness),
            now >= (patience.hasHoldDown ? max(due, holdDownUntil) : due)
        {
            return .fitness
        }
        if let due = preferredSince?.advanced(by: patience.priority), now >= due { return .priority }
        return nil
    }
}
