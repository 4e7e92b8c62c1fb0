// ForwardingPlan: what the kernel should forward, and which flows may continue. Pure.

import Gossip
package import NodeConfiguration
package import NodeFence
package import Proxy

package struct ForwardingPlan: Sendable, Equatable {
    /// An address with a port and a transport protocol.
    struct Port: Sendable, Hashable {
        let address: SocketAddress
        let isUDP: Bool

        var transport: String { isUDP ? "udp" : "tcp" }
    }

    /// A kernel frontend at one VIP.
    struct Service: Sendable, Equatable {
        let frontend: String
        let port: Port
        let rules: [ConnectionRule]
        /// The default backend, and all that the frontend uses, as keys of `pools`.
        let backend: Int?
        let backends: [Int]
        /// Its servers reply to every datagram, and keep no state between two.
        let isDNS: Bool
        /// Its servers see the client's address, and route their replies through a VIP.
        let keepsSource: Bool
    }

    struct Pool: Sendable, Equatable {
        let balance: Balance
        let servers: [Server]
        /// The cluster has selected one server, and no other may have connections.
        let isExclusive: Bool
        let usesOneBackup: Bool
    }

    struct Server: Sendable, Equatable {
        let id: String
        let address: SocketAddress
        /// 0: it gets no new flows.
        let weight: Int
        let isBackup: Bool
        /// Its open flows must end.
        let endsTCP: Bool
        let endsUDP: Bool
    }

    /// The frontend and the server of a path. A server that is no longer in the plan has no `server`.
    struct Route {
        let frontend: String
        let server: Server?
        let isAllowed: Bool
        /// The rules that also apply to open flows. A UDP flow may never end by itself.
        let rules: [ConnectionRule]
        let isDNS: Bool
        let keepsSource: Bool
        /// The frontend's default backend, and the backends that would choose this server for a new flow.
        let backend: Int?
        let chosenBy: [Int]

        /// - Parameter isReused: the flow has had a complete exchange. A DNS client can continue with any server then.
        func allows(_ client: SocketAddress, isReused: Bool) -> Bool {
            let rule = rules.first { $0.matches(client) }
            guard isAllowed, rule == nil || rule?.backend != nil else { return false }
            return !isDNS || !isReused || (rule?.backend ?? backend).map(chosenBy.contains) == true
        }
    }

    let vips: [FenceAddress]
    private(set) var services: [Service] = []
    private(set) var pools: [Int: Pool] = [:]
    /// The addresses of the nodes that may own the VIP. Flows to them can't move.
    let nodes: Set<SocketAddress>
    /// The same, with the witnesses. A server of `keepsSource` replies to them directly, because they check its health.
    let members: Set<SocketAddress>
    let logsFlows: Bool
    /// The `SessionLease.number` of the selections in this plan.
    package var selection = 0
    /// Without the lease these selections may be outdated, so their servers get no packets.
    package var hasSessionLease = false

    /// - Parameters:
    ///   - table: the entries for `servers`, in the same order.
    ///   - closing: the servers whose drain has timed out.
    package init(
        _ configuration: Configuration, vips: [FenceAddress], servers: ServerList, table: ServerTable,
        closing: Set<String> = []
    ) {
        self.vips = vips
        nodes = Set(
            configuration.nodes.filter { !$0.votesOnly }.compactMap { SocketAddress(address: $0.address, port: 0) })
        members = Set(configuration.nodes.compactMap { SocketAddress(address: $0.address, port: 0) })
        logsFlows = configuration.log.access != nil
        for frontend in configuration.frontends where frontend.isForwardedByKernel {
            let backends = frontend.connectionBackends
            let hasDNSChecks = backends.allSatisfy { index in
                if case .service(let check) = configuration.backends[index].probe.kind {
                    check.service == .dns
                } else {
                    false
                }
            }
            for host in frontend.hosts(among: vips.map(\.address)) {
                services.append(
                    Service(
                        frontend: frontend.name, port: Port(address: host.at(frontend.port), isUDP: frontend.isUDP),
                        rules: frontend.settings.connectionRules,
                        backend: frontend.backendName.isEmpty ? nil : frontend.backend, backends: backends,
                        isDNS: frontend.isUDP && (frontend.port == 53 || hasDNSChecks),
                        keepsSource: frontend.keepsSource))
            }
            for index in backends where pools[index] == nil {
                pools[index] = Pool(
                    configuration.backends[index], servers.backends[index], table.backends[index].servers, closing)
            }
        }
    }

    package var isEmpty: Bool { services.isEmpty }

    var lists: [AddressList] { services.flatMap(\.rules).flatMap { $0.fromLists + $0.notFromLists } }

    /// The plan that removes all forwarding.
    var emptied: ForwardingPlan {
        var plan = self
        (plan.services, plan.pools) = ([], [:])
        return plan
    }

    /// The servers that a service can forward to. The kernel doesn't translate between address families.
    func servers(of service: Service) -> [Server] {
        service.backends.flatMap { pools[$0]?.servers ?? [] }.filter {
            $0.address.isIPv6 == service.port.address.isIPv6
        }
    }

    /// The TCP servers that see their clients' addresses.
    var serversKeepingSource: [Server] {
        services.filter { $0.keepsSource && !$0.port.isUDP }.flatMap(servers)
    }

    /// A server's reply to a node, or to itself, wouldn't pass the owner. So those clients get a VIP, even with `keepsSource`.
    func needsVIPAsSource(_ flow: KernelFlow) -> Bool {
        members.contains(flow.clientAddress.at(0)) || flow.clientAddress.hasSameHost(as: flow.path.back.address)
    }

    /// One of its backends has a selected server, so a server that the plan doesn't list may have no flows either.
    func isExclusive(_ service: Service) -> Bool { service.backends.contains { pools[$0]?.isExclusive == true } }

    /// nil if no frontend has the path's port.
    func route(of path: KernelFlow.Path) -> Route? {
        guard let service = services.first(where: { $0.port == path.front }) else { return nil }
        let matches = servers(of: service).filter { $0.address == path.back.address }
        let kept = matches.first { !(path.isUDP ? $0.endsUDP : $0.endsTCP) }
        // Connections to a removed server may finish, as they do in the proxy.
        let mayFinish = !path.isUDP && !isExclusive(service)
        let chosenBy = service.backends.filter { backend in
            let candidates = pools[backend]?.candidates {
                $0.address.isIPv6 == path.isIPv6 && !nodes.contains($0.address.at(0))
            }
            return candidates?.contains { $0.address == path.back.address } == true
        }
        return Route(
            frontend: service.frontend, server: kept ?? matches.first,
            isAllowed: matches.isEmpty ? mayFinish : kept != nil, rules: path.isUDP ? service.rules : [],
            isDNS: service.isDNS, keepsSource: service.keepsSource, backend: service.backend, chosenBy: chosenBy)
    }
}

extension ForwardingPlan.Pool {
    fileprivate init(
        _ backend: Configuration.Backend, _ active: [ActiveServer], _ entries: [ServerEntry], _ closing: Set<String>
    ) {
        let inMaintenance = Set(active.filter { $0.admin == .maint }.map(\.name))
        // The kernel retries nothing, so it uses one cohort at a time.
        let isSwitched = entries.contains { $0.cohort == .new && $0.usable && $0.newPercent == 100 }
        let shunned: Cohort = isSwitched ? .old : .new
        servers = entries.map { entry in
            let isExcluded = entry.selection == .excluded || closing.contains(entry.id)
            return ForwardingPlan.Server(
                id: entry.id, address: entry.address,
                weight: entry.usable && entry.cohort != shunned ? entry.weight : 0, isBackup: entry.isBackup,
                endsTCP: isExcluded || entry.isDown && backend.resetsWhenDown,
                endsUDP: isExcluded || entry.isDown || inMaintenance.contains(entry.id))
        }
        isExclusive = entries.contains { $0.selection != .unrestricted }
        balance = backend.balance
        usesOneBackup = backend.usesOneBackup
    }

    /// The servers that get new flows: the regular ones, or else the backups.
    func candidates(where isReachable: (ForwardingPlan.Server) -> Bool) -> [ForwardingPlan.Server] {
        let usable = servers.filter { $0.weight > 0 && isReachable($0) }
        let regular = usable.filter { !$0.isBackup }
        if !regular.isEmpty { return regular }
        return usesOneBackup ? Array(usable.prefix(1)) : usable
    }
}

extension ConnectionRule {
    fileprivate func matches(_ client: SocketAddress) -> Bool {
        let isIn = { (networks: [Network]) in networks.contains { $0.contains(client) } }
        let isListed = { (lists: [AddressList]) in lists.contains { $0.set.contains(client) } }
        return (from.isEmpty || isIn(from)) && (fromLists.isEmpty || isListed(fromLists)) && !isIn(notFrom)
            && !isListed(notFromLists)
    }
}

extension KernelFlow.Path {
    var front: ForwardingPlan.Port { .init(address: SocketAddress(vip, isIPv6: isIPv6), isUDP: isUDP) }
    var back: ForwardingPlan.Port { .init(address: SocketAddress(server, isIPv6: isIPv6), isUDP: isUDP) }
}

extension KernelFlow {
    var clientAddress: SocketAddress { SocketAddress(client, isIPv6: path.isIPv6) }
    var sourceAddress: SocketAddress { SocketAddress(source, isIPv6: path.isIPv6) }
    /// The server sees the client's address. The kernel changes only a port that another flow has.
    var keepsSource: Bool { sourceAddress.hasSameHost(as: clientAddress) }
}
