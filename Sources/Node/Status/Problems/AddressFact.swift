// AddressFact: reasons why this node can't be reached at a changed address or port.

package struct AddressFact: Fact {
    var node: String
    /// The node's gossip address, as agreed by the cluster.
    var address: String
    /// The nodes whose gossip arrives only at the old address.
    var strangers: [String]
    /// Each address on which the node can't listen, with the reason.
    var portProblems: [String]

    package let isOwn = true

    package init(node: String, address: String, strangers: [String], portProblems: [String]) {
        self.node = node
        self.address = address
        self.strangers = strangers
        self.portProblems = portProblems
    }

    package var problems: [Problem] {
        if !portProblems.isEmpty {
            let why = portProblems.joined(separator: "; ")
            return [
                Problem(
                    .warning, .cannotListen, node: node,
                    "node \(node) can't listen on a configured address, and keeps using the others: \(why)")
            ]
        }
        if strangers.isEmpty { return [] }
        return [
            Problem(
                .warning, .newAddressUnreachable, node: node,
                "gossip doesn't reach node \(node) at its new address (\(address), UDP) from \(strangers.listed): the old address "
                    + "works until a node restarts; open the port in the firewalls, or restore the previous configuration"
            )
        ]
    }
}
