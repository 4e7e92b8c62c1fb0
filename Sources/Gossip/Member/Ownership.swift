// Ownership: when this member may own the VIP, and why no two do: the promise "One owner" in DESIGN.md.
//
// The lease gives the VIP, not the role. Three facts make two owners impossible:
//   1. A leader owns only until `sent(r) + lease`, where a majority answered its round r.
//   2. Who answered another's round at time t neither votes nor campaigns before t + promise, in whatever term it is by
//      then, unless that leader has let go; and lease is shorter than that. The leader says with the round how long both are
//      (`LeaseTerms`). Fact 3 alone protects where this doesn't hold: a planned transfer sets the promise aside (for the one who
//      asks, and for those who vote for it), and a leader that is deposed owes itself nothing.
//   3. A new leader was voted for by a majority, so by at least one member that answered the last round of any
//      earlier owner. Each voter tells which leader terms it answered lately and how long ago. The new leader
//      takes the VIP only when every such term is released (its owner let go), or over: answer + lease, and what may
//      outlive a lease on a node that stopped whole: behind a gate next to nothing, else the kernel lifetime of the
//      address (which `trust` doesn't wait for). A leader says with each round which of the two it is; one whose gate
//      is lost starts its lease anew. Any majority among its voters will do, since each one meets the majority of any
//      earlier owner; votes that come late may still make up a better one. Where members change, majorities before and after
//      meet (Roster), and a leader changes none before it has nobody to wait for.
// A member that just started may have forgotten an answer; it says so with an entry that nothing releases. One that was started
// again after a fault has forgotten none (Promises.swift).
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
        /// What the leader said that the answer means; of a forgotten one the most that it can.
        var bond: LeaseTerms
        var at: Instant

        /// Nothing depends on it any more. A little longer than any new leader waits: clocks may run at slightly different rates.
        fileprivate var endsAt: Instant {
            at.advanced(by: max(bond.lease + Timing.addressLifetime, bond.promise) * 5 / 4)
        }
    }

    private(set) var answers: [Answer]

    /// - Parameters:
    ///   - bond: what a forgotten answer may mean.
    ///   - kept: what the process remembers of its last life; nil: nothing.
    init(start: Instant, bond: LeaseTerms, kept: [Answer]? = nil) {
        answers = kept ?? [Answer(leader: nil, term: 0, isGated: false, bond: bond, at: start)]
    }

    mutating func note(leader: MemberID, term: UInt64, isGated: Bool, bond: LeaseTerms, at now: Instant) {
        if let place = answers.firstIndex(where: {
            $0.leader == leader && $0.term == term && $0.isGated == isGated && $0.bond == bond
        }) {
            answers[place].at = max(answers[place].at, now)
        } else {
            answers.append(Answer(leader: leader, term: term, isGated: isGated, bond: bond, at: now))
        }
    }

    /// Until when they bind `me`: those to others, or forgotten, and not released. nil: none does.
    func promiseEnd(of me: MemberID, released: ReleasedTerms, countsForgotten: Bool) -> Instant? {
        var latest: Instant?
        for answer in answers where answer.leader != me && !released.covers(answer) {
            if answer.leader == nil, !countsForgotten { continue }
            let end = answer.at.advanced(by: answer.bond.promise)
            latest = max(latest ?? end, end)
        }
        return latest
    }

    /// Forgets what can't matter any more: released, or over.
    mutating func prune(now: Instant, released: ReleasedTerms) {
        answers.removeAll { $0.endsAt < now || released.covers($0) }
    }
}

/// For each member, up to which term it is known to have let go of the VIP.
struct ReleasedTerms: Equatable, Sendable {
    private(set) var terms: [UInt64]

    init(_ terms: [UInt64] = []) {
        self.terms = terms + Array(repeating: 0, count: max(0, Limits.seatsMax - terms.count))
    }

    func covers(_ answer: AnswerRecord.Answer) -> Bool {
        answer.leader.map { terms[$0.index] >= answer.term } ?? false
    }

    /// True when that is news.
    mutating func insert(_ member: MemberID, upTo term: UInt64) -> Bool {
        guard term > terms[member.index] else { return false }
        terms[member.index] = term
        return true
    }
}

/// What a new leader has to wait for before it may own the VIP (fact 3).
struct OwnershipBarrier: Sendable {
    /// For each voter the leaders' terms that have to be over or released; nil: it hasn't voted. Empty once nothing is
    /// left to wait for.
    private var statements: [[AnswerRecord.Answer]?] = []

    init() {}

    /// - Parameter own: what this member itself knows; it voted, too.
    init(_ ballot: Ballot, own: [AnswerRecord.Answer], of me: MemberID) {
        statements = ballot.statements
        statements[me.index] = own
    }

    /// A vote that comes when the election is over may still end the wait sooner.
    mutating func hear(_ statement: [AnswerRecord.Answer], of voter: MemberID) {
        guard !statements.isEmpty, statements[voter.index] == nil else { return }
        statements[voter.index] = statement
    }

    mutating func lift() { statements = [] }

    /// When the last earlier owner that isn't known to have let go is over; nil when there is none. What a majority of
    /// voters says is enough, so the one that says it soonest: a voter that has just started would otherwise hold up a
    /// planned move.
    /// - Parameter tail: how long an earlier owner may have gone on after that answer.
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
        // While it waits members don't change, so a majority has voted; else everybody's word would count.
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
    /// When this member came to lead.
    let begunAt: Instant
    /// The leader doesn't step down before this, answers or not.
    private var graceUntil: Instant

    init(me: MemberID, now: Instant) {
        answered = Array(repeating: nil, count: Limits.seatsMax)
        self.me = me
        begunAt = now
        graceUntil = now
    }

    /// Numbers a round that is sent now.
    mutating func begin(now: Instant) -> UInt64 {
        round += 1
        rounds.append((round, now))
        if rounds.count > 64 { rounds.removeFirst() }
        answered[me.index] = now
        return round
    }

    /// When a round was sent, if it was not too long ago.
    func sentAt(_ round: UInt64) -> Instant? { rounds.last { $0.round == round }?.sentAt }

    /// Nothing answered so far counts any more; the numbers go on.
    mutating func forget() {
        rounds = []
        answered = Array(repeating: nil, count: answered.count)
    }

    /// Another member has its seat.
    mutating func forget(_ member: MemberID) { answered[member.index] = nil }

    mutating func giveGrace(until end: Instant) { graceUntil = max(graceUntil, end) }

    /// When the leader steps down unless a majority answers.
    /// - Parameter patience: how long it leads on after the last round that a majority has answered.
    func quorumDeadline(_ roster: Roster, patience: Duration) -> Instant {
        max((majorityAnswered(roster) ?? begunAt).advanced(by: patience), graceUntil)
    }

    mutating func answer(round: UInt64, from member: MemberID) {
        guard let sentAt = sentAt(round) else { return }
        answered[member.index] = max(answered[member.index] ?? sentAt, sentAt)
    }

    /// When the latest round was sent that a majority has answered since.
    func majorityAnswered(_ roster: Roster) -> Instant? { roster.agreed { answered[$0.index] } }
}
