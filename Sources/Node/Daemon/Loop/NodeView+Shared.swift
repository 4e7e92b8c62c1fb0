// NodeView+Shared: the questions that the components of several features ask.

import Gossip
import NodeConfiguration
import NodeStatus
import NodeSupport
import Proxy

extension NodeView {
    /// The totals that a node last sent, however long ago.
    func metrics(of member: MemberID) -> NodeRow? { telemetry.metrics.totals(of: member.index)?.metrics }

    func freshMetrics(of member: MemberID) -> NodeRow? {
        telemetry.metrics.totals(of: member.index).flatMap { $0.isFresh(now: now) ? $0.metrics : nil }
    }

    /// Whether a bulletin that arrived at this time still counts.
    func isFresh(_ receivedAt: Instant) -> Bool { receivedAt.duration(to: now) <= ClusterMetrics.freshFor }

    var coverage: Coverage {
        let heard = members.filter { $0 == me || freshMetrics(of: $0) != nil }.map(\.index)
        if !configuration.vips.isEmpty, let owner { return Coverage(heard: heard, serving: [owner.index]) }
        return Coverage(heard: heard, serving: 2 * heard.count > members.count ? heard : nil)
    }

    /// This node leads a quorum, and has applied all earlier writes.
    var maintainsDocuments: Bool { core.hasAppliedOwnTerm && hasQuorum }

    /// A live peer has applied entries that this node doesn't use yet.
    var isBehindPeers: Bool { peers.contains { $0.isAlive && ($0.applied ?? 0) > core.indexInUse } }

    var possibleOwners: [MemberID] { members.filter { isAlive($0) && !isWitness($0) } }

    var nodesWithOtherBackends: [String] {
        peers.filter { $0.isAlive && configuration.sectionsDiffering(from: $0.sections).contains(.backends) }.map {
            name($0.member)
        }
    }

    /// The peers whose metrics show other credentials.
    func nodes(differingFrom own: CredentialsDigest, _ content: NodeField, key: NodeField) -> [String] {
        otherMembers.filter { member in
            freshMetrics(of: member).map { $0[key] == own.key && $0[content] != own.content } ?? false
        }.map(name)
    }

    func isEvacuated(_ member: MemberID) -> Bool { core.isEvacuated(member) }

    /// Without a VIP, only `/ready` keeps clients away from an evacuated node.
    var turnsClientsAway: Bool { configuration.vips.isEmpty && isEvacuated(me) }

    /// The machine with this address is expected to be down, so that is no problem.
    func isInMaintenance(_ host: SocketAddress?) -> Bool {
        let record = host.flatMap { servers.list.evacuatedHosts[$0] }.flatMap { table.evacuations[$0] }
        return record.map { !StatusReport.EvacuatedMachine($0, wallMs: wallMs).isOverdue } ?? false
    }

    /// This node of a pair serves clients without a quorum, as it is meant to. Without a VIP, every node does.
    var servesWithoutPartner: Bool {
        core.isPair && !core.isRecovering
            && (configuration.vips.isEmpty ? core.absentPartner(now: now) != nil : core.servesAlone)
    }

    /// Why this node can't accept a change without a quorum.
    var lackOfQuorum: String {
        if let partner = core.absentPartner(now: now) { return Member.pairProblem(without: name(partner)) }
        let missing = otherMembers.filter { !isAlive($0) }.map(name)
        return "\(node.id) has no quorum" + (missing.isEmpty ? "" : ": it can't reach \(missing.listed)")
    }

    /// Nothing can be committed, and this node uses its own lookups and health checks.
    var decidesAlone: Bool { core.isForced || servesWithoutPartner }

    /// Why this node can't serve clients.
    var unready: String? {
        let backends = servers.list.backends
        let hasNoServers = configuration.docker == nil && !backends.isEmpty && backends.allSatisfy(\.isEmpty)
        return StatusReport.unready(
            quorum: hasQuorum || servesWithoutPartner, unreachable: linkProblem(of: me),
            lacksServers: hasNoServers && !configuration.backends.contains(where: \.servesFiles),
            outage: unserved)
    }

    /// Why no server of one of the file's backends serves clients. Servers that fail every request show in the metrics a second later.
    var unserved: String? {
        let held = telemetry.failingOpen.union(servers.held.byBackend.keys)
        return servers.list.outage(used: servers.site.routed, held: held) { configuration.backends[$0].serverWaitMs }
            ?? telemetry.unserved
    }
}
