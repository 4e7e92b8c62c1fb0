// PeerDiagnosis: explains why two nodes don't hear each other, why their configurations differ, and why there is no quorum.
//
// Each end knows a part of it, so the nodes tell each other whom they don't hear and why
// (`NodeField.notReceivingFrom`).

import Gossip
import NodeConfiguration
import NodeStatus

final class PeerDiagnosis: Component {
    /// Nodes load a new configuration one by one, so a brief difference is normal.
    private static let differenceGrace = Duration.seconds(3)

    private let gossip: GossipSocket
    private let machine: any Machine
    private let formerBoot: UInt64
    private var differsSince: [MemberID: Instant] = [:]
    private var loggedSendErrors: [String] = []

    init(_ gossip: GossipSocket, _ drivers: Drivers) {
        (self.gossip, machine, formerBoot) = (gossip, drivers.machine, drivers.storage.formerBoot)
    }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        guard case .secondElapsed = event else { return }
        for peer in view.peers {
            differsSince[peer.member] = differs(peer, view) ? differsSince[peer.member] ?? view.now : nil
        }
        let errors = (view.links.addressError == nil ? view.members : []).compactMap { member in
            gossip.faults.sendError(to: member, now: view.now.nanoseconds).map {
                PeerFact.unsendable(view.name(member), view.configuration.nodes[member.index].address, $0)
            }
        }
        for error in errors where !loggedSendErrors.contains(error) { record(.network, error, level: .warning) }
        loggedSendErrors = errors
    }

    /// Per member: 0 (heard), a `DropReason` plus one, or 15 (nothing arrives). A member that runs twice gets `oldBoot`,
    /// although one of its machines is heard.
    override func addMetrics(to row: inout NodeRow, _ view: NodeView) {
        guard view.uptime > PeerFact.settlingTime else { return }
        for member in view.otherMembers {
            let isHeard =
                view.core.lastContactAt(member).map { $0.duration(to: view.now) < PeerFact.hearingPause } ?? false
            let refusal = gossip.faults.refusal(of: member, now: view.now.nanoseconds)?.code ?? 15
            let heard = gossip.second(of: member, now: view.now.nanoseconds) == nil ? 0 : DropReason.oldBoot.code
            row[.notReceivingFrom] |= (isHeard ? heard : refusal) << UInt64(member.index * PeerFact.deafnessBits)
        }
    }

    override func addStatus(to report: inout StatusReport, _ view: NodeView) {
        report.updateNodes(view) { node, member in
            let others = view.members.filter { $0 != member }
            let reachesAny = others.contains {
                member == view.me
                    ? view.isAlive($0) : [0, DropReason.oldBoot.code].contains(view.code(of: $0, at: member))
            }
            node.isIsolated = node.alive && !others.isEmpty && !reachesAny
        }
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        situation.isCutOff = !view.hasQuorum && !view.servesClients
        // The members no longer send to a removed node, so their silence is no fault.
        if view.wasRemoved { return }
        let peers = view.peers
        let others = peers.map { fact(of: $0, view) }
        let missing = zip(peers, others).filter { !$0.0.isAlive }.map(\.1)
        situation.facts.append(vipFact(missing: missing, view))
        // `VIPFact` reports a pair's missing node.
        let partner = view.servesWithoutPartner ? view.core.absentPartner(now: view.now) : nil
        let unexpected = zip(peers, others).filter {
            $1.hearing != .silent || $0.member != partner && !view.isInMaintenance(view.host(of: $0.member))
        }
        situation.facts += unexpected.map(\.1) as [any Fact] + duplicates(view)
        // Rejected gossip that no other problem reports is the likeliest mistake at a first start.
        if let (reason, at) = gossip.refusal, Instant(nanoseconds: at).duration(to: view.now) < .seconds(5),
            !missing.isEmpty, !others.contains(where: { $0.hearing == .refused(reason) })
        {
            situation.node.strangeGossip = reason.remedy
        }
    }

    private func vipFact(missing: [PeerFact], _ view: NodeView) -> VIPFact {
        let (now, owner) = (view.now, view.roles.owner)
        let isVacant = owner.member == nil && owner.since.duration(to: now) > VIPFact.moveMax
        // `MembersFact` explains why a new cluster waits, and `DiskFact` why a complete one can't elect.
        let lacksNodes = !missing.isEmpty && view.core.awaitedFounders(now: now).isEmpty
        let nonVoters = lacksNodes ? view.core.membersWithoutVote(now: now) : []
        let hasMajority = lacksNodes ? view.core.canElect(now: now) : view.core.hasMajority(now: now)
        var fact = VIPFact(
            node: view.node.id, vips: view.configuration.vips.map(\.host), isVacant: isVacant,
            leader: view.leader.map(view.name), hasQuorum: view.hasQuorum, hasMajority: hasMajority)
        fact.withoutState = nonVoters.filter { view.core.isRecovering($0) }.map(view.name)
        fact.withoutDisk = nonVoters.filter { !view.core.isRecovering($0) }.map(view.name)
        (fact.voters, fact.missing) = (view.roster.voters.map(view.name), missing)
        (fact.addressProblem, fact.isAnswering) = (view.links.addressError, view.ports.isVIPAnswering)
        fact.disksAwaited = view.core.disksAwaited(now: now).map(view.name)
        fact.candidateAwaited = view.core.candidateAwaited(now: now).map(view.name)
        (fact.isForced, fact.canForce) = (view.core.isForced, view.core.forceProblem(now: now) == nil)
        if !view.hasQuorum || view.core.isForced { fact.alone = view.standingAlone }
        if view.servesWithoutPartner, let partner = view.core.absentPartner(now: now) {
            fact.alone = .servingWithout(view.name(partner), isExpected: view.isInMaintenance(view.host(of: partner)))
        }
        fact.lacksAddresses = lacksAddresses(view)
        let agreedAtMs = view.core.survivorRecord.agreedAtMs
        fact.stateAgeMs = agreedAtMs > 0 ? max(0, view.wallMs - agreedAtMs) : nil
        if let leader = view.leader, isVacant {
            let events = leader == view.me ? view.log.events : view.telemetry.peerEvents.events
            fact.failureReason =
                events.last { $0.node == view.name(leader) && $0.kind == EventKind.vipFailed.rawValue }?.text
        }
        return fact
    }

    /// While `ip` fails, the addresses expire but the hold continues.
    private func lacksAddresses(_ view: NodeView) -> Bool {
        guard view.core.holdsAddress || view.core.isForced, !view.core.condition.answersClients,
            !view.vips.hosts.isEmpty, machine.canOpenSocket()
        else { return false }
        return !view.vips.hosts.contains { machine.has([$0]) }
    }

    private func duplicates(_ view: NodeView) -> [any Fact] {
        var facts: [any Fact] = view.otherMembers.compactMap { member in
            gossip.second(of: member, now: view.now.nanoseconds).map {
                DuplicateNodeFact(node: view.name(member), boots: [$0, view.boots[member.index]].sorted())
            }
        }
        if let later = gossip.duplicates.later(now: view.now.nanoseconds) {
            facts.append(DuplicateNodeFact(node: view.node.id, boots: [view.boot, later], own: view.boot))
        } else if view.otherMembers.contains(where: { view.code(of: view.me, at: $0) == DropReason.oldBoot.code }) {
            facts.append(DuplicateNodeFact(node: view.node.id, boots: [formerBoot, view.boot], own: view.boot))
        }
        return facts
    }

    private func fact(of peer: PeerStatus, _ view: NodeView) -> PeerFact {
        let (member, node) = (peer.member, view.configuration.nodes[peer.member.index])
        var fact = PeerFact(id: node.id, address: node.address, hearing: reception(from: peer, view))
        fact.port = view.node.gossipPort
        guard peer.isAlive else { return fact }
        if differs(peer, view), let since = differsSince[member], since.duration(to: view.now) >= Self.differenceGrace {
            fact.differs = view.configuration.sectionsDiffering(from: peer.sections).map(\.rawValue)
            fact.sectionsWithCertificates = view.servers.site.sectionsWithCertificates.map(\.rawValue)
        }
        (fact.disagrees, fact.key) = (view.disagrees(member), gossip.key(of: member) ?? 0)
        // A peer behind a router is no mistake if it is a witness, if the VIPs are routed, or if the nodes use a
        // separate network, so that no peer is on the VIP's link.
        let offLink = view.links.offLink
        fact.isNeighbour =
            !view.core.hasGate || !offLink.contains(member) || view.isWitness(member)
            || view.configuration.vips.allSatisfy(\.isRouted)
            || view.otherMembers.allSatisfy { view.isWitness($0) || offLink.contains($0) }
        return fact
    }

    private func differs(_ peer: PeerStatus, _ view: NodeView) -> Bool {
        peer.isAlive && peer.configuration.map { $0 != UInt64(view.configuration.digest, radix: 16) } ?? false
    }

    private func reception(from peer: PeerStatus, _ view: NodeView) -> PeerFact.Hearing {
        let (member, now) = (peer.member, view.now.nanoseconds)
        // Without its own address this node hears no peer, which isn't the peers' fault.
        if view.links.addressError != nil { return .good }
        if let code = gossip.faults.sendError(to: member, now: now) { return .unsendable(code) }
        if let reason = gossip.faults.refusal(of: member, now: now), reason.charge != nil { return .refused(reason) }
        if gossip.faults.isNotReceiving(member, now: now) { return .notReceivingUnexplained }
        guard peer.isAlive else { return .silent }
        let code = view.uptime > PeerFact.settlingTime ? view.code(of: view.me, at: member) : 0
        // The peer hears this node and also a duplicate of it (DuplicateNodeFact).
        if code == DropReason.oldBoot.code { return .good }
        if code > 0 { return .notReceiving(DropReason(rawValue: Int(code) - 1)) }
        if let heard = peer.sinceLastContact, heard < PeerFact.hearingPause { return .good }
        // With long timeouts, a node that has crashed still counts as alive, but the others don't hear it either.
        return peer.lastAlive.map { $0 < PeerFact.hearingPause / 2 } ?? false ? .onlyByOthers : .silent
    }
}

extension NodeView {
    func hearEachOther(_ one: MemberID, _ other: MemberID) -> Bool {
        code(of: one, at: other) == 0 && code(of: other, at: one) == 0
    }

    /// The code that `receiver` has lately reported about `sender`.
    fileprivate func code(of sender: MemberID, at receiver: MemberID) -> UInt64 {
        (freshMetrics(of: receiver)?[.notReceivingFrom] ?? 0) >> UInt64(sender.index * PeerFact.deafnessBits) & 15
    }
}

extension DropReason {
    fileprivate var code: UInt64 { UInt64(rawValue) + 1 }
}
