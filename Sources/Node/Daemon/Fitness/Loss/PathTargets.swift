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

    /// The routes to clients whose routers are worth probing. `leadership.gateway` takes their place.
    static func nextHops(_ view: NodeView) -> [ReplyRoute] {
        guard view.configuration.leadership.gateway == nil else { return [] }
        return view.paths.replyRoutes.filter { reply in
            // A router that is a VIP, or that only a VIP reaches, responds to some nodes and not to others by design.
            guard let router = reply.route?.router, !view.vips.hosts.contains(router) else { return false }
            guard let source = reply.route?.source else { return router.isLinkLocal }
            return !view.vips.hosts.contains(source)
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
