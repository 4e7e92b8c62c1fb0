// SiteMember: one container with the sites that its routers define, or with the reason why it is refused. Pure.

import NodeConfiguration
import NodeSupport
import Proxy

struct SiteMember {
    /// One router's version of its site.
    struct Definition {
        let router: Labels.Router
        let frontends: [Configuration.Frontend]
        var port: UInt16 = 0
        var backend: Configuration.Backend?
        var logins: [LoginService] = []
        var guards: [String] = []
    }

    let container: Container
    /// The container may use its names. With an error, its sites then answer 503.
    private(set) var hasClaim = false
    var error: LabelError?
    private(set) var definitions: [Definition] = []
    /// The names that it serves over HTTPS, and that no certificate of the file covers.
    var uncertified: [String] = []
    /// As `BACKEND/SERVER`.
    var servers: [String] = []

    init(_ container: Container, _ claims: inout Claims) {
        self.container = container
        guard container.state != .forgotten, container.finding != .ignored else { return }
        do {
            try claims.grant(to: container)
            hasClaim = !container.labels.names.isEmpty
            error = container.finding == .closed ? LabelError(container.remark) : container.labels.error
        } catch { self.error = error }
    }

    var isReady: Bool { definitions.contains { address(for: $0) != nil } }

    func address(for definition: Definition) -> SocketAddress? {
        error == nil ? container.address(of: definition.port) : nil
    }

    /// An error in one router closes all, because another router may serve the paths that this one guards.
    /// - Parameter entrypoints: by name.
    mutating func define(_ entrypoints: [String: Configuration.Frontend], _ catalog: Catalog, _ reader: FragmentReader)
    {
        for router in container.labels.routers where hasClaim && !router.alternatives.isEmpty {
            var definition = Definition(router: router, frontends: frontends(of: router, entrypoints))
            do { if error == nil { try translate(&definition, catalog, reader) } } catch { self.error = error }
            definitions.append(definition)
        }
    }

    private mutating func frontends(of router: Labels.Router, _ entrypoints: [String: Configuration.Frontend])
        -> [Configuration.Frontend]
    {
        let known = entrypoints.keys.sorted()
        let unknown = router.entrypoints.first { !known.contains($0) }
        if let unknown {
            error =
                error
                ?? router.error("entrypoints", "\(unknown) isn't one of \(known.listed); add it to docker.entrypoints")
        }
        let named = (router.entrypoints.isEmpty || unknown != nil ? known : router.entrypoints).compactMap {
            entrypoints[$0]
        }
        guard router.usesTLS else {
            // Traefik's entry point may add TLS to a router. If the labels do that themselves, this router is for HTTP.
            return container.labels.routers.contains(where: \.usesTLS) ? named.preferring { !$0.isSecure } : named
        }
        if !named.contains(where: \.isSecure) {
            error = error ?? router.error("tls", "none of the router's entry points is a frontend with tls")
        }
        return named.preferring(\.isSecure)
    }

    private func translate(_ definition: inout Definition, _ catalog: Catalog, _ reader: FragmentReader)
        throws(LabelError)
    {
        let router = definition.router
        let chain = try MiddlewareChain(of: router, in: container, catalog, reader)
        var service = try ServiceLabels(of: router, in: container)
        let cookie = "_\("".asName(identity: [container.project, router.name]).dropFirst())"
        var backend = try service.backend(reader, cookie: cookie, chain.compression)
        // Applications behind Traefik rely on these two headers.
        for isSecure in [false, true] {
            let port = definition.frontends.first { ($0.tlsOptions != nil) == isSecure }?.port ?? (isSecure ? 443 : 80)
            do {
                backend.requestRules.append(
                    try reader.rule { writer in
                        writer.field("scheme", isSecure ? "https" : "http")
                        HeaderLabels.write(
                            [("X-Real-Ip", "{client}"), ("X-Forwarded-Port", "\(port)")], of: "Request", to: &writer)
                    })
            } catch { throw LabelError(error.text) }
        }
        backend.requestRules += chain.rules
        (definition.port, definition.backend) = (service.port, backend)
        (definition.logins, definition.guards) = (chain.logins, chain.guards)
    }

    /// nil for a container that users needn't see any more.
    func status(in file: Configuration) -> ContainerStatus? {
        guard container.isListed || hasClaim else { return nil }
        var status = ContainerStatus(
            host: file.name(ofDockerHost: container.host), name: container.name, project: container.project)
        (status.names, status.servers) = (container.labels.names, servers)
        (status.state, status.reason) = verdict
        if status.state == .served, let name = uncertified.first(where: { container.standing.orders[$0] == nil }) {
            let cause =
                file.docker?.acme == nil ? "add one, or docker.acme" : "its order waits for docker.ordersPerHour"
            status.reason = "Triad's file has no certificate for \(name); \(cause)"
        }
        return status
    }

    private var verdict: (ContainerStatus.State, String) {
        if container.state == .gone {
            let since = StatusText.date(Int64(container.standing.changedMs))
            return (
                .gone,
                "since \(since) UTC; its names are reserved for 24h, or until `triad containers forget \(container.name)`"
            )
        }
        if container.finding == .ignored { return (.ignored, container.remark) }
        if let error { return (.refused, error.text) }
        if definitions.isEmpty, servers.isEmpty {
            return (.ignored, "has no router; for a site, add traefik.http.routers.NAME.rule")
        }
        if container.state == .unconfirmed {
            return (.waiting, "its published port has failed, and the agent hasn't confirmed the container since")
        }
        if container.state != .running { return (.waiting, "Docker reports it as \(container.state.rawValue)") }
        if let closed = definitions.first(where: { address(for: $0) == nil }) {
            return (
                .waiting, container.remark.isEmpty ? "accepts no connections on port \(closed.port)" : container.remark
            )
        }
        return (.served, container.remark)
    }
}

extension Configuration.Frontend {
    fileprivate var isSecure: Bool { tlsOptions != nil || settings.rules.isClientSecure }
}
