// VIPProposalFact: this node's configuration lists other VIPs than the cluster has agreed on, so a change is pending.

package struct VIPProposalFact: Fact {
    var node: String
    /// The cluster's current VIPs.
    var agreed: [String]
    /// What the file would change.
    var changes: [String]
    /// The nodes whose files list different VIPs. Empty once the files of a majority agree.
    var awaited: [String]

    package let isOwn = true

    package init(node: String, agreed: [String], changes: [String], awaited: [String]) {
        self.node = node
        self.agreed = agreed
        self.changes = changes
        self.awaited = awaited
    }

    package var problems: [Problem] {
        let what = changes.isEmpty ? "in a different order" : changes.listed(atMost: 4)
        let kept = agreed.isEmpty ? "without a VIP" : "with \(agreed.listed(atMost: 4))"
        let way =
            awaited.isEmpty
            ? "until the change is committed, which needs working disks on a majority of the nodes"
            : "until a majority has the same file, and waits for \(awaited.listed); give them this file, or give \(node) theirs, "
                + "and run `triad reload`"
        return [
            Problem(
                .warning, .vipsDiffer,
                "the configuration of \(node) lists other VIPs than the cluster has (\(what)): the cluster continues \(kept) \(way)"
            )
        ]
    }
}
