// Member+Network: compares the members' networks: which backends each reaches, and which lose packets. Member+Fitness
// hands over by the result. See "A leader with a faulty network" in DESIGN.md.

extension Member {
    /// The backends that another member reaches and this one doesn't, sorted.
    public func missedBackends(of member: MemberID, now: Instant) -> [String] {
        fitness.backends.missed(by: member, now: now)
    }

    /// The runtime has reported the member in `Event.lossy`.
    public func isLossy(_ member: MemberID) -> Bool { fitness.lossyMembers.contains(member) }

    /// False if leadership has moved too often for this fault.
    public func allowsMove(for fault: NetworkFault) -> Bool { fitness.budget.allowsMove(for: fault) }

    /// Recomputes `fitness.backends` in one pass over the servers. Only servers that may get new clients count.
    mutating func compareBackends(now: Instant) {
        let members = configuration.roster.members.filter {
            ($0 == me || peers[$0.index].wasAlive) && !configuration.isAside($0)
        }
        var entries = members.map { SortedWalk(views[$0.index].entries) { $0.server } }
        var records = SortedWalk(table.effectiveRecords) { $0.id }
        var gone = SortedWalk(fitness.withoutAddress) { $0 }
        var remaining = servers[...]
        var reach = BackendReach()
        for backend in configuration.leadership.usedBackends {
            var results = members.map { _ in BackendReach.Result.missed }
            remaining = remaining.drop { $0.backend < backend.name }
            for server in remaining.prefix(while: { $0.backend == backend.name }) {
                guard records.find(server)?.admin ?? .ready == .ready, gone.find(server) == nil else { continue }
                for index in members.indices {
                    let health = entries[index].find(server)?.health ?? .unknown
                    results[index] = max(results[index], BackendReach.Result(health))
                }
            }
            reach.add(backend, results: results, of: members, before: fitness.backends, now: now)
        }
        fitness.backends = reach
    }

    /// Charges the budget when leadership has gone from a member with a fault to one without it.
    mutating func countMoves(now: Instant) {
        guard let leader = knownLeader(now: now) else { return }
        fitness.budget = fitness.budget.reviewed(now: now) { member, fault in
            has(member, fault, unlike: leader)
        }
        defer { fitness.lastLeader = leader }
        // A move for a more serious fault isn't limited.
        guard let former = fitness.lastLeader, former != leader,
            reportedCondition(of: former)?.standing == reportedCondition(of: leader)?.standing
        else { return }
        for fault in NetworkFault.allCases where has(former, fault, unlike: leader) {
            fitness.budget.record(fault, from: former, now: now)
        }
    }

    func has(_ member: MemberID, _ fault: NetworkFault, unlike other: MemberID) -> Bool {
        switch fault {
        case .missedBackend: fitness.backends.misses(member, anyOf: other)
        case .packetLoss: isLossy(member) && !isLossy(other)
        }
    }
}
