// Member+Status: read-only queries for the runtime and the status report.

/// One peer as this member knows it.
public struct PeerStatus: Equatable, Sendable {
    public let member: MemberID
    public let isAlive: Bool
    /// Time since the last message directly from the peer.
    public let sinceLastContact: Duration?
    /// Time since the last sign of life, which may have come through another member.
    public let lastAlive: Duration?
    public let roundTrip: Duration?
    /// From the peer's last summary; nil before the first one.
    public let role: Role?
    public let applied: UInt64?
    public let configuration: UInt64?
    /// Digests of the sections of the peer's configuration; empty before its first summary.
    public let sections: [UInt32]
    public let condition: Summary.Condition?
    /// The peer still serves connections from before it handed over the VIP.
    public let isDraining: Bool
}

extension Member {
    /// The known leader, learned from peers' summaries if this member receives no heartbeats.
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
                sinceLastContact: peer.lastContactAt?.duration(to: now), lastAlive: peer.aliveAt?.duration(to: now),
                roundTrip: peer.roundTrip, role: peer.summary?.role,
                applied: peer.summary?.applied, configuration: peer.summary?.configuration,
                sections: peer.summary?.sections ?? [], condition: shownCondition(of: member),
                isDraining: peer.flows.drainedTerm > 0 && !peer.flows.isExpected)
        }
    }

    /// A witness always reports that it can't serve clients. Hide that, because it isn't a problem.
    private func shownCondition(of member: MemberID) -> Summary.Condition? {
        var condition = peers[member.index].summary?.condition
        if configuration.isAside(member) { condition?.answersClients = true }
        return condition
    }

    /// This member leads and has applied all entries from earlier terms.
    public var hasAppliedOwnTerm: Bool { role == .leader && log.term(at: appliedIndex) == term }

    /// This member has committed entries that its leader lacks, unless the last heartbeat has arrived out of order.
    public var isAheadOfLeader: Bool { termLeader?.isBehind ?? false }

    /// All live members have applied the log up to `index`.
    public func isEverywhere(_ index: UInt64, now: Instant) -> Bool {
        appliedIndex >= index
            && configuration.peers.allSatisfy {
                !isAlive($0, now: now) || (peers[$0.index].summary?.applied ?? 0) >= index
            }
    }

    /// The member started with an empty disk, and doesn't vote yet.
    public func isRecovering(_ member: MemberID) -> Bool {
        member == me ? isRecovering : peers[member.index].summary?.isRecovering ?? true
    }

    /// When the last message came directly from the member; nil if none has.
    public func lastContactAt(_ member: MemberID) -> Instant? { peers[member.index].lastContactAt }

    /// Why a handover to `target` (nil: any member) can't start now; nil if it can.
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

    /// This member leads and may own the VIP, but its fence has failed to add it for more than 500 ms.
    public func lacksVIP(now: Instant) -> Bool {
        role == .leader && fence.missingSince.map { $0.duration(to: now) > .milliseconds(500) } ?? false
    }

    /// This member neither leads nor holds the VIP.
    public var isIdle: Bool { role != .leader && fence.isIdle }

    /// This member has given up the VIP and still serves its existing connections.
    public var isDraining: Bool { move.drainedTerm > 0 }

    /// The storage error that keeps this member from voting; nil while storage works.
    public var storageProblem: String? { storageFault }
}
