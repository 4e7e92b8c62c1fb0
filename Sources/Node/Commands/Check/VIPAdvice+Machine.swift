// VIPAdvice+Machine: warns in `triad check` of VIPs that conflict with this machine's router or networks, or lack a router.

package import NodeConfiguration
import NodeFence
import NodeNetlink
import NodeSupport
import Proxy

extension VIPAdvice {
    /// Warnings for VIPs that are this machine's router, or a network or broadcast address of its networks.
    package static func problems(of configuration: Configuration) -> [ConfigurationError] {
        let addresses = ownAddresses()
        return configuration.vips.compactMap { vip -> ConfigurationError? in
            guard let address = SocketAddress(address: vip.host, port: 0) else { return nil }
            let end = addresses.lazy.filter { Network($0.address, prefix: $0.prefix).contains(address) }
                .compactMap { Self.edge(of: address, prefix: $0.prefix) }.first
            guard let what = router(isIPv6: address.isIPv6) == vip.host ? "this machine's router" : end else {
                return nil
            }
            return ConfigurationError(
                file: configuration.file, position: nil, path: "vip", text: "\(vip.host) is \(what); \(remedy)")
        }
    }

    /// A warning if `leadership.withoutQuorum` has no effect on this machine, which runs the node with this index.
    package static func missingRouter(in configuration: Configuration, node: Int) -> [ConfigurationError] {
        guard configuration.allowsServingAlone, !configuration.nodes[node].votesOnly, var links = try? LinkCheck()
        else { return [] }
        let hosts = configuration.vips.compactMap { SocketAddress(address: $0.host, port: 0) }
        let sourceRoutes = (try? RoutingTables(sources: hosts, routers: []))?.sourceRoutes ?? []
        for (vip, host) in zip(configuration.vips, hosts) {
            guard let interface = Subprocess.interface(configuration.interface(of: vip, on: node))?.index else {
                continue
            }
            let usual = links.defaultRoute(isIPv6: host.isIPv6, from: host.isIPv6 ? host : nil)
            if usual?.router != nil, usual?.interface == UInt32(interface) { return [] }
            let routers = vip.routes.compactMap(\.via) + sourceRoutes.compactMap(\.router)
            for router in routers where links.isOnLink(router, interface: UInt32(interface)) { return [] }
        }
        let effect = configuration.members.count == 2 ? "this node can't take over" : "has no effect"
        let text = "\(effect): \(Configuration.missingRouterAdvice)"
        return [
            ConfigurationError(file: configuration.file, position: nil, path: "leadership.withoutQuorum", text: text)
        ]
    }

    private static func ownAddresses() -> [AddressEntry] {
        do throws(SystemError) {
            var watch = try AddressWatch()
            return try watch.listAddresses()
        } catch {
            return []
        }
    }

    /// The gateway of the route to an unassigned address, which is normally the default gateway.
    private static func router(isIPv6: Bool) -> String? {
        guard var links = try? LinkCheck(), let far = ConflictWatch.unused.first(where: { $0.isIPv6 == isIPv6 }) else {
            return nil
        }
        return links.route(to: far)?.router?.host
    }
}
