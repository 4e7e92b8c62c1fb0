// MembersFact: configuration files whose `nodes` differ from the cluster's members, and the progress of a membership
// change.

package struct MembersFact: Fact {
    var node: String
    /// The cluster's current members.
    var members: [String]
    /// Each node whose file lists other nodes than `members`, with that list.
    package var proposals: [(node: String, nodes: [String])] = []
    /// The new member list, once the files of a majority agree on it.
    package var wanted: [String]?
    /// The nodes in `wanted` that don't have the cluster's log yet.
    package var awaited: [String] = []
    /// This node votes.
    package var isMember = true
    /// Its own file doesn't list it either, so it isn't about to join.
    package var wasRemoved = false
    /// `triad forget` has removed it.
    package var wasForgotten = false
    /// In a new cluster without agreed state: the nodes that haven't been reachable yet.
    package var founders: [String] = []
    /// The reachable nodes are enough to start the cluster without `founders`.
    package var canBegin = false

    package init(node: String, members: [String]) { (self.node, self.members) = (node, members) }

    package var problems: [Problem] {
        if !founders.isEmpty {
            return [
                Problem(
                    .warning, .foundersAwaited,
                    "this new cluster waits for \(founders.listed), which may belong to an existing cluster: start "
                        + (founders.count == 1 ? "it" : "them")
                        + (canBegin
                            ? ", or proceed anyway: triad force-leader --node \(node) --i-accept-two-owners"
                            : ", and check that gossip gets through"))
            ]
        }
        if let wanted {
            let others = wanted.filter { !members.contains($0) }
            if !awaited.isEmpty {
                return [
                    Problem(
                        .notice, .membersChanging,
                        "the cluster is changing to \(wanted.count) nodes and waits for \(awaited.listed): give "
                            + "\(awaited.count == 1 ? "it" : "them") the same configuration file, and check that Triad is running "
                            + "there and that gossip gets through"
                    )
                ]
            }
            let what = others.isEmpty ? "" : ": \(others.listed) \(others.count == 1 ? "is" : "are") joining"
            return [Problem(.notice, .membersChanging, "the cluster's membership is changing\(what)")]
        }
        if !proposals.isEmpty {
            let files = proposals.map { "\($0.node): \($0.nodes.listed)" }.joined(separator: "; ")
            return [
                Problem(
                    .notice, .membersDiffer,
                    "configuration files list other nodes than the cluster's members (\(files)): nothing changes until a majority of "
                        + "\(members.listed) have the same file; copy it to them and run `triad reload`")
            ]
        }
        if isMember { return [] }
        let remedy =
            wasForgotten
            ? "to add it again, stop it, move its files and data away, and join with `triad invite --pair`"
            : "to add it, list it in their configuration files and reload them; otherwise stop it"
        return [
            Problem(
                .warning, .notAMember, node: node,
                "node \(node) doesn't belong to the cluster: \(wasRemoved ? "it was removed, and " : "")the members are "
                    + "\(members.listed); \(remedy)"
            )
        ]
    }
}
