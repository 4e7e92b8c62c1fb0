// RouteOverride: a routing table in which the most specific route wins, among an IPv4 VIP's `vip.routes` and the main table. Pure.
//
// The table has the VIP's routes, and a `throw` route for each more specific destination of the main table, which passes the
// lookup on to that table. For the same destination the lower metric wins, then a rejecting route, and then the
// VIP's. A default route of the main table never wins.

import NodeNetlink
import ProxySystem

struct RouteOverride: Equatable {
    let routes: [FenceRoute]
    /// The destinations of the `throw` routes.
    let exceptions: Set<Network>
    /// The fence's rules alone would give some replies a wrong route, or none.
    let isNeeded: Bool

    init(for vip: FenceAddress, main: [KernelRoute]) {
        let main = main.filter { $0.action != .skipTable }
        routes = vip.routes.filter { route in
            guard route.prefix > 0, let same = main.first(where: { $0.destination == route.destination }) else {
                return true
            }
            let metric = route.metric ?? 0
            return metric < same.metric || metric == same.metric && same.action != .reject
        }
        let destinations = routes.map(\.destination)
        // The route to the VIP's subnet may come only with the VIP.
        let subnet = vip.prefix < vip.kernelPrefix ? [Network(vip.address, prefix: vip.prefix)] : []
        exceptions = Set(main.map(\.destination) + subnet).filter { network in
            !destinations.contains(network) && destinations.contains { $0.covers(network) }
        }
        // `suppress_prefixlength` skips a default route only if it doesn't reject.
        isNeeded = main.contains { route in
            (route.destination.prefix > 0 || route.action == .reject)
                && destinations.contains(where: route.destination.covers)
        }
    }

    /// The `ip` commands that turn the `installed` routes of the VIP's override table into these.
    /// - Parameter hasRule: the rule that selects the table exists.
    func commands(for vip: FenceAddress, installed: [KernelRoute], hasRule: Bool) -> [String] {
        let table = FenceLines.overrideTable(vip)
        let thrown = Set(installed.filter { $0.action == .skipTable }.map(\.destination))
        let routed = Set(installed.filter { $0.action == .forward }.map(\.destination))
        let obsolete = thrown.subtracting(exceptions).union(routed.subtracting(routes.map(\.destination)))
        let rule = "rule add from \(vip.address.host) lookup \(table) pref \(FenceLines.priorities.override)"
        // The exceptions come before the routes that they limit. The routes come last, because the kernel may refuse one.
        var commands = obsolete.map { "route del \($0) table \(table)" }.sorted()
        commands += exceptions.subtracting(thrown).map { "route replace throw \($0) table \(table)" }.sorted()
        if !hasRule { commands.append(rule) }
        commands += routes.filter { !routed.contains($0.destination) }.map { FenceLines.add($0, of: vip, to: table) }
        return commands
    }
}

extension FenceRoute {
    var destination: Network { Network(network, prefix: prefix) }
}

extension Network {
    /// `other` is this network, or a part of it.
    func covers(_ other: Network) -> Bool { prefix <= other.prefix && contains(other.address) }
}
