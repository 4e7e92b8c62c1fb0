// WithoutQuorum: when `leadership.withoutQuorum: "serve"` has an effect, the warnings about it, and what a pair may use.

import NodeSupport

extension Configuration {
    /// The nodes can ask the VIPs' links who has the VIPs. A routing protocol or a cloud platform decides that elsewhere.
    package var canAskLinks: Bool { !vips.isEmpty && vips.allSatisfy { $0.platform == nil && !$0.isRouted } }

    package var allowsServingAlone: Bool { leadership.servesWithoutQuorum && canAskLinks }

    /// What a pair gives up.
    package static let pairCosts = [
        "a pair can't tell a dead machine from a split network, so a split can give the VIP two owners.",
        "While one machine is down, changes and certificate renewals wait for it, or for `triad forget`.",
        "A pair can't use balance: \"single\", or VIPs with `routed` or `platform`.",
    ]

    /// Why two nodes can't run this configuration, and the remedy; nil if they can.
    package var pairObstacle: String? {
        let feature: String
        if !vips.isEmpty, !canAskLinks {
            feature = "a VIP with `routed` or `platform`, because ARP doesn't show its owner"
        } else if !singleBackends.isEmpty {
            let names = singleBackends.listed(atMost: 3)
            feature = "balance: \"single\" (\(names)), because a split network could give two servers writes"
        } else {
            return nil
        }
        return "a pair can't use \(feature); use three nodes, of which one may be a witness"
    }

    fileprivate var singleBackends: [String] { backends.filter { $0.balance == .single }.map(\.name) }

    package static let missingRouterAdvice =
        "this machine has no default route through a router on a VIP's network, or no address of its own there, "
        + "so it can't tell whether it is unplugged; add both"
}

extension ConfigurationReader {
    mutating func checkWithoutQuorum(_ fields: Fields, _ configuration: Configuration) {
        if configuration.nodes.count == 2, let nodes = fields.optional("nodes"),
            let problem = pairProblem(configuration)
        {
            return report.add(nodes, problem)
        }
        guard configuration.leadership.servesWithoutQuorum, !configuration.vips.isEmpty,
            let key = fields.optional("leadership")?.member("withoutQuorum")
        else { return }
        let singleBackends = configuration.singleBackends
        if !configuration.canAskLinks {
            report.warn(
                key,
                "has no effect with a VIP that has `routed` or `platform`, because ARP doesn't show its owner; remove the key"
            )
        } else if configuration.frontends.isEmpty {
            let remedy = configuration.nodes.count == 2 ? "add a witness and remove the key" : "remove the key"
            report.warn(
                key, "can give the VIP two owners in a split network; \(remedy) if the VIP is a database's floating IP")
        } else if !singleBackends.isEmpty {
            report.warn(
                key,
                "doesn't cover backends with balance: \"single\" (\(singleBackends.listed(atMost: 3))); they serve no "
                    + "clients without a quorum, so that two servers never get writes")
        }
    }

    private func pairProblem(_ configuration: Configuration) -> String? {
        if let obstacle = configuration.pairObstacle { return obstacle }
        if configuration.nodes.contains(where: \.votesOnly) {
            return "a witness needs two nodes that serve clients; remove votesOnly, or add a third node"
        }
        if configuration.leadership.servesWithoutQuorum { return nil }
        return "2 nodes can't tell a dead peer from a broken link. To accept that a split network can give the VIP two "
            + "owners, add leadership: { withoutQuorum: \"serve\" }; otherwise add a third machine with 64-bit "
            + "Linux as a witness: { id: \"n3\", address: …, votesOnly: true }"
    }
}
