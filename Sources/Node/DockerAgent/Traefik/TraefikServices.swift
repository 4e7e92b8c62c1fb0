// TraefikServices: the servers behind Traefik's services, and the TCP routers that lead to them. Servers are compared
// as they are written, so no name is resolved. Pure.

import NodeConfiguration
import NodeContainers
import NodeSupport
import Proxy

extension ServerTarget {
    /// - Parameter text: a URL, or `HOST:PORT`.
    init?(_ text: String) {
        let written = text.lowercased().replacing("h2c://", with: "http://")
        let target = ServerURL(written)?.target ?? written
        if let address = SocketAddress(target) {
            self.init(address)
        } else {
            guard let colon = target.lastIndex(of: ":") else { return nil }
            self.init(HostName(name: String(target[..<colon]), port: UInt16(target[colon...].dropFirst())))
        }
    }
}

struct TraefikServices {
    struct TCPRouter {
        let title: String
        let servers: Set<ServerTarget>
        let guards: [TraefikGuard]
    }

    private typealias Definition = (options: OptionTree, provider: String)

    private static let serviceKeys = [
        "failover", "highestRandomWeight", "loadBalancer", "middlewares", "mirroring", "weighted",
    ]
    private static let balancerKeys = [
        "healthCheck", "passHostHeader", "passiveHealthCheck", "responseForwarding", "server", "servers",
        "serversTransport", "sticky", "strategy",
    ]

    /// The dynamic configuration of each file and container.
    private var trees: [Definition] = []

    mutating func add(_ tree: OptionTree, provider: String) { trees.append((tree, provider)) }

    func servers(of router: TraefikSetup.Router) -> Set<ServerTarget> {
        servers(of: (router.options, router.provider), in: "http.services")
    }

    /// The middlewares of the services behind a router.
    func middlewares(of router: TraefikSetup.Router) -> [String] {
        services(of: (router.options, router.provider), in: "http.services").flatMap { service, provider in
            service.list("middlewares").map { TraefikSetup.qualified($0, by: provider) }
        }
    }

    /// The options of the services behind a router that may restrict its clients in ways that Triad doesn't know.
    func unknownOptions(of router: TraefikSetup.Router) -> [String] {
        services(of: (router.options, router.provider), in: "http.services").flatMap { service, _ -> [String] in
            let own = service.keys(besides: Self.serviceKeys)
            let ofBalancer = service["loadBalancer"]?.keys(besides: Self.balancerKeys) ?? []
            let ofServers = service.members("loadBalancer.servers").flatMap { $0.keys(besides: ["url", "weight"]) }
            return (own + ofBalancer + ofServers).map { "\($0) of service \(service.key)" }
        }
    }

    /// The TCP routers without TLS.
    var plainTCPRouters: [(title: String, entrypoints: [String])] {
        definitions(in: "tcp.routers").filter { !$0.options.isEnabled("tls") }.map { router, provider in
            ("TCP router \(router.key)@\(provider)", router.list("entrypoints").map { $0.lowercased() })
        }
    }

    var tcpRouters: [TCPRouter] {
        definitions(in: "tcp.routers").map { router in
            TCPRouter(
                title: "TCP router \(router.options.key)@\(router.provider)",
                servers: servers(of: router, in: "tcp.services"), guards: guards(ofTCP: router))
        }
    }

    private func definitions(in section: String) -> [Definition] {
        trees.flatMap { tree, provider in tree.members(section).map { ($0, provider) } }
    }

    private func definition(of name: String, in section: String) -> Definition? {
        definitions(in: section).first { TraefikSetup.qualified($0.options.key, by: $0.provider) == name }
    }

    /// The router's service, and those to which that one delegates.
    private func services(of router: Definition, in section: String) -> [Definition] {
        let own = router.options.list("service").map { TraefikSetup.qualified($0, by: router.provider) }
        let names = TraefikSetup.reached(from: own) { name in
            guard let (service, provider) = definition(of: name, in: section) else { return [] }
            let listed = ["weighted.services", "highestRandomWeight.services", "mirroring.mirrors"]
                .flatMap(service.members).compactMap { $0.text("name") }
            let single = ["mirroring.service", "failover.service", "failover.fallback"].compactMap(service.text)
            return (listed + single).map { TraefikSetup.qualified($0, by: provider) }
        }
        return names.compactMap { definition(of: $0, in: section) }
    }

    private func servers(of router: Definition, in section: String) -> Set<ServerTarget> {
        let texts = services(of: router, in: section).map(\.options).flatMap { service in
            service.members("loadBalancer.servers").compactMap { $0.text("url") ?? $0.text("address") }
                + service.list("loadBalancer.server.url")
        }
        return Set(texts.compactMap { ServerTarget($0) })
    }

    private func guards(ofTCP router: Definition) -> [TraefikGuard] {
        let middlewares = router.options.list("middlewares").compactMap { reference -> TraefikGuard? in
            let name = TraefikSetup.qualified(reference, by: router.provider)
            let options = definition(of: name, in: "tcp.middlewares")?.options ?? OptionTree()
            if options["inFlightConn"] != nil { return nil }
            let ranges = options.list("ipAllowList.sourceRange") + options.list("ipWhiteList.sourceRange")
            let networks = ranges.compactMap { Network(Labels.network($0)) }
            return TraefikGuard(name: name, kind: networks.isEmpty ? .unknown : .allowList(networks))
        }
        let matchesClients = router.options.text("rule")?.lowercased().contains("clientip(") == true
        return middlewares + (matchesClients ? [TraefikGuard(name: "the matcher ClientIP", kind: .unknown)] : [])
    }
}
