// Campaign: the election timer, the votes received and this member's own vote. Pure values that Member+Election.swift
// and Member+Backoff.swift use.

/// The time at which this member campaigns unless it hears a leader. Holds the member's only random generator.
struct ElectionTimer: Sendable {
    private var random: SplitMix64
    private let timing: Timing
    private(set) var endsAt: Instant
    /// The current timeout was already extended for another member's campaign.
    private var hasYielded = false
    /// Since when this member has deferred to members that can serve clients.
    private var deferredSince: Instant?

    init(seed: UInt64, timing: Timing, now: Instant) {
        random = SplitMix64(state: seed)
        self.timing = timing
        endsAt = now
        restart(now: now)
    }

    /// Draws a new random timeout.
    mutating func restart(now: Instant) {
        hasYielded = false
        endsAt = now.advanced(by: random.duration(timing.electionTimeoutMin, timing.electionTimeoutMax))
    }

    mutating func end(at instant: Instant) { endsAt = instant }

    /// Extends the timeout for a candidate that asked first. Only once per timeout, because that candidate may never
    /// receive a reply.
    mutating func yieldToCandidate(until instant: Instant) {
        guard !hasYielded else { return }
        hasYielded = true
        endsAt = max(endsAt, instant)
    }

    /// Whether this member still defers to better ones. The `timeout` runs from the first call.
    mutating func isDeferring(for timeout: Duration, now: Instant) -> Bool {
        let since = deferredSince ?? now
        deferredSince = since
        return now < since.advanced(by: timeout)
    }

    /// Called once there is a leader.
    mutating func endDeferring() { deferredSince = nil }
}

/// A campaign's votes.
struct Ballot: Sendable {
    /// When the campaign began.
    let openedAt: Instant
    /// The write ticket of the candidate's own vote, which counts only once it is durable.
    let ownTicket: UInt64
    /// When to repeat the request to peers that haven't granted their vote.
    var askAgainAt: Instant
    private var granted: [Bool]
    /// By member: it refused its vote in this term.
    private var refused: [Bool]
    /// By voter: its recent acknowledgements of earlier leaders, on this member's clock; nil if it hasn't voted.
    private(set) var statements: [[AnswerRecord.Answer]?]

    init(me: MemberID, ownTicket: UInt64 = 0, now: Instant) {
        openedAt = now
        self.ownTicket = ownTicket
        askAgainAt = now
        granted = Array(repeating: false, count: Limits.memberSlotsMax)
        refused = granted
        statements = Array(repeating: nil, count: Limits.memberSlotsMax)
        granted[me.index] = true
    }

    mutating func grant(_ member: MemberID, _ statement: [AnswerRecord.Answer]? = nil) {
        granted[member.index] = true
        statements[member.index] = statement
    }

    mutating func refuse(_ member: MemberID) { refused[member.index] = true }

    func has(_ member: MemberID) -> Bool { granted[member.index] }

    /// The member has neither granted nor refused its vote.
    func isOpen(_ member: MemberID) -> Bool { !granted[member.index] && !refused[member.index] }
}

/// This member's own vote in its term, and whether that is on disk.
struct OwnVote: Sendable {
    private(set) var candidate: MemberID?
    /// The term or vote changed and isn't handed to storage yet.
    private(set) var isDirty = false
    /// The ticket of the latest write.
    private(set) var ticket: UInt64 = 0

    /// - Parameter recovered: the vote on disk for the current term.
    init(recovered: MemberID?) { candidate = recovered }

    mutating func beginTerm() {
        candidate = nil
        isDirty = true
    }

    mutating func give(to candidate: MemberID) { self.candidate = candidate }

    /// Clears the vote in memory, as `StorageOperation.forgotten` does on disk.
    mutating func forget() { candidate = nil }

    mutating func writing(ticket: UInt64) {
        isDirty = false
        self.ticket = ticket
    }
}
