// TraefikConversion: the configuration that does what one Traefik does, and what any configuration would lose. Each of
// Traefik's options is converted, is on a list of harmless ones, or is a lost guard.
//
// The steps only record losses. The last one derives from those what the printed file closes.

import NodeConfiguration
import NodeContainers
import NodeRollout
import NodeSupport
import Proxy

struct TraefikConversion {
    /// Countries register names below these, as in `example.co.uk`. A wildcard there would cover other people's domains.
    private static let registryLabels: Set<Substring> = [
        "ac", "biz", "co", "com", "edu", "go", "gob", "gov", "id", "in", "info", "ltd", "me", "my", "name", "ne", "net",
        "or", "org", "sch", "web",
    ]

    private let setup: TraefikSetup
    private let policies: TraefikPolicies
    private var entrypoints: [TraefikEntrypoint]
    private var unconverted: [UnconvertedRouter] = []
    private var sections = ""

    /// - Parameters:
    ///   - others: the engine's list of containers, without Traefik's.
    ///   - file: has the limits of the printed file.
    ///   - imageLabels: gives the labels of a listed container's image.
    init(
        _ container: TraefikContainer, others: [JSONValue], file: Configuration,
        imageLabels: (JSONValue) -> [String: String] = { _ in [:] }
    ) {
        setup = TraefikSetup(container, others: others, imageLabels: imageLabels)
        policies = TraefikPolicies(setup, file: file)
        entrypoints = TraefikEntrypoint.all(in: setup)
        TraefikDependents.review(setup, others: others)
        sections = convert().body(indent: "  ")
    }

    /// The ports of frontends that Docker doesn't publish for Traefik, so that any program may have them.
    var newPorts: [UInt16] { entrypoints.filter { !$0.isPublished }.map(\.port) }

    /// Whether all of Traefik's configuration could be read. Otherwise all frontends are closed.
    var isComplete: Bool { !setup.losses.contains { $0.kind == .unread } }

    /// The file for one machine. It begins with what it loses.
    func text(statusPort: UInt16? = nil) -> String {
        var file = FirstFile(nodes: [Newcomer(id: "n1", address: "127.0.0.1")], vip: nil, interface: "")
        file.converted = sections
        file.statusPort = statusPort
        let closure = "Each frontend has a rule that answers 503. Remove it once this file has the unread guards."
        let lines = losses(with: CheckedFile(text: Array(file.text.utf8))).map(\.line) + (isComplete ? [] : [closure])
        return lines.map { "// \($0)\n" }.joined() + file.text
    }

    /// What a switch to this configuration would lose, the most serious first.
    func losses(with file: CheckedFile) -> [SwitchLoss] {
        var lines: Set<String> = []
        let proxies = entrypoints.flatMap { $0.untrustedProxies(in: file) }
        let certificates = CertificateReview(secureNames, with: file).losses
        let losses = (setup.losses + proxies + certificates + lossesByEdits(of: file)).filter {
            !$0.isPrevented(file) && lines.insert($0.line).inserted
        }
        return SwitchLoss.Kind.allCases.flatMap { kind in losses.filter { $0.kind == kind } }
    }

    /// Compares the operator's own routes and policies with Traefik's routers and guards.
    private func lossesByEdits(of file: CheckedFile) -> [SwitchLoss] {
        let edited = policies.edited(in: file, shared: entrypoints.flatMap(\.middlewares))
        let routes = RouteComparison(
            unconverted, entrypoints, policies, tcpRouters: setup.services.tcpRouters, with: file)
        if let loaded = file.configuration, let routes {
            return routes.losses + edited.flatMap { policies.losses(ofEdited: $0, in: loaded) }
        }
        let middlewares = entrypoints.flatMap(\.middlewares) + unconverted.flatMap(\.source.middlewares)
        let hasGuards = policies.kind(of: middlewares) == .guard || unconverted.contains { !$0.otherGuards.isEmpty }
        let needsComparison = !edited.isEmpty || hasGuards && !file["backends"].elements.isEmpty
        let reason = "it can't be loaded here, so its guards weren't compared; pass a copy with --config"
        return unconverted.map(\.loss) + (needsComparison ? [SwitchLoss(.unread, "Triad's file", reason)] : [])
    }

    private mutating func convert() -> PrintedValue {
        let tls = TraefikTLS(setup)
        let resolvers = TraefikResolvers(setup, entrypoints)
        var order = resolvers.order
        if order == nil, tls.certificates.isEmpty { order = replaceSelfSigned() }
        unconverted = TraefikRouters(setup, entrypoints, policies, tls).unconverted
        let securePorts = entrypoints.filter(\.usesTLS).map(\.port)
        let docker = docker(order: order, tlsOptions: tls.openOptions)
        let used = entrypoints.flatMap(\.middlewares) + setup.routers.flatMap(\.middlewares)
        let frontends = entrypoints.map { entrypoint in
            entrypoint.frontend(
                tls: entrypoint.usesTLS ? tls.settings(of: entrypoint) : nil, securePorts: securePorts,
                hasGuards: policies.kind(of: used) == .guard, testsAddresses: policies.testsAddresses(used))
        }
        OtherOptions.review(setup)
        let losses = setup.losses + unconverted.map(\.loss)
        return .keys([
            "frontends": .list(frontends.map { $0.value(closing: losses) }),
            "certificates": PrintedValue.list(tls.certificates + resolvers.certificates).nonEmpty,
            "acme": resolvers.section, "docker": docker,
        ])
    }

    /// A frontend with TLS needs a source of certificates, so one without sites is left out.
    /// - Returns: `docker.acme`.
    private mutating func replaceSelfSigned() -> PrintedValue? {
        let secure = entrypoints.filter(\.usesTLS)
        let isNeeded = secure.contains { entrypoint in
            let isWanted = entrypoint.options["http.tls"] != nil || entrypoint.options.flag("asDefault") == true
            return isWanted || setup.sites.contains { $0.usesTLS || $0.entrypoints.contains(entrypoint.name) }
        }
        if isNeeded || secure.count == entrypoints.count {
            let reason = "Triad has none, and orders from Let's Encrypt; for private names, add a file to certificates"
            setup.lose(.certificate, "Traefik's self-signed certificate", reason) { !$0["certificates"].isMissing }
            return .flag(true)
        }
        for entrypoint in secure {
            setup.lose(.note, entrypoint.title, "it gets no frontend, because it has no certificate and no HTTPS site")
        }
        entrypoints.removeAll(where: \.usesTLS)
        return nil
    }

    private var secureNames: Set<String> {
        Set(entrypoints.filter(\.usesTLS).flatMap(\.carriedSites).flatMap { $0.hosts ?? [] })
    }

    /// `docker.tlsEntrypoints`. Without it, the labels decide whether a router without `tls` serves HTTPS.
    private func tlsEntrypoints() -> PrintedValue? {
        let secure = entrypoints.filter(\.usesTLS)
        if secure.isEmpty { return nil }
        let names = secure.filter(\.addsTLS).map(\.name)
        let plain = setup.sites.filter { !$0.usesTLS }
        let labelled = Set(setup.sites.filter(\.usesTLS).flatMap { $0.hosts ?? [] })
        let needsKey = plain.contains { site in
            let meetsTLSLabels = site.hasSecureSibling || !labelled.isDisjoint(with: site.hosts ?? [])
            return secure.contains { $0.serves(site) && (!$0.addsTLS || meetsTLSLabels) }
        }
        let securing = secure.filter { plain.contains(where: $0.serves) }.map(\.name)
        setup.keep(.guard, "the scheme of routers without tls (docker.tlsEntrypoints)") { file in
            let listed = file["docker"]["tlsEntrypoints"]
            if listed.isMissing { return !needsKey }
            let own = listed.listedTexts.map { $0.lowercased() }
            return securing.allSatisfy { own.contains($0) == names.contains($0) }
        }
        return .list(names.map(PrintedValue.text))
    }

    /// `docker.avoidLoopback`. From its own network, Traefik reaches the host's through Docker's bridge.
    private func avoidLoopback() -> PrintedValue? {
        if setup.container.usesHostNetwork { return .flag(false) }
        for name in setup.applications.filter(\.isHostNetworkSite).map(\.name) {
            setup.keep(.guard, "the address that container \(name) sees (docker.avoidLoopback)") {
                $0["docker"]["avoidLoopback"].isMissing || $0["docker"]["avoidLoopback"].flag
            }
        }
        return nil
    }

    /// `docker.loginServices`: the containers that `forwardauth` queries, and that the agent wouldn't report.
    private func loginServices() -> PrintedValue? {
        let used = entrypoints.flatMap(\.middlewares) + setup.sites.flatMap(\.middlewares)
        let unlabelled = policies.loginServices(of: used).filter { login in
            let namesakes = setup.applications.filter { [$0.name, $0.service].contains(login.name) }
            return !namesakes.isEmpty && !namesakes.contains(where: \.isEnabled)
        }
        return .texts(Set(unlabelled.map { "\($0.name):\($0.port)" }).sorted())
    }

    private func docker(order: PrintedValue?, tlsOptions: [String]) -> PrintedValue {
        var shared: [String: PrintedValue] = [:]
        var frontends: [String: PrintedValue] = [:]
        for entrypoint in entrypoints {
            frontends[entrypoint.name] = .text(entrypoint.name)
            shared[entrypoint.name] = .texts(entrypoint.middlewares)
            for middleware in entrypoint.middlewares { keep(middleware, of: entrypoint) }
        }
        let hasOthers = entrypoints.contains { !$0.isDefault }
        let defaultNames = entrypoints.filter(\.isDefault).map(\.name)
        let defaults = hasOthers ? PrintedValue.texts(defaultNames) : nil
        if defaults != nil, setup.sites.contains(where: \.entrypoints.isEmpty) {
            setup.keep(.guard, "asDefault, which keeps sites off the other entry points") {
                $0["docker"]["defaultEntrypoints"].listedTexts == defaultNames
            }
        }
        if let host = setup.defaults.host {
            setup.keep(.route, "providers.docker.defaultRule") { $0["docker"]["defaultHost"].text == host }
        }
        let names = setup.constraint == nil ? Set(setup.names.map(Self.delegation)) : setup.names
        let contested = setup.names.filter { name in
            Set(setup.routers.filter { $0.hosts?.contains(name) == true }.compactMap(\.project)).count > 1
        }
        if names.isEmpty { setup.lose(.note, "docker.names", "no running container has a site; add your names") }
        return .keys([
            "names": .texts(names.isEmpty ? ["*.example.com"] : names.sorted()), "shared": .texts(contested.sorted()),
            "entrypoints": .sorted(frontends), "defaultEntrypoints": defaults,
            "tlsEntrypoints": tlsEntrypoints(), "avoidLoopback": avoidLoopback(), "loginServices": loginServices(),
            "requireEnable": setup.defaults.requiresEnable ? nil : .flag(false),
            "defaultHost": setup.defaults.host.map(PrintedValue.text), "acme": order,
            "ordersPerHour": order == nil ? nil : .number(FirstFile.ordersPerHour), "tlsOptions": .texts(tlsOptions),
            "frontendPolicies": PrintedValue.sorted(shared).nonEmpty,
            "policies": policies.convert(shared: entrypoints.flatMap(\.middlewares)),
        ])
    }

    private func keep(_ middleware: String, of entrypoint: TraefikEntrypoint) {
        let subject = "middleware \(middleware) on \(entrypoint.title)"
        setup.keep(policies.kind(of: [middleware]), subject) { [name = entrypoint.name, port = entrypoint.port] file in
            let frontend = TraefikEntrypoint.frontend(for: name, at: port, in: file)["name"].text ?? ""
            let listed = file["docker"]["frontendPolicies"][frontend].listedTexts
            return listed.contains(TraefikPolicies.key(for: middleware, in: file))
        }
    }

    /// Covers a subdomain's siblings, so that a new container needs no change of the file.
    private static func delegation(for name: String) -> String {
        let labels = name.split(separator: ".")
        let isBelowRegistry = labels.count == 3 && labels[2].count == 2 && registryLabels.contains(labels[1])
        let isSubdomain = labels.count > 2 && !isBelowRegistry || name.hasSuffix(".localhost")
        return isSubdomain && SocketAddress(address: name, port: 0) == nil ? name.wildcard : name
    }
}
