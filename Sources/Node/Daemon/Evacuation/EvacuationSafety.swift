// EvacuationSafety: whether the cluster can do without a machine, and without all others that are out or down. Pure.

import Gossip
import NodeConfiguration
import NodeSupport
import Proxy

/// Everything that goes down with one machine.
struct MachineContents {
    let hosts: Set<SocketAddress>
    let nodes: [MemberID]
    let servers: [ActiveServer]
    let isConfigured: Bool
    /// A node runs on the machine itself. The reboot of a guest says nothing about its hypervisor.
    let reportsReboots: Bool

    init(_ record: Evacuation, _ view: NodeView) {
        let hosts = view.servers.list.machines.hosts(of: record)
        self.hosts = hosts
        nodes = view.members.filter { view.host(of: $0).map(hosts.contains) ?? false }
        servers = view.servers.list.servers(at: hosts)
        isConfigured = view.servers.list.machines.lists(anyOf: hosts)
        reportsReboots = nodes.contains { view.host(of: $0)?.host == record.address }
    }

    var isUnknown: Bool { !isConfigured && servers.isEmpty }
}

struct EvacuationSafety {
    private let view: NodeView

    init(_ view: NodeView) { self.view = view }

    /// The harm that the loss of the machine would do, after the absent nodes that contribute to it; empty if there is none.
    /// - Parameter present: the members that are known to run.
    func hazards(
        without machine: MachineContents, present: [MemberID], accepting isAccepted: (String) -> Bool,
        recheck: Recheck? = nil
    )
        -> [String]
    {
        let others = view.members.filter { !machine.nodes.contains($0) }
        let absences = others.map { absence(of: $0, isPresent: present.contains($0)) }
        let remaining = zip(others, absences).filter { $1 == nil }.map(\.0)
        let affected = Set(machine.servers.map(\.id.backend))
        // The health checks take seconds to notice that a node's whole machine has failed.
        let lost = Set(others.filter { !present.contains($0) }.compactMap(view.host))
        func doubt(_ server: ActiveServer) -> String? {
            if lost.contains(server.address.at(0)) { return "on an unreachable node" }
            return recheck?.awaits(server.name) == true ? "being checked" : nil
        }
        var hazards =
            machine.nodes.isEmpty ? [] : [clusterHazard(without: machine, remaining: remaining)].compactMap(\.self)
        for (index, backend) in view.configuration.backends.enumerated() where affected.contains(backend.name) {
            if let hazard = hazard(
                to: index, without: machine.hosts, doubt: doubt, isAccepted: isAccepted(backend.name))
            {
                hazards.append(hazard)
            }
        }
        return hazards.isEmpty || machine.nodes.isEmpty ? hazards : absences.compactMap(\.self) + hazards
    }

    /// A change in progress that could make `hazards` wrong by the time the machine is down.
    func change(affecting machine: MachineContents) -> String? {
        if view.roster.isChanging { return "the cluster's members are changing" }
        if let server = machine.servers.first(where: { view.table.deploys[$0.id.backend]?.isRunning == true }) {
            return "a deploy of \(server.id.backend) is in progress"
        }
        if view.changeView.pending != nil || view.changeView.unconfirmed != nil || !view.servers.held.byBackend.isEmpty
        {
            return "a configuration change is in progress or unconfirmed"
        }
        return differingNodes.isEmpty
            ? nil
            : "the configuration of \(differingNodes.listed) has other nodes or backends than that of \(view.node.id)"
    }

    /// The live peers that may disagree about what is on a machine.
    var differingNodes: [String] {
        view.peers.filter { peer in
            peer.isAlive
                && view.configuration.sectionsDiffering(from: peer.sections).contains {
                    $0 == .nodes || $0 == .backends
                }
        }.map { view.name($0.member) }
    }

    /// The live members that could serve clients as the leader. A missing gateway or link counts only if another node has it.
    var fitOwners: [MemberID] {
        let known = view.possibleOwners.compactMap { member in condition(of: member).map { (member, $0) } }
        let hasGateway = known.contains { $0.1.reachesGateway }
        // A leader doesn't report whether it is on the VIP's link.
        let hasLink = known.contains { !$0.1.isOffLink && ($0.0 == view.me || $0.0 != view.leader) }
        return known.filter { member, condition in
            view.roster.votes(member) && condition.serves && !condition.lacksRevision
                && (condition.reachesGateway || !hasGateway) && !(condition.isOffLink && hasLink)
        }.map(\.0)
    }

    private func condition(of member: MemberID) -> Summary.Condition? {
        member == view.me ? view.core.condition : view.peers.first { $0.member == member }?.condition
    }

    /// Why the cluster can't count on a member.
    private func absence(of member: MemberID, isPresent: Bool) -> String? {
        let id = view.name(member)
        if let machine = view.host(of: member).flatMap({ view.servers.list.evacuatedHosts[$0] }) {
            let note = view.table.evacuations[machine]?.note ?? ""
            return "\(id) is out" + (machine == id ? "" : " with \(machine)") + (note.isEmpty ? "" : " for `\(note)`")
                + (isPresent ? "" : " and unreachable")
        }
        if !isPresent { return "\(id) is unreachable" }
        if view.freshMetrics(of: member)?[.isStopping] == 1 { return "\(id) is stopping" }
        if condition(of: member)?.canWrite == false { return "\(id) can't write to its disk" }
        return view.core.isRecovering(member) ? "\(id) is still syncing its state" : nil
    }

    private func clusterHazard(without machine: MachineContents, remaining: [MemberID]) -> String? {
        // The node that remains gets the VIP by a handover, and then carries on.
        let carriesOn = view.core.isPair && view.configuration.pairObstacle == nil && !remaining.isEmpty
        guard carriesOn || view.roster.isMajority(remaining.contains) else {
            let voters = StatusText.count(view.roster.voters.count, "node")
            return "\(remaining.count(where: view.roster.votes)) of \(voters) would be left, which is no quorum"
        }
        let leavingLeader = machine.nodes.first { $0 == view.leader }
        let owners = fitOwners.filter { owner in
            remaining.contains(owner) && leavingLeader.flatMap { view.handicap(of: owner, unlike: $0) } == nil
        }
        if owners.isEmpty { return "no other node is fit to serve clients (`triad status` says why)" }
        let isConnected = owners.contains { owner in
            view.roster.isMajority { remaining.contains($0) && view.hearEachOther(owner, $0) }
        }
        return isConnected || carriesOn
            ? nil : "\(remaining.map(view.name).listed) don't reach each other, so they would have no quorum"
    }

    private func hazard(
        to index: Int, without hosts: Set<SocketAddress>, doubt: (ActiveServer) -> String?, isAccepted: Bool
    ) -> String? {
        let backend = view.configuration.backends[index]
        let list = view.servers.list
        if let selected = view.table.selections[backend.name], let address = SocketAddress(selected.address),
            hosts.contains(address.at(0))
        {
            // With another usable server, the evacuation itself would move the writers.
            let canSwitch = list.backends[index].contains { $0.isUsable && !hosts.contains($0.address.at(0)) }
            return isAccepted && !canSwitch
                ? nil
                : "it has \(selected.name), the selected server of \(backend.name) (switch over first"
                    + (canSwitch ? ")" : ", or accept the outage with `--accept \(backend.name)`)")
        }
        if isAccepted { return nil }
        return list.shortage(in: index, without: hosts, doubt: doubt, minimum: backend.minServers)
            ?? backupHazard(to: index, without: hosts, doubt: doubt)
    }

    /// A backup may be only a maintenance page, so the last regular server waits for an evacuated one to return.
    private func backupHazard(to index: Int, without hosts: Set<SocketAddress>, doubt: (ActiveServer) -> String?)
        -> String?
    {
        let name = view.configuration.backends[index].name
        let regular = view.servers.list.backends[index].filter { !$0.isBackup }
        let others = regular.filter { !hosts.contains($0.address.at(0)) }
        let evacuated = Set(others.compactMap(\.evacuatedWith)).sorted()
        let losesServer = regular.contains { hosts.contains($0.address.at(0)) && $0.health != .down }
        let keepsServer = others.contains { $0.isUsable && doubt($0) == nil }
        let keepsSelection = view.table.selections[name] != nil
        guard losesServer, !keepsServer, !keepsSelection, !evacuated.isEmpty else { return nil }
        return
            "\(name) would have only backup servers (wait for the return of \(evacuated.listed(atMost: 3)), or pass `--accept \(name)`)"
    }
}
