// ReplyRoutes: finds the default route that replies from each VIP take, or would take if this node owned it.
// `PacketLoss` polls it once a second.
//
// The file `routed-vips` in the data directory lists the VIPs that have had such a route, because a reboot is a common way to lose one.

import NodeConfiguration
import NodeFence
import NodeNetlink
import NodeSupport
import Proxy

struct ReplyRoute {
    let vip: SocketAddress
    /// nil if there is none. Its source is the address from which this node reaches the router.
    let route: LinkCheck.Route?
    /// The VIP has had a route on this machine, maybe before a restart.
    let hasExisted: Bool
    /// The router is silent, and doesn't even answer ARP or neighbour discovery.
    let isRouterUnresolved: Bool
}

final class ReplyRoutes {
    private let machine: any Machine
    private let reading: BackgroundTask<RoutingTables?>
    private let saving: BackgroundTask<Void>
    private let path: String
    private(set) var routes: [ReplyRoute] = []
    /// nil until they have been read.
    private var tables: RoutingTables?
    /// The VIPs that have had a route, and those of them that are in the file.
    private var routedVIPs: Set<SocketAddress>
    private var savedVIPs: Set<SocketAddress>

    init(_ start: NodeStart, _ drivers: Drivers) {
        machine = drivers.machine
        reading = BackgroundTask("routes", on: drivers.tasks)
        saving = BackgroundTask("saved routes", on: drivers.tasks)
        path = "\(start.configuration.data)/routed-vips"
        savedVIPs = Self.vips(in: path)
        routedVIPs = savedVIPs
    }

    static func vips(in path: String) -> Set<SocketAddress> {
        let text = String(decoding: (try? Disk().read(path, limit: 1 << 16)) ?? [], as: UTF8.self)
        return Set(text.split(separator: "\n").compactMap { SocketAddress(address: String($0), port: 0) })
    }

    /// Updates `routes`, and starts to read the tables anew.
    func poll(_ view: NodeView) {
        update(view)
        if view.vips.addresses.isEmpty || !machine.knowsRoutes { return }
        reading.start(machine.routingTablesReader(sources: view.vips.hosts, routers: view.paths.silentRouters))
    }

    /// Adopts the tables once they have been read.
    /// - Returns: whether they have changed.
    func collect(_ view: NodeView) -> Bool {
        guard let result = reading.take(), var read = result else { return false }
        // The kernel may discard a failed entry between two probes.
        for router in view.paths.silentRouters where read.isResolved[router] == nil {
            read.isResolved[router] = tables?.isResolved[router]
        }
        if read == tables { return false }
        tables = read
        update(view)
        return true
    }

    private func update(_ view: NodeView) {
        guard let tables else { return }
        routes = zip(view.vips.addresses, view.configuration.vips).map { vip, settings in
            let route = route(from: vip, configured: settings.routes, tables)
            return ReplyRoute(
                vip: vip.address, route: route, hasExisted: route != nil || routedVIPs.contains(vip.address),
                isRouterUnresolved: route?.router.flatMap { tables.isResolved[$0] } == false)
        }
        routedVIPs = Set(routes.filter(\.hasExisted).map(\.vip))
        save()
    }

    /// Chooses as the owner's kernel does. `FenceLines.routes` says where `vip.routes` come in.
    private func route(
        from vip: FenceAddress, configured: [Configuration.VIPRoute], _ tables: RoutingTables
    ) -> LinkCheck.Route? {
        let preferred = configured.filter { ($0.to?.prefix ?? 0) == 0 }.min { ($0.metric ?? 0) < ($1.metric ?? 0) }
        let own = preferred.map { nextHop($0.via, on: machine.interface(vip.interface)?.index) }
        if vip.address.isIPv6 { return machine.defaultRoute(isIPv6: true, from: vip.address) ?? own }
        let usual = own ?? machine.defaultRoute(isIPv6: false, from: nil)
        let priority = own == nil ? RoutingTables.mainPriority : UInt32(FenceLines.priorities.routes)
        guard let selected = tables.sourceRoutes.first(where: { $0.sources.contains(vip.address) }),
            usual == nil || selected.priority < priority
        else { return usual }
        return nextHop(selected.router, on: selected.interface)
    }

    /// The route has no source if this node's own packets would reach the router through another interface.
    private func nextHop(_ router: SocketAddress?, on interface: UInt32?) -> LinkCheck.Route {
        let toRouter = router.flatMap(machine.route)
        return LinkCheck.Route(
            interface: interface ?? 0, isDirect: router == nil, isLocal: false,
            source: toRouter?.interface == interface ? toRouter?.source : nil, router: router)
    }

    /// If the write fails, the next run learns the routes anew.
    private func save() {
        saving.take()
        guard routedVIPs != savedVIPs else { return }
        let text = routedVIPs.map { "\($0.host)\n" }.sorted().joined()
        let isStarted = saving.start { [path] in try? Disk().replace(path, with: Array(text.utf8)) }
        if isStarted { savedVIPs = routedVIPs }
    }
}
