// RoleHistory: tracks the leader and the VIP's owner as this node sees them, the duration of the last failover, and how
// close the lease came to expiring. For display only. Pure. Control thread.

package import Gossip

package struct RoleHistory: Sendable {
    package struct Holding: Sendable, Equatable {
        package var member: MemberID?
        /// When this node found out.
        package var since: Instant
    }

    /// A move of the VIP, as far as another node than the former owner can see it.
    package struct Move: Sendable, Equatable {
        package let from: MemberID
        /// When the former owner was last heard with the VIP, and the time since then.
        package let lastHeardAt: Instant
        package let gap: Duration

        package init(from: MemberID, lastHeardAt: Instant, now: Instant) {
            self.from = from
            self.lastHeardAt = lastHeardAt
            gap = max(.zero, lastHeardAt.duration(to: now))
        }
    }

    package private(set) var leader: Holding
    package private(set) var owner: Holding
    /// The current owner, or else the last known one.
    package private(set) var lastOwner: MemberID?
    /// The last owner other than this node, and when it was last seen owning the VIP.
    private var lastOther: (member: MemberID, at: Instant)?
    /// When each member's fence last reported that its main process had exited.
    package var exits: [MemberID: Instant] = [:]
    /// The minimum remaining lease time before a renewal, since the last `resetLeaseLow`.
    private var leaseLow: Duration?

    package init(now: Instant) {
        leader = Holding(since: now)
        owner = Holding(since: now)
    }

    /// Call this in every iteration of the control loop.
    /// - Parameter ownerContactAt: when the owner was last heard, if it is another node.
    package mutating func observe(leader: MemberID?, owner: MemberID?, ownerContactAt: Instant?, now: Instant) {
        if leader != self.leader.member { self.leader = Holding(member: leader, since: now) }
        if owner != self.owner.member { self.owner = Holding(member: owner, since: now) }
        lastOwner = owner ?? lastOwner
        if let owner, let ownerContactAt { lastOther = (owner, ownerContactAt) }
    }

    /// Call this when acquiring the VIP. Returns nil if no other node has had it since the last call.
    package mutating func completeMove(now: Instant) -> Move? {
        defer { lastOther = nil }
        return lastOther.map { Move(from: $0.member, lastHeardAt: $0.at, now: now) }
    }

    /// Records the remaining lease time just before a possible renewal.
    package mutating func recordLease(_ remaining: Duration) { leaseLow = min(leaseLow ?? remaining, remaining) }

    /// The minimum remaining lease time since the last call; nil if there was no lease.
    package mutating func resetLeaseLow() -> Duration? {
        defer { leaseLow = nil }
        return leaseLow
    }
}
