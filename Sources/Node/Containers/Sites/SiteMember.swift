// SiteMember: one container with the sites that its routers define, or with the reason why it is refused. Pure. These are
// classes because copying their values would take most of a derivation's time.
//
// Rule 1: a request reaches a container only through that container's own router and middlewares. A router that Triad
// doesn't understand keeps its requests, and answers 503.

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
        /// Why this router answers 503, although the container's others may be served.
        var refusal: LabelError?
        /// The options of its middlewares that Triad skips.
        var omissions: [String] = []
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
    /// Its position among all containers; the oldest has 0.
    let recency: Int
    /// The container may use its names. With an error, its sites then answer 503.
    private(set) var hasClaim = false
    /// It closes all routers.
    var error: LabelError?
    /// The reason of the first router that is refused by itself.
    private(set) var routerRefusal: LabelError?
    /// Why others need it, if it is gone.
    var needs: [Dependencies.Dependency] = []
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
        let members = containers.enumerated().map {
            SiteMember($1, on: hosts[$1.host, default: ""], recency: $0, claims, docker.defaults)
        }
        return (members, Catalog(members, claims, file))
    }

    private init(_ container: Container, on host: String, recency: Int, _ claims: Claims, _ defaults: LabelDefaults) {
        self.container = container
        self.host = host
        self.recency = recency
        guard container.state != .forgotten, container.finding != .ignored else { return }
        do {
            try claims.grant(to: container)
            hasClaim = !container.labels.names.isEmpty
            error = container.finding == .closed ? LabelError(container.remark) : container.labels.error
            if defaults.host != nil {
                try container.labels.checkCompletion(router: LabelDefaults.normalized(container.service))
            }
        } catch { self.error = error }
    }

    var isReady: Bool { definitions.contains { endpoint(for: $0) != nil } }

    /// The names of its guards, and of the refused routers that may have one.
    var guardNames: [String] {
        let refused = definitions.filter { $0.refusal != nil && $0.router.isGuarded }
        return definitions.flatMap(\.guards).map(\.name) + refused.map { "router \($0.router.name)" }
    }

    /// The same for all replicas of a site. They match the same requests, so none takes a guarded path from another.
    func identity(of definition: Definition) -> [String] {
        let router = definition.router
        return [container.project, router.name, "\(router.priority)"] + definition.frontends.map(\.name).sorted()
            + router.alternatives.map(\.identity).sorted()
    }

    func endpoint(for definition: Definition) -> Container.Endpoint? {
        error == nil && definition.refusal == nil ? container.endpoint(at: definition.port) : nil
    }

    func define(_ entrypoints: Entrypoints, _ catalog: Catalog) {
        if error == nil { routerRefusal = container.labels.routers.compactMap(\.refusal).first }
        for router in routers(catalog) where !router.alternatives.isEmpty {
            let used = frontends(of: router, entrypoints)
            if used.isEmpty {
                let text =
                    "is missing, but its entry points serve only HTTPS; set it, or add one to docker.tlsEntrypoints"
                routerRefusal = routerRefusal ?? router.error("tls", text)
            }
            for group in entrypoints.groups(used) {
                let definition = Definition(router: router, frontends: group)
                do {
                    if error == nil { try translate(definition, catalog, entrypoints) }
                } catch { definition.refusal = error }
                routerRefusal = routerRefusal ?? definition.refusal
                definitions.append(definition)
                if definition.refusal == nil, group.contains(where: \.hasTLS) {
                    uncertified += router.hosts.filter(entrypoints.lacksCertificate)
                }
            }
        }
    }

    /// The routers that get routes. Those of a removed container vanish after a minute (rule 4), except the guarded ones
    /// while another container would get their requests (rule 5).
    private func routers(_ catalog: Catalog) -> [Labels.Router] {
        guard hasClaim || error != nil else { return [] }
        let claimed = hasClaim ? container.labels.routers : catalog.claims.guardedRouters(of: container)
        guard container.hasLapsed else { return claimed }
        return needs.contains { $0.kind == .path } ? claimed.filter(\.isGuarded) : []
    }

    /// A router with an unknown entry point closes its requests on all of them.
    private func frontends(of router: Labels.Router, _ entrypoints: Entrypoints) -> [Entrypoints.Frontend] {
        let wanted = router.entrypoints.isEmpty ? entrypoints.defaults : router.entrypoints
        let areKnown = wanted.allSatisfy(entrypoints.names.contains)
        let named = (areKnown ? wanted : entrypoints.names).compactMap { entrypoints.frontends[$0] }
        if router.usesTLS { return named.preferring(\.isSecure) }
        if !areKnown, router.isGuarded { return named }
        if entrypoints.listsTLS, areKnown, !router.isConfined { return named.filter(\.takesPlainRouters) }
        // Traefik's entry point may add TLS to a router. If the labels do that themselves, this router is for HTTP.
        let isForHTTP = container.labels.usesTLS || router.isConfined
        return isForHTTP ? named.preferring { !$0.isSecure } : named
    }

    private func checkRouter(of definition: Definition, _ entrypoints: Entrypoints) throws(LabelError) {
        let router = definition.router
        if let refusal = router.refusal { throw refusal }
        let known = entrypoints.names
        if let unknown = router.entrypoints.first(where: { !known.contains($0) }) {
            throw router.error("entrypoints", "\(unknown) isn't one of \(known.listed); add it to docker.entrypoints")
        }
        if router.usesTLS, !definition.frontends.contains(where: \.isSecure) {
            throw router.error("tls", "none of the router's entry points is a frontend with tls")
        }
    }

    private func translate(_ definition: Definition, _ catalog: Catalog, _ entrypoints: Entrypoints)
        throws(LabelError)
    {
        try checkRouter(of: definition, entrypoints)
        let (router, reader) = (definition.router, entrypoints.reader)
        let chain = try MiddlewareChain(of: router, on: definition.frontends, in: container, catalog, reader)
        var service = try ServiceLabels(of: router, in: container)
        var cookie: String { "_\("".asName(identity: [container.project, router.name]).dropFirst())" }
        var backend = try service.backend(reader, cookie: cookie, chain.compression)
        do { backend.requestRules = try entrypoints.forwardingRules(for: definition.frontends) } catch {
            throw LabelError(error.text)
        }
        backend.requestRules += chain.rules
        (definition.port, definition.backend) = (service.port, backend)
        (definition.logins, definition.guards) = (chain.logins, chain.guards)
        definition.omissions = chain.omissions
    }
}
