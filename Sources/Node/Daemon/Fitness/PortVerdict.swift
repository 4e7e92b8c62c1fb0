// PortVerdict: decides from the standby nodes' probes whether clients can reach this node's ports. Pure.
//
//   open ──two witnesses, and no probe succeeds──▶ blocked (unfit) ──the VIP moves──▶ suspect (unfit)
//     ▲◀──────────────a probe succeeds───────────────┘                                   │
//     ▲◀──────────────evidence of a repair, or the backoff has passed────────────────────┘
//
// PROBES.md gives the reasons for each rule.

import Gossip
import NodeStatus
import Proxy

struct PortVerdict: Sendable {
    /// How long a node stays unfit without evidence, once another node serves the port.
    static let backoff = Duration.seconds(300)
    /// How long an accepted connection shows that a port is open to some clients.
    static let acceptedFor = Duration.seconds(60)

    /// A frontend's port at one VIP.
    struct Target: Sendable, Equatable {
        var frontend: String
        var address: SocketAddress
    }

    struct Evidence {
        var node: String
        /// This node's own address.
        var own: SocketAddress
        var targets: [Target]
        /// The term in which this node owns the VIP; nil if it doesn't.
        var ownedTerm: UInt64?
        /// The other nodes' current reports.
        var reports: [(node: String, report: ProbeReport)]
        /// For each port that this node's firewall blocks, the cause and the remedy; nil if the rules weren't read.
        var firewall: [SocketAddress: String]?
    }

    private struct Block {
        /// When the port was last known to be closed, here or at the current owner.
        var seenAt: Instant
        var wasFirewall = false
        var hasOwnAddressFailed = false
    }

    private var blocks: [SocketAddress: Block] = [:]
    /// The frontends whose probes fail, and when each last accepted a client since then.
    private var failing: [String: Instant?] = [:]
    private(set) var facts: [PortFact] = []

    /// The ports that make this node unfit to own the VIP.
    var blocked: [SocketAddress] { blocks.keys.sorted { ($0.port, $0.high, $0.low) < ($1.port, $1.high, $1.low) } }

    /// Records the frontends that accepted clients in the last second, or are at a connection limit.
    mutating func record(busy: Set<String>, now: Instant) {
        for frontend in failing.keys where busy.contains(frontend) { failing[frontend] = now }
    }

    /// The VIP was missing from this machine, which explains all failed probes that the firewall doesn't.
    mutating func excuseMissingAddress() { blocks = blocks.filter { $0.value.wasFirewall } }

    mutating func evaluate(_ evidence: Evidence, now: Instant) {
        blocks = blocks.filter { block in evidence.targets.contains { $0.address == block.key } }
        let before = failing
        failing = [:]
        facts = evidence.targets.compactMap { target in
            guard let term = evidence.ownedTerm else { return evaluateAsStandby(target, evidence, now: now) }
            let acceptedAt = before[target.frontend] ?? nil
            let fact = evaluateAsOwner(target, evidence, term: term, acceptedAt: acceptedAt, now: now)
            if fact != nil { failing.updateValue(acceptedAt, forKey: target.frontend) }
            return fact
        }
    }

    private mutating func evaluateAsOwner(
        _ target: Target, _ evidence: Evidence, term: UInt64, acceptedAt: Instant?, now: Instant
    ) -> PortFact? {
        let probes = evidence.probes(of: target.address, term: term)
        if probes.isAnswered { blocks[target.address] = nil }
        // A node that is still unfit got the VIP back, and the first probes aren't in yet.
        if probes.failed.isEmpty { return blocks[target.address] == nil ? nil : evidence.fact(target, .suspect) }
        var fact = evidence.fact(target, .unconfirmed)
        (fact.probers, fact.isRefused) = (probes.failed, probes.isRefused)
        let isOpenElsewhere = evidence.targets.contains {
            $0.frontend == target.frontend && evidence.probes(of: $0.address, term: term).isAnswered
        }
        let hasFailedBefore = evidence.reports.contains { $0.report.wanted.contains { $0.port == target.address.port } }
        if probes.isAnswered {
            fact.state = .partial
        } else if fact.firewall == nil, !isOpenElsewhere, let acceptedAt,
            acceptedAt.duration(to: now) < Self.acceptedFor
        {
            fact.state = .restricted
            blocks[target.address] = nil
        } else if probes.failed.count > 1 || fact.firewall != nil || hasFailedBefore || blocks[target.address] != nil {
            fact.state = .blocked
            blocks[target.address, default: Block(seenAt: now)].seenAt = now
            _ = isRepaired(target, evidence)
        }
        return fact
    }

    private mutating func evaluateAsStandby(_ target: Target, _ evidence: Evidence, now: Instant) -> PortFact? {
        guard let block = blocks[target.address] else { return nil }
        var fact = evidence.fact(target, .suspect)
        let own = evidence.probes(of: evidence.own.at(target.address.port))
        fact.probers = own.isAnswered ? [] : own.failed
        let atOwner = evidence.probes(of: target.address)
        let isClosed = fact.firewall != nil || !atOwner.isAnswered && !atOwner.failed.isEmpty
        if isClosed { blocks[target.address]?.seenAt = now }
        guard isRepaired(target, evidence) || !isClosed && block.seenAt.duration(to: now) >= Self.backoff else {
            return fact
        }
        blocks[target.address] = nil
        return nil
    }

    /// Whether a sign of the fault has disappeared. A sign that never showed the fault proves nothing.
    private mutating func isRepaired(_ target: Target, _ evidence: Evidence) -> Bool {
        guard var block = blocks[target.address] else { return false }
        let own = evidence.probes(of: evidence.own.at(target.address.port))
        let isFirewall = evidence.firewall.map { $0[target.address] != nil }
        if isFirewall == true { block.wasFirewall = true }
        if !own.isAnswered, !own.failed.isEmpty { block.hasOwnAddressFailed = true }
        blocks[target.address] = block
        return isFirewall != true
            && (block.wasFirewall && isFirewall == false || block.hasOwnAddressFailed && own.isAnswered)
    }
}

extension PortVerdict.Evidence {
    /// - Parameter term: ignores reports from other terms, which are about another owner.
    fileprivate func probes(
        of address: SocketAddress, term: UInt64? = nil
    ) -> (isAnswered: Bool, failed: [String], isRefused: Bool) {
        let results = reports.compactMap { node, report in
            term == nil || report.term == term ? report.results[address].map { (node: node, result: $0) } : nil
        }
        let failed = results.filter { $0.result != .answers }
        return (failed.count < results.count, failed.map(\.node), failed.contains { $0.result == .refused })
    }

    fileprivate func fact(_ target: PortVerdict.Target, _ state: PortFact.State) -> PortFact {
        PortFact(
            node: node, frontend: target.frontend, address: target.address.description, state: state,
            firewall: firewall?[target.address])
    }
}
