// Member+Survivor: the last node serves by itself (`leadership.withoutQuorum: "serve"`). It enters the forced mode of
// Member+Forced when the VIPs' links show no other owner. Survivor/DESIGN.md has the numbered rules.
//
//               no quorum, no obstacle                 no claim, and the routers answer
//   standby ───────────────────────────▶ searching ──────────────────────────────────────▶ serving alone
//    ⟲ tests ◀─────────────────────────      ⟲     ◀──────────────────────────────────────   │  ⟲ announces
//      ▲          a quorum returns                    a claim, a lapsed hold, a lost link,   │
//      │                                              or no server since the quorum's loss   │
//      └───────────────────────────── a leader is elected, as in Member+Forced ──────────────┘
//
// A node that has met an owner three times is *left behind*. It needs two vacant rounds, with a long silence between.
// Member+Pair has the differences for a cluster of two.

struct Survivor: Sendable {
    static let testInterval = Duration.seconds(10)
    static let searchPause = Duration.milliseconds(500)
    static let waitPerPlace = Duration.milliseconds(100)
    static let announceInterval = Duration.seconds(1)
    /// A node is left behind when it meets another owner this often within this time.
    static let meetingsMax = 3
    static let meetingsMemory = Duration.seconds(60)
    /// A node that searches meets a living owner at least this often.
    static let meetingInterval = Duration.seconds(3)

    var isEnabled = false
    var record = SurvivorRecord()
    /// The round that is scheduled or under way.
    var round: LinkRound?
    var lastProbe: UInt64 = 0
    var lastTest: (term: UInt64, at: Instant)?
    /// When the latest round ended, if it was vacant and has yet to be confirmed: a test by a heartbeat, and a search
    /// by a second round.
    var vacantAt: Instant?
    /// No interface with a router has lost its link.
    var hasRoutedLinks = true
    /// When this node has met another owner since it last followed a leader.
    var meetings: [Instant] = []
    /// The forced mode began by these rules, not by an operator's command.
    var beganForcedMode = false
    /// The earliest time of the next announcement.
    var announceAt = Instant(nanoseconds: 0)
    /// As leader: neighbours may have learned another machine's address for the VIPs.
    var owesAnnouncement = false
    /// When this node last had a quorum without serving alone.
    var quorumAt = Instant(nanoseconds: 0)
    /// The beginning of the latest check that a server is known to have accepted or answered.
    var answeredCheckAt = Instant(nanoseconds: 0)
    var tenure = PairTenure()

    /// One more vacant round lets this node serve.
    var isNextRoundDecisive: Bool { !record.isLeftBehind || vacantAt != nil }
}

extension Member {
    /// This member owns the VIP without a quorum, and no operator has asked for that.
    public var servesAlone: Bool { isForced && survivor.beganForcedMode }

    /// This member serves alone, and the fault that ended its quorum may have cut it off from the servers too.
    public var awaitsServerResponse: Bool { isLastOfMany && survivor.answeredCheckAt <= survivor.quorumAt }

    /// This member serves alone, and a majority may exist without it.
    private var isLastOfMany: Bool { servesAlone && !isPair && configuration.roster.voters != [me] }

    public var survivorRecord: SurvivorRecord { survivor.record }

    /// Why this member wouldn't serve alone if it lost the quorum now; nil if it would try.
    public func loneObstacle(now: Instant) -> LoneObstacle? {
        guard survivor.isEnabled else { return .keyIsMissing }
        // A pair commits nothing without this member.
        if !isPair, !survivor.record.isRecent(wallMs: wallClockMs) { return .outdated }
        if let doubt = linkDoubt { return doubt }
        return isFitAlone(now: now) ? nil : .unfit
    }

    private func isFitAlone(now: Instant) -> Bool {
        let hasLinks = survivor.hasRoutedLinks && (fitness.hasLink || mayLackLink(now: now))
        var condition = condition
        condition.answersClients = hasLinks && fitness.answersClients(with: fence)
        if isPair { condition.reach = max(condition.reach, 1) }
        return couldOwn && condition.serves && !condition.lacksRevision
    }

    /// A member that lacks a link can't serve every VIP, so it leaves them to a fit peer. Gossip may have used that
    /// link, so only the last owner may assume that there is no such peer.
    private func mayLackLink(now: Instant) -> Bool {
        guard servesAlone || wasLastOwner else { return false }
        return !configuration.peers.contains {
            hasRecentContact($0, now: now) && !configuration.isAside($0) && !isRecovering($0)
                && reportedCondition(of: $0)?.serves == true
        }
    }

    private var wasLastOwner: Bool { lastLedTerm == term && survivor.meetings.isEmpty }

    /// This member has no quorum, and another machine answers its probes for the VIP.
    public func hearsOwner(now: Instant) -> Bool {
        guard !isForced, survivor.vacantAt == nil, let last = survivor.meetings.last else { return false }
        return last.duration(to: now) < Survivor.meetingInterval
    }

    /// Why the members' tests don't prove that this one would hear another owner; nil if they do.
    public var linkDoubt: LoneObstacle? {
        breaks(.servesUntested) ? nil : survivor.record.doubt(of: configuration.name(me), among: possibleOwners)
    }

    private var possibleOwners: [String] {
        configuration.roster.voters.filter { !configuration.isAside($0) }.map(configuration.name)
    }

    private var couldOwn: Bool { configuration.hasVIP && !configuration.isAside(me) }

    /// Another node has the VIP without this one's help, and may be a forced owner whose gossip hasn't arrived yet.
    var hasMetOwner: Bool { !isForced && (survivor.record.isLeftBehind || !survivor.meetings.isEmpty) }

    /// Announcements need no deadline, because an owner is stepped for every hold.
    var survivorDeadline: Instant? { survivor.round?.deadline }

    // MARK: Inputs

    mutating func setWithoutQuorum(serves: Bool) {
        if serves {
            survivor.isEnabled = true
            return
        }
        if servesAlone { stopServingAlone("leadership.withoutQuorum no longer allows it") }
        let agreedAtMs = survivor.record.agreedAtMs
        survivor = Survivor(lastProbe: survivor.lastProbe, hasRoutedLinks: survivor.hasRoutedLinks)
        survivor.record.agreedAtMs = agreedAtMs
    }

    /// A member without a leader can't test, and one with an empty disk has lost its result.
    mutating func learn(_ result: LinkTest, of member: MemberID, now: Instant) {
        guard survivor.isEnabled, member != me, isMember(member), hasQuorum(now: now), !isRecovering(member) else {
            return
        }
        record(result, of: member)
    }

    mutating func hear(_ report: LinkReport, now: Instant) {
        survivor.round?.hear(report)
        guard report == .claim else { return }
        if survivor.round?.purpose == .search { survivor.vacantAt = nil }
        if servesAlone {
            meetRival("another machine has the VIP", now: now)
        } else if role == .leader {
            survivor.owesAnnouncement = true
        }
    }

    /// A link that has returned may have another owner.
    mutating func linksChanged(areRoutedUp: Bool) {
        survivor.hasRoutedLinks = areRoutedUp
        guard servesAlone else { return }
        if isLastOfMany, !areRoutedUp { return stopServingAlone("the interface to its router has no link") }
        // A link that has just returned still counts as down, so the owner of a pair probes in either case.
        if !areRoutedUp { survivor.tenure.wasUnplugged = true }
        probeAsOwner()
    }

    private mutating func probeAsOwner() {
        survivor.lastProbe += 1
        emit(.link(.probe(LinkOrder.Probe(number: survivor.lastProbe, resolvesRouters: false, isTest: false))))
    }

    /// Called with each summary.
    mutating func recordStanding(now: Instant) {
        if servesAlone { survivor.record.activeAtMs = wallClockMs }
        guard hasQuorum(now: now), !isCatchingUp else { return }
        survivor.record.agreedAtMs = wallClockMs
        survivor.record.activeAtMs = wallClockMs
        survivor.record.isLeftBehind = false
        survivor.meetings = []
        // A leader can't repeat its test, so a failure would stand for as long as it leads.
        let own = survivor.record.test(of: configuration.name(me))
        if survivor.isEnabled, role == .leader, holdsAddress, own != .passed, own != .exempt { record(.exempt, of: me) }
    }

    private mutating func record(_ result: LinkTest, of member: MemberID) {
        let nodes = possibleOwners
        survivor.record.record(result, of: configuration.name(member), among: nodes)
    }

    // MARK: Timers

    /// Called in every step, before the forced hold is renewed.
    mutating func tendSurvivor(now: Instant) {
        guard survivor.isEnabled else { return }
        if hasQuorum(now: now), !servesAlone { survivor.quorumAt = now }
        carryOn(now: now)
        if servesAlone { checkLoneOwnership(now: now) }
        tendContest(now: now)
        announceIfDue(now: now)
        let purpose = roundPurpose(now: now)
        if purpose != survivor.round?.purpose {
            survivor.vacantAt = nil
            schedule(purpose, after: .zero, now: now)
        }
        if case .test = purpose { confirmFailedTest() }
        switch survivor.round?.next(now: now) {
        case nil: break
        case .send(let probe):
            survivor.lastProbe = probe.number
            emit(.link(.probe(probe)))
        case .end(let result):
            if purpose == .search { searchEnded(result, now: now) } else { testEnded(result, now: now) }
            let pause = survivor.vacantAt == nil ? Survivor.searchPause : confirmationPause
            schedule(roundPurpose(now: now), after: pause, now: now)
        }
    }

    /// With the rounds before and after it, this outlasts an election that is deferred and then split. The wait for an
    /// owner without a gate is shorter, and so is the search of a node that wasn't left behind.
    private var confirmationPause: Duration { timing.silence + Self.deference - AddressProbe.timeout.times(2) }

    private func roundPurpose(now: Instant) -> LinkRound.Purpose? {
        if role == .leader || isForced { return nil }
        if leaderInContact(now: now) != nil {
            return termLeader?.ownsVIP == true && couldOwn && fitness.hasLink ? .test(term: term) : nil
        }
        // A node that has just started has yet to hear its peers.
        guard startedAt.duration(to: now) >= timing.summary.times(3) else { return nil }
        // An election cancels the search, so a pair needn't wait until it is sure that there will be none.
        let mayTakeOver = isPair ? canHoldVIP && !carriesOn : takeoverProblem(now: now) == nil
        return mayTakeOver && loneObstacle(now: now) == nil ? .search : nil
    }

    private mutating func schedule(_ purpose: LinkRound.Purpose?, after pause: Duration, now: Instant) {
        var start = now
        if purpose == .search {
            let place = survivor.isNextRoundDecisive ? searchPlace : 0
            start = now.advanced(by: pause + Survivor.waitPerPlace.times(place))
        } else if let last = survivor.lastTest, last.term == term {
            start = max(now, last.at.advanced(by: Survivor.testInterval))
        }
        survivor.round = purpose.map { LinkRound($0, at: start, after: survivor.lastProbe) }
    }

    /// The last owner goes first. If it lacks a link, it goes well after all others.
    private var searchPlace: Int {
        let place = wasLastOwner || isPair ? 0 : 1 + possibleOwners.count { $0 < configuration.name(me) }
        return fitness.hasLink ? place : place + possibleOwners.count + 2
    }

    private mutating func testEnded(_ result: LinkRound.Result, now: Instant) {
        survivor.lastTest = (term, now)
        if result == .claimed { record(.passed, of: me) }
        if result == .vacant { survivor.vacantAt = now }
    }

    /// A leader that has just died is silent too, so only a later heartbeat shows that the network hides it.
    private mutating func confirmFailedTest() {
        guard let vacantAt = survivor.vacantAt, let heardAt = termLeader?.lastContactAt, heardAt > vacantAt else {
            return
        }
        survivor.vacantAt = nil
        record(.failed, of: me)
    }

    private mutating func searchEnded(_ result: LinkRound.Result, now: Instant) {
        let isDecisive = survivor.isNextRoundDecisive || breaks(.leftBehindHurries)
        survivor.vacantAt = nil
        if result == .claimed { return meetOwner(now: now) }
        guard result == .vacant, forcedPeer(now: now) == nil else { return }
        guard isDecisive else {
            if !breaks(.leftBehindGivesUp) { survivor.vacantAt = now }
            return
        }
        survivor.record.isLeftBehind = false
        survivor.tenure = PairTenure()
        beginServingAlone("it has no quorum, and no other machine answers for the VIP", now: now)
    }

    mutating func beginServingAlone(_ reason: String, now: Instant) {
        survivor.beganForcedMode = true
        survivor.announceAt = now.advanced(by: Survivor.announceInterval)
        beginForcedOwnership("\(configuration.name(me)) serves alone: \(reason)", now: now)
    }

    private mutating func meetOwner(now: Instant) {
        survivor.meetings = survivor.meetings.filter { $0.duration(to: now) < Survivor.meetingsMemory } + [now]
        if survivor.meetings.count >= Survivor.meetingsMax { survivor.record.isLeftBehind = true }
        // A campaign that is under way would take the VIP from that owner as soon as gossip returns.
        if role == .preCandidate { role = .follower }
    }

    // MARK: The owner

    /// After a lapse, another node may have found the VIP vacant.
    private mutating func checkLoneOwnership(now: Instant) {
        if isLastOfMany, let peer = forcedPeer(now: now) {
            meetRival(ownerProblem(peer), now: now)
        } else if fence.heldUntil.map({ now >= $0 }) ?? true {
            holdLapsed()
        } else if wasForgotten {
            stopServingAlone("the cluster has continued without it")
        } else if isLastOfMany, !fitness.hasLink, !isFitAlone(now: now) {
            stopServingAlone("a VIP's interface has no link")
        } else if condition.reach == 0, awaitsServerResponse {
            stopServingAlone("it has reached no server since it lost the quorum")
        }
    }

    mutating func holdLapsed() {
        if servesAlone { stopServingAlone("it didn't renew the VIP in time, and checks for another owner again") }
    }

    mutating func meetRival(_ reason: String, now: Instant) {
        if breaks(.loneOwnerStays) || contestsClaim(now: now) { return }
        meetOwner(now: now)
        stopServingAlone(reason)
    }

    /// No node would forward packets here, so the connections aren't drained.
    private mutating func stopServingAlone(_ reason: String) {
        forcedHoldAt = nil
        move.abandon()
        relinquish()
        logEvent(.forced, "\(configuration.name(me)) no longer serves alone: \(reason)", about: .thisNode)
    }

    private mutating func announceIfDue(now: Instant) {
        if role != .leader || !holdsAddress { survivor.owesAnnouncement = false }
        guard holdsAddress, servesAlone || survivor.owesAnnouncement, now >= survivor.announceAt else { return }
        // An announcement would draw the clients away from a successor, so an owner that may have one probes just before.
        let alternates = servesAlone && isPair && survivor.tenure.mayBeReplaced
        survivor.announceAt = now.advanced(by: Survivor.announceInterval)
        if alternates {
            survivor.tenure.hasProbed.toggle()
            let pause =
                survivor.tenure.hasProbed ? PairTenure.standOff : Survivor.announceInterval - PairTenure.standOff
            survivor.announceAt = now.advanced(by: pause)
            if survivor.tenure.hasProbed { return probeAsOwner() }
        }
        survivor.owesAnnouncement = false
        emit(.link(servesAlone ? .announceOnePerLink : .announceAll))
    }
}
