// Ownership: when this member may own the VIP, and why no two members do (the "One owner" guarantee in DESIGN.md).
//
// The lease grants the VIP; the leader role doesn't. An "answer" is a member's acknowledgement of a heartbeat round.
// Three facts rule out two owners:
//   1. A leader owns the VIP only until `sent(r) + lease`, where a majority answered its round r.
//   2. A member that answered another's round at time t neither votes nor campaigns before t + promise, even if its
//      term changes, unless that leader has released the VIP. The lease is shorter than the promise, and each round
//      carries both durations (`LeaseTerms`). In two cases only fact 3 protects: a planned transfer overrides the
//      promise for the candidate and its voters, and a deposed leader has made no promise to itself.
//   3. A new leader's majority includes at least one member that answered the last round of any earlier owner. Each
//      vote lists the leader terms that the voter answered recently, and how long ago. The new leader takes the VIP
//      only when every such term is released by its owner or has expired. A term expires at answer + lease, plus the
//      time for which a frozen machine may keep the address. That time is negligible behind a gate (nftables rules that
//      expire with the lease), and otherwise the address's kernel lifetime, which `trust` ignores. Each round says
//      whether the leader has a gate, and a leader that loses its gate restarts its lease. Any majority of the voters
//      is enough, because it intersects every earlier owner's majority; late votes may form a majority with a shorter
//      wait. Majorities before and after a membership change intersect too (Roster), and a leader starts no such change
//      while it waits for an earlier owner.
//
// A member that has just started may have forgotten an answer. It reports a placeholder that no release can cancel. A
// process that was restarted after a crash keeps its answers (Promises.swift).
//
// Gray & Cheriton 1989 (leases); Ongaro's dissertation 6.4.1 (clock-based leadership).

/// When this member last answered the heartbeats of each recent leader, itself as leader included.
struct AnswerRecord: Sendable {
    struct Answer: Equatable, Sendable {
        /// nil: an answer forgotten in a restart, to any leader.
        var leader: MemberID?
        var term: UInt64
        /// The leader said that a gate enforces its ownership.
        var isGated: Bool
        /// The lease terms of the round. For a forgotten answer, the longest possible ones.
        var leaseTerms: LeaseTerms
        var at: Instant

        func dated(_ at: Instant) -> Answer {
            Answer(leader: leader, term: term, isGated: isGated, leaseTerms: leaseTerms, at: at)
        }

        /// When the answer can be discarded. This is 25% later than any new leader waits, to allow for clock drift.
        fileprivate var endsAt: Instant {
            at.advanced(
                by: .nanoseconds(max(leaseTerms.lease + Timing.addressLifetime, leaseTerms.promise).nanoseconds / 4 * 5)
            )
        }
    }

    private(set) var answers: [Answer]

    /// - Parameters:
    ///   - leaseTerms: the lease terms to assume for a forgotten answer.
    ///   - kept: the answers preserved from the previous run; nil if they were lost.
    init(start: Instant, leaseTerms: LeaseTerms, kept: [Answer]? = nil) {
        answers =
            kept?.map { $0.dated(min($0.at, start)) }
            ?? [Answer(leader: nil, term: 0, isGated: false, leaseTerms: leaseTerms, at: start)]
    }

    mutating func record(leader: MemberID, term: UInt64, isGated: Bool, leaseTerms: LeaseTerms, at now: Instant) {
        if let position = answers.firstIndex(where: {
            $0.leader == leader && $0.term == term && $0.isGated == isGated && $0.leaseTerms == leaseTerms
        }) {
            answers[position].at = max(answers[position].at, now)
        } else {
            answers.append(Answer(leader: leader, term: term, isGated: isGated, leaseTerms: leaseTerms, at: now))
        }
    }

    /// When the last promise of `me` ends; nil if there is none. Answers to `me` itself and released ones don't count.
    func promiseEnd(of me: MemberID, released: ReleasedTerms, countsForgotten: Bool) -> Instant? {
        var latest: Instant?
        for answer in answers where answer.leader != me && !released.covers(answer) {
            if answer.leader == nil, !countsForgotten { continue }
            let end = answer.at.advanced(by: answer.leaseTerms.promise)
            latest = max(latest ?? end, end)
        }
        return latest
    }

    /// Discards released and expired answers.
    mutating func prune(now: Instant, released: ReleasedTerms) {
        answers.removeAll { $0.endsAt < now || released.covers($0) }
    }
}

/// For each member, the term up to which it is known to have released the VIP.
struct ReleasedTerms: Equatable, Sendable {
    private(set) var terms: [UInt64]

    init(_ terms: [UInt64] = []) {
        self.terms = terms + Array(repeating: 0, count: max(0, Limits.memberSlotsMax - terms.count))
    }

    func covers(_ answer: AnswerRecord.Answer) -> Bool {
        answer.leader.map { terms[$0.index] >= answer.term } ?? false
    }

    /// Returns true if the term is higher than the known one.
    mutating func insert(_ member: MemberID, upTo term: UInt64) -> Bool {
        guard term > terms[member.index] else { return false }
        terms[member.index] = term
        return true
    }
}

/// The earlier owners that a new leader must wait for before it may own the VIP (fact 3).
struct OwnershipBarrier: Sendable {
    /// By voter: the answers whose terms must expire or be released, or nil if it hasn't voted. Empty once the wait is
    /// over.
    private var statements: [[AnswerRecord.Answer]?] = []

    init() {}

    /// - Parameter own: this member's own answers, because it is a voter too.
    init(_ ballot: Ballot, own: [AnswerRecord.Answer], of me: MemberID) {
        statements = ballot.statements
        statements[me.index] = own
    }

    /// Adds a vote that arrived after the election. It may shorten the wait.
    mutating func addVote(_ statement: [AnswerRecord.Answer], of voter: MemberID) {
        guard !statements.isEmpty, statements[voter.index] == nil else { return }
        statements[voter.index] = statement
    }

    mutating func lift() { statements = [] }

    /// When the last unreleased earlier ownership expires; nil if there is none. Any majority of the voters is enough,
    /// so the one with the earliest end counts. Otherwise a voter that has just started would delay a planned move.
    /// - Parameter tail: how long an earlier owner may have kept the VIP after an answer.
    func end(_ roster: Roster, released: ReleasedTerms, tail: (AnswerRecord.Answer) -> Duration) -> Instant? {
        guard !statements.isEmpty else { return nil }
        let ends = statements.map { statement -> Instant? in
            guard let statement else { return nil }
            let open = statement.filter { !released.covers($0) }
            return open.map { $0.at.advanced(by: tail($0)) }.max() ?? Instant(nanoseconds: 0)
        }
        let end = ends.compactMap(\.self).sorted().first { end in
            roster.isMajority { ends[$0.index].map { $0 <= end } ?? false }
        }
        // Membership can't change during the wait, so a majority has voted. As a fallback, wait for all voters.
        let latest = end ?? ends.compactMap(\.self).max()
        return latest?.nanoseconds == 0 ? nil : latest
    }
}

/// The leader's side of the lease.
struct LeaderLease: Sendable {
    private var rounds: [(round: UInt64, sentAt: Instant)] = []
    private(set) var round: UInt64 = 0
    /// For each member, when the latest round it answered was sent. The leader answers itself at once.
    private var answered: [Instant?]
    private let me: MemberID
    /// When this member became the leader.
    let begunAt: Instant
    /// The leader doesn't step down before this time, even without answers.
    private var graceUntil: Instant

    init(me: MemberID, now: Instant) {
        answered = Array(repeating: nil, count: Limits.memberSlotsMax)
        self.me = me
        begunAt = now
        graceUntil = now
    }

    /// Records a round that is sent now, and returns its number.
    mutating func begin(now: Instant) -> UInt64 {
        round += 1
        rounds.append((round, now))
        if rounds.count > 64 { rounds.removeFirst() }
        answered[me.index] = now
        return round
    }

    /// When a round was sent; nil unless it is among the last 64.
    func sentAt(_ round: UInt64) -> Instant? { rounds.last { $0.round == round }?.sentAt }

    /// Discards all rounds and answers. Round numbers keep increasing.
    mutating func forget() {
        rounds = []
        answered = Array(repeating: nil, count: answered.count)
    }

    /// Discards a member's answer, because its slot was reassigned.
    mutating func forget(_ member: MemberID) { answered[member.index] = nil }

    mutating func giveGrace(until end: Instant) { graceUntil = max(graceUntil, end) }

    /// When the leader steps down unless a majority answers.
    /// - Parameter timeout: how long the leader continues after the last round that a majority answered.
    func quorumDeadline(_ roster: Roster, timeout: Duration) -> Instant {
        max((majorityAnswered(roster) ?? begunAt).advanced(by: timeout), graceUntil)
    }

    mutating func answer(round: UInt64, from member: MemberID) {
        guard let sentAt = sentAt(round) else { return }
        answered[member.index] = max(answered[member.index] ?? sentAt, sentAt)
    }

    /// The send time of the latest round that a majority has answered or passed.
    func majorityAnswered(_ roster: Roster) -> Instant? { roster.agreed { answered[$0.index] } }
}
