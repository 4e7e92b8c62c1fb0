// SiteMember: one container with the sites that its routers define, or with the reason why it is refused. Pure. These are
// classes because copying their values would take most of a derivation's time.

import NodeConfiguration
import NodeSupport
import Proxy

final class SiteMember {
    /// One router's version of its site.
    final class Definition {
        let router: Labels.Router
        let frontends: [Entrypoints.Frontend]
        var port: UInt16 = 0
        var backend: Configuration.Backend?
        var logins: [LoginService] = []
        var guards: [MiddlewareChain.Guard] = []
        private var sources: [String] = []

        init(router: Labels.Router, frontends: [Entrypoints.Frontend]) {
            (self.router, self.frontends) = (router, frontends)
        }

        func missingGuards(of other: Definition) -> [MiddlewareChain.Guard] {
            other.guards.filter { wanted in !guards.contains { $0.rules == wanted.rules } }
        }

        /// Names the newer replicas whose guards it has adopted.
        var adoption: String? { sources.isEmpty ? nil : "with the guards of \(sources.listed(atMost: 3))" }

        func adoptGuards(of newer: Definition, in container: Container) {
            if missingGuards(of: newer).isEmpty { return }
            sources.append(container.name)
            // A container that is gone may have been rolled back for being too lax, so it only adds.
            if container.isListed { updatePasswords(from: newer) }
            addGuards(of: newer)
        }

        /// Takes the other's version of each `basicauth` of the same name, because no client can send two passwords.
        private func updatePasswords(from other: Definition) {
            for (index, old) in guards.enumerated() where old.checksPassword {
                guard let new = other.guards.first(where: { $0.name == old.name && $0.checksPassword }),
                    let range = backend?.requestRules.firstRange(of: old.rules)
                else { continue }
                backend?.requestRules.replaceSubrange(range, with: new.rules)
                guards[index] = new
            }
        }

        /// With more guards than a chain may have, the site answers 503.
        private func addGuards(of other: Definition) {
            let missing = missingGuards(of: other)
            guard guards.count + missing.count <= MiddlewareChain.lengthMax else { return backend = nil }
            guards += missing
            backend?.requestRules += missing.flatMap(\.rules)
        }
    }

    let container: Container
    /// The name of its Docker host.
    let host: String
    /// The container may use its names. With an error, its sites then answer 503.
    private(set) var hasClaim = false
    var error: LabelError?
    var definitions: [Definition] = []
    /// The names that it serves over HTTPS, and that no certificate of the file covers.
    private(set) var uncertified: [String] = []
    /// As `BACKEND/SERVER`.
    var servers: [String] = []
    var sites: [Site] = []

    /// The oldest first, with their claims decided but no definitions yet.
    static func all(in inventory: Inventory, _ file: Configuration, _ docker: Configuration.DockerSection) -> (
        [SiteMember], Catalog
    ) {
        let (containers, hosts) = (
            inventory.containers, inventory.hosts.mapValues { file.name(ofDockerHost: $0.address) }
        )
        let claims = Claims(containers, inventory, file, docker)
        let members = containers.map { SiteMember($0, on: hosts[$0.host, default: ""], claims) }
        return (members, Catalog(members, claims, file))
    }

    private init(_ container: Container, on host: String, _ claims: Claims) {
        (self.container, self.host) = (container, host)
        guard container.state != .forgotten, container.finding != .ignored else { return }
        do {
            try claims.grant(to: container)
            hasClaim = !container.labels.names.isEmpty
            error = container.finding == .closed ? LabelError(container.remark) : container.labels.error
        } catch { self.error = error }
    }

    var isReady: Bool { definitions.contains { endpoint(for: $0) != nil } }

    /// The same for all replicas of a site. They match the same requests, so none takes a guarded path from another.
    func identity(of definition: Definition) -> [String] {
        let router = definition.router
        return [container.project, router.name, "\(router.priority)"] + definition.frontends.map(\.name).sorted()
            + router.alternatives.map(\.identity).sorted()
    }

    func endpoint(for definition: Definition) -> Container.Endpoint? {
        error == nil ? container.endpoint(at: definition.port) : nil
    }

    /// An error in one router closes all, because another router may serve the paths that this one guards.
    func define(_ entrypoints: Entrypoints, _ catalog: Catalog) {
        guard hasClaim || error != nil else { return }
        let routers = hasClaim ? container.labels.routers : catalog.claims.guardedRouters(of: container)
        for router in routers where !router.alternatives.isEmpty {
            let definition = Definition(router: router, frontends: frontends(of: router, entrypoints))
            do { if error == nil { try translate(definition, catalog, entrypoints) } } catch { self.error = error }
            definitions.append(definition)
            if router.usesTLS || !router.entrypoints.isEmpty, definition.frontends.contains(where: \.hasTLS) {
                uncertified += router.hosts.filter(entrypoints.lacksCertificate)
            }
        }
    }

    private func frontends(of router: Labels.Router, _ entrypoints: Entrypoints)
        -> [Entrypoints.Frontend]
    {
        let known = entrypoints.names
        let unknown = router.entrypoints.first { !known.contains($0) }
        if let unknown {
            error =
                error
                ?? router.error("entrypoints", "\(unknown) isn't one of \(known.listed); add it to docker.entrypoints")
        }
        let named = (router.entrypoints.isEmpty || unknown != nil ? known : router.entrypoints).compactMap {
            entrypoints.frontends[$0]
        }
        guard router.usesTLS else {
            // Traefik's entry point may add TLS to a router. If the labels do that themselves, this router is for HTTP.
            return container.labels.usesTLS ? named.preferring { !$0.isSecure } : named
        }
        if !named.contains(where: \.isSecure) {
            error = error ?? router.error("tls", "none of the router's entry points is a frontend with tls")
        }
        return named.preferring(\.isSecure)
    }

    private func translate(_ definition: Definition, _ catalog: Catalog, _ entrypoints: Entrypoints)
        throws(LabelError)
    {
        let (router, reader) = (definition.router, entrypoints.reader)
        let chain = try MiddlewareChain(of: router, in: container, catalog, reader)
        var service = try ServiceLabels(of: router, in: container)
        var cookie: String { "_\("".asName(identity: [container.project, router.name]).dropFirst())" }
        var backend = try service.backend(reader, cookie: cookie, chain.compression)
        do { backend.requestRules = try entrypoints.forwardingRules(for: definition.frontends) } catch {
            throw LabelError(error.text)
        }
        backend.requestRules += chain.rules
        (definition.port, definition.backend) = (service.port, backend)
        (definition.logins, definition.guards) = (chain.logins, chain.guards)
    }

    /// nil for a container that users needn't see any more.
    func status(in file: Configuration, _ dependencies: Dependencies) -> ContainerStatus? {
        let need = dependencies[container].first?.effect
        guard container.isListed || hasClaim || !definitions.isEmpty || need != nil else { return nil }
        var status = ContainerStatus(host: host, name: container.name, project: container.project)
        (status.servers, status.isKept) = (servers, need != nil)
        if container.state != .forgotten { status.names = container.labels.names }
        (status.state, status.reason) = container.isListed ? verdict : (.gone, retention(need: need))
        if status.state == .served, let name = uncertified.first(where: { container.standing.orders[$0] == nil }) {
            let cause =
                file.docker?.acme == nil ? "add one, or docker.acme" : "its order waits for docker.ordersPerHour"
            status.reason = "Triad's file has no certificate for \(name); \(cause)"
        }
        return status
    }

    private func retention(need: String?) -> String {
        let since = "since \(StatusText.date(Int64(container.standing.changedMs))) UTC"
        let until = "until `triad containers forget \(container.name)`"
        if let need { return "\(since); kept \(until), because \(need)" }
        return "\(since); \(hasClaim ? "its names are reserved" : "its guarded paths answer 503") for 24h, or \(until)"
    }

    private var verdict: (ContainerStatus.State, String) {
        if container.finding == .ignored { return (.ignored, container.remark) }
        if let error { return (.refused, error.text) }
        if definitions.isEmpty, servers.isEmpty {
            return (.ignored, "has no router; for a site, add traefik.http.routers.NAME.rule")
        }
        if container.state == .unconfirmed {
            return (
                .waiting,
                "its published port has failed or is no longer allowed, and the agent hasn't confirmed the container since"
            )
        }
        if container.state != .running { return (.waiting, "Docker reports it as \(container.state.rawValue)") }
        if let closed = definitions.first(where: { endpoint(for: $0) == nil }) {
            let text = "accepts no connections on port \(closed.port); check that its server listens there, on 0.0.0.0"
            return (.waiting, container.remark.isEmpty ? text : container.remark)
        }
        let isReached = sites.isEmpty || sites.contains(where: \.isReached)
        if let obstacle = sites.compactMap(\.obstacle).first {
            return isReached
                ? (.served, "some of its requests go to \(obstacle)") : (.waiting, "its requests go to \(obstacle)")
        }
        if !isReached { return (.served, "other routers take precedence for all its requests; see `triad explain`") }
        return (.served, sites.compactMap(\.definition.adoption).first ?? container.remark)
    }
}
