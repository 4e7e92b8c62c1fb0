// PathTargets: the hosts that a node probes for packet loss. All nodes choose the same ones, so that they can compare.

import Gossip
import NodeConfiguration
import NodeNetlink
import NodeStatus
import Proxy

enum PathTargets {
    static let serversMax = 4

    /// A few server hosts, in as many subnets as possible. Servers without a health check get no probes of any kind.
    static func servers(_ view: NodeView) -> [SocketAddress] {
        let nodes = view.members.compactMap(view.host)
        var hosts: Set<SocketAddress> = []
        let backends = view.configuration.backends
        for (index, servers) in zip(backends.indices, view.servers.list.backends) where backends[index].isChecked {
            for number in servers.indices where !servers[number].isSpare { hosts.insert(servers[number].address.at(0)) }
        }
        return spread(hosts.subtracting(nodes).filter { !$0.isLoopback })
    }

    static func spread(_ hosts: Set<SocketAddress>) -> [SocketAddress] {
        let sorted = hosts.sorted { ($0.high, $0.low) < ($1.high, $1.low) }
        var subnets: Set<UInt64> = []
        // Assumes /64 and /24.
        let first = sorted.filter { subnets.insert($0.isIPv6 ? $0.high : $0.high >> 40).inserted }
        return Array((first + sorted.prefix(serversMax).filter { !first.contains($0) }).prefix(serversMax))
    }

    /// The route to clients in other networks, for each address family that has a VIP; nil if there is none.
    static func defaultRoutes(_ machine: any Machine, _ view: NodeView) -> [(isIPv6: Bool, route: LinkCheck.Route?)] {
        // Only the routing table is asked. These addresses are reserved for documentation, so the default route covers them.
        ["198.51.100.1", "2001:db8:ffff::1"].compactMap { SocketAddress(address: $0, port: 0) }
            .filter { distant in view.vips.hosts.contains { $0.isIPv6 == distant.isIPv6 } }
            .map { ($0.isIPv6, machine.route(to: $0)) }
    }

    /// The default routes whose routers are worth probing. `leadership.gateway` takes their place.
    static func nextHops(_ machine: any Machine, _ view: NodeView) -> [LinkCheck.Route] {
        guard view.configuration.leadership.gateway == nil else { return [] }
        return defaultRoutes(machine, view).compactMap(\.route).filter { route in
            // A router that is a VIP, or that only a VIP reaches, responds to some nodes and not to others by design.
            guard let router = route.router, let source = route.source else { return false }
            return !view.vips.hosts.contains(router) && !view.vips.hosts.contains(source)
        }
    }

    /// This machine's own address on each VIP's interface that the gossip doesn't use.
    static func clientSideAddresses(_ machine: any Machine, _ view: NodeView) -> [SocketAddress] {
        let toPeers = view.otherMembers.compactMap { view.host(of: $0).flatMap(machine.route)?.interface }
        var interfaces = Set(view.links.interfaces).subtracting(toPeers)
        var addresses: [SocketAddress] = []
        let vips = view.vips.hosts
        for vip in vips where !interfaces.isEmpty && addresses.count < PathReport.addressesMax {
            // The route to the VIP itself is local on its owner.
            guard let route = vip.neighbours.lazy.compactMap(machine.route).first(where: { !$0.isLocal }),
                let source = route.source, !vips.contains(source), interfaces.remove(route.interface) != nil
            else { continue }
            addresses.append(source)
        }
        return addresses
    }
}

extension SocketAddress {
    /// The addresses that differ in one of the last three bits.
    fileprivate var neighbours: [SocketAddress] {
        [1, 2, 4].map { (bit: UInt64) in
            SocketAddress(
                high: isIPv6 ? high : high ^ (bit << 32), low: isIPv6 ? low ^ bit : low, port: 0, isIPv6: isIPv6)
        }
    }
}
