// Fitness: tells the core whether this node could serve clients as the VIP's owner, and explains why nodes are unfit.

import Gossip
import NodeConfiguration
import NodeStatus

final class Fitness: Component {
    /// The longest span of the status's error rates.
    private static let errorWindow = Duration.seconds(20)

    private var reported: (answersClients: Bool, reachesGateway: Bool, usesRevision: Bool)?
    /// When each member was last seen with the VIP.
    private var ownedAt: [MemberID: Instant] = [:]
    /// Since when each member has reached fewer than half of the servers.
    private var fewServersSince: [MemberID: Instant] = [:]

    override func step(_ event: NodeEvent, _ view: NodeView) {
        if case .secondElapsed = event {
            if let owner = view.owner { ownedAt[owner] = view.now }
            for member in view.members {
                let reachesFew = view.isAlive(member) && view.core.reportedCondition(of: member)?.reach ?? 2 < 2
                fewServersSince[member] = reachesFew ? fewServersSince[member] ?? view.now : nil
            }
        }
        guard case .tick = event else { return }
        let answers = view.workers.acceptClients && view.ports.areReachable && view.kernel.isFit
        // The last node may serve with a state of its own.
        let lacksState = view.hasDiverged && view.core.hasMajority(now: view.now)
        let state = (answers, view.reachesGateway, usesRevision: view.revisionProblem == nil && !lacksState)
        if let reported, reported == state { return }
        reported = state
        feed(.fitness(answersClients: answers, reachesGateway: view.reachesGateway))
        feed(.revision(isUsable: state.usesRevision))
    }

    override func addStatus(to report: inout StatusReport, _ view: NodeView) {
        let peers = view.peers
        report.updateNodes(view) { node, member in
            if view.isWitness(member) { return }
            let condition = member == view.me ? view.core.condition : peers.first { $0.member == member }?.condition
            let unfit = condition.map { unfitReasons(of: member, $0, view) } ?? []
            let reasons = unfit.map { $0 == "clients" && view.lacksFlows(member) ? "flows" : $0 }
            node.unfit = view.linkFaults(of: member) == 0 ? reasons : ["link"] + reasons.filter { $0 != "clients" }
            if !view.missedBackends(of: member).isEmpty { node.unfit.append("backends") }
            if view.paths.lossyMembers.contains(member) { node.unfit.append("loss") }
            for ability in view.core.missingAbilities(of: member, now: view.now)
            where !node.unfit.contains(ability.unfitReason) {
                node.unfit.append(ability.unfitReason)
            }
            node.gate = view.configuration.vips.isEmpty ? nil : condition?.hasGate
        }
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        let peers = view.peers
        let known = peers.filter(\.isAlive).compactMap { peer in peer.condition.map { (peer.member, $0) } }
        let conditions = (known + [(view.me, view.core.condition)]).filter { !view.isWitness($0.0) }
        // If all nodes are off the VIP's link, clients reach it by a route. A leader doesn't report this flag.
        let areAllOffLink = conditions.allSatisfy { member, condition in
            condition.isOffLink || peers.contains { $0.member == member && $0.role == .leader }
        }
        for (member, condition) in conditions {
            let linkProblem = condition.unfit.isEmpty ? nil : view.linkProblem(of: member)
            // `PortFact` says more about blocked ports, `KernelFact` about forwarding, and `ChecksFact` about checks.
            let isExplained = view.hasBlockedPorts(member) || view.wasUnfitToForward(member)
            var unfit = unfitReasons(of: member, condition, view).filter {
                $0 != "checks" && ($0 != "clients" || linkProblem != nil || !isExplained)
            }
            let missed = view.missedBackends(of: member)
            if !missed.isEmpty { unfit.removeAll { $0 == "servers" } }
            var fact = FitnessFact(id: view.name(member), fencing: view.configuration.fencing, unfit: unfit)
            fact.gateProblem = member == view.me ? view.gateProblem : nil
            // The local fence needs a moment to try the gate; until then the state is unknown.
            let isGateKnown = member != view.me || condition.hasGate || view.gateProblem != nil
            if !view.configuration.vips.isEmpty { fact.hasGate = isGateKnown ? condition.hasGate : nil }
            (fact.gateway, fact.reachesNone) = (view.configuration.leadership.gateway, condition.reach == 0)
            (fact.linkProblem, fact.isOffLink) = (linkProblem, condition.isOffLink && !areAllOffLink)
            if unfit.contains("servers") { fact.outlook = view.outlook(of: member, with: .missedBackend) }
            situation.facts.append(fact)
            addCauses(of: member, to: &situation, view)
            for ability in view.core.missingAbilities(of: member, now: view.now) {
                let outlook = view.outlook(of: member, with: .missingAbility)
                situation.facts.append(MissingAbilityFact(node: view.name(member), ability: ability, outlook: outlook))
            }
            if missed.isEmpty { continue }
            let outlook = view.outlook(of: member, with: .missedBackend)
            situation.facts.append(
                MissedBackendsFact(
                    node: view.name(member), backends: missed, areLocal: view.areOnLoopback(missed), outlook: outlook))
        }
    }

    /// Leaves out a low share of servers while the timing of the nodes' checks can explain it.
    private func unfitReasons(of member: MemberID, _ condition: Summary.Condition, _ view: NodeView) -> [String] {
        view.unfitReasons(of: member, condition).filter { reason in
            guard reason == "servers" else { return true }
            return fewServersSince[member].map { $0.duration(to: view.now) >= view.checkSkew(of: member) } ?? false
        }
    }

    /// The network of a recent owner explains clients' failures, for which the status would otherwise blame servers.
    private func addCauses(of member: MemberID, to situation: inout Situation, _ view: NodeView) {
        guard let last = ownedAt[member], last.duration(to: view.now) < Self.errorWindow else { return }
        if view.paths.lossyMembers.contains(member) { situation.lossyOwner = view.name(member) }
        for backend in view.core.missedBackends(of: member, now: view.now) {
            situation.missedByOwner[backend] = view.name(member)
        }
    }
}

extension NodeView {
    /// A member's condition can be older than its check results, and counts new servers that it has yet to check.
    func unfitReasons(of member: MemberID, _ condition: Summary.Condition) -> [String] {
        condition.unfit.filter { $0 != "servers" || missesServer(member) }
    }

    /// The member finds a server down, or has no result for one that the cluster has already judged.
    private func missesServer(_ member: MemberID) -> Bool {
        servers.list.backends.joined().contains { server in
            let seen = core.view(of: server.id, by: member)?.health ?? .unknown
            return seen == .down || seen == .unknown && server.health != .unknown
        }
    }

    /// The longest skew among the backends in which the member finds a server down.
    /// Without such a server, the member has yet to finish its first checks.
    fileprivate func checkSkew(of member: MemberID) -> Duration {
        let rules = core.configuration.leadership
        return servers.list.backends.compactMap { backend -> Duration? in
            let down = backend.first { core.view(of: $0.id, by: member)?.health == .down }
            return down.flatMap { rules.usedBackend($0.id.backend)?.checkSkew }
        }.max() ?? PeerFact.settlingTime
    }

    /// Why clients would be served worse by the member than by `other`, apart from its servers and its condition.
    func handicap(of member: MemberID, unlike other: MemberID) -> String? {
        if let ability = core.missingAbilities(of: member, unlike: other, now: now).first {
            return "it \(ability.lack)"
        }
        return core.isLossy(member) && !core.isLossy(other) ? "it loses packets" : nil
    }

    /// Empty for a node that reaches no server at all, which is a problem of its own.
    fileprivate func missedBackends(of member: MemberID) -> [String] {
        let missed = core.missedBackends(of: member, now: now)
        return missed.isEmpty || core.reportedCondition(of: member)?.reach == 0 ? [] : missed
    }

    fileprivate func areOnLoopback(_ backends: [String]) -> Bool {
        backends.map(servers.site.servers(of:)).allSatisfy { !$0.isEmpty && $0.allSatisfy(\.address.isLoopback) }
    }

    func outlook(of member: MemberID, with fault: NetworkFault) -> VIPOutlook {
        guard owner == member else { return .unaffected }
        if fault == .packetLoss, !configuration.adaptive { return .manual }
        if let length = core.pause(for: fault) { return .paused(length) }
        let hasBetter = members.contains { isAlive($0) && core.isFitter($0, than: member, now: now) }
        return hasBetter ? .unaffected : .noBetterNode
    }
}

extension Ability {
    /// As the status names the lack of this ability.
    fileprivate var unfitReason: String {
        switch self {
        case .ipv4Route, .ipv6Route, .ipv4NextHop, .ipv6NextHop, .vipRoutes: "route"
        case .ports, .sockets: "resources"
        case .releases: "releases"
        case .names: "names"
        }
    }
}

extension Summary.Condition {
    /// The reasons why the node is unfit, as the status names them.
    var unfit: [String] {
        (answersClients ? [] : ["clients"]) + (reachesGateway ? [] : ["gateway"]) + (reach < 2 ? ["servers"] : [])
            + (failsChecks ? ["checks"] : [])
    }
}
