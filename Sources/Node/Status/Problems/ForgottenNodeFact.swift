// ForgottenNodeFact: what is left to do about a node that `triad forget` has removed.

package struct ForgottenNodeFact: Fact {
    let node: String
    /// The node has forgotten this one too.
    let isRival: Bool
    /// This node's file still lists it.
    let isListed: Bool

    package init(node: String, isRival: Bool, isListed: Bool) {
        self.node = node
        self.isRival = isRival
        self.isListed = isListed
    }

    package var problems: [Problem] {
        if isRival {
            let text =
                "node \(node) runs as a separate cluster: both nodes have forgotten each other, so both use the VIP (split "
                + "brain) and their states never merge; stop one, wipe its data directory, and add it again with "
                + "`triad invite --pair`"
            return [Problem(.outage, .clusterDivided, of: node, text)]
        }
        guard isListed else { return [] }
        let text =
            "the configuration lists the forgotten node \(node): it returns only with an empty data directory; start it "
            + "after its `triad join`, or run `triad forget \(node)` again"
        return [Problem(.warning, .membersDiffer, of: node, text)]
    }
}
