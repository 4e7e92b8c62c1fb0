// Member+Network: compares what the members can do for clients: their backends, their abilities and their packet loss.
// Member+Fitness hands over by the result. See "A leader with a faulty network" in DESIGN.md.

extension Member {
    /// A timer that is this late shows that the node was frozen or starved of CPU.
    public static var stallMin: Duration { .milliseconds(250) }

    /// The backends that another member reaches and this one doesn't, sorted.
    public func missedBackends(of member: MemberID, now: Instant) -> [String] {
        fitness.gaps.missed(by: member, now: now).compactMap { if case .backend(let name) = $0 { name } else { nil } }
    }

    /// The abilities that this member lacks, and that `other` has, or any other member if it is nil. Sorted, and with at most
    /// one of the buckets of names. An ability is omitted if `other` lacks something more important.
    public func missingAbilities(of member: MemberID, unlike other: MemberID? = nil, now: Instant) -> [Ability] {
        let gaps = other.map { fitness.gaps.deciding(for: member, against: $0, now: now) } ?? fitness.gaps
        let needs = other.map { gaps.missed(by: member, unlike: $0, now: now) } ?? gaps.missed(by: member, now: now)
        var abilities: [Ability] = []
        for case .ability(let ability) in needs {
            abilities.append(ability)
            if case .names = ability { break }
        }
        return abilities
    }

    /// The servers that `Event.downByChance` can apply to: they are up for one member and down for another. Sorted.
    public var contestedServers: [ServerID] { fitness.contested.servers }

    /// At least half of the backend's ready servers pass this member's own checks.
    public func reachesHalf(of backend: String) -> Bool {
        let entries = views[me.index].entries
        let later = entries.dropFirst(entries.partitioningIndex { $0.server.backend < backend })
        let ready = later.prefix { $0.server.backend == backend }.filter { table[$0.server]?.admin ?? .ready == .ready }
        return ready.count { $0.health == .up } * 2 >= ready.count
    }

    /// The runtime has reported the member in `Event.lossy`.
    public func isLossy(_ member: MemberID) -> Bool { fitness.lossyMembers.contains(member) }

    /// The length of the pause that holds back a move for this fault; nil if there is none.
    public func pause(for fault: NetworkFault) -> Duration? { fitness.pauses[fault.rawValue].length }

    func allowsMove(for fault: NetworkFault) -> Bool { pause(for: fault) == nil }

    /// Starts or continues a survey of the servers, and adopts its result. Dead members' views are ignored.
    mutating func surveyReach(now: Instant) {
        let live = [me] + configuration.peers.filter { peers[$0.index].wasAlive }
        guard var survey = fitness.takeSurvey(of: live) else { return }
        let isComplete = survey.advance(
            over: servers, views: views, table: table, withoutAddress: fitness.withoutAddress,
            rules: configuration.leadership)
        guard isComplete else { return fitness.suspend(survey) }
        fitness.adopt(survey, gaps: gaps(after: survey, now: now))
    }

    private func gaps(after survey: ReachSurvey, now: Instant) -> Gaps {
        let places = survey.members.indices.filter {
            isMember(survey.members[$0]) && !configuration.isAside(survey.members[$0])
        }
        let members = places.map { survey.members[$0] }
        var gaps = Gaps()
        gaps.hasIPv4Route = members.contains { fitness.abilities[$0.index][.ipv4Route] == true }
        for ability in Ability.all where members.contains(where: { fitness.abilities[$0.index][ability] == false }) {
            let results = members.map { Gaps.Result(isMet: fitness.abilities[$0.index][ability]) }
            let confirmAt = now.advanced(by: ability.skew)
            gaps.add(.ability(ability), results: results, of: members, before: fitness.gaps, confirmAt: confirmAt)
        }
        for (backend, all) in survey.differences {
            let results = places.map { all[$0] }
            let confirmAt = now.advanced(by: backend.checkSkew)
            gaps.add(.backend(backend.name), results: results, of: members, before: fitness.gaps, confirmAt: confirmAt)
        }
        return gaps
    }

    /// The time for which this member didn't run confirms no difference. Call it with every summary.
    mutating func discountStall(now: Instant) {
        defer { fitness.comparedAt = now }
        guard let start = fitness.comparedAt?.advanced(by: timing.summary), start.duration(to: now) >= Self.stallMin
        else { return }
        fitness.gaps.discount(stallFrom: start, for: start.duration(to: now))
        fitness.dispute.discount(stall: start.duration(to: now))
    }

    mutating func settleDispute(now: Instant) {
        let matters = role == .leader && condition.reach < 2
        for server in fitness.dispute.step(matters: matters, now: now) { suspect(server, isOwn: true, now: now) }
    }

    /// Counts a move when leadership has gone from a member with a fault to one without it.
    mutating func countMoves(now: Instant) {
        guard let leader = knownLeader(now: now) else { return }
        for fault in NetworkFault.allCases where fitness.pauses[fault.rawValue].isActive {
            let reviewed = fitness.pauses[fault.rawValue].reviewed(now: now) { isWorse($0, than: leader, in: fault) }
            fitness.pauses[fault.rawValue] = reviewed
        }
        defer { fitness.lastLeader = leader }
        guard let former = fitness.lastLeader, former != leader, var left = reportedCondition(of: former),
            let current = reportedCondition(of: leader)
        else { return }
        // A move for a more serious fault isn't limited.
        left.reach = current.reach
        guard left.standing == current.standing else { return }
        for fault in NetworkFault.allCases where isWorse(former, than: leader, in: fault) {
            fitness.pauses[fault.rawValue].record(from: former, now: now)
        }
    }

    /// Like `has`, but a lower share of servers counts as a missed backend.
    private func isWorse(_ member: MemberID, than other: MemberID, in fault: NetworkFault) -> Bool {
        if has(member, fault, unlike: other) { return true }
        guard fault == .missedBackend, member == me || peers[member.index].wasAlive,
            let own = reportedCondition(of: member), let theirs = reportedCondition(of: other)
        else { return false }
        return own.reach < theirs.reach
    }

    func has(_ member: MemberID, _ fault: NetworkFault, unlike other: MemberID) -> Bool {
        switch fault {
        case .missedBackend, .missingAbility: fitness.gaps.has(member, fault, unlike: other)
        case .packetLoss: isLossy(member) && !isLossy(other)
        }
    }
}
