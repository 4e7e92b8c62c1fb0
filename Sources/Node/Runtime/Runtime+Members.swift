// Runtime+Members: who belongs to the cluster, for the parts around the core: where gossip goes, whom the fence tells, what people see.
//
// The log decides (Gossip's Roster), and this node's file adds what it says of those members. Everywhere here a node's place in
// `configuration.nodes` is its `MemberID`, so there is a place without a node where a seat is free.

import CLinux
import Gossip
import NodeBase
import NodeConfiguration
import NodeFence
import NodeReport
import Proxy

extension Runtime {
    /// Somebody came, left, or is reached elsewhere.
    func takeMembers(now: Instant) {
        let roster = core.configuration.roster
        gossip.seat(reloading.nodes.gossipAddresses(roster), configuration.naming(roster))
        followAddresses()
        // Priorities are by number, too.
        tellConfiguration(now: now)
    }

    /// From now on the log says who they are.
    func forgetFormerMembers() {
        guard mayHaveMembersFile, core.hasAgreedMembers else { return }
        mayHaveMembersFile = false
        let directory = configuration.data
        _ = try? BackgroundThread(name: "members") { MembersFile.remove(in: directory) }
    }

    /// The log numbers the members otherwise than this process, which has nothing that anybody relies on yet.
    func startAgain() {
        log.log(.info, "this node has another place in the cluster than it knew: it starts again")
        fence?.finish()
        exitCode = Self.startsAgain
    }

    /// No exit code.
    static var startsAgain: Int32 { -1 }

    /// What the nodes' files want otherwise than it is; nil: nothing.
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
    /// A file's nodes by the numbers of members. Of those that the file doesn't name the cluster knows where they are.
    func seated(_ roster: Roster) -> Self {
        // A place for each number that there may be, since somebody who has left is still spoken of.
        (0..<Limits.seatsMax).map { index in
            let member = MemberID(index)
            let name = roster.name(member)
            return first { $0.id == name } ?? Element(id: name, place: roster.address(member))
        }
    }

    /// The same, each where the cluster has agreed that it is.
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
    /// Who belongs to the cluster.
    var members: [MemberID] { nodes.indices.filter { !nodes[$0].id.isEmpty }.map { MemberID($0) } }

    /// For people.
    var memberNames: String { members.map { nodes[$0.index].id }.joined(separator: ", ") }

    /// What the file proposes.
    var wantedNodes: [Roster.Node] {
        nodes.map { Roster.Node(name: $0.id, address: $0.place) }.sorted { $0.name < $1.name }
    }

    /// By number; nowhere for a free one.
    var gossipAddresses: [SocketAddress] { nodes.map { $0.gossipAddress ?? .nowhere } }

    func naming(_ roster: Roster) -> Naming {
        let names = (0..<Limits.seatsMax).map { roster.name(MemberID($0)) }
        return Naming(cluster: cluster, members: names, formerTag: roster.isPlain ? clusterTag(roster) : nil)
    }
}
