// ReachSurvey: one pass over the servers that compares which of them the live members reach. Pure.
//
// On a large site the pass takes several summaries, so that it doesn't delay a heartbeat. Each backend is surveyed in one
// step, so the members' results for it are always of the same moment.

struct ReachSurvey: Sendable {
    /// A step ends with the backend that takes it to this many servers.
    static let serversPerStep = 2_048
    /// The results of this many servers fit into a datagram.
    static let contestedMax = 64

    /// This member first, then its live peers.
    let members: [MemberID]
    /// The servers that pass a peer's checks, but not this member's.
    private(set) var dispute = Dispute()
    /// The backends that the members disagree about, sorted. The results are in the order of `members`.
    private(set) var differences: [(backend: UsedBackend, results: [Gaps.Result])] = []
    /// The first of the servers that are up for one member and down for another, sorted.
    private(set) var contested: [ServerID] = []
    private let downByChance: [[ServerID]]
    private var lastBackend: String?
    private var reached = 0
    /// The servers that any member reaches, and those of them that this member has yet to check.
    private var reachable = 0
    private var unknown = 0

    /// - Parameter downByChance: by member index, as in `Event.downByChance`.
    init(members: [MemberID], downByChance: [[ServerID]] = Array(repeating: [], count: Limits.memberSlotsMax)) {
        self.members = members
        self.downByChance = downByChance
    }

    /// None, few or enough, as in `Summary.Condition.reach`, so that a single server doesn't move the VIP.
    var reach: Int {
        guard reached > 0 else { return reachable == 0 ? 2 : 0 }
        // After a reload that adds many servers, a peer that has checked them sooner is no fitter.
        return reached * 2 >= reachable - unknown ? 2 : 1
    }

    /// Surveys the next backends.
    /// - Parameters:
    ///   - servers: sorted, like `withoutAddress`. Both may change between steps.
    ///   - views: by member index.
    /// - Returns: whether the pass is complete.
    mutating func advance(
        over servers: [ServerID], views: [View], table: BackendTable, withoutAddress: [ServerID], rules: LeadershipRules
    ) -> Bool {
        let start = lastBackend.map { last in servers.partitioningIndex { $0.backend <= last } } ?? 0
        guard start < servers.count else { return true }
        let first = servers[start]
        var entries = members.map { SortedWalk(views[$0.index].entries, from: first) }
        var records = SortedWalk(table.records, from: first)
        var presumed = SortedWalk(table.presumed, from: first)
        var gone = SortedWalk(withoutAddress, from: first)
        var seen = members.map { _ in Health.unknown }
        var position = start
        while position < min(servers.count, start + Self.serversPerStep) {
            let name = servers[position].backend
            let backend = rules.usedBackend(name)
            var results = members.map { _ in Gaps.Result.missed }
            for server in servers[position...].prefix(while: { $0.backend == name }) {
                position += 1
                let record = records.find(server) { (admin: $0.admin, health: $0.health) }
                guard record?.admin != .maint, !gone.contains(server) else { continue }
                for index in seen.indices { seen[index] = entries[index].find(server) { $0.health } ?? .unknown }
                discountChance(of: server, in: &seen, rules)
                count(server, of: backend, seen: seen, agreed: presumed.find(server) { $0.health } ?? record?.health)
                let getsNewClients = record?.admin ?? .ready == .ready
                guard getsNewClients else { continue }
                for index in seen.indices { results[index] = max(results[index], Gaps.Result(seen[index])) }
            }
            if let backend, results.contains(where: { $0 != results[0] }) { differences.append((backend, results)) }
            lastBackend = name
        }
        return position == servers.count
    }

    private mutating func discountChance(of server: ServerID, in seen: inout [Health], _ rules: LeadershipRules) {
        guard contested.count < Self.contestedMax, seen.contains(where: \.answers) else { return }
        // A witness may have no route to any server.
        for index in seen.indices where seen[index] == .down && !rules.votesOnly(members[index]) {
            if contested.last != server { contested.append(server) }
            if downByChance[members[index].index].hasSorted(server) { seen[index] = .up }
        }
    }

    /// - Parameter backend: nil if no client is routed to it.
    private mutating func count(_ server: ServerID, of backend: UsedBackend?, seen: [Health], agreed: Health?) {
        guard agreed?.answers == true || seen.contains(where: \.answers) else { return }
        let own = seen[0]
        reachable += 1
        if own == .unknown { unknown += 1 }
        if own.answers {
            reached += 1
        } else if let backend {
            dispute.add(server, of: backend, isChecked: own != .unknown)
        }
    }
}
