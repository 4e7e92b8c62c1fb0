// Runtime+Ways: explains why two nodes don't hear each other, and why clients can't reach a node.
//
// Each end knows a part of it, so the nodes tell each other whom they don't hear and why (`NodePlace.deafTo`), and
// which of their VIPs' interfaces fail (`NodePlace.linkFaults`).

import Glibc
import Gossip
import NodeStatus
import Proxy

extension Runtime {
    // MARK: Gossip

    private func sendProblem(to member: MemberID, now: Instant) -> String? {
        let node = configuration.nodes[member.index]
        return gossip.faults.sendError(to: member, now: now.nanoseconds).map {
            PeerFact.unsendable(node.id, node.address, $0)
        }
    }

    /// The members that this node doesn't hear, packed for its peers. Per member: 0 (heard), a `DropReason` plus one,
    /// or 15 (nothing arrives). A member that runs twice gets `oldBoot`, although one of its machines is heard.
    func deafTo(now: Instant) -> UInt64 {
        guard startedAt.duration(to: now) > PeerFact.settlingTime else { return 0 }
        return configuration.members.reduce(0) { all, member in
            guard member != me else { return all }
            let isHeard = core.heardAt(member).map { $0.duration(to: now) < PeerFact.hearingPause } ?? false
            let refusal = gossip.faults.refusal(of: member, now: now.nanoseconds)?.told
            let isTwice = gossip.second(of: member, now: now.nanoseconds) != nil
            let heard = isTwice ? DropReason.oldBoot.told : 0
            return all | (isHeard ? heard : refusal ?? 15) << UInt64(member.index * PeerFact.deafnessBits)
        }
    }

    /// Whether a node gets no gossip from any other node.
    func isIsolated(_ id: String, now: Instant) -> Bool {
        guard let index = configuration.index(of: id), configuration.members.count > 1 else { return false }
        let others = configuration.members.filter { $0.index != index }
        if index == me.index { return !others.contains { core.isAlive($0, now: now) } }
        guard let row = overview.metrics.whole(of: index), row.isFresh(now: now) else { return false }
        return others.allSatisfy {
            ![0, DropReason.oldBoot.told].contains(
                row.metrics[.deafTo] >> UInt64($0.index * PeerFact.deafnessBits) & 15)
        }
    }

    /// Logs each new gossip send error. Called once a second.
    func tellSendProblems(now: Instant) {
        let found =
            network.hasOwnAddress
            ? configuration.members.compactMap { sendProblem(to: $0, now: now) } : []
        for problem in found where !network.sendProblems.contains(problem) {
            log.add(.network, problem, level: .warning)
        }
        network.sendProblems = found
    }

    // MARK: Clients

    /// Why clients can't reach a node at a VIP, for the status; nil: no link of its interfaces is known to fail.
    func linkProblem(of id: String) -> String? {
        guard let place = configuration.index(of: id) else { return nil }
        let now = Instant.now
        let faults = linkFaults(of: MemberID(place), now: now)
        var found: [String] = []
        for (index, vip) in configuration.vips.enumerated() {
            let text = LinkFault.at(index, of: faults)?.text(configuration.interface(of: vip, on: place))
            if let text, !found.contains(text) { found.append(text) }
        }
        if found.isEmpty { return nil }
        let isOwner = core.owner(now: now) == MemberID(place)
        return "clients can't reach node \(id): \(found.joined(separator: ", "))"
            + (isOwner ? "; it keeps the VIP until another node can serve them" : "")
    }

    /// The reasons why a node is unfit to lead, as the status names them.
    func unfit(_ member: MemberID, _ condition: Summary.Condition?, now: Instant) -> [String] {
        if isWitness(member) { return [] }
        let words = (condition?.unfit ?? []).map { $0 == "clients" && lacksFlows(member) ? "flows" : $0 }
        return linkFaults(of: member, now: now) == 0 ? words : ["link"] + words.filter { $0 != "clients" }
    }

    private func linkFaults(of member: MemberID, now: Instant) -> UInt64 {
        if member == me { return linkFaults(now: now) }
        guard core.isAlive(member, now: now) else { return 0 }
        return overview.metrics.whole(of: member.index)?.metrics[.linkFaults] ?? 0
    }
}
