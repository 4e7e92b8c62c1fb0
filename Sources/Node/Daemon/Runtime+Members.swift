// Runtime+Members: applies the cluster's membership to the gossip sockets, the fence and the status.
//
// The log defines the members (Gossip's Roster), and this node's file adds their settings. A node's index in
// `configuration.nodes` is its `MemberID`, so an unused member id has an empty entry.

import CLinux
import Gossip
import NodeConfiguration
import NodeStatus
import NodeStorage
import NodeSupport
import Proxy

extension Runtime {
    /// Call it when a member joined, left or changed its address.
    func takeMembers(now: Instant) {
        let roster = core.configuration.roster
        gossip.seat(reloading.nodes.gossipAddresses(roster), configuration.naming(roster))
        followAddresses()
        // Priorities are indexed by member id, too.
        tellConfiguration(now: now)
    }

    func isWitness(_ member: MemberID) -> Bool { configuration.nodes[member.index].votesOnly }

    /// Deletes the members file once the log defines the members.
    func forgetFormerMembers() {
        guard mayHaveMembersFile, core.hasAgreedMembers else { return }
        mayHaveMembersFile = false
        let directory = configuration.data
        _ = try? BackgroundThread(name: "members") { MembersFile.remove(in: directory) }
    }

    /// Restarts the process because the log assigns other member ids than it assumed. No peer relies on its state yet.
    func startAgain() {
        log.log(.info, "the cluster assigned this node a different member number: restarting")
        fence?.finish()
        exitCode = Self.startsAgain
    }

    /// The pseudo exit code that requests a restart.
    static var startsAgain: Int32 { -1 }

    /// How the nodes' files differ from the current membership; nil: they don't.
    func membersFact(now: Instant) -> MembersFact? {
        let name = { (member: MemberID) in self.configuration.nodes[member.index].id }
        let present = core.configuration.roster.nodes.map(\.name)
        var fact = MembersFact(node: name(me), members: present)
        fact.wishes = configuration.members.compactMap { member in
            core.wanted(by: member, now: now).map { (name(member), $0.map(\.name)) }
        }
        fact.wanted = core.wantedByMajority(now: now)?.map(\.name)
        fact.awaited = core.awaitedNodes(now: now)
        fact.isMember = core.configuration.roster.votes(me)
        fact.founders = core.awaitedFounders(now: now).map(name)
        fact.canBegin = core.hasMajority(now: now)
        return fact.wishes.isEmpty && fact.isMember && fact.founders.isEmpty ? nil : fact
    }
}

extension [Configuration.NodeEntry] {
    /// The file's nodes, indexed by member id. Members that the file lacks get their address from the roster.
    func seated(_ roster: Roster) -> Self {
        // One entry for every possible id, since messages may still refer to a member that has left.
        (0..<Limits.seatsMax).map { index in
            let member = MemberID(index)
            let name = roster.name(member)
            return first { $0.id == name } ?? Element(id: name, place: roster.address(member))
        }
    }

    /// Like `seated`, but with each node's agreed address.
    func agreed(_ roster: Roster) -> Self {
        seated(roster).enumerated().map { index, node in
            let agreed = Element(id: node.id, place: roster.address(MemberID(index)))
            return agreed.address.isEmpty ? node : node.placed(like: agreed)
        }
    }

    func gossipAddresses(_ roster: Roster) -> [GossipAddresses.Named] {
        zip(agreed(roster), seated(roster)).map {
            GossipAddresses.Named(agreed: $0.gossipAddress ?? .nowhere, file: $1.gossipAddress ?? .nowhere)
        }
    }
}

extension Configuration {
    /// The members' names, for messages.
    var memberNames: String { members.map { nodes[$0.index].id }.joined(separator: ", ") }

    /// The members that this node's file proposes.
    var wantedNodes: [Roster.Node] {
        nodes.map { Roster.Node(name: $0.id, address: $0.place) }.sorted { $0.name < $1.name }
    }

    /// Indexed by member id; `.nowhere` for an unused id.
    var gossipAddresses: [SocketAddress] { nodes.map { $0.gossipAddress ?? .nowhere } }

    func naming(_ roster: Roster) -> Naming {
        let names = (0..<Limits.seatsMax).map { roster.name(MemberID($0)) }
        return Naming(cluster: cluster, members: names, formerTag: roster.isPlain ? clusterTag(roster) : nil)
    }
}
