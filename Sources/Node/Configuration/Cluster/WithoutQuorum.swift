// WithoutQuorum: when `leadership.withoutQuorum: "serve"` has an effect, and the warnings about it.

import NodeSupport

extension Configuration {
    /// The nodes can ask the VIPs' links who has the VIPs. A routing protocol or a cloud platform decides that elsewhere.
    package var canAskLinks: Bool { !vips.isEmpty && vips.allSatisfy { $0.platform == nil && !$0.isRouted } }

    package var allowsServingAlone: Bool { leadership.servesWithoutQuorum && canAskLinks }

    package static let missingRouterAdvice =
        "this machine has no default route through a router on a VIP's network, or no address of its own there, "
        + "so it can't tell whether it is unplugged; add both"
}

extension ConfigurationReader {
    /// - Parameter setting: `leadership`.
    mutating func checkWithoutQuorum(
        _ setting: Setting?, _ configuration: Configuration, hasFrontends: Bool, singleBackends: [String]
    ) {
        guard configuration.leadership.servesWithoutQuorum, !configuration.vips.isEmpty,
            let key = setting?.member("withoutQuorum")
        else { return }
        if !configuration.canAskLinks {
            report.warn(
                key,
                "has no effect with a VIP that has `routed` or `platform`, because ARP doesn't show its owner; remove the key"
            )
        } else if !hasFrontends {
            report.warn(
                key,
                "can give the VIP two owners in a split network; remove the key if the VIP is a database's floating IP")
        } else if !singleBackends.isEmpty {
            report.warn(
                key,
                "doesn't cover backends with balance: \"single\" (\(singleBackends.listed(atMost: 3))); they serve no "
                    + "clients without a quorum, so that two servers never get writes")
        }
    }
}
