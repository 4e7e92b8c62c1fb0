// ClusterPromises: invariants of votes, leases and VIP ownership, checked by observing messages, disk writes, fence
// orders and kernel state.

import Gossip

struct ClusterPromises {
    /// A leader's rounds as the network saw them.
    struct Lead {
        var term: UInt64 = 0
        /// By the leader's clock; the latest 64.
        var rounds: [(round: UInt64, sentAt: Instant)] = []
        /// For each member, the send time of the latest round whose reply reached the leader.
        var answered: [Instant?]
    }

    var leads: [Lead]
    /// For each node and leader, the last reply's term, local time and promise duration. Survives restarts.
    var answers: [[(term: UInt64, at: Instant, promise: Duration)?]]
    /// For each node and leader, the promise duration last requested.
    var asked: [[Duration]]
    /// By term: whom each node voted for.
    var votes: [UInt64: [Int?]] = [:]
    /// For each node, the highest term that it or its fence has released.
    var released: [UInt64]
    /// For each node, the last term in which it was asked to take over.
    var offers: [UInt64]
    /// For each node, the latest end of its lease that its fence was told, by its own clock.
    var heldUntil: [Instant?]
    /// The `lineGrace` of that lease. The gate outlives its process, and the next one may have other timings.
    var heldGrace: [Duration]
    /// When the current forwarding loop began.
    var loopSince: UInt64?
    private let members: Int

    init(members: Int) {
        self.members = members
        leads = Array(repeating: Lead(answered: Array(repeating: nil, count: members)), count: members)
        answers = Array(repeating: Array(repeating: nil, count: members), count: members)
        asked = Array(repeating: Array(repeating: .zero, count: members), count: members)
        released = Array(repeating: 0, count: members)
        offers = Array(repeating: 0, count: members)
        heldUntil = Array(repeating: nil, count: members)
        heldGrace = Array(repeating: .zero, count: members)
    }

    mutating func started(_ node: Int) {
        leads[node] = Lead(answered: Array(repeating: nil, count: members))
    }

    mutating func recordRound(_ node: Int, term: UInt64, round: UInt64, at now: Instant) {
        if leads[node].term != term {
            leads[node] = Lead(term: term, answered: Array(repeating: nil, count: members))
        }
        guard leads[node].rounds.last?.round != round else { return }
        leads[node].rounds.append((round, now))
        if leads[node].rounds.count > 64 { leads[node].rounds.removeFirst() }
        leads[node].answered[node] = now
    }

    mutating func recordAnswerArrived(_ node: Int, from: Int, term: UInt64, round: UInt64) {
        guard leads[node].term == term, round > 0,
            let sentAt = leads[node].rounds.last(where: { $0.round == round })?.sentAt
        else { return }
        leads[node].answered[from] = max(leads[node].answered[from] ?? sentAt, sentAt)
    }

    /// When the latest round was sent that a majority has answered.
    func majorityAnswered(_ node: Int, of roster: Roster) -> Instant? {
        roster.agreed { member in ClusterWorld.node(named: roster.name(member)).flatMap { leads[node].answered[$0] } }
    }
}

extension ClusterChecks {
    mutating func recordReleased(_ node: Int, _ term: UInt64) {
        promises.released[node] = max(promises.released[node], term)
    }
}

extension ClusterWorld {
    // MARK: messages

    func checkSent(_ message: Message, from: Int, to: Int) {
        switch message {
        case .append(let append):
            checks.promises.recordRound(from, term: append.term, round: append.round, at: local(from))
        case .appendReply(let reply):
            if reply.round > 0 {
                checks.promises.answers[from][to] = (reply.term, local(from), checks.promises.asked[from][to])
            }
            checks.recordReleased(from, reply.released)
        case .summary(let summary): checks.recordReleased(from, summary.released)
        case .released(let term):
            checks.recordReleased(from, term)
            logEvent("n\(from) tells n\(to) that it let go, up to term \(term)")
        case .timeoutNow(let term, _, _, _):
            checks.promises.offers[to] = max(checks.promises.offers[to], term)
            logEvent("n\(from) asks n\(to) to take over from term \(term)")
        case .voteReply(let reply) where reply.granted && !reply.isPreVote: checkVoteSent(reply, from: from, to: to)
        case .voteRequest(let request):
            logEvent("n\(from) asks n\(to) for a \(request.isPreVote ? "pre-vote" : "vote") in term \(request.term)")
        default: break
        }
    }

    func recordArrived(_ message: Message, from: Int, at node: Int) {
        if case .append(let append) = message {
            checks.promises.asked[node][from] = append.leaseTerms.promise
        }
        guard case .appendReply(let reply) = message else { return }
        checks.promises.recordAnswerArrived(node, from: from, term: reply.term, round: reply.round)
    }

    // MARK: votes

    private func checkVoteSent(_ reply: VoteReply, from: Int, to: Int) {
        logEvent("n\(from) votes for n\(to) in term \(reply.term)")
        let durable = nodes[from].disk.durable
        if durable.term < reply.term || (durable.term == reply.term && durable.votedFor != "n\(to)") {
            checks.fail("n\(from) tells n\(to) of a vote in term \(reply.term) that its disk doesn't hold")
        }
        recordGiven(from, term: reply.term, for: to)
    }

    private func recordGiven(_ node: Int, term: UInt64, for candidate: Int) {
        var given = checks.promises.votes[term] ?? Array(repeating: nil, count: nodes.count)
        if let earlier = given[node], earlier != candidate {
            checks.fail("n\(node) votes for n\(candidate) in term \(term), where it had voted for n\(earlier)")
        }
        given[node] = candidate
        checks.promises.votes[term] = given
    }

    /// A member must not vote while its promise to an earlier term's leader lasts, unless there was a handover or that
    /// leader released its lease. A deposed leader's promise to itself is exempt: its vote reports its own rounds, and
    /// the new leader waits for them.
    func recordVote(_ node: Int, term: UInt64, for candidate: Int) {
        // A wiped node may vote only if no majority in its file has an intact disk.
        let named = nodes[node].file.nodes.compactMap { Self.node(named: $0.name) }
        let remembering = named.count { nodes[$0].disk.durable.votesFromTerm != nil }
        if nodes[node].disk.wasReplaced, nodes[node].member?.isRecovering == true, remembering * 2 > named.count {
            checks.fail(
                "n\(node) votes in term \(term) although its disk is empty and nobody has brought it up to date")
        }
        // A candidate that lost its disk in this leader's term leaves one term out.
        let next = max(checks.promises.offers[candidate] + 1, nodes[candidate].member?.votesFromTerm ?? 0)
        if checks.promises.offers[candidate] > 0, next >= term { return }
        for leader in nodes.indices where leader != node {
            guard let answer = checks.promises.answers[node][leader], answer.term < term,
                checks.promises.released[leader] < answer.term
            else { continue }
            let since = answer.at.duration(to: local(node))
            guard since < answer.promise else { continue }
            checks.fail(
                "n\(node) votes for n\(candidate) in term \(term), \(since) after it answered n\(leader) of term "
                    + "\(answer.term)")
        }
    }

    // MARK: leases

    /// A hold must not outlast the lease that a majority acknowledged.
    func checkHold(_ node: Int, until: Instant) {
        // The same step may order a hold by a lease first, which is shorter.
        let carriesOn =
            nodes[node].member?.carriesOn == true && until == local(node).advanced(by: nodes[node].timing.lease)
        if carriesOn, checks.promises.heldUntil[node].map({ $0 <= local(node) }) ?? true {
            checks.fail("n\(node) carries on although its hold has lapsed")
        }
        checks.promises.heldUntil[node] = until
        checks.promises.heldGrace[node] = nodes[node].timing.lineGrace
        let isForced = nodes[node].member?.isForced == true
        let mayOverlap = carriesOn ? link?.hasForgotten == true : isForced
        link?.wasForced[node] = mayOverlap
        if settings.leadership.votesOnly(MemberID(node)) { checks.fail("n\(node) takes the VIP, and is to vote only") }
        // A sole voter is its own majority, with no messages to check. A forced leader needs no majority.
        let rosters = [rosterBefore, nodes[node].roster].compactMap { $0 }
        if rosters.contains(where: { $0.voters == [member(node, of: node)] }) || isForced || carriesOn { return }
        guard let answered = rosters.compactMap({ checks.promises.majorityAnswered(node, of: $0) }).max() else {
            return checks.fail("n\(node) takes the VIP although no majority has answered a round of it")
        }
        let end = answered.advanced(by: nodes[node].timing.lease)
        if until > end {
            checks.fail("n\(node) takes the VIP \(end.duration(to: until)) beyond what a majority answered")
        }
    }

    // MARK: the VIP

    func checkOwners() {
        var owner: Int?
        if nodes.contains(where: \.isWaking) { return }
        // SurvivorRun limits the time in which a lone owner answers beside another.
        for node in nodes.indices where isOwner(node) && link?.wasForced[node] != true && node != rival {
            if let owner { checks.fail("two owners: n\(owner) and n\(node)") }
            owner = node
        }
    }

    /// Ownership must not begin without a lease, or outlast it by more than the other nodes wait.
    func checkOwnership(_ node: Int) {
        guard let until = checks.promises.heldUntil[node] else {
            return checks.fail("n\(node) answers for the VIP without ever having had a lease")
        }
        let clock = local(node)
        guard clock > until, !nodes[node].isWaking else { return }
        let late = until.duration(to: clock)
        let hasGate = nodes[node].fence.hasGate
        let tail: Duration =
            hasGate
            ? checks.promises.heldGrace[node] + .milliseconds(5)
            : settings.fencing == .trust ? .milliseconds(40) : Timing.addressLifetime
        if late > tail, !isEnding(node) { checks.fail("n\(node) answers for the VIP \(late) after its lease") }
    }

    /// Whether the main process or the fence has exited.
    private func isEnding(_ node: Int) -> Bool { nodes[node].member == nil || nodes[node].fence.isDead }

    /// A node must never forward to itself. Forwarding loops, which the TTL bounds, may last only until summaries
    /// arrive.
    func checkForwarding(_ node: Int) {
        if let route = nodes[node].fence.route,
            route.next.index == node || route.overrides.contains(where: { $0.to?.index == node })
        {
            return checks.fail("n\(node) forwards to itself")
        }
        guard hasForwardingLoop else { return checks.promises.loopSince = nil }
        guard checks.promises.loopSince == nil else { return }
        watchLoop()
    }

    /// A loop matters only while the VIP has an owner and so gets traffic.
    private func watchLoop() {
        let since = now
        checks.promises.loopSince = since
        after(settings.timing.silence * 2) { world in
            guard world.checks.promises.loopSince == since, world.hasForwardingLoop else { return }
            let owned = world.ownership.last { $0.isPresent }?.at ?? 0
            if world.owners.isEmpty || owned > since { return world.watchLoop() }
            world.checks.fail("packets that no node knows go in circles for \(world.settings.timing.silence * 2)")
        }
    }

    private var hasForwardingLoop: Bool { nodes.indices.contains { packetPath(from: $0).isCircle } }

    /// The nodes, in order, that a packet of an unknown connection visits from `start`.
    package func packetPath(from start: Int) -> (nodes: [Int], isCircle: Bool) {
        var path = [start]
        var hops: Set<[Int]> = []
        // Forwarding needs a gate, and a frozen fence can't update its route.
        while let hop = path.last, let route = nodes[hop].fence.route, nodes[hop].fence.hasGate,
            !nodes[hop].fence.isDead, !nodes[hop].fence.isFrozen
        {
            let sender = path.dropLast().last
            guard let next = route.next(from: sender.map { MemberID($0) }) else { break }
            if !hops.insert([hop, next.index, sender ?? -1]).inserted { return (path, true) }
            path.append(next.index)
        }
        return (path, false)
    }
}
