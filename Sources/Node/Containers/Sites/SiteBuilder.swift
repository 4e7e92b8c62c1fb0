// SiteBuilder: derives backends, routes and certificate orders from the file and the inventory. Pure, so all nodes get the
// same result.
//
//   1. A request reaches a container only through its own router and middlewares.   `SiteMember`
//   2. The newest ready replica defines a site, with the guards of newer ones.      `Replicas`
//   3. A name belongs to its project while that has a container.                    `Claims`
//   4. A removed container's routes wait a minute, and then vanish.                 `SiteMember.routers`
//   5. But its guarded path never falls to a wider, open route.                     `Dependencies`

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
        let dependencies = Dependencies(members, catalog, on: { !$0.isListed }, of: \.isListed)
        for member in members {
            member.needs = dependencies[member.container]
            member.define(entrypoints, catalog)
        }
        Capacity.enforce(on: members, file)
        let groups = Replicas.groups(of: members)
        addLogins(groups.flatMap(\.all).flatMap(\.definition.logins))
        addRoutes(groups.compactMap(addBackend))
        addOrders(docker.acme)
        sites.backends = sites.backends.sorted(on: { $0.name }, by: <)
        sites.containers = members.compactMap { $0.status(in: file) }
            .sorted(on: { ($0.host, $0.name) }, by: <)
    }

    private func addLogins(_ logins: [LoginService]) {
        for login in logins where backendNames.insert(login.name).inserted {
            var service = ServiceLabels(port: login.port)
            let servers = members.compactMap { member -> (SiteMember, Container.Endpoint)? in
                let container = member.container
                guard login.containers.contains(where: { $0.key == container.key }) else { return nil }
                return container.endpoint(at: login.port).map { (member, $0) }
            }
            add(
                try? service.backend(entrypoints.reader, cookie: "") { _ in }, as: login.name,
                origin: "a login service", servers)
        }
    }

    private func addBackend(_ replicas: Replicas) -> Site? {
        guard let definer = replicas.definer(catalog), let newest = replicas.all.last else { return nil }
        let name = reserveName(for: definer)
        let origin = definer.origin
        let ready = replicas.all.compactMap { replica in replica.endpoint.map { (replica.member, $0) } }
        // After the minute of rule 4, requests don't wait for a successor.
        let expectsServers = replicas.all.contains { !$0.member.container.hasLapsed }
        let settings = definer.refusal == nil ? definer.definition.backend : nil
        add(settings, as: name, origin: origin, ready, waits: expectsServers)
        // A router without `tls` may be meant only for HTTP, unless the file says where it serves HTTPS.
        let outranksPlainRouters = definer.router.usesTLS && !entrypoints.listsTLS
        // The newest replica gives the rank, so that its failure favours no other site.
        let rank = Site.Rank(
            newest.router, of: newest.member, takesPrecedence: outranksPlainRouters || definer.isRefusedGuard)
        let isUsable = definer.refusal == nil && definer.member.container.isListed
        let site = Site(
            backend: name, definer.definition, life: definer.life, rank: rank, failure: isUsable ? nil : origin)
        for replica in replicas.all { replica.member.sites.append(site) }
        return site
    }

    /// Queued requests reach a new container if the backend's name stays. It must change if they lack one of its guards.
    private func reserveName(for definer: Replica) -> String {
        let project = definer.member.container.project
        let router = definer.router
        var identity = [project, router.name, router.alternatives.first?.host ?? ""] + definer.member.guardNames
        while true {
            let name = "\(Self.prefix)\(project).\(router.name)".asName(identity: identity)
            if backendNames.insert(name).inserted { return name }
            identity += router.hosts
        }
    }

    /// - Parameter settings: nil for a backend that answers 503.
    private func add(
        _ settings: Configuration.Backend?, as name: String, origin: String,
        _ ready: [(member: SiteMember, endpoint: Container.Endpoint)], waits: Bool = true
    ) {
        var servers: [String: Configuration.Server] = [:]
        for (member, endpoint) in ready {
            let container = member.container
            let id = "\(member.host).\(container.name)".asName()
            servers[id] = Configuration.Server(id: id, address: container.host.at(endpoint.hostPort))
            servers[id]?.relayKey = endpoint.relayKey
            member.servers.append("\(name)/\(id)")
        }
        let sorted = servers.values.sorted { $0.id < $1.id }
        sites.backends.append(
            (settings ?? .answering(503)).discovered(as: name, origin: origin, servers: sorted, waits: waits))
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
