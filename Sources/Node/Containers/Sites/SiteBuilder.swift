// SiteBuilder: derives backends, routes and certificate orders from the file and the inventory. Pure, so all nodes get the
// same result.
//
// A site is a router's name and hosts within one project. All containers that have this router are its servers, and the
// newest one that is ready defines its routes and rules.

import Gossip
package import NodeConfiguration
import NodeSupport
import Proxy

extension Inventory: SiteSource {
    /// The start of every discovered backend's name.
    package static let backendPrefix = SiteBuilder.prefix

    package func sites(for file: Configuration) -> DiscoveredSites {
        file.docker.map { SiteBuilder(self, file, $0).sites } ?? DiscoveredSites()
    }
}

struct SiteBuilder {
    private typealias Replica = (member: Int, definition: SiteMember.Definition)

    private struct Site {
        let backend: String
        let definition: SiteMember.Definition
        /// Decides between routes for the same requests; the greater wins.
        let rank: [Int]
    }

    static let prefix = "docker."

    /// The oldest first.
    private(set) var members: [SiteMember]
    private(set) var sites = DiscoveredSites()
    private let file: Configuration
    private let reader: FragmentReader
    private var backendNames: Set<String>

    init(_ inventory: Inventory, _ file: Configuration, _ docker: Configuration.DockerSection) {
        let containers = inventory.containers
        var claims = Claims(containers, inventory, file, docker)
        members = containers.map { SiteMember($0, &claims) }
        let catalog = Catalog(members, claims, file)
        (self.file, reader, backendNames) = (file, FragmentReader(for: file), catalog.fileBackends)
        let entrypoints = docker.entrypoints.compactMapValues { name in
            file.frontends.first { $0.settings.name == name }
        }
        for index in members.indices { members[index].define(entrypoints, catalog, reader) }
        let groups = group()
        addLogins(groups.joined().flatMap(\.definition.logins))
        var added: [Site] = []
        for group in groups { if let site = addBackend(group) { added.append(site) } }
        addRoutes(added)
        addOrders(docker.acme)
        sites.backends.sort { $0.name < $1.name }
        sites.containers = members.compactMap { $0.status(in: file) }.sorted { ($0.host, $0.name) < ($1.host, $1.name) }
    }

    /// The replicas of each site. The newest containers are refused if the cluster has no room for them.
    private mutating func group() -> [[Replica]] {
        var (groups, indices, logins) = ([[Replica]](), [[String]: Int](), Set<String>())
        var routes = file.frontends.map(\.routes.count).max() ?? 0
        var (servers, rules) = (file.serverIDs.count, file.backends.reduce(0) { $0 + $1.requestRules.count })
        for (index, member) in members.enumerated() where member.hasClaim {
            for definition in member.definitions {
                routes += definition.router.alternatives.count
                rules += definition.backend?.requestRules.count ?? 1
                servers += definition.logins.filter { logins.insert($0.name).inserted }.reduce(1) {
                    $0 + $1.containers.count
                }
            }
            let backends = file.backends.count + logins.count + groups.count + member.definitions.count
            guard backends <= ConfigurationReader.Bound.backends, routes <= ConfigurationReader.Bound.routes,
                servers <= Limits.serversMax, rules <= RequestRule.backendsCountMax
            else {
                members[index].error = LabelError(
                    "the cluster has reached its limit of backends, servers, routes or rules")
                continue
            }
            for definition in member.definitions {
                let key = [member.container.project, definition.router.name] + definition.router.hosts
                let number = indices[key] ?? groups.count
                if indices.updateValue(number, forKey: key) == nil { groups.append([]) }
                groups[number].append((index, definition))
            }
        }
        return groups
    }

    private mutating func addLogins(_ logins: [LoginService]) {
        for login in logins where backendNames.insert(login.name).inserted {
            var service = ServiceLabels(port: login.port)
            let servers = members.indices.compactMap { index -> (Int, SocketAddress)? in
                let container = members[index].container
                guard login.containers.contains(where: { $0.id == container.id && $0.host == container.host }) else {
                    return nil
                }
                return container.address(of: login.port).map { (index, $0) }
            }
            add(try? service.backend(reader, cookie: "") { _ in }, as: login.name, origin: "a login service", servers)
        }
    }

    private mutating func addBackend(_ replicas: [Replica]) -> Site? {
        let ready = replicas.compactMap { index, definition in
            members[index].address(for: definition).map { (index, $0) }
        }
        let best = replicas.preferring { members[$0.member].container.isListed }
            .preferring { members[$0.member].error == nil }
            .preferring { members[$0.member].address(for: $0.definition) != nil }
        guard let (index, definition) = best.last else { return nil }
        let (member, router) = (members[index], definition.router)
        // Queued requests reach a new container if the name stays. It must change if they lack one of its guards.
        var (name, identity) = ("", [member.container.project, router.name, router.alternatives.first?.host ?? ""])
        identity += member.definitions.flatMap(\.guards)
        repeat {
            name = "\(Self.prefix)\(member.container.project).\(router.name)".asName(identity: identity)
            identity += router.hosts
        } while !backendNames.insert(name).inserted
        let origin =
            "router \(router.name) of container \(member.container.name) on \(file.name(ofDockerHost: member.container.host))"
            + (member.error.map { ", which is refused: \($0.text)" }
                ?? (member.container.isListed ? "" : ", which is gone"))
        add(member.error == nil ? definition.backend : nil, as: name, origin: origin, ready)
        // All routers of a container are equally alive, so a guarded one never yields to an open one of lower priority.
        // A refused router with middlewares keeps its requests, which another container might serve without them.
        let isClosed = member.error != nil && member.container.isListed && !router.middlewares.isEmpty
        let life = member.isReady || isClosed ? 2 : member.container.isListed ? 1 : 0
        let rank = [life, router.usesTLS ? 1 : 0, router.priority, index, router.middlewares.count]
        return Site(backend: name, definition: definition, rank: rank)
    }

    /// - Parameter settings: nil for a backend that answers 503.
    private mutating func add(
        _ settings: Configuration.Backend?, as name: String, origin: String,
        _ ready: [(member: Int, address: SocketAddress)]
    ) {
        var servers: [String: Configuration.Server] = [:]
        for (index, address) in ready {
            let container = members[index].container
            let id = "\(file.name(ofDockerHost: container.host)).\(container.name)".asName()
            servers[id] = Configuration.Server(id: id, address: address)
            members[index].servers.append("\(name)/\(id)")
        }
        let sorted = servers.values.sorted { $0.id < $1.id }
        sites.backends.append((settings ?? .closed).discovered(as: name, origin: origin, servers: sorted))
    }

    private mutating func addRoutes(_ added: [Site]) {
        for frontend in file.frontends.map(\.settings.name) {
            var offers: [RouterRule.Alternative: [Site]] = [:]
            for site in added where site.definition.frontends.contains(where: { $0.settings.name == frontend }) {
                for alternative in site.definition.router.alternatives { offers[alternative, default: []].append(site) }
            }
            let routes = offers.compactMap { alternative, sites in
                sites.max { $0.rank.lexicographicallyPrecedes($1.rank) }.map {
                    (match: alternative, site: $0, priority: $0.definition.router.priority)
                }
            }
            sites.routes[frontend] = routes.sorted {
                ($0.match.host ?? "", $1.priority, $1.match.path, $1.match.isExact ? 1 : 0)
                    < ($1.match.host ?? "", $0.priority, $0.match.path, $0.match.isExact ? 1 : 0)
            }.map { match, site, _ in
                Configuration.Route(
                    host: match.host ?? "", path: match.path == "/" && !match.isExact ? nil : match.path,
                    fit: match.isExact ? .exact : .beginning, discovered: site.backend)
            }
        }
    }

    private mutating func addOrders(_ template: OrderedSite?) {
        let own = file.certificates + file.frontends.flatMap { $0.settings.tls?.certificates ?? [] }
        let covered = Set(own.flatMap(\.names) + file.orderedSites.flatMap(\.names))
        func isUncovered(_ name: String) -> Bool { !covered.contains(name) && !covered.contains(name.wildcard) }
        for (index, member) in members.enumerated() {
            let secure = member.definitions.filter {
                ($0.router.usesTLS || !$0.router.entrypoints.isEmpty) && $0.frontends.contains { $0.tlsOptions != nil }
            }
            members[index].uncertified = secure.flatMap(\.router.hosts).filter(isUncovered)
        }
        guard var order = template else { return }
        let names = Set(members.filter(\.hasClaim).flatMap(\.container.standing.orders.keys)).filter(isUncovered)
        for name in names.sorted().prefix(max(0, Limits.certificatesMax - file.orderedSites.count)) {
            order.names = [name]
            sites.orders.append(order)
        }
    }
}
