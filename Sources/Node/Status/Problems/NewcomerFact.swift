// NewcomerFact: machines that have joined but aren't listed in the cluster's configuration yet.

package struct NewcomerFact: Fact {
    /// The node ids of those machines.
    var names: [String]
    /// Why the change that adds them failed; empty if it hasn't been attempted.
    var problem: String
    /// The cluster can add them.
    var areEnough: Bool

    package let isOwn = true

    package init(names: [String], problem: String, areEnough: Bool = false) {
        self.names = names
        self.problem = problem
        self.areEnough = areEnough
    }

    package var problems: [Problem] {
        if names.isEmpty { return [] }
        if !problem.isEmpty { return [Problem(.warning, .joinIncomplete, problem)] }
        if areEnough { return [Problem(.notice, .joinIncomplete, "the cluster is adding \(names.listed)")] }
        // A warning, because the operator may believe that the machine can take over already.
        return [
            Problem(
                .warning, .joinIncomplete,
                "\(names.listed) has joined and waits for another machine: it can't take over yet, because a cluster has "
                    + "an odd number of nodes; join one more machine, which may be a witness, and start its node. "
                    + "`triad invite` prints the command. For two machines alone, join again with `triad invite --pair`"
            )
        ]
    }
}
