// TraefikSetup: everything that one Traefik routes by, from its options, its files and the labels of all containers.
// The steps of the conversion read it, and add their losses to it.

import NodeConfiguration
import NodeContainers
import NodeSupport

final class TraefikSetup {
    struct Router {
        let options: OptionTree
        /// `docker`, `file` or `internal`.
        let provider: String
        /// nil for a router that ends with Traefik, because it is in a file or on Traefik's own container.
        let project: String?
        let rule: String
        /// nil if it might match any host.
        let hosts: [String]?
        /// A router in its container or file has `tls`.
        let hasSecureSibling: Bool
        /// Those of the services behind it, which follow its own.
        var serviceMiddlewares: [String] = []

        var title: String { "router \(options.key)@\(provider)" }
        var survives: Bool { project != nil }
        var entrypoints: [String] { options.list("entrypoints").map { $0.lowercased() } }
        var middlewares: [String] {
            options.list("middlewares").map { qualified($0, by: provider) } + serviceMiddlewares
        }
        var usesTLS: Bool { options.isEnabled("tls") }

        /// By default the length of its rule, with any white space around it.
        var priority: Int {
            let given = Int(options.text("priority") ?? "") ?? 0
            return given != 0 ? given : options["rule"]?.value?.utf8.count ?? 0
        }

        /// Traefik creates it for an option such as `ping`.
        var isBuiltIn: Bool { provider == "internal" }

        /// The options that may restrict its clients in ways that Triad doesn't know, such as `parentRefs`.
        var unknownOptions: [String] {
            let known = [
                "entryPoints", "middlewares", "observability", "priority", "rule", "ruleSyntax", "service", "tls",
            ]
            let ofTLS = options["tls"]?.keys(besides: ["certResolver", "domains", "options"]) ?? []
            return options.keys(besides: known) + ofTLS.map { "tls.\($0)" }
        }

        /// It leads to Traefik's dashboard, ping or metrics.
        var isInternal: Bool {
            options.text("service").map { $0.hasSuffix("@internal") && $0 != "noop@internal" } ?? false
        }
    }

    struct Middleware {
        let options: OptionTree
        /// It is on an application's container.
        let survives: Bool
    }

    /// A container other than Traefik's.
    struct Application {
        let name: String
        let service: String
        /// The agent reports it by its labels.
        let isEnabled: Bool
        let isHostNetworkSite: Bool
    }

    private static let serviceLabel = "com.docker.compose.service"
    private static let projectLabel = "com.docker.compose.project"

    let container: TraefikContainer
    let options: OptionTree
    let files: [(path: String, options: OptionTree)]
    private(set) var defaults = LabelDefaults()
    private(set) var routers: [Router] = []
    /// By `NAME@PROVIDER`.
    private(set) var middlewares: [String: Middleware] = [:]
    private(set) var services = TraefikServices()
    private(set) var applications: [Application] = []
    /// The entry points of TCP routers.
    private(set) var streamEntrypoints: Set<String> = []
    private(set) var losses: [SwitchLoss]

    /// - Parameters:
    ///   - others: the engine's list of containers, without this one.
    ///   - imageLabels: gives the labels of a listed container's image.
    init(_ container: TraefikContainer, others: [JSONValue], imageLabels: (JSONValue) -> [String: String]) {
        let sources = TraefikSources(container)
        self.container = container
        options = sources.options ?? Self.usualOptions
        files = sources.files
        losses = sources.losses
        readProviders()
        for file in files { add(file.options, provider: "file", project: nil) }
        addBuiltInRouters()
        var labelled = [add(container: container.name, container.json["Config"]["Labels"], survives: false)]
        for other in others {
            if TraefikContainer.isTraefik(other) {
                lose(
                    .unread, "container \(other.containerName)",
                    "it is a second Traefik; stop one, and convert each alone")
            } else {
                labelled.append(add(application: other, imageLabels: imageLabels))
            }
        }
        routers = routers.map { router in
            var completed = router
            completed.serviceMiddlewares = services.middlewares(of: router)
            return completed
        }
        reviewConflicts(among: labelled.compactMap(\.self))
    }

    /// The routers that Triad will serve.
    var sites: [Router] { routers.filter { $0.survives && !$0.isInternal } }
    var names: Set<String> { Set(sites.flatMap { $0.hosts ?? [] }) }

    static func qualified(_ reference: String, by provider: String) -> String {
        let name = reference.contains("@") ? reference : "\(reference)@\(provider)"
        return name.hasSuffix("@docker") ? name.lowercased() : name
    }

    /// Each name once, followed by its members. Traefik runs the middlewares of chains in this order.
    static func reached(from names: [String], members: (String) -> [String]) -> [String] {
        var found: [String] = []
        var pending = Array(names.reversed())
        while let name = pending.popLast() {
            if found.contains(name) { continue }
            found.append(name)
            pending += members(name).reversed()
        }
        return found
    }

    func lose(
        _ kind: SwitchLoss.Kind, _ subject: String, _ reason: String, closes: SwitchLoss.Closure? = nil,
        unless isPrevented: @escaping (CheckedFile) -> Bool = { _ in false }
    ) {
        losses.append(SwitchLoss(kind, subject, reason, closes: closes, unless: isPrevented))
    }

    /// Records something that the printed file keeps, and that another file may lose.
    func keep(_ kind: SwitchLoss.Kind, _ subject: String, if isKept: @escaping (CheckedFile) -> Bool) {
        lose(kind, subject, SwitchLoss.converted, closes: .nothing, unless: isKept)
    }

    /// The name of one of Traefik's files in Triad's configuration; nil if the option has the content instead of a path.
    func adopt(file path: String) -> String? {
        if path.contains("-----") || path.contains(where: \.isNewline) { return nil }
        if let mounted = container.hostPath(of: path) {
            let remedy = "with Compose, copy it with `put`, and shorten its path in Triad's file (traefik.md)"
            lose(.note, mounted, "the user triad must be able to read it; \(remedy)") { !$0.json.mentions(mounted) }
            return mounted
        }
        let inner = container.absolute(path)
        let name = inner.split(separator: "/").joined(separator: "-")
        lose(.note, inner, "put it beside Triad's file: docker cp -L \(container.name):\(inner) \(name)") {
            $0.configuration != nil
        }
        return name
    }

    /// Stands in for a static configuration that can't be read.
    private static var usualOptions: OptionTree {
        let options = OptionTree()
        options.insert("providers.docker.exposedByDefault").value = "false"
        options.insert("entryPoints.web.address").value = ":80"
        options.insert("entryPoints.websecure.address").value = ":443"
        options.insert("certificatesResolvers.usual.acme.tlsChallenge").value = "true"
        return options
    }

    private func readProviders() {
        options.ignore("providers.providersThrottleDuration", "providers.precedence")
        _ = options.members("providers.file")
        options["providers.file"]?.ignore("directory", "filename", "watch", "debugLogGeneratedTemplate")
        let known = ["docker", "file", "providersthrottleduration", "precedence"]
        for provider in options.members("providers") where !known.contains(provider.key.lowercased()) {
            if provider.isEnabled("") {
                lose(.unread, "providers.\(provider.key)", "Triad reads only Docker and files; convert it by hand")
            }
            provider.ignore("")
        }
        guard options.isEnabled("providers.docker"), let docker = options["providers.docker"] else {
            return lose(.unread, "providers.docker", "it is off, or this is Traefik 1; write Triad's file by hand")
        }
        if docker.flag("swarmMode") == true {
            lose(.unread, "providers.docker.swarmMode", "Triad doesn't support Swarm; run the services with Compose")
        }
        docker.ignore("endpoint", "watch", "network", "tls", "httpClientTimeout", "useBindPortIP", "username")
        docker.ignore("password", "allowEmptyServices", "swarmModeRefreshSeconds")
        defaults.requiresEnable = docker.flag("exposedByDefault") == false
        if let rule = docker.text("defaultRule") {
            defaults.host = Self.host(ofDefaultRule: rule)
            if defaults.host == nil {
                lose(.option, "providers.docker.defaultRule", "Triad can't express it; give each router a rule")
            }
        }
        guard docker.text("constraints") != nil else { return }
        if constraint == nil {
            lose(.unread, "providers.docker.constraints", "Triad evaluates only one Label(); select with docker.names")
        } else {
            lose(.option, "providers.docker.constraints", "only docker.names selects containers; add new names there")
        }
    }

    /// The label that a container needs, if the constraint is Label(`KEY`, `VALUE`).
    var constraint: (key: String, value: String)? {
        let parts = (options.text("providers.docker.constraints") ?? "").split { "`\"".contains($0) }
        guard parts.count == 5, parts[0].trimmed == "Label(", parts[4].trimmed == ")" else { return nil }
        return (String(parts[1]), String(parts[3]))
    }

    private static func host(ofDefaultRule rule: String) -> String? {
        let placeholders = [
            ".Name": "{service}-{project}", ".ContainerName": "{container}",
            "index .Labels \"\(serviceLabel)\"": "{service}", "index .Labels \"\(projectLabel)\"": "{project}",
        ]
        let text = TraefikSources.replacingActions(in: rule) { words in
            let action = words.filter { $0 != "normalize" && $0 != "|" }.joined(separator: " ")
            return placeholders[action.filter { !"()".contains($0) }]
        }
        let parts = (text ?? "").split { "`\"".contains($0) }
        return parts.count == 3 && parts[0] == "Host(" && parts[1].contains("{") ? String(parts[1]) : nil
    }

    /// These outrank all other routers of their entry point.
    private func addBuiltInRouters() {
        let tree = OptionTree()
        let pages = [
            (name: "api", section: "api.insecure", path: "/"), (name: "ping", section: "ping", path: "/ping"),
            (name: "prometheus", section: "metrics.prometheus", path: "/metrics"),
        ]
        for (name, section, path) in pages
        where options.isEnabled(section) && options.flag("\(section).manualRouting") != true {
            let router = tree.insert("http.routers.\(name)")
            router.insert("rule").value = "PathPrefix(`\(path)`)"
            router.insert("entryPoints").value = options.text("\(section).entryPoint") ?? "traefik"
            router.insert("service").value = "\(name)@internal"
            router.insert("priority").value = "\(Int.max)"
        }
        add(tree, provider: "internal", project: nil)
    }

    /// - Returns: its labels; nil if Traefik ignores them.
    private func add(application summary: JSONValue, imageLabels: (JSONValue) -> [String: String]) -> OptionTree? {
        let name = summary.containerName
        let labels = summary["Labels"].dictionary.compactMapValues(\.text)
        let tree = add(container: name, summary["Labels"], survives: true)
        let hasRouters = tree?.members("http.routers").isEmpty == false
        applications.append(
            Application(
                name: name, service: labels[Self.serviceLabel] ?? name,
                isEnabled: hasRouters || tree?["enable"] != nil,
                isHostNetworkSite: hasRouters && summary["HostConfig"]["NetworkMode"].text == "host"))
        guard let tree, hasRouters else { return tree }
        let inherited = imageLabels(summary).filter {
            $0.key.lowercased().hasPrefix("traefik.http.routers.") && labels[$0.key] == $0.value
        }
        if let key = inherited.keys.min() {
            let reason = "Triad ignores the labels of its image, such as \(key), so the printed file closes its names"
            let remedy = "set them on the container, with another name for the router, and remove them from the image"
            lose(.guard, "container \(name)", "\(reason); \(remedy)", closes: .names(Self.hosts(in: tree)))
        }
        return tree
    }

    private static func hosts(in labels: OptionTree) -> Set<String> {
        Set(labels.members("http.routers").compactMap { $0.text("rule") }.flatMap { Labels.hosts(ofRule: $0) ?? [] })
    }

    /// Traefik drops a router or middleware that containers define differently, but Triad would use each definition.
    private func reviewConflicts(among labelled: [OptionTree]) {
        let chained = middlewares.values.flatMap { $0.options.list("chain.middlewares") }
        let shared = options.members("entryPoints").flatMap { $0.list("http.middlewares") }
        let used = Set((routers.flatMap(\.middlewares) + chained + shared).map { Self.qualified($0, by: "docker") })
        for kind in ["router", "middleware"] {
            let definitions = labelled.flatMap { labels in labels.members("http.\(kind)s").map { (labels, $0) } }
            let byName = Dictionary(grouping: definitions) { Self.qualified($0.1.key, by: "docker") }
            for (name, all) in byName.sorted(by: { $0.key < $1.key }) where kind == "router" || used.contains(name) {
                let versions = all.map { _, definition in
                    Set(definition.flattened.map { "\($0.key.lowercased())=\($0.value.filter { !$0.isWhitespace })" })
                }
                guard Set(versions).count > 1 else { continue }
                let reason =
                    "Traefik drops it, because containers define it differently; Triad wouldn't, so the printed file "
                    + "closes their names; rename one"
                lose(.guard, "\(kind) \(name)", reason, closes: .names(Set(all.flatMap { Self.hosts(in: $0.0) })))
            }
        }
    }

    /// - Returns: its labels; nil if Traefik ignores them.
    private func add(container name: String, _ json: JSONValue, survives: Bool) -> OptionTree? {
        let labels = json.dictionary.compactMapValues(\.text)
        let tree = OptionTree()
        for (key, value) in labels.sorted(by: <) where Labels.isTraefik(key) {
            tree.insert(key.dropFirst("traefik.".count)).value = value
        }
        guard tree.flag("enable") ?? !defaults.requiresEnable else { return nil }
        let project = labels[Self.projectLabel]
        let host = defaults.host(service: labels[Self.serviceLabel] ?? name, project: project ?? name, container: name)
        let own = tree.members("http.routers")
        if let constraint, labels[constraint.key] != constraint.value {
            let hosts = Self.hosts(in: tree).union([host].compactMap(\.self))
            if survives, !hosts.isEmpty {
                let reason = "only Traefik's constraints hide it; set traefik.enable=false"
                lose(.guard, "container \(name)", reason, closes: .names(hosts))
            }
            return nil
        }
        let usesDefaultRule = own.isEmpty || own.contains { $0["rule"] == nil }
        if survives, usesDefaultRule, options["providers.docker.defaultRule"] != nil {
            let isUnlabelled = own.isEmpty && tree["enable"] == nil
            let getsOtherName = project == nil && defaults.host?.contains("{project}") == true
            if host == nil || isUnlabelled || getsOtherName {
                lose(.route, "container \(name)", "it has its name from defaultRule; if it is a site, give it a rule")
            } else if let host {
                let all = own.isEmpty ? [tree.insert("http.routers.\(LabelDefaults.normalized(name))")] : own
                for router in all where router["rule"] == nil {
                    router.insert("rule").value = "Host(`\(host)`)"
                }
            }
        }
        if survives, !own.isEmpty, tree["enable"] == nil {
            // Another container could get the guarded requests of one that the agent ignores.
            let isGuarded = own.contains { $0["middlewares"] != nil }
            keep(isGuarded ? .guard : .route, "providers.docker.exposedByDefault") {
                PrintedValue.flag(false).matches($0["docker"]["requireEnable"])
            }
        }
        add(tree, provider: "docker", project: survives ? project ?? own.first?.key ?? name : nil)
        return tree
    }

    private func add(_ tree: OptionTree, provider: String, project: String?) {
        let own = tree.members("http.routers")
        services.add(tree, provider: provider)
        let hasSecureRouter = own.contains { $0.isEnabled("tls") }
        for router in own {
            let rule = router.text("rule") ?? ""
            let hosts = rule.isEmpty ? [] : Labels.hosts(ofRule: rule)
            routers.append(
                Router(
                    options: router, provider: provider, project: project, rule: rule, hosts: hosts,
                    hasSecureSibling: hasSecureRouter))
        }
        for middleware in tree.members("http.middlewares") {
            // Traefik keeps the first of several files' definitions.
            let name = Self.qualified(middleware.key, by: provider)
            middlewares[name] = middlewares[name] ?? Middleware(options: middleware, survives: project != nil)
        }
        for mode in ["tcp", "udp"] {
            for router in tree.members("\(mode).routers") {
                streamEntrypoints.formUnion(router.list("entrypoints").map { $0.lowercased() })
                let remedy = "publish the container's port, or add a frontend with mode: \"\(mode)\" and a backend"
                lose(.route, "\(mode.uppercased()) router \(router.key)@\(provider)", "not converted; \(remedy)")
            }
        }
        // These have an effect only through a router, and each router is reviewed or refused.
        tree.ignore("http.routers", "http.middlewares", "http.services", "tcp", "udp")
        for transport in tree.members("http.serversTransports") { transport.ignore("insecureSkipVerify") }
    }
}
