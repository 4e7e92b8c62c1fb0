// SiteBuilder: derives backends, routes and certificate orders from the file and the inventory. Pure, so all nodes get the
// same result.
//
// A site is a router's name and rule within one project. All containers that have this router are its servers, and the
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

final class SiteBuilder {
    private typealias Replica = (member: Int, definition: SiteMember.Definition)

    static let prefix = "docker."

    /// The oldest first.
    private let members: [SiteMember]
    private let catalog: Catalog
    private(set) var sites = DiscoveredSites()
    private let file: Configuration
    private let entrypoints: Entrypoints
    private var backendNames: Set<String>

    init(_ inventory: Inventory, _ file: Configuration, _ docker: Configuration.DockerSection) {
        (members, catalog) = SiteMember.all(in: inventory, file, docker)
        (self.file, entrypoints, backendNames) = (file, Entrypoints(file, docker), catalog.fileBackends)
        for member in members { member.define(entrypoints, catalog) }
        Capacity.enforce(on: members, file)
        let groups = group()
        addLogins(groups.joined().flatMap(\.definition.logins))
        addRoutes(groups.compactMap(addBackend))
        addOrders(docker.acme)
        sites.backends = sites.backends.sorted(on: { $0.name }, by: <)
        let dependencies = Dependencies(members, catalog, on: { !$0.isListed }, of: \.isListed)
        sites.containers = members.compactMap { $0.status(in: file, dependencies) }
            .sorted(on: { ($0.host, $0.name) }, by: <)
    }

    /// The replicas of each site.
    private func group() -> [[Replica]] {
        var (groups, indices) = ([[Replica]](), [[String]: Int]())
        for (index, member) in members.enumerated() {
            for definition in member.definitions {
                let key = member.identity(of: definition)
                let number = indices[key] ?? groups.count
                if indices.updateValue(number, forKey: key) == nil { groups.append([]) }
                groups[number].append((index, definition))
            }
        }
        return groups
    }

    private func addLogins(_ logins: [LoginService]) {
        for login in logins where backendNames.insert(login.name).inserted {
            var service = ServiceLabels(port: login.port)
            let servers = members.indices.compactMap { index -> (Int, Container.Endpoint)? in
                let container = members[index].container
                guard login.containers.contains(where: { $0.key == container.key }) else { return nil }
                return container.endpoint(at: login.port).map { (index, $0) }
            }
            add(
                try? service.backend(entrypoints.reader, cookie: "") { _ in }, as: login.name,
                origin: "a login service", servers)
        }
    }

    /// The replica that defines a site. It also gets the guards of newer ones, so that their failure opens nothing.
    private func definer(among replicas: [Replica]) -> Replica? {
        let best = replicas.preferring { members[$0.member].container.isListed }
            .preferring { members[$0.member].error == nil }
            .preferring { members[$0.member].endpoint(for: $0.definition) != nil }
        guard let chosen = best.last else { return nil }
        for newer in replicas where newer.member > chosen.member {
            let member = members[newer.member]
            if member.error == nil {
                chosen.definition.adoptGuards(of: newer.definition, in: member.container)
            } else if !guards(of: newer).missing(from: guards(of: chosen)).isEmpty {
                return newer
            }
        }
        return chosen
    }

    private func guards(of replica: Replica) -> RouterGuards {
        RouterGuards(of: replica.definition.router, in: members[replica.member].container, catalog)
    }

    private func addBackend(_ replicas: [Replica]) -> Site? {
        let ready = replicas.compactMap { index, definition in
            members[index].endpoint(for: definition).map { (index, $0) }
        }
        guard let (index, definition) = definer(among: replicas), let newest = replicas.last else { return nil }
        let (member, router) = (members[index], definition.router)
        // Queued requests reach a new container if the name stays. It must change if they lack one of its guards.
        var (name, identity) = ("", [member.container.project, router.name, router.alternatives.first?.host ?? ""])
        identity += member.definitions.flatMap(\.guards).map(\.name)
        repeat {
            name = "\(Self.prefix)\(member.container.project).\(router.name)".asName(identity: identity)
            identity += router.hosts
        } while !backendNames.insert(name).inserted
        let origin =
            "router \(router.name) of container \(member.container.name) on \(member.host)"
            + (member.error.map { ", which is refused: \($0.text)" }
                ?? (member.container.isListed ? "" : ", which is gone"))
            + (definition.adoption.map { ", \($0)" } ?? "")
        add(member.error == nil ? definition.backend : nil, as: name, origin: origin, ready)
        // All routers of a container are equally alive, so a guarded one never yields to an open one of lower priority.
        // A refused router with middlewares keeps its requests, which another container might serve without them.
        let isClosed = member.error != nil && router.isGuarded
        let life = member.isReady || isClosed ? 2 : member.container.isListed ? 1 : 0
        // The newest replica gives the rank, so that its failure favours no other site.
        let position = members[newest.member].definitions.firstIndex { $0 === newest.definition } ?? 0
        let rank = [
            router.usesTLS || isClosed ? 1 : 0, router.priority, newest.member,
            newest.definition.router.middlewares.count, -position,
        ]
        let isUsable = member.error == nil && member.container.isListed
        let site = Site(backend: name, definition, life: life, rank: rank, failure: isUsable ? nil : origin)
        for replica in replicas { members[replica.member].sites.append(site) }
        return site
    }

    /// - Parameter settings: nil for a backend that answers 503.
    private func add(
        _ settings: Configuration.Backend?, as name: String, origin: String,
        _ ready: [(member: Int, endpoint: Container.Endpoint)]
    ) {
        var servers: [String: Configuration.Server] = [:]
        for (index, endpoint) in ready {
            let container = members[index].container
            let id = "\(members[index].host).\(container.name)".asName()
            servers[id] = Configuration.Server(id: id, address: container.host.at(endpoint.hostPort))
            servers[id]?.relayKey = endpoint.relayKey
            members[index].servers.append("\(name)/\(id)")
        }
        let sorted = servers.values.sorted { $0.id < $1.id }
        sites.backends.append((settings ?? .answering(503)).discovered(as: name, origin: origin, servers: sorted))
    }

    private func addRoutes(_ added: [Site]) {
        for frontend in Set(entrypoints.frontends.values.map(\.name)).sorted() {
            sites.routes[frontend] = Site.route(
                added.filter { $0.definition.frontends.contains { $0.name == frontend } })
        }
        if sites.routes.values.joined().contains(where: { $0.backendName == Site.excluded }) {
            add(.answering(404), as: Site.excluded, origin: "a negated path in a router's rule", [])
        }
    }

    private func addOrders(_ template: OrderedSite?) {
        guard var order = template else { return }
        let names = Set(members.filter(\.hasClaim).flatMap(\.container.standing.orders.keys)).filter(
            entrypoints.lacksCertificate)
        for name in names.sorted().prefix(max(0, Limits.certificatesMax - file.orderedSites.count)) {
            order.names = [name]
            sites.orders.append(order)
        }
    }
}
