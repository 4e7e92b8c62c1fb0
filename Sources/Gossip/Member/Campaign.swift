// Campaign: when this member asks for votes, whom it has given its own, and whose it has. Pure values for
// Member+Election.swift and Member+Backoff.swift, which say what they are for.

/// When this member campaigns unless it hears a leader. The generator for its timeouts is the only one of a member.
struct ElectionTimer: Sendable {
    private var random: SplitMix64
    private let timing: Timing
    private(set) var endsAt: Instant
    /// It has waited a little longer than drawn, for another one's campaign.
    private var hasMadeWay = false
    /// Since when it lets members go first that can serve clients.
    private var deferredSince: Instant?

    init(seed: UInt64, timing: Timing, now: Instant) {
        random = SplitMix64(state: seed)
        self.timing = timing
        endsAt = now
        restart(now: now)
    }

    /// Draws anew how long this member waits.
    mutating func restart(now: Instant) {
        hasMadeWay = false
        endsAt = now.advanced(by: random.duration(timing.electionTimeoutMin, timing.electionTimeoutMax))
    }

    mutating func end(at instant: Instant) { endsAt = instant }

    /// Another one asked first, so it goes first. Once for each timeout: it may hear no answer, ever.
    mutating func makeWay(until instant: Instant) {
        guard !hasMadeWay else { return }
        hasMadeWay = true
        endsAt = max(endsAt, instant)
    }

    /// Whether better members still get time to be elected, which they do for `patience` from the first call on.
    mutating func isDeferring(for patience: Duration, now: Instant) -> Bool {
        let since = deferredSince ?? now
        deferredSince = since
        return now < since.advanced(by: patience)
    }

    /// There is a leader.
    mutating func endDeferring() { deferredSince = nil }
}

/// A campaign's votes.
struct Ballot: Sendable {
    /// When the campaign began.
    let openedAt: Instant
    /// The write of the candidate's own vote; it counts once durable.
    let ownTicket: UInt64
    /// When to ask again those who haven't answered.
    var askAgainAt: Instant
    private var granted: [Bool]
    /// Whose vote of this term is another one's.
    private var refused: [Bool]
    /// What each voter said about earlier leaders, on this member's clock; nil: it hasn't voted.
    private(set) var statements: [[AnswerRecord.Answer]?]

    init(me: MemberID, ownTicket: UInt64 = 0, now: Instant) {
        openedAt = now
        self.ownTicket = ownTicket
        askAgainAt = now
        granted = Array(repeating: false, count: Limits.seatsMax)
        refused = granted
        statements = Array(repeating: nil, count: Limits.seatsMax)
        granted[me.index] = true
    }

    mutating func grant(_ member: MemberID, _ statement: [AnswerRecord.Answer]? = nil) {
        granted[member.index] = true
        statements[member.index] = statement
    }

    mutating func refuse(_ member: MemberID) { refused[member.index] = true }

    func has(_ member: MemberID) -> Bool { granted[member.index] }

    /// Neither yes nor no.
    func isOpen(_ member: MemberID) -> Bool { !granted[member.index] && !refused[member.index] }
}

/// This member's own vote in its term, and whether that is on disk.
struct OwnVote: Sendable {
    private(set) var candidate: MemberID?
    /// The term or vote changed and isn't handed to storage yet.
    private(set) var isDirty = false
    /// The write of the last one.
    private(set) var ticket: UInt64 = 0

    /// - Parameter recovered: what the disk held for the present term.
    init(recovered: MemberID?) { candidate = recovered }

    mutating func beginTerm() {
        candidate = nil
        isDirty = true
    }

    mutating func give(to candidate: MemberID) { self.candidate = candidate }

    /// As `StorageOperation.forgotten` does on disk.
    mutating func forget() { candidate = nil }

    mutating func writing(ticket: UInt64) {
        isDirty = false
        self.ticket = ticket
    }
}
