// Fitness: what this member can do for clients, as its shell and its checks say. Pure.

struct Fitness: Sendable {
    /// Workers and listeners do their work.
    private var answersClients = true
    private var reachesGateway = true
    /// The VIP's interfaces have one: clients can reach this node.
    private(set) var hasLink = true
    /// The VIP's subnet isn't on this node's interface.
    private var isOffVIPLink = false
    /// Servers that it reaches, as `Summary.Condition.reach`.
    private var reach = 0
    /// A view, a verdict or the servers changed since they were counted.
    private(set) var isReachStale = true

    /// - Parameter isGateNeeded: without a gate this member may not own the VIP.
    func condition(fence: FenceOrders, isGateNeeded: Bool) -> Summary.Condition {
        Summary.Condition(
            answersClients: answersClients && hasLink && !fence.isFailing && (fence.hasGate || !isGateNeeded),
            reachesGateway: reachesGateway, reach: reach, hasGate: fence.hasGate, isOffLink: isOffVIPLink)
    }

    mutating func learn(answersClients: Bool, reachesGateway: Bool) {
        self.answersClients = answersClients
        self.reachesGateway = reachesGateway
    }

    /// - Returns: false when that is no news.
    mutating func link(isUp: Bool) -> Bool {
        defer { hasLink = isUp }
        return hasLink != isUp
    }

    mutating func vipLink(isHere: Bool) { isOffVIPLink = !isHere }

    mutating func reachChanged() { isReachStale = true }

    /// One server more or less must not move the VIP: it counts whether this member reaches none, few or enough.
    /// - Parameter reachable: servers that some member reaches.
    mutating func count(reached: Int, of reachable: Int) {
        reach = reached * 2 >= reachable ? 2 : reached > 0 ? 1 : 0
        isReachStale = false
    }
}
