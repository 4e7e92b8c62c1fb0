// ClusterWorld+View: the externally visible state of a simulated cluster.

import Gossip

extension ClusterWorld {
    /// Nodes that answer for the VIP.
    var owners: [Int] { nodes.indices.filter { isOwner($0) } }

    func isOwner(_ node: Int) -> Bool { nodes[node].fence.isPresent && !nodes[node].isStalled }

    /// The leader of the highest term among the nodes that run.
    var leader: Int? {
        nodes.indices.filter { nodes[$0].member?.role == .leader }.max {
            (nodes[$0].member?.term ?? 0) < (nodes[$1].member?.term ?? 0)
        }
    }

    var followers: [Int] { nodes.indices.filter { nodes[$0].member != nil && $0 != leader } }

    /// A leader known to all running nodes, an owner (with a VIP), and the same table everywhere.
    var hasConverged: Bool {
        guard let leader else { return false }
        let term = nodes[leader].member?.term
        let applied = nodes[leader].member?.appliedIndex
        let digest = nodes[leader].member?.table.digest
        if settings.hasVIP, owners != [leader] || nodes[leader].member?.holdsAddress != true { return false }
        let members = settings.spares > 0 ? voters : Array(nodes.indices)
        return members.allSatisfy { position in
            let node = nodes[position]
            return node.member == nil
                || (node.member?.term == term && node.member?.appliedIndex == applied
                    && node.member?.commitIndex == applied && node.member?.table.digest == digest)
        }
    }

    func health(_ server: ServerID, at node: Int) -> Health? { nodes[node].member?.table[server]?.health }
}
