// NewcomerFact: machines that have joined but aren't listed in the cluster's configuration yet.

package struct NewcomerFact: Fact {
    /// The node ids of those machines.
    var names: [String]
    /// Why the change that adds them failed; empty if it hasn't been attempted.
    var problem: String

    package let isOwn = true

    package init(names: [String], problem: String) { (self.names, self.problem) = (names, problem) }

    package var problems: [Problem] {
        if names.isEmpty { return [] }
        if !problem.isEmpty { return [Problem(.warning, problem)] }
        return [
            Problem(
                .notice,
                "\(names.listed) \(names.count == 1 ? "has" : "have") joined and \(names.count == 1 ? "waits" : "wait") for another "
                    + "machine: a cluster has 1, 3, 5 or 7 nodes; `triad invite` prints the join command for the next one. "
                    + "With `--witness`, any small machine will do. One that has joined counts once its node runs"
            )
        ]
    }
}
