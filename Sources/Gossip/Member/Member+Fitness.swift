// Member+Fitness: a leader hands over to a fitter or preferred follower. See "Who should lead" in DESIGN.md.
//
// Members gossip their condition: whether they can serve clients (fence, workers, listeners), whether they reach their
// gateway, and how many servers they reach. A leader that has been strictly less fit than a follower for `fitnessHold`
// hands over to the fittest one. The successor then stays for `holdDown` unless it can't serve clients at all, so that
// the VIP doesn't flap between two nodes with failing checks. A lost link is unambiguous: it is announced at once and
// skips `fitnessHold`. Priorities (none by default) move leadership to an equally fit follower of higher priority after
// `preemptHold`. That delay grows each time the follower goes away.
//
// A witness (`votesOnly`) never takes the VIP. It leads only when no other member can, so that changes are committed
// and other members are synced, and hands over to the first member that may own the VIP.

extension Member {
    static var holdDown: Duration { .seconds(10) }

    /// A leader without a link waits for one summary interval. If the whole switch failed, its peers report that too.
    private var hold: Duration {
        fitness.hasLink
            ? configuration.leadership.fitnessHold : min(timing.summary, configuration.leadership.fitnessHold)
    }

    /// An evacuated member votes, but leads only while no other member can serve clients as well.
    public func isEvacuated(_ member: MemberID) -> Bool { fitness.evacuatedMembers.contains(member) }

    /// This member's fitness.
    public var condition: Summary.Condition {
        var condition = fitness.condition(
            fence: fence, isGateNeeded: configuration.hasVIP && configuration.fencing == .gate)
        condition.canWrite = storageFault == nil
        condition.failsChecks = !checks.result.isPassing
        condition.isEvacuated = isEvacuated(me)
        return condition
    }

    /// The condition that is sent to peers. A witness reports that it can't serve clients, so that a leader avoids it
    /// even if the leader's configuration or version doesn't know about `votesOnly`.
    var advertisedCondition: Summary.Condition {
        var reported = condition
        if configuration.isAside(me) { reported.answersClients = false }
        return reported
    }

    /// A member's last reported condition. A leader doesn't report whether it is on the VIP's link, so a former leader
    /// counts as equal to this member in that until it sends another summary.
    public func reportedCondition(of peer: MemberID) -> Summary.Condition? {
        if peer == me { return advertisedCondition }
        guard let summary = peers[peer.index].summary else { return nil }
        var reported = summary.condition
        if summary.role == .leader { reported.isOffLink = condition.isOffLink }
        reported.isEvacuated = isEvacuated(peer)
        return reported
    }

    /// The reachable members with working disks that may take over, limited to `target` if given. Members that are off
    /// the VIP's link are included only if all candidates are.
    func successors(to target: MemberID?, now: Instant) -> [MemberID] {
        let reachable = configuration.peers.filter {
            hasRecentContact($0, now: now) && (target == nil || $0 == target) && !configuration.isAside($0)
                && peers[$0.index].summary?.condition.canWrite != false
        }
        let near = reachable.filter { reportedCondition(of: $0)?.isOffLink != true }
        return near.isEmpty ? reachable : near
    }

    mutating func linkChanged(_ isUp: Bool, now: Instant) {
        guard fitness.link(isUp: isUp) else { return }
        preemption.linkChanged()
        nextSummary = now
    }

    /// As leader: a handover may begin. If this member's disk is failing, a commit must first prove that the other disks
    /// work.
    var mayMoveOn: Bool {
        move.handover == nil && !move.hasResigned && !lacksDisks
            && (storageFault == nil || commitIndex >= log.lastIndex)
    }

    /// As leader: hands over once another member has been fitter or preferred for long enough.
    mutating func moveOn(now: Instant) {
        guard move.handover == nil, !move.hasResigned else { return }
        guard mayMoveOn else { return preemption.end() }
        let mine = advertisedCondition
        let followers = successors(to: nil, now: now).filter { peers[$0.index].summary != nil }
        let fitter = followers.filter { isFitter($0, than: me, now: now) }
        let preferred = followers.filter { isPreferred($0, to: mine) }
        let wait = preferred.map { preemptHold(for: $0, now: now) }.min() ?? configuration.leadership.preemptHold
        let reason = preemption.step(
            hasFitter: !fitter.isEmpty, hasPreferred: !preferred.isEmpty, holdTimes: holdTimes(mine, priority: wait),
            now: now)
        guard let reason else { return }
        let name = configuration.name(me)
        switch reason {
        case .fitness:
            let faults = describe(condition, now: now)
            logEvent(.handover, "\(name) hands over leadership: it is less fit than another node (\(faults))")
            // The best follower overall may lack something that this member has.
            let isBestFitter = best(of: followers).map(fitter.contains) ?? false
            wantHandover(to: isBestFitter ? nil : best(of: fitter), because: .unfit(faults: faults))
        case .priority:
            logEvent(.handover, "\(name) hands over to a node of higher priority")
            let trusted = preferred.filter { preemptHold(for: $0, now: now) <= wait }
            wantHandover(to: best(of: trusted), because: .priority)
        }
    }

    /// The first difference decides: standing, gaps, the rest of the condition, packet loss.
    public func isFitter(_ member: MemberID, than leader: MemberID, now: Instant) -> Bool {
        guard var offered = reportedCondition(of: member), let current = reportedCondition(of: leader) else {
            return false
        }
        // A leader that fails its checks hands over for that reason only in `tendChecks`.
        if current.failsChecks { offered.failsChecks = true }
        // The hold follows, so the dispute may still be open for that long.
        let isDisputed = leader == me && fitness.dispute.isOpen(at: now.advanced(by: hold))
        if isDisputed || !allowsMove(for: .missedBackend) { offered.reach = min(offered.reach, current.reach) }
        if offered.standing != current.standing { return offered.standing > current.standing }
        let gaps = fitness.gaps.deciding(for: member, against: leader, now: now)
        let hasOwnGap = NetworkFault.allCases.contains { gaps.has(member, $0, unlike: leader) }
        if hasOwnGap { return false }
        let losesNothing = gaps.canReplace(leader, with: member)
        let gains = gaps.missed(by: leader, unlike: member, now: now)
        if losesNothing, gains.contains(where: { allowsMove(for: $0.fault) }) { return true }
        if offered.rank != current.rank { return offered.rank > current.rank }
        return losesNothing && has(leader, .packetLoss, unlike: member) && allowsMove(for: .packetLoss)
    }

    private func isPreferred(_ peer: MemberID, to mine: Summary.Condition) -> Bool {
        guard configuration.leadership.priority(peer) > configuration.leadership.priority(me), !mine.failsChecks,
            reportedCondition(of: peer) ?? mine >= mine
        else { return false }
        // During a pause, the VIP couldn't leave the peer again if its fault came back.
        return NetworkFault.allCases.allSatisfy { !has(peer, $0, unlike: me) && allowsMove(for: $0) }
    }

    private static var preemptHoldMax: Duration { .seconds(600) }

    /// How long a preferred follower must be stable before it takes over. Backs off, so that a flapping node doesn't
    /// take the VIP down with it each time.
    func preemptHold(for member: MemberID, now: Instant) -> Duration {
        let (hold, losses) = (configuration.leadership.preemptHold, peers[member.index].losses)
        if losses.count(now: now) < 2 { return hold }
        return losses.holdDown(max(hold, .seconds(1)), atMost: Self.preemptHoldMax, now: now)
    }

    /// As leader: the preferred followers whose preemption is delayed, with their outages in the last hour.
    public func heldBack(now: Instant) -> [(member: MemberID, losses: Int, wait: Duration)] {
        guard role == .leader else { return [] }
        return configuration.peers.compactMap { peer in
            let wait = preemptHold(for: peer, now: now)
            guard wait > configuration.leadership.preemptHold, isAlive(peer, now: now),
                configuration.leadership.priority(peer) > configuration.leadership.priority(me)
            else { return nil }
            return (peer, peers[peer.index].losses.count(now: now), wait)
        }
    }

    private func holdTimes(_ mine: Summary.Condition, priority: Duration) -> Preemption.HoldTimes {
        // A witness hands over at once. After a failed handover it waits before it retries.
        let isAtOnce = configuration.isAside(me) && move.failedTarget == nil
        return Preemption.HoldTimes(
            fitness: isAtOnce ? .zero : hold, priority: priority,
            hasHoldDown: !isAtOnce && mine.answersClients && !mine.isOffLink)
    }

    /// Orders successors as `isFitter` does, then by not having failed the last handover, by priority and by log length.
    func rank(_ member: MemberID) -> SuccessorRank {
        SuccessorRank(
            condition: reportedCondition(of: member)
                ?? Summary.Condition(answersClients: false, reachesGateway: false, reach: 0, hasGate: false),
            gaps: fitness.gaps.missCount(of: member), isLossy: isLossy(member),
            hasFailed: member == move.failedTarget, priority: configuration.leadership.priority(member),
            logIndex: peers[member.index].progress.matchIndex)
    }

    func best(of members: [MemberID]) -> MemberID? {
        members.max { rank($0) < rank($1) }
    }

    private func describe(_ condition: Summary.Condition, now: Instant) -> String {
        var faults: [String] = []
        if configuration.isAside(me) {
            faults.append(configuration.roster.votes(me) ? "it only votes" : "it is no longer a member")
        }
        if condition.isEvacuated { faults.append("it is evacuated") }
        if condition.isOffLink { faults.append("it isn't on the VIP's link") }
        if !fitness.hasLink {
            faults.append("the VIP's interface has no link")
        } else if !condition.answersClients {
            faults.append("it can't serve clients")
        }
        if condition.failsChecks { faults.append("it fails a leadership check") }
        if condition.lacksRevision { faults.append("it can't use the agreed revision or state") }
        if !condition.reachesGateway { faults.append("its gateway doesn't respond") }
        if condition.reach == 0 { faults.append("it reaches no server") }
        if condition.reach == 1 { faults.append("it reaches fewer than half of the reachable servers") }
        if condition.reach > 0, let backend = missedBackends(of: me, now: now).first {
            faults.append("it reaches no server of backend \(backend)")
        }
        faults += missingAbilities(of: me, now: now).map { "it \($0.lack)" }
        if isLossy(me) { faults.append("it loses packets") }
        if !condition.canWrite { faults.append("its disk can't be written") }
        return faults.isEmpty ? "no local problem was found" : faults.joined(separator: ", ")
    }
}
