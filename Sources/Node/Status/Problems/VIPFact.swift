// VIPFact: whether a node serves clients at the VIP, and if none does, why. These problems are listed first.

package import Gossip
import NodeSupport

package struct VIPFact: Fact {
    /// What this node does, or would do, without a quorum.
    package enum Alone: Sendable, Equatable {
        /// `leadership.withoutQuorum` can't work here.
        case impossible
        case prevented(LoneObstacle)
        /// The node takes the VIP once its link shows that no other machine has it.
        case searching
        /// Another machine answers for the VIP on its link. That may be a switch that remembers a dead owner.
        case hearsOwner
        case serving
        /// The node has the VIP, but a link is down or a backend serves no clients, which is a problem of its own.
        case servingInPart
        /// The node of a pair serves without the other one, whose absence is expected if it is evacuated.
        case servingWithout(String, isExpected: Bool)

        fileprivate var hasVIP: Bool { self == .serving || self == .servingInPart }
    }

    /// The longest time that a normal move of the VIP takes.
    package static let moveMax = Duration.milliseconds(500)

    /// This node.
    var node: String
    /// The addresses. Empty in a cluster without a VIP, where every node serves clients directly.
    var vips: [String]
    /// As far as this node knows, the VIPs have had no owner for longer than `moveMax`.
    var isVacant: Bool
    var leader: String?
    /// A majority backs the leader.
    var hasQuorum: Bool
    /// Enough nodes are reachable, and can vote, to elect a leader.
    var hasMajority: Bool
    /// The unreachable nodes.
    package var missing: [PeerFact] = []
    /// Reachable nodes that can't vote: they started with an empty data directory, or can't write to it.
    package var withoutState: [String] = []
    package var withoutDisk: [String] = []
    package var voters: [String] = []
    /// This machine has lost the node's address.
    package var addressProblem: String?
    /// The election is waiting for a vote to be written: on these voters' disks, or on this candidate's.
    package var disksAwaited: [String] = []
    package var candidateAwaited: String?
    /// Why the leader can't add the VIP, taken from its events.
    package var failureReason: String?
    /// This node owns the VIP without a quorum.
    package var isForced = false
    /// This node is the owner, but its machine has none of the VIPs.
    package var lacksAddresses = false
    package var alone = Alone.impossible
    /// The time since this node last had all of a leader's state; nil if that was before its start, at an unknown time.
    package var stateAgeMs: Int64?
    /// This node would accept `triad force-leader` now.
    package var canForce = false
    /// The VIP answers this node's probes, so another node owns it.
    package var isAnswering = false

    package init(
        node: String, vips: [String], isVacant: Bool, leader: String? = nil, hasQuorum: Bool, hasMajority: Bool
    ) {
        self.node = node
        self.vips = vips
        self.isVacant = isVacant
        self.leader = leader
        self.hasQuorum = hasQuorum
        self.hasMajority = hasMajority
    }

    package var problems: [Problem] {
        if case .servingWithout(let partner, let isExpected) = alone, !lacksAddresses {
            return [pairProblem(without: partner, isExpected: isExpected)]
        }
        let first = lacksAddresses ? [missingAddressProblem] : isForced ? [forcedProblem] : []
        let isServed = vips.isEmpty || !isVacant || isForced
        if hasQuorum {
            guard !isServed, let leader else { return first }
            let why =
                failureReason.map { "can't acquire it (\($0))" }
                ?? "hasn't acquired it yet; see its events for the cause"
            return [
                Problem(
                    .outage, .vipUnowned,
                    "clients aren't served: no node owns the VIP \(vips.listed): the leader \(leader) \(why)")
            ]
        }
        // Until the VIP is vacant, the last answer may be that of an owner that has just died.
        // A removed node remembers its last leader, so it never finds the VIP vacant.
        if findsOwner, isVacant || !voters.contains(node), !hasMajority, nonVoters.isEmpty {
            let text = "node \(node) is cut off from the cluster: \(ownerEvidence); \(reason)\(remedy)"
            return first + [Problem(.warning, .noQuorum, text)]
        }
        if isServed {
            let lack = hasMajority ? "no leader yet" : "no quorum"
            return first + [Problem(.warning, .noQuorum, "\(lack): \(reason)\(remedy)")]
        }
        let scope = hasMajority ? "" : " as far as node \(node) knows"
        return [
            Problem(
                .outage, .noQuorum,
                "clients aren't served\(scope): \(reason), so no node owns the VIP \(vips.listed)\(remedy)")
        ]
    }

    private var findsOwner: Bool { isAnswering || alone == .hearsOwner }

    private var ownerEvidence: String {
        // An owner that answers for one VIP may lack the link of another.
        if vips.count > 1 { return "another machine answers for at least one VIP" }
        return isAnswering
            ? "the VIP still answers, so another node serves clients"
            : "another machine answers for the VIP, so clients are probably served"
    }

    private var missingAddressProblem: Problem {
        Problem(.outage, .vipUnowned, "clients aren't served: node \(node) can't add the VIP \(vips.listed)")
    }

    /// The only problem of a pair with one machine down.
    private func pairProblem(without partner: String, isExpected: Bool) -> Problem {
        let peer = missing.first { $0.id == partner }
        let cause = addressProblem ?? peer?.absence(of: [partner]) ?? "\(partner) is unreachable"
        let remedies = [peer?.remedy, "if it is lost for good, run `triad forget \(partner)`"].compactMap(\.self)
        let text =
            "node \(node) serves alone: \(cause), so changes and certificate renewals wait; "
            + (isExpected ? "it is evacuated" : remedies.joined(separator: "; "))
        return Problem(isExpected ? .notice : .warning, .servesAlone, node: node, text)
    }

    private var forcedProblem: Problem {
        let age = stateAgeMs.map { "\(StatusText.age($0)) old" } ?? "from before its start"
        let state =
            "its state (servers, containers, drains, bans) is \(age), and can't change until a leader is elected"
        if alone.hasVIP {
            let clients = alone == .serving ? "clients are served, but " : ""
            return Problem(
                .warning, .servesAlone, node: node,
                "node \(node) serves alone: \(clients)it owns the VIP without a quorum; \(state)")
        }
        return Problem(
            .warning, .forced, node: node,
            "FORCED: \(node) owns the VIP without a quorum because of `triad force-leader`; if another node is running, "
                + "the VIP may have two owners (split brain); \(state)")
    }

    /// The last resort of a node that would accept `triad force-leader`.
    private var lastResort: String {
        let force = ". Only if the other machines are off: `triad force-leader --node \(node) --i-accept-two-owners`"
        return switch alone {
        case .impossible: force
        case .prevented(.keyIsMissing):
            "\(force). With `leadership: { withoutQuorum: \"serve\" }`, the last node takes the VIP by itself"
        case .prevented(let obstacle): ". This node doesn't serve alone, because \(obstacle.text)\(force)"
        case .searching: ". This node serves alone as soon as its router answers and no other machine has the VIP"
        case .hearsOwner, .serving, .servingInPart, .servingWithout: ""
        }
    }

    /// Why no majority backs a leader.
    private var reason: String {
        if let addressProblem { return addressProblem }
        if !hasMajority {
            let causes = (missingGroups.map { $0.peer.absence(of: $0.nodes) } + nonVoters).listed
            return "\(causes), and a quorum needs \(voters.count / 2 + 1) of \(voters.count) nodes"
        }
        if !disksAwaited.isEmpty {
            let disks = disksAwaited.joined(separator: " and of node ")
            return "the election waits for the disk of node \(disks), which must store the vote first (fsync)"
        }
        if let candidateAwaited {
            return
                "node \(candidateAwaited) has this node's vote, and waits for its own disk or another voter's (fsync)"
        }
        return "a majority of the nodes is reachable, but hasn't elected a leader yet"
    }

    private var nonVoters: [String] {
        let causes = [
            (withoutState, "after a start with an empty data directory"), (withoutDisk, "without a writable disk"),
        ]
        return causes.filter { !$0.0.isEmpty }.map { nodes, cause in "\(nodes.listed) can't vote \(cause)" }
    }

    /// The missing nodes, grouped by cause.
    private var missingGroups: [(peer: PeerFact, nodes: [String])] {
        missing.reduce(into: []) { groups, peer in
            if let index = groups.firstIndex(where: { $0.peer.hearing == peer.hearing }) {
                groups[index].nodes.append(peer.id)
            } else {
                groups.append((peer, [peer.id]))
            }
        }
    }

    /// The advice to append. It names only remedies that would work.
    private var remedy: String {
        if hasMajority || addressProblem != nil { return "" }
        let remedies = missingGroups.compactMap(\.peer.remedy).map { "; \($0)" }.joined()
        guard let port = missing.first?.port, missing.allSatisfy({ $0.hearing == .silent }) else { return remedies }
        // One node's network fails more often than all other nodes at once.
        let own =
            "; this node hears no other node, so check its own network first (link, routes, firewall for UDP port \(port))"
        // A node that serves alone has reached its router.
        let isAlone = missing.count >= voters.count - 1 && !alone.hasVIP
        if findsOwner { return isAlone ? own : remedies }
        return (isAlone ? "\(own); if that works,\(remedies.dropFirst())" : remedies) + (canForce ? lastResort : "")
    }
}
