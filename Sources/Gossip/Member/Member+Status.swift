// Member+Status: what people and the shell may ask a member. Reads only.

/// One peer as this member knows it.
public struct PeerStatus: Equatable, Sendable {
    public let member: MemberID
    public let isAlive: Bool
    /// Since the last message straight from it.
    public let lastHeard: Duration?
    public let roundTrip: Duration?
    /// As it said last; nil before it said anything.
    public let role: Role?
    public let applied: UInt64?
    public let configuration: UInt64?
    /// Digests of its configuration's sections; empty before it said anything.
    public let sections: [UInt32]
    public let condition: Summary.Condition?
    /// It still serves connections of a VIP that it gave away.
    public let isDraining: Bool
}

extension Member {
    /// The leader as far as this member knows, through a peer if it doesn't hear it itself.
    public func knownLeader(now: Instant) -> MemberID? {
        if let currentLeader { return currentLeader }
        return freshSummaries(now: now).filter { $0.term >= term }.max { $0.term < $1.term }?.leader
    }

    /// A majority backs a leader, as far as this member knows.
    public func hasQuorum(now: Instant) -> Bool {
        if role == .leader { return leaseEnd.map { now < $0 } ?? false }
        return knownLeader(now: now).map { isAlive($0, now: now) } ?? false
    }

    /// Time left of the lease; nil unless this member leads.
    public func leaseRemaining(now: Instant) -> Duration? {
        leaseEnd.map { now < $0 ? now.duration(to: $0) : .zero }
    }

    public func peerStatus(now: Instant) -> [PeerStatus] {
        configuration.peers.map { member in
            let peer = peers[member.index]
            return PeerStatus(
                member: member, isAlive: isAlive(member, now: now),
                lastHeard: peer.heardAt?.duration(to: now), roundTrip: peer.roundTrip, role: peer.summary?.role,
                applied: peer.summary?.applied, configuration: peer.summary?.configuration,
                sections: peer.summary?.sections ?? [], condition: shownCondition(of: member),
                isDraining: peer.flows.drainedTerm > 0 && !peer.flows.isExpected)
        }
    }

    /// Whether a member that only votes answers clients is nobody's worry: it says no.
    private func shownCondition(of member: MemberID) -> Summary.Condition? {
        var condition = peers[member.index].summary?.condition
        if configuration.isAside(member) { condition?.answersClients = true }
        return condition
    }

    /// As leader: it has applied everything that was agreed before its time.
    public var hasAppliedOwnTerm: Bool { role == .leader && log.term(at: appliedIndex) == term }

    /// All live members have applied the log up to there.
    public func isEverywhere(_ index: UInt64, now: Instant) -> Bool {
        appliedIndex >= index
            && configuration.peers.allSatisfy {
                !isAlive($0, now: now) || (peers[$0.index].summary?.applied ?? 0) >= index
            }
    }

    /// When that member was last heard itself; nil when never.
    public func heardAt(_ member: MemberID) -> Instant? { peers[member.index].heardAt }

    /// A hand-over to this member (or to anyone) could begin now; else why not.
    public func handoverProblem(to target: MemberID?, now: Instant) -> String? {
        guard role == .leader else { return "this node is not the leader" }
        if target == me { return "\(configuration.name(me)) is already the leader" }
        if let problem = disksProblem(now: now) { return "\(problem), so no other node can be elected" }
        if let target, configuration.isAside(target) { return "\(whyAside(target)): it never owns the VIP" }
        if !successors(to: target, now: now).isEmpty { return nil }
        if let target, failingDisks.contains(target) {
            return "\(configuration.name(target)) can't be elected: its disk can't be written"
        }
        return target.map { "\(configuration.name($0)) is unreachable" } ?? "no other node is reachable"
    }

    func whyAside(_ member: MemberID) -> String {
        configuration.name(member)
            + (configuration.roster.votes(member) ? " only votes (votesOnly)" : " isn't a member")
    }

    /// This member leads, may own the VIP, and its fence hasn't got it for a while.
    public func lacksVIP(now: Instant) -> Bool {
        role == .leader && fence.missingSince.map { $0.duration(to: now) > .milliseconds(500) } ?? false
    }

    /// Neither the lead nor the VIP is here (any more).
    public var isIdle: Bool { role != .leader && fence.isIdle }

    /// This member gave the VIP away in a planned move and goes on serving the connections it had.
    public var isDraining: Bool { move.drainedTerm > 0 }

    /// Why this member gives no votes; nil when its storage works.
    public var storageProblem: String? { storageFault }
}
