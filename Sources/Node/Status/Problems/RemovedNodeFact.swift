// RemovedNodeFact: a former member that still runs, as after a script has applied an outdated file.

package struct RemovedNodeFact: Fact {
    let node: String
    /// `triad forget` has removed it.
    let isForgotten: Bool

    package let isOwn = true

    package init(node: String, isForgotten: Bool = false) {
        self.node = node
        self.isForgotten = isForgotten
    }

    package var problems: [Problem] {
        let remedy =
            isForgotten
            ? "wipe it and join it again with `triad invite --pair`"
            : "list it in `nodes` again and run `triad apply FILE`"
        let text =
            "node \(node) was removed from the cluster but still runs: the configuration no longer lists it; to get it "
            + "back, \(remedy); otherwise stop it"
        return [Problem(.warning, .removedNodeRuns, of: node, text)]
    }
}
