// HeardFact: outages that another node reports. Clients connect only to the VIP's owner, so only that node sees why
// they are rejected.

package struct HeardFact: Fact {
    var node: String
    /// The texts of that node's outages.
    package var outages: [String]
    /// A frontend of that node to which most clients can't connect. Older versions report only this.
    package var shutOut: String?

    package init(node: String, outages: [String] = [], shutOut: String? = nil) {
        (self.node, self.outages, self.shutOut) = (node, outages, shutOut)
    }

    package var problems: [Problem] {
        let whole = outages.map {
            Problem(.outage, "\($0.replacing("this node", with: "node \(node)")); reported by node \(node)")
        }
        guard whole.isEmpty, let shutOut else { return whole }
        return [
            Problem(
                .outage,
                HandshakeFact.what(shutOut) + ": TLS handshakes with node \(node) fail; see its status for the cause")
        ]
    }
}
