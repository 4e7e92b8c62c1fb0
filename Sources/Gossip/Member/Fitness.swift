// Fitness: how well this member can serve clients, according to the runtime and the health checks. Pure.

struct Fitness: Sendable {
    struct Contested: Sendable {
        /// As in `ReachSurvey.contested`.
        var servers: [ServerID] = []
        /// By member index, each sorted. These servers count as reached.
        var downByChance = [[ServerID]](repeating: [], count: Limits.memberSlotsMax)
    }

    /// The workers and listeners are working.
    private var answersClients = true
    private var reachesGateway = true
    /// The VIP's interfaces have a link, so clients can reach this node.
    private(set) var hasLink = true
    /// The VIP's subnet isn't on this node's interface.
    private var isOffVIPLink = false
    /// The share of servers that this member reaches, encoded as in `Summary.Condition.reach`.
    private var reach = 0
    /// A view, an agreed health, an ability or the server list changed since the last survey began.
    private var isReachStale = true
    /// The survey that is under way.
    private var survey: ReachSurvey?
    /// Sorted. These servers don't count for `reach`.
    private(set) var withoutAddress: [ServerID] = []
    private(set) var contested = Contested()
    var lacksRevision = false
    private(set) var evacuatedMembers: [MemberID] = []
    /// Sorted.
    private(set) var evacuatedServers: [ServerID] = []
    var informed = FlowRanking()
    /// By member index.
    private(set) var abilities = [Abilities](repeating: Abilities(), count: Limits.memberSlotsMax)
    var gaps = Gaps()
    var dispute = Dispute()
    /// When the members were last compared.
    var comparedAt: Instant?
    var lossyMembers: [MemberID] = []
    /// By the raw value of the `NetworkFault`.
    var pauses = NetworkFault.allCases.map { _ in MovePause() }
    /// The leader when `pauses` was last updated.
    var lastLeader: MemberID?

    /// Clients are answered on the interfaces that have a link.
    func answersClients(with fence: FenceOrders) -> Bool { answersClients && !fence.isFailing }

    /// - Parameter isGateNeeded: without a gate this member may not own the VIP.
    func condition(fence: FenceOrders, isGateNeeded: Bool) -> Summary.Condition {
        Summary.Condition(
            answersClients: answersClients(with: fence) && hasLink && (fence.hasGate || !isGateNeeded),
            reachesGateway: reachesGateway, reach: reach, hasGate: fence.hasGate, isOffLink: isOffVIPLink,
            lacksRevision: lacksRevision)
    }

    mutating func learn(answersClients: Bool, reachesGateway: Bool) {
        self.answersClients = answersClients
        self.reachesGateway = reachesGateway
    }

    mutating func learn(withoutAddress servers: [ServerID]) {
        let sorted = servers.sorted()
        if sorted != withoutAddress { (withoutAddress, isReachStale) = (sorted, true) }
    }

    mutating func learn(_ reported: Abilities, of member: MemberID) {
        guard abilities.indices.contains(member.index), abilities[member.index] != reported else { return }
        abilities[member.index] = reported
        isReachStale = true
    }

    mutating func learn(downByChance servers: [ServerID], for member: MemberID) {
        contested.downByChance[member.index] = servers
        isReachStale = true
    }

    mutating func learn(evacuated members: [MemberID], _ servers: [ServerID]) {
        (evacuatedMembers, evacuatedServers) = (members, servers.sorted())
    }

    /// - Returns: whether the link state changed.
    mutating func link(isUp: Bool) -> Bool {
        defer { hasLink = isUp }
        return hasLink != isUp
    }

    mutating func vipLink(isHere: Bool) { isOffVIPLink = !isHere }

    mutating func reachChanged() { isReachStale = true }

    /// The survey to advance: the one under way unless its members have changed, or a new one. nil if the last one holds.
    mutating func takeSurvey(of members: [MemberID]) -> ReachSurvey? {
        let fresh = ReachSurvey(members: members, downByChance: contested.downByChance)
        if let begun = survey.take() { return begun.members == members ? begun : fresh }
        defer { isReachStale = false }
        return isReachStale ? fresh : nil
    }

    mutating func suspend(_ survey: ReachSurvey) { self.survey = survey }

    mutating func adopt(_ survey: ReachSurvey, gaps: Gaps) {
        reach = survey.reach
        contested.servers = survey.contested
        dispute.adoptServers(of: survey.dispute)
        self.gaps = gaps
    }
}
