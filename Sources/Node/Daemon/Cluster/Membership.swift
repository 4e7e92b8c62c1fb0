// Membership: applies the cluster's members, their addresses and the gossip keys to this node's sockets.
//
// The log defines the members (Gossip's Roster), and this node's file adds their settings. This node listens at its
// address in the log, at the one in its file, and at a former one that peers still use (`GossipAddresses`).

import Gossip
import NodeConfiguration
import NodeRollout
import NodeStatus
import NodeStorage
import NodeSupport
import Proxy

struct OwnAddressState {
    var ports = OwnPorts()
    fileprivate var gossip: GossipAddresses?
    /// The ports that this node can't bind.
    fileprivate var errors: [String] = []
}

final class Membership: Component {
    private let gossip: GossipSocket
    private let machine: any Machine
    /// Deletes the members file, once.
    private let cleanup: BackgroundTask<Void>
    @Output private var state: OwnAddressState
    /// The file's nodes, and this node even if the file omits it.
    private var nodes: [Configuration.NodeEntry]
    private var keys: [[UInt8]]

    init(_ start: NodeStart, _ machine: any Machine, _ tasks: any WorkRunner, _ output: Output<OwnAddressState>) {
        (gossip, self.machine, cleanup) = (start.gossip, machine, BackgroundTask("members", on: tasks))
        (nodes, keys, _state) = (start.file.nodes, start.configuration.gossip.keys, output)
    }

    override func step(_ event: NodeEvent, _ view: NodeView) {
        switch event {
        case .started, .gossipMoved: listen(view)
        case .core(.membersChanged): applyRoster(isNew: true, view)
        case .configurationChanged(.file):
            // No datagram is lost as long as each node has the keys that the others sign with.
            if assign(view.configuration.gossip.keys, to: &keys) {
                gossip.use(keys: keys)
                record(.reload, "gossip is signed with the first of \(keys.count) keys now")
            }
            nodes = view.file.nodes + (view.file.nodes.contains { $0.id == view.node.id } ? [] : [view.node])
            applyRoster(isNew: false, view)
            feed(.wanted(view.file.wanted))
        case .secondElapsed:
            if !state.errors.isEmpty { listen(view) }
            if view.core.hasAgreedMembers {
                cleanup.start { [data = view.configuration.data] in MembersFile.remove(in: data) }
            }
        case .core(.startAgain):
            // No peer relies on this node's state yet.
            log(.info, "the cluster assigned this node a different member number: restarting")
            emit(.exit(.renumber))
        default: break
        }
    }

    private func applyRoster(isNew: Bool, _ view: NodeView) {
        gossip.setMembers(nodes.gossipAddresses(view.roster), view.configuration.naming(view.roster))
        listen(view, isNew: isNew)
    }

    private func listen(_ view: NodeView, isNew: Bool = false) {
        let (agreed, named) = (nodes.agreed(view.roster), nodes.seated(view.roster))
        let errors = gossip.listen().map { OwnPorts.gossipProblem($0.error, at: $0.address) }
        let current = named.indices.map { index in
            if MemberID(index) == view.roster.forgotten { return named[index] }
            let known = [agreed[index], named[index], view.configuration.nodes[index]]
            return named[index].placed(
                like: known.first { $0.gossipAddress == gossip.addresses.current(index) } ?? named[index])
        }
        let host = view.configuration.status.address
        let status = machine.listenForStatus(
            at: [named, agreed, current].flatMap { $0[view.me.index].statusAddresses(host: host) })
        let ports = OwnPorts(node: view.node.id, statusHost: host, gossip: gossip.ports.addresses, status: status.bound)
        state = OwnAddressState(ports: ports, gossip: gossip.addresses, errors: errors + status.errors)
        if isNew || current != view.configuration.nodes { emit(.reconfigure(.members(current))) }
    }

    override func addFacts(to situation: inout Situation, _ view: NodeView) {
        var fact = MembersFact(node: view.node.id, members: view.roster.nodes.map(\.name))
        fact.proposals = view.members.compactMap { member in
            view.core.wanted(by: member, now: view.now).map { (view.name(member), $0.map(\.name)) }
        }
        fact.wanted = view.core.wantedByMajority(now: view.now)?.map(\.name)
        fact.awaited = view.core.awaitedNodes(now: view.now)
        (fact.isMember, fact.wasRemoved) = (view.roster.votes(view.me), view.wasRemoved)
        fact.founders = view.core.awaitedFounders(now: view.now).map(view.name)
        fact.canBegin = view.core.hasMajority(now: view.now)
        let forgotten = view.forgottenNode?.id
        let listsForgotten = view.file.nodes.contains { $0.id == forgotten }
        if let forgotten {
            let isRival = view.core.hasRivalCluster(now: view.now)
            situation.facts.append(ForgottenNodeFact(node: forgotten, isRival: isRival, isListed: listsForgotten))
        }
        if listsForgotten || view.core.wasForgotten { (fact.proposals, fact.wanted) = ([], nil) }
        fact.wasForgotten = view.core.wasForgotten
        if !fact.proposals.isEmpty || !fact.isMember || !fact.founders.isEmpty { situation.facts.append(fact) }
        if let fact = view.addressFact { situation.facts.append(fact) }
    }
}

extension NodeView {
    /// The cluster has forgotten this node, or neither the cluster nor this node's file lists it.
    var wasRemoved: Bool { core.wasForgotten || !roster.votes(me) && !file.nodes.contains { $0.id == node.id } }

    /// The node that `triad forget` has removed.
    var forgottenNode: Configuration.NodeEntry? {
        roster.forgotten.map { Configuration.NodeEntry(id: roster.name($0), encodedAddress: roster.address($0)) }
    }

    /// The cluster doesn't list this node, and isn't adding it either: a node that joins hears the members.
    var isExcluded: Bool { wasRemoved || !roster.votes(me) && !hasQuorum }

    /// Why `/health` fails.
    var unhealthy: String? {
        if isExcluded { return "this node doesn't belong to the cluster" }
        return workers.arePortsOpen ? nil : "the frontends' ports are closed"
    }

    /// nil: all ports are bound, and all peers reach this node at its agreed address.
    var addressFact: AddressFact? {
        guard let gossip = addresses.gossip else { return nil }
        let heard = peers.filter { $0.sinceLastContact.map { $0 < PeerFact.hearingPause } ?? false }
        let strangers = heard.map(\.member).filter { gossip.sources[$0.index] != gossip.agreed }
        if strangers.isEmpty, addresses.errors.isEmpty { return nil }
        return AddressFact(
            node: roster.name(me), address: "\(gossip.agreed)", strangers: strangers.map(roster.name),
            portProblems: addresses.errors)
    }
}

extension [Configuration.NodeEntry] {
    /// The file's nodes, indexed by member id. Members that the file lacks get their address from the roster.
    /// - Parameter withForgotten: a forgotten node is no member, but still exchanges gossip.
    func seated(_ roster: Roster, withForgotten: Bool = false) -> Self {
        // One entry for every possible id, since messages may still refer to a member that has left.
        (0..<Limits.memberSlotsMax).map { index in
            let member = MemberID(index)
            if member == roster.forgotten, !withForgotten { return Element(id: "", encodedAddress: []) }
            let name = roster.name(member)
            return first { $0.id == name } ?? Element(id: name, encodedAddress: roster.address(member))
        }
    }

    /// Like `seated`, but with each node's agreed address.
    func agreed(_ roster: Roster) -> Self {
        seated(roster, withForgotten: true).enumerated().map { index, node in
            let agreed = Element(id: node.id, encodedAddress: roster.address(MemberID(index)))
            return agreed.address.isEmpty ? node : node.placed(like: agreed)
        }
    }

    func gossipAddresses(_ roster: Roster) -> [GossipAddresses.Named] {
        zip(agreed(roster), seated(roster, withForgotten: true)).map {
            GossipAddresses.Named(agreed: $0.gossipAddress ?? .nowhere, file: $1.gossipAddress ?? .nowhere)
        }
    }
}

extension Configuration {
    /// The members' names, for messages.
    var memberNames: String { members.map { nodes[$0.index].id }.joined(separator: ", ") }

    /// The members that this node's file proposes.
    var wantedNodes: [Roster.Node] {
        nodes.map { Roster.Node(name: $0.id, address: $0.encodedAddress) }.sorted { $0.name < $1.name }
    }

    /// Indexed by member id; `.nowhere` for an unused id.
    var gossipAddresses: [SocketAddress] { nodes.map { $0.gossipAddress ?? .nowhere } }

    func naming(_ roster: Roster) -> Naming {
        Naming(cluster: cluster, members: (0..<Limits.memberSlotsMax).map { roster.name(MemberID($0)) })
    }
}
