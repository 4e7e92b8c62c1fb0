// AddressFact: what keeps this node from being reached at an address or port that has changed.

package struct AddressFact: Fact {
    var node: String
    /// For gossip, as the cluster has agreed.
    var address: String
    /// Nodes whose gossip arrives only elsewhere.
    var strangers: [String]
    /// Where it can't listen, and why.
    var portProblems: [String]

    package init(node: String, address: String, strangers: [String], portProblems: [String]) {
        (self.node, self.address, self.strangers, self.portProblems) = (node, address, strangers, portProblems)
    }

    package var problems: [Problem] {
        if !portProblems.isEmpty {
            let why = portProblems.joined(separator: "; ")
            return [
                Problem(
                    .warning,
                    "node \(node) can't listen where its file or the cluster has it, and goes on where it can: \(why)")
            ]
        }
        if strangers.isEmpty { return [] }
        return [
            Problem(
                .warning,
                "gossip doesn't reach node \(node) at its new address (\(address), UDP) from \(strangers.listed): the former one "
                    + "serves until a node restarts; open the port in firewalls, or go back to the former file")
        ]
    }
}
