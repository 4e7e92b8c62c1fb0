// Member+Forgetting: the survivor of a pair continues as a cluster of one (`triad forget`). See "Pairs" in Survivor/DESIGN.md.
//
//                 forgetPartner                  its disk is empty, and the files list it
//   voter ─────────────────────────▶ forgotten ───────────────────────────────────────────▶ learner
//                                     ⟲ it gets the committed entries if it asks, and learns from them of its removal
//
// A forgotten node keeps its slot but is no member. Nothing that it sends changes the log or the term, so two nodes that
// have forgotten each other never merge their logs.

/// What a member knows about the node that its cluster has forgotten.
struct ForgottenPeer: Sendable {
    static let noticeInterval = Duration.seconds(5)

    var noticeDueAt = Instant(nanoseconds: 0)
    /// When the node last reported an empty disk.
    var wasEmptyAt: Instant?
    /// When the node last reported that it has forgotten this one.
    var conflictAt: Instant?
}

/// Why a member may not forget its partner.
public enum ForgetObstacle: Equatable, Sendable {
    case noPair
    case partnerIsReachable
    /// The member doesn't own the VIP, so the partner may.
    case notServing
    /// The member's disk may lack acknowledged changes.
    case recovering
    case diskFails
}

extension Member {
    public func forgetObstacle(now: Instant) -> ForgetObstacle? {
        guard isPair, configuration.roster.votes(me), !isMisplaced else { return .noPair }
        if absentPartner(now: now) == nil { return .partnerIsReachable }
        if isRecovering || log.roster == nil { return .recovering }
        if configuration.hasVIP && !(isForced && holdsAddress) || move.hasResigned { return .notServing }
        return storageFault == nil ? nil : .diskFails
    }

    /// The log says that the cluster has continued without this node.
    public var wasForgotten: Bool { log.roster?.forgotten == me }

    /// The forgotten node has forgotten this one too, and runs as a cluster of its own.
    public func hasRivalCluster(now: Instant) -> Bool {
        guard let node = configuration.roster.forgotten, let heardAt = peers[node.index].forgotten.conflictAt else {
            return false
        }
        return heardAt.duration(to: now) < ForgottenPeer.noticeInterval.times(3)
    }

    /// The partner can't have led in a later term without this member's vote, so the next one is free for the entry. As
    /// the only voter, this member then commits its whole log, whose last entries the partner may have acknowledged.
    mutating func forgetPartner(now: Instant) {
        guard forgetObstacle(now: now) == nil, let partner = absentPartner(now: now), var roster = log.roster else {
            return
        }
        if breaks(.forgetDropsEntries), commitIndex >= log.rosterIndex { log.truncate(from: commitIndex + 1) }
        roster.forget(partner)
        becomeFollower(term: term + 1, leader: nil, now: now)
        appendAsLeader(roster.command, request: nil)
        becomeCandidate(now: now)
    }

    /// Called with each round of summaries.
    mutating func notifyForgotten(now: Instant) {
        guard let node = configuration.roster.forgotten, now >= peers[node.index].forgotten.noticeDueAt else { return }
        peers[node.index].forgotten.noticeDueAt = now.advanced(by: ForgottenPeer.noticeInterval)
        send(.forgotten, to: node)
    }

    mutating func receive(_ message: Message, fromForgotten node: MemberID, now: Instant) {
        switch message {
        case .summary(let summary):
            peers[node.index].forgotten.wasEmptyAt = summary.isRecovering ? now : nil
            // It needs nothing after the entry that removes it.
            guard summary.applied < log.rosterIndex else { return }
            catchUp(node, from: summary.applied)
            // It may have served alone until now.
            survivor.owesAnnouncement = true
        case .snapshotReply(_, let lastIndex, let received):
            receiveSnapshotReply(lastIndex: lastIndex, received: received, from: node)
        case .forgotten: peers[node.index].forgotten.conflictAt = now
        default: break
        }
    }

    /// A forgotten node returns only with an empty disk. Its old one may hold another cluster's log.
    func mayReturn(_ node: MemberID, now: Instant) -> Bool { isFresh(peers[node.index].forgotten.wasEmptyAt, now: now) }
}
