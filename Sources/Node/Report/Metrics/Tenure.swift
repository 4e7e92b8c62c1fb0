// Tenure: who leads and who owns the VIP, since when as this node saw it, what the last move took, and how close the
// lease came to its end. For people to look at. Pure. Control thread.

package import Gossip

package struct Tenure: Sendable {
    package struct Holding: Sendable, Equatable {
        package var member: MemberID?
        /// When this node found out.
        package var since: Instant
    }

    package private(set) var leader: Holding
    package private(set) var owner: Holding
    /// The present one, or the last that was known.
    package private(set) var lastOwner: MemberID?
    /// Another owner, and when it was last heard as one.
    private var lastOther: (member: MemberID, at: Instant)?
    /// The least that was left of the lease when it was renewed, since `takeLeaseLow`.
    private var leaseLow: Duration?

    package init(now: Instant) {
        leader = Holding(since: now)
        owner = Holding(since: now)
    }

    /// To be told in every turn.
    /// - Parameter ownerHeardAt: when the owner was last heard, if it is another node.
    package mutating func observe(leader: MemberID?, owner: MemberID?, ownerHeardAt: Instant?, now: Instant) {
        if leader != self.leader.member { self.leader = Holding(member: leader, since: now) }
        if owner != self.owner.member { self.owner = Holding(member: owner, since: now) }
        lastOwner = owner ?? lastOwner
        if let owner, let ownerHeardAt { lastOther = (owner, ownerHeardAt) }
    }

    /// As this node takes the VIP: from whom, and how long after that one was last heard with it; nil for the first time.
    package mutating func takeMove(now: Instant) -> (from: MemberID, after: Duration)? {
        defer { lastOther = nil }
        return lastOther.map { ($0.member, max(.zero, $0.at.duration(to: now))) }
    }

    /// What is left of this node's lease, just before something may renew it.
    package mutating func noteLease(_ remaining: Duration) { leaseLow = min(leaseLow ?? remaining, remaining) }

    /// The least that was left since the last call; nil when there was no lease.
    package mutating func takeLeaseLow() -> Duration? {
        defer { leaseLow = nil }
        return leaseLow
    }
}
