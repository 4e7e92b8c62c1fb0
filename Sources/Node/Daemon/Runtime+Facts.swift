// Runtime+Facts: collects the state from which problems are derived, as plain values. Status/Problems/ words and ranks
// them. Nothing here grows with the number of servers: the reporter examines those.

import Gossip
import NodeConfiguration
import NodeStatus
import Proxy

extension Runtime {
    /// To add a problem, add its fact here (Status/Problems/DESIGN.md).
    func facts(now: Instant) -> [any Fact] {
        let peers = core.peerStatus(now: now)
        let others = peers.map { fact(of: $0, now: now) }
        var restart = restartWatch.fact
        // A rejected reload has reported the file's errors.
        if reloading.problem != nil { restart.fileError = nil }
        var facts: [any Fact] = [vipFact(peers, others, now: now)] + portFacts() + checkFacts(now: now) + kernelFacts()
        facts += [
            nodeFact(peers, others, now: now), driftFact(now: now),
            FileFact(
                problem: reloading.problem, certificateProblem: reloading.certificateProblem,
                awaitsRestart: reloading.awaitsRestart, revisionProblem: changes.follower.problem), restart,
            listWatch.fact,
            QuarantineFact(works: scout.leftOut.works),
            NewcomerFact(names: joinServer.newcomers.present.map(\.id), problem: joinServer.newcomers.problem),
        ]
        facts += processorFacts(now: now) as [any Fact]
        facts += platformFacts(now: now) as [any Fact]
        facts += others as [any Fact]
        facts += fitness(peers, now: now) as [any Fact]
        facts += memberFacts(now: now)
        facts += overview.statusPorts.facts(now: now) as [any Fact]
        facts += selectionFacts(now: now) as [any Fact]
        if let fact = membersFact(now: now) { facts.append(fact) }
        if let fact = vipProposalFact(now: now) { facts.append(fact) }
        if let fact = addressFact(now: now) { facts.append(fact) }
        if core.wireVersion < WireVersion.largeTables { facts.append(capacityFact) }
        return facts
    }

    private var capacityFact: CapacityFact {
        let late = core.configuration.roster.voters.filter { core.wireVersion(of: $0) ?? 0 < WireVersion.largeTables }
        return CapacityFact(
            needsLargerTable: core.needsLargerTable, needsMoreVIPs: vips.areMany && vips.differs,
            late: late.map(core.configuration.roster.name))
    }

    /// The facts, plus the state that the reporter needs to find the remaining problems.
    func situation(now: Instant) -> Situation {
        var situation = Situation(facts: facts(now: now))
        situation.checks = scout.views
        situation.held = published.held.byBackend.mapValues { $0.map(\.id) }
        situation.heard = configuration.nodes.indices.compactMap { heard(from: MemberID($0), now: now) }
        situation.isCutOff = !core.hasQuorum(now: now) && !servesClients
        // Without a quorum, scaling problems would only be noise.
        if core.hasQuorum(now: now) {
            for (index, backend) in configuration.backends.enumerated() where backend.autoscale != nil {
                situation.scaling[backend.name] = scalingProblem(index, now: now)
            }
        }
        if !configuration.orderedSites.isEmpty, core.wireVersion < WireVersion.documents {
            situation.late = configuration.members.filter { core.wireVersion(of: $0) ?? 0 < WireVersion.documents }
                .map(name)
        }
        return situation
    }

    /// Logs the problems that began or ended. Called once a second.
    func take(_ findings: Findings, now: Instant) {
        (overview.unserved, overview.shutOut) = (findings.unserved, findings.shutOut)
        probing.verdict.note(busy: findings.busy, now: now)
        // A standby has no clients, so what would be an outage there is a warning for the cluster.
        share(findings.shared.map { $0.level == .outage && !servesClients ? Problem(.warning, $0.text) : $0 })
        // A node that has just started has yet to hear the others and to check servers.
        guard startedAt.duration(to: now) > PeerFact.settlingTime else { return }
        for news in overview.problems.news(findings.problems, now: now) {
            let level: Configuration.LogSection.Level =
                switch news.level {
                case .outage: .error
                case .warning: .warning
                case .notice, nil: .info
                }
            log.add(news.level == nil ? .problemOver : .problem, news.text, level: level)
        }
    }

    private func name(_ member: MemberID) -> String { configuration.nodes[member.index].id }

    /// Whether clients connect to this node.
    private var servesClients: Bool { configuration.vips.isEmpty || core.holdsAddress }

    // MARK: The VIP

    private func vipFact(_ peers: [PeerStatus], _ others: [PeerFact], now: Instant) -> VIPFact {
        let leader = core.knownLeader(now: now)
        let tenure = overview.tenure.owner
        let isVacant = tenure.member == nil && tenure.since.duration(to: now) > VIPFact.moveMax
        var fact = VIPFact(
            node: name(me), vips: configuration.vips.map(\.host), isVacant: isVacant, leader: leader.map { name($0) },
            hasQuorum: core.hasQuorum(now: now), hasMajority: core.hasMajority(now: now))
        fact.nodeCount = core.configuration.roster.voters.count
        fact.addressProblem = network.hasOwnAddress ? nil : ownAddressProblem
        fact.missing = zip(peers, others).filter { !$0.0.isAlive }.map(\.1)
        fact.disksAwaited = core.disksAwaited(now: now).map { name($0) }
        fact.candidateAwaited = core.candidateAwaited(now: now).map { name($0) }
        (fact.isForced, fact.canForce) = (core.isForced, core.forceProblem(now: now) == nil)
        fact.isAnswering = probing.isVIPAnswering
        if let leader, isVacant {
            let events = leader == me ? log.events : overview.news.events
            fact.hindrance = events.last { $0.node == name(leader) && $0.kind == EventKind.vipFailed.rawValue }?.text
        }
        return fact
    }

    // MARK: This node

    private func nodeFact(_ peers: [PeerStatus], _ others: [PeerFact], now: Instant) -> NodeFact {
        var fact = NodeFact()
        fact.storageProblem = core.storageProblem
        let slowest = storage.slowestWrite(now: now.nanoseconds)
        if slowest >= configuration.gossip.electionTimeoutMin { fact.slowWriteMs = slowest.wholeMilliseconds }
        fact.data = configuration.data
        fact.isRecovering = core.isRecovering && peers.contains(where: \.isAlive)
        fact.addressProblem = network.hasOwnAddress ? nil : ownAddressProblem
        fact.fenceProblems = fenceNews.problems(now: now)
        fact.contests = fenceNews.contests(now: now)
        fact.strangeGossip = strangeGossip(peers, others, now: now)
        fact.isPaused = dataPlane.totals[.acceptPaused] > 0
        fact.deafFrontends = listeners.deaf
        fact.accessLogProblem = dataPlane.logProblem
        fact.echoProblem = echoProblem
        fact.nameProblems = nameProblems
        fact.notifyFailures = command.failing
        fact.isOwner = servesClients
        return fact
    }

    /// The remedy for rejected gossip that no other problem reports. This is the likeliest mistake at a first start.
    private func strangeGossip(_ peers: [PeerStatus], _ others: [PeerFact], now: Instant) -> String? {
        guard let (reason, at) = gossip.refusal, let remedy = reason.remedy,
            Instant(nanoseconds: at).duration(to: now) < .seconds(5), peers.contains(where: { !$0.isAlive }),
            !others.contains(where: { $0.hearing == .refused(reason) })
        else { return nil }
        return remedy
    }

    // MARK: Other nodes

    private func driftFact(now: Instant) -> DriftFact {
        let revision = changeControl.view.log?.last?.number ?? 0
        let drifted = configuration.members.filter { member in
            guard revision > 0, let word = overview.metrics.whole(of: member.index) else { return false }
            return word.isFresh(now: now) && word.metrics[.driftedFrom] == UInt64(revision)
        }
        return DriftFact(revision: revision, nodes: drifted.map(name).sorted())
    }

    /// Each node's CPU state, from its latest metrics.
    private func processorFacts(now: Instant) -> [ProcessorFact] {
        configuration.nodes.indices.compactMap { index in
            guard let word = overview.metrics.whole(of: index), word.isFresh(now: now) else { return nil }
            var fact = word.metrics.processor
            fact.node = configuration.nodes[index].id
            return fact
        }
    }

    private func fact(of peer: PeerStatus, now: Instant) -> PeerFact {
        let member = peer.member
        let node = configuration.nodes[member.index]
        var fact = PeerFact(id: node.id, address: node.address, hearing: hearing(peer, now: now))
        fact.port = configuration.nodes[me.index].gossipPort
        guard peer.isAlive else { return fact }
        // Nodes load a new configuration one by one, so a brief difference is normal.
        if differs(peer), let since = overview.differsSince[member], since.duration(to: now) >= Self.differenceGrace {
            fact.differs = configuration.sectionsDiffering(from: peer.sections).map(\.rawValue)
            fact.sectionsWithCertificates = configuration.sectionsWithCertificates.map(\.rawValue)
        }
        fact.disagrees = disagrees(member)
        fact.key = gossip.key(of: member) ?? 0
        fact.isNeighbour = !core.hasGate || !isUnexpectedlyOffLink(member)
        return fact
    }

    /// A peer behind a router is no mistake if it is a witness, if the VIPs are routed, or if the nodes use a separate
    /// network, so that no peer is on the VIP's link.
    private func isUnexpectedlyOffLink(_ member: MemberID) -> Bool {
        network.offLink.contains(member) && !isWitness(member) && !configuration.vips.allSatisfy(\.isRouted)
            && configuration.members.contains { $0 != me && !isWitness($0) && !network.offLink.contains($0) }
    }

    private static let differenceGrace = Duration.seconds(3)

    private func differs(_ peer: PeerStatus) -> Bool {
        peer.isAlive && peer.configuration.map { $0 != UInt64(configuration.digest, radix: 16) } ?? false
    }

    /// Once a second.
    func noteDifferences(now: Instant) {
        for peer in core.peerStatus(now: now) {
            overview.differsSince[peer.member] = differs(peer) ? overview.differsSince[peer.member] ?? now : nil
        }
    }

    /// The problems that a peer reports about itself.
    private func heard(from member: MemberID, now: Instant) -> HeardFact? {
        guard let word = overview.metrics.whole(of: member.index), word.isFresh(now: now), member != me,
            !name(member).isEmpty
        else {
            return nil
        }
        var fact = HeardFact(node: name(member))
        if let told = overview.heard[member], told.at.duration(to: now) <= ClusterMetrics.freshFor {
            fact.reported = told.parts.sorted { $0.key < $1.key }.flatMap(\.value)
        }
        let place = Int(clamping: word.metrics[.shutOut]) - 1
        if configuration.frontends.indices.contains(place) { fact.shutOut = configuration.frontends[place].name }
        return fact.reported.isEmpty && fact.shutOut == nil ? nil : fact
    }

    private func hearing(_ peer: PeerStatus, now: Instant) -> PeerFact.Hearing {
        let member = peer.member
        // Without its own address this node hears no peer, which isn't the peers' fault.
        if !network.hasOwnAddress { return .good }
        if let code = gossip.faults.sendError(to: member, now: now.nanoseconds) { return .unsendable(code) }
        if let reason = gossip.faults.refusal(of: member, now: now.nanoseconds), reason.charge != nil {
            return .refused(reason)
        }
        if gossip.faults.isDeaf(member, now: now.nanoseconds) { return .deafUntold }
        guard peer.isAlive else { return .silent }
        if startedAt.duration(to: now) > PeerFact.settlingTime,
            let word = overview.metrics.whole(of: member.index), word.isFresh(now: now)
        {
            let code = word.metrics[.deafTo] >> UInt64(me.index * PeerFact.deafnessBits) & 15
            // The peer hears this node and also a duplicate of it (DuplicateNodeFact).
            if code == DropReason.oldBoot.told { return .good }
            if code > 0 { return .deaf(DropReason(rawValue: Int(code) - 1)) }
        }
        if let heard = peer.lastHeard, heard < PeerFact.hearingPause { return .good }
        // With long timeouts, a node that has crashed still counts as alive, but the others don't hear it either.
        return peer.lastAlive.map { $0 < PeerFact.hearingPause / 2 } ?? false ? .onlyByOthers : .silent
    }

    /// Each live node's fitness to own the VIP, including this node's. Witnesses never own it.
    private func fitness(_ peers: [PeerStatus], now: Instant) -> [FitnessFact] {
        let known = peers.filter(\.isAlive).compactMap { peer in peer.condition.map { (peer.member, $0) } }
        let conditions = (known + [(me, core.condition)]).filter { !isWitness($0.0) }
        // If all nodes are off the VIP's link, clients reach it by a route. A leader doesn't report this flag.
        let tellers = conditions.filter { member, _ in !peers.contains { $0.member == member && $0.role == .leader } }
        let areAlike = tellers.allSatisfy { $0.1.isOffLink }
        return conditions.map { member, condition in
            let linkProblem = condition.unfit.isEmpty ? nil : linkProblem(of: name(member))
            // `PortFact` says more about blocked ports, `KernelFact` about forwarding, and `ChecksFact` about checks.
            let isExplained = hasBlockedPorts(member, now: now) || wasUnfitToForward(member, now: now)
            let unfit = condition.unfit.filter {
                $0 != "checks" && ($0 != "clients" || linkProblem != nil || !isExplained)
            }
            var fact = FitnessFact(id: name(member), fencing: configuration.fencing, unfit: unfit)
            if !configuration.vips.isEmpty {
                // The local fence needs a moment to try the gate; until then the state is unknown.
                let isKnown = member != me || condition.hasGate || fenceNews.gateProblem != nil
                fact.hasGate = isKnown ? condition.hasGate : nil
            }
            fact.gateProblem = member == me ? fenceNews.gateProblem : nil
            fact.gateway = configuration.leadership.gateway
            fact.reachesNone = condition.reach == 0
            fact.linkProblem = linkProblem
            fact.isOffLink = condition.isOffLink && !areAlike
            return fact
        }
    }
}
