// VIPProposalFact: this node's file names other VIPs than the cluster has agreed on, and what a change waits for.

package struct VIPProposalFact: Fact {
    var node: String
    /// The cluster's.
    var agreed: [String]
    /// What the file would change.
    var changes: [String]
    /// Those whose files don't name the same; empty: a majority's do.
    var awaited: [String]

    package init(node: String, agreed: [String], changes: [String], awaited: [String]) {
        (self.node, self.agreed, self.changes, self.awaited) = (node, agreed, changes, awaited)
    }

    package var problems: [Problem] {
        let what = changes.isEmpty ? "in another order" : changes.joined(separator: ", ")
        let kept = agreed.isEmpty ? "without a VIP" : "with \(agreed.listed)"
        let way =
            awaited.isEmpty
            ? "until the change is agreed on, for which a majority needs disks that work"
            : "until most nodes have the same file, and waits for \(awaited.listed); give them this file, or \(node) theirs, "
                + "and reload (triad reload)"
        return [
            Problem(
                .warning,
                "the file of \(node) names other VIPs than the cluster has (\(what)): it goes on \(kept) \(way)")
        ]
    }
}
