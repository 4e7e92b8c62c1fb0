// ClusterRun: runs a fault schedule, and checks that the cluster recovers.
//
//   episode   faults ── one lasting partition ── healthy (── disk faults ── healthy) ── idle to the end
//
// Liveness: if a node reaches a majority in both directions, a leader must be elected within two election timeouts. The
// VIP must have an owner after the additional fencing wait, and leadership must then be stable. Without faults, the
// nodes must converge and commit a change, and neither leader nor VIP may move. Split votes are random, so each
// campaign after the first adds a timeout. With slow disks, each election and change may take two more writes of the
// slowest disk: the one in progress and its own.

import Gossip

struct ClusterRun {
    struct End {
        var violation: String?
        var nanoseconds: UInt64 = 0
        var steps = 0
        var trace: UInt64 = 0
        var eventLog: [String] = []
        /// How often clients went to another selected server.
        var switches = 0
    }

    let seed: UInt64
    var settings: ClusterSettings
    let schedule: ClusterSchedule
    var logsMessages = false

    /// - Parameter hasFiles: members, addresses and timings change as well (ClusterFiles).
    init(seed: UInt64, members: Int = 3, seconds: Int = 60, hasFiles: Bool = false) {
        self.seed = seed
        settings = ClusterSettings.drawn(seed, members: members)
        if hasFiles { settings.addSpares(seed) }
        schedule = ClusterSchedule(
            seed: seed, members: members, servers: settings.servers, seconds: seconds, hasFiles: hasFiles)
    }

    init(seed: UInt64, settings: ClusterSettings, schedule: ClusterSchedule) {
        self.seed = seed
        self.settings = settings
        self.schedule = schedule
    }

    /// - Parameter kept: indices of the schedule entries to run; nil for all.
    func run(keeping kept: [Int]? = nil, logging: EventLogging = .silent) -> End {
        let world = ClusterWorld(seed: seed, settings, logging: logging)
        world.logsMessages = logsMessages
        let positions = kept ?? Array(schedule.faults.indices)
        var violation: String?
        for episode in 0..<schedule.episodes where violation == nil {
            let faults = positions.map { schedule.faults[$0] }.filter { $0.episode == episode }
            violation = live(world, faults, isLast: episode == schedule.episodes - 1)
        }
        return End(
            violation: world.violation ?? violation, nanoseconds: world.now, steps: world.steps, trace: world.trace,
            eventLog: world.eventLog, switches: world.selections?.switches ?? 0)
    }

    /// One episode; what went wrong, or nil.
    private func live(_ world: ClusterWorld, _ faults: [Fault], isLast: Bool) -> String? {
        let start = world.now
        world.settings.noise = world.usualNoise
        world.isRepaired = false
        var persistent: Cut?
        for fault in faults {
            if case .persist(let cut) = fault.kind { persistent = cut } else { plan(fault, world) }
        }
        if settings.hasBadDisks { planBadDisks(world) }
        world.disturbServices()
        world.run(.nanoseconds(Int64(schedule.trouble)))
        if world.violation != nil { return nil }
        world.repairAll()
        var lead: Lead?
        if let persistent {
            world.apply(persistent, span: nil)
            switch endure(world) {
            case .failed(let failure): return failure
            case .settled(let settled): lead = settled
            }
            world.healAll()
        }
        if let failure = recover(world) { return failure }
        if let lead, lead != Lead(world), world.violation == nil {
            return "nodes that come back depose \(lead): \(world.portrait)"
        }
        if settings.hasBadDisks, let failure = standStill(world) ?? recover(world) { return failure }
        let rest = start + schedule.slot > world.now ? start + schedule.slot - world.now : 0
        return idle(world, for: max(600_000_000, rest)) ?? unanswered(world)
    }

    private func plan(_ fault: Fault, _ world: ClusterWorld) {
        world.after(.nanoseconds(Int64(fault.at))) { $0.perform(fault.kind) }
    }

    // MARK: liveness

    private var timing: Timing { settings.slowestTiming }

    private var electionTime: Duration {
        timing.electionTimeoutMax * 2 + .milliseconds(20) + writingTime * 2
            // A witness may be the leader or the only possible candidate, and it defers to others.
            // A pair lets an owner that has carried on campaign first.
            + (settings.leadership.votesOnly.isEmpty && settings.members != 2 ? .zero : .seconds(2))
    }

    private var writingTime: Duration { settings.diskTime * 2 }

    /// How long a new leader may wait for a frozen or unknown former owner.
    private var fencingTime: Duration {
        switch settings.fencing {
        case .trust: timing.lease
        case .gate: timing.lease + timing.electionTimeoutMin / 4
        case .wait, .auto: timing.lease + Timing.addressLifetime
        }
    }

    /// Runs until the condition holds; false when it doesn't in time, with a timeout more for each election that failed.
    private func await(_ world: ClusterWorld, within limit: Duration, _ condition: (ClusterWorld) -> Bool) -> Bool {
        let start = world.now
        let campaigns = world.campaigns
        // On slow and hanging disks a candidate and its voters wait for each other, and notice a cut after three summaries. Where disks
        // fail, the first campaign may begin right after the cut.
        let isWaiting = settings.hasBadDisks || writingTime > .zero && world.isElecting
        let timeout = timing.electionTimeoutMax + writingTime + timing.summary * 3
        let limit = limit + (isWaiting ? timeout : .zero)
        while world.violation == nil {
            if condition(world) { return true }
            let failed = min(8, max(0, world.campaigns - campaigns - 1))
            let end = start + UInt64((limit + (timing.electionTimeoutMax + writingTime) * failed).nanoseconds)
            if world.now >= end { return false }
            world.run(.milliseconds(1))
        }
        return true
    }

    /// Time to sync new members, change the voters and replace a departing leader.
    private static var changeTime: Duration { .seconds(6) }

    /// A leader and its term.
    private struct Lead: Equatable {
        let node: Int?
        let term: UInt64?

        init(_ world: ClusterWorld) { (node, term) = (world.leader, world.leaderTerm) }
    }

    private enum Endurance {
        case failed(String)
        /// The leader that must remain, if any.
        case settled(Lead?)
    }

    /// During a lasting partition, a node that reaches a majority must lead.
    private func endure(_ world: ClusterWorld) -> Endurance {
        // Process the latest files first, because membership decides which nodes can lead.
        if settings.spares > 0 { world.run(.milliseconds(2)) }
        guard world.someoneCanLead, settings.spares == 0 || world.haveRostersConverged else {
            world.run(.seconds(1))
            return .settled(nil)
        }
        world.logEvent("this stays; someone reaches a majority that may vote for it")
        // A lagging candidate learns of higher terms one rejection at a time.
        let terms = Set(world.nodes.compactMap { $0.member?.term }).count
        let electionTime = electionTime + timing.electionTimeoutMax * (terms - 1)
        // A leader on the wrong side of the cut still has a lease at first, but it must be replaced.
        if !await(world, within: electionTime, { $0.hasLeader && $0.leaderReachesMajority }) {
            return .failed(
                "no leader \(electionTime) after faults ended, though someone reaches a majority: \(world.portrait)")
        }
        if !await(world, within: electionTime + fencingTime, { $0.isServed }) {
            return .failed("no owner \(electionTime + fencingTime) after faults ended: \(world.portrait)")
        }
        // A handover may be in progress, or a stale condition still be reported.
        world.run(.milliseconds(900) + writingTime * 2)
        // A hand-over that the cut has interrupted costs a failed election. That takes up to three timeouts, which may be long ones.
        let rest = timing.electionTimeoutMax * 3 - .milliseconds(900)
        if rest > .zero { world.run(atMost: rest, until: \.hasLeader) }
        // For a successor that it hears, and that lacks entries, a leader waits two seconds and an election timeout.
        if let (node, at) = world.lastHandover {
            let end = at + UInt64((.seconds(2) + timing.electionTimeoutMax).nanoseconds)
            if end > world.now, world.leader == node { world.run(.nanoseconds(Int64(end - world.now))) }
        }
        let lead = Lead(world)
        let term = world.highestTerm
        world.run(.milliseconds(900))
        if lead != Lead(world) || term != world.highestTerm, world.violation == nil {
            return .failed("leaders or terms keep changing while a cut persists: \(world.portrait)")
        }
        // A node with a higher term forces an election when it reconnects.
        return .settled(term == lead.term ? lead : nil)
    }

    /// Requires a leader, a VIP owner and converged nodes.
    func recover(_ world: ClusterWorld) -> String? {
        if !await(world, within: electionTime, { $0.hasLeader }) {
            return world.violation ?? "no leader \(electionTime) after all was mended: \(world.portrait)"
        }
        if !await(world, within: electionTime + fencingTime, { $0.isServed }) {
            return "no owner \(electionTime + fencingTime) after all was mended: \(world.portrait)"
        }
        if !await(world, within: Self.changeTime, { $0.haveMembersConverged }) {
            return "members don't become what all files say within \(Self.changeTime): \(world.portrait)"
        }
        if !await(world, within: .seconds(2) + writingTime, { $0.hasConverged }) {
            return "not settled \(.seconds(2) + writingTime) after there was an owner: \(world.portrait)"
        }
        if !await(world, within: .seconds(8) + writingTime * 2, { $0.haveSelectionsConverged }) {
            return "the nodes don't all use an eligible server although all is well: \(world.portrait)"
        }
        // Hand-overs that were under way come to their end.
        world.run(.milliseconds(400) + writingTime * 2)
        if !await(world, within: .seconds(2) + writingTime, { $0.hasConverged && areMembersFinal($0) }) {
            return "not settled for good: \(world.portrait)"
        }
        return nil
    }

    /// If the withdrawal of a proposal is lost, the leader may still apply the proposal until it expires.
    private func areMembersFinal(_ world: ClusterWorld) -> Bool {
        guard settings.spares > 0, let leader = world.leader else { return true }
        return world.haveMembersConverged
            && world.nodes[leader].member?.wantedByMajority(now: world.local(leader)) == nil
    }

    /// Without faults, only an operator may cause changes.
    private func idle(_ world: ClusterWorld, for span: UInt64) -> String? {
        guard world.violation == nil else { return nil }
        world.logEvent("all is well")
        // A node's changes are sequential, so slow disks or many documents may still delay some. Each gets a reply within 5 s.
        if settings.diskTime > .zero || settings.isMixed {
            world.run(atMost: .seconds(6)) { $0.nodes.allSatisfy(\.asked.isEmpty) }
        }
        let (leader, term, changes) = (world.leader, world.leaderTerm, world.ownership.count)
        let chosen = Int(world.random.below(UInt64(settings.members)))
        let node = settings.spares > 0 ? world.voters[chosen % world.voters.count] : chosen
        let request = world.propose(.setWeight(settings.servers[0], weight: 77), at: node)
        let enough = .milliseconds(500) + writingTime
        world.run(enough)
        if world.violation != nil { return nil }
        if !world.answers.contains(where: { $0.request == request && $0.outcome == .done }) {
            return "a change isn't done \(enough) after it was asked, and all is well: \(world.portrait)"
        }
        world.run(.nanoseconds(Int64(span > 500_000_000 ? span - 500_000_000 : 100_000_000)))
        if world.violation != nil { return nil }
        if world.leader != leader || world.leaderTerm != term {
            return
                "the leader changes although all is well: n\(leader ?? -1) of term \(term ?? 0), now \(world.portrait)"
        }
        if world.ownership.count != changes { return "the VIP changes hands although all is well: \(world.portrait)" }
        // A removed member may just have lost its slot.
        if !world.run(atMost: .milliseconds(settings.spares > 0 ? 100 : 0), until: \.hasConverged) {
            return world.violation ?? "nodes differ although all is well: \(world.portrait)"
        }
        world.checkTableAgainstLog()
        return nil
    }

    private func unanswered(_ world: ClusterWorld) -> String? {
        for (index, node) in world.nodes.enumerated() {
            for (request, at) in node.asked where world.now - at > 8_000_000_000 {
                return "n\(index) never answered \(request)"
            }
        }
        return nil
    }
}

extension ClusterWorld {
    /// A node and a majority that may vote hear each other. A removed node can't lead, whatever its own roster says.
    var someoneCanLead: Bool {
        voters.contains { node in
            let reached = nodes.indices.filter { hasVote($0) && areConnected(node, $0) }
            guard hasVote(node), let roster = nodes[node].roster, let me = member(node, of: node), roster.votes(me),
                !settings.leadership.votesOnly(MemberID(node))
            else { return false }
            return roster.isMajority { self.node($0, of: node).map(reached.contains) ?? false }
        }
    }

    var leaderReachesMajority: Bool {
        guard let leader, let roster = nodes[leader].roster else { return false }
        return roster.isMajority { member in node(member, of: leader).map { areConnected(leader, $0) } ?? false }
    }

    private func areConnected(_ one: Int, _ other: Int) -> Bool {
        one == other || !isCut(from: one, to: other) && !isCut(from: other, to: one)
    }

    /// Whether every voter's roster matches the file.
    var haveRostersConverged: Bool {
        let file = nodes[0].file.nodes
        return voters.allSatisfy { voter in
            nodes[voter].roster.map { $0.nodes == file && $0.members.count == file.count } ?? false
        }
    }

    /// A node with a wiped disk can't vote until it has caught up.
    private func hasVote(_ node: Int) -> Bool { nodes[node].member?.isRecovering == false }

    var highestTerm: UInt64? { nodes.compactMap { $0.member?.term }.max() }

    var leaderTerm: UInt64? { leader.flatMap { nodes[$0].member?.term } }

    /// Whether any node is a candidate or is waiting for one.
    var isElecting: Bool {
        nodes.indices.contains { node in
            guard let member = nodes[node].member else { return false }
            return member.role == .candidate || member.candidateAwaited(now: local(node)) != nil
        }
    }

    /// Whether a leader has a valid lease.
    var hasLeader: Bool {
        guard let leader, let member = nodes[leader].member else { return false }
        return member.hasQuorum(now: local(leader))
    }

    var isServed: Bool {
        guard settings.hasVIP else { return hasLeader }
        return owners.count == 1 && owners.first == leader
    }

    var portrait: String {
        let descriptions = nodes.enumerated().map { index, node in
            guard let member = node.member else { return "n\(index) down" }
            let members =
                settings.spares > 0
                ? " of \(member.configuration.roster.voters.map { nodes[index].slots[$0.index] ?? -1 })" : ""
            return "n\(index) \(member.role) term \(member.term) commit \(member.commitIndex) "
                + "applied \(member.appliedIndex)\(isOwner(index) ? " owner" : "")\(members)"
        }
        return descriptions.joined(separator: ", ")
    }
}
