// Member+Fitness: a leader that should not lead hands over. DESIGN.md ("Who should lead") says why.
//
// Members gossip their condition: whether they answer clients (fence, workers, listeners), whether they reach their
// gateway, and how many servers. A leader that has been strictly less fit than a follower for `fitnessHold` hands over
// to the fittest. A leader that came to lead that way stays for `holdDown` unless it can't answer clients at all, so
// that two nodes with failing checks don't pass the VIP to and fro. A link that is down is certain: it is told at once,
// and needs no `fitnessHold`. Priorities (none by default) move the lead to an equally fit follower of higher priority
// after `preemptHold`, and later each time that this one has gone away again.
//
// A member that only votes (a witness) never takes the VIP. It leads where nobody else can, so that changes are agreed on and
// others are brought up to date, and hands over to the first that may own the VIP.

extension Member {
    static var holdDown: Duration { .seconds(10) }

    /// A leader without a link goes on for one summary more: where a whole switch died, the others tell it meanwhile.
    private var hold: Duration {
        fitness.hasLink
            ? configuration.leadership.fitnessHold : min(timing.summary, configuration.leadership.fitnessHold)
    }

    /// How fit this member is, as it tells its peers.
    public var condition: Summary.Condition {
        var condition = fitness.condition(
            fence: fence, isGateNeeded: configuration.hasVIP && configuration.fencing == .gate)
        condition.canWrite = storageFault == nil
        return condition
    }

    /// The same for peers: who only votes is of no use to clients, which a leader understands whose file doesn't say so, or
    /// whose version doesn't know it.
    var toldCondition: Summary.Condition {
        var told = condition
        if configuration.isAside(me) { told.answersClients = false }
        return told
    }

    /// Who may take over, of those heard lately whose disks work: `target`, or any but those off the VIP's link where another
    /// one isn't.
    func successors(to target: MemberID?, now: Instant) -> [MemberID] {
        let heard = configuration.peers.filter {
            isHeard($0, now: now) && (target == nil || $0 == target) && !configuration.isAside($0)
                && peers[$0.index].summary?.condition.canWrite != false
        }
        let near = heard.filter { peers[$0.index].summary?.condition.isOffLink != true }
        return near.isEmpty ? heard : near
    }

    mutating func linkChanged(_ isUp: Bool, now: Instant) {
        guard fitness.link(isUp: isUp) else { return }
        preemption.linkChanged()
        nextSummary = now
    }

    /// Own observations against what anyone who is heard from reaches: what a dead member saw last says nothing.
    mutating func countReach() {
        guard fitness.isReachStale else { return }
        let live = views.indices.filter { $0 != me.index && peers[$0].wasAlive }
        var reached = 0
        var reachable = 0
        for server in servers {
            let record = table[server]
            if record?.admin == .maint { continue }
            let isMine = views[me.index][server]?.health.answers == true
            if isMine { reached += 1 }
            let isAgreed = record?.health.answers == true
            if isMine || isAgreed || live.contains(where: { views[$0][server]?.health.answers == true }) {
                reachable += 1
            }
        }
        fitness.count(reached: reached, of: reachable)
    }

    /// As leader: looks whether another member should lead, and hands over when it has long enough.
    mutating func moveOn(now: Instant) {
        guard move.handover == nil, !move.hasResigned else { return }
        // With its own disk in doubt, the others' have to have proved that they work.
        if lacksDisks || storageFault != nil && commitIndex < log.lastIndex { return preemption.end() }
        let mine = toldCondition
        let followers = successors(to: nil, now: now).filter { peers[$0.index].summary != nil }
        let fitter = followers.filter { mine < (peers[$0.index].summary?.condition ?? mine) }
        let preferred = followers.filter {
            !((peers[$0.index].summary?.condition ?? mine) < mine)
                && configuration.leadership.priority($0) > configuration.leadership.priority(me)
        }
        let wait = preferred.map { preemptHold(for: $0, now: now) }.min() ?? configuration.leadership.preemptHold
        let reason = preemption.step(
            hasFitter: !fitter.isEmpty, hasPreferred: !preferred.isEmpty, patience: patience(mine, priority: wait),
            now: now)
        guard let reason else { return }
        let name = configuration.name(me)
        switch reason {
        case .fitness:
            note(.handover, "\(name) hands over leadership: it is less fit than another node (\(describe(condition)))")
            wantHandover(to: nil, isAutomatic: true)
        case .priority:
            note(.handover, "\(name) hands over to a node of higher priority")
            let trusted = preferred.filter { preemptHold(for: $0, now: now) <= wait }
            wantHandover(to: trusted.max { rank($0) < rank($1) }, isAutomatic: true)
        }
    }

    private static var preemptHoldMax: Duration { .seconds(600) }

    /// How long a preferred follower has to be there. One that keeps going away would take the VIP with it each time.
    func preemptHold(for member: MemberID, now: Instant) -> Duration {
        let (hold, losses) = (configuration.leadership.preemptHold, peers[member.index].losses)
        if losses.count(now: now) < 2 { return hold }
        return losses.trial(max(hold, .seconds(1)), atMost: Self.preemptHoldMax, now: now)
    }

    /// As leader: the preferred followers that have to wait for longer, with how often they went away in the last hour.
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

    private func patience(_ mine: Summary.Condition, priority: Duration) -> Preemption.HoldTimes {
        // One that only votes hands over at once, but again only after a while if nobody could take over.
        let isAtOnce = configuration.isAside(me) && move.failedTarget == nil
        return Preemption.HoldTimes(
            fitness: isAtOnce ? .zero : hold, priority: priority,
            hasHoldDown: !isAtOnce && mine.answersClients && !mine.isOffLink)
    }

    /// Who should take over first: the fittest, not the one that has just failed to if there is another, the preferred, the
    /// most up to date.
    func rank(_ member: MemberID) -> (Summary.Condition, Int, Int, UInt64) {
        let condition =
            peers[member.index].summary?.condition
            ?? Summary.Condition(answersClients: false, reachesGateway: false, reach: 0, hasGate: false)
        return (
            condition, member == move.failedTarget ? 0 : 1, configuration.leadership.priority(member),
            peers[member.index].progress.matchIndex
        )
    }

    private func describe(_ condition: Summary.Condition) -> String {
        var faults: [String] = []
        if configuration.isAside(me) {
            faults.append(configuration.roster.votes(me) ? "it only votes" : "it is no longer a member")
        }
        if condition.isOffLink { faults.append("it isn't on the VIP's link") }
        if !fitness.hasLink {
            faults.append("the VIP's interface has no link")
        } else if !condition.answersClients {
            faults.append("it can't serve clients")
        }
        if !condition.reachesGateway { faults.append("its gateway doesn't respond") }
        if condition.reach == 0 { faults.append("it reaches no server") }
        if condition.reach == 1 { faults.append("it reaches fewer than half of the reachable servers") }
        if !condition.canWrite { faults.append("its disk can't be written") }
        return faults.isEmpty ? "no local problem was found" : faults.joined(separator: ", ")
    }
}
