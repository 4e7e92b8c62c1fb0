// Docker: what the labels of containers may publish (`docker`).

import NodeSupport
package import Proxy

/// Stands in for labels that Traefik's own configuration makes optional. The agents apply it.
package struct LabelDefaults: Sendable, Equatable {
    package var requiresEnable = true
    /// With the placeholders of `host(service:project:container:)`.
    package var host: String?
    /// The containers that are login services without labels, as `NAME:PORT`.
    package var loginServices: [String] = []

    package init() {}

    package func host(service: String, project: String, container: String) -> String? {
        [("{service}", service), ("{project}", project), ("{container}", container)].reduce(host) {
            $0?.replacing($1.0, with: Self.normalized($1.1))
        }
    }

    /// The ports on which a container with one of these names is a login service.
    package func loginPorts(ofNames names: [String]) -> [UInt16] {
        loginServices.compactMap(Self.loginService).filter { names.contains($0.name) }.map(\.port)
    }

    /// nil unless the text is `NAME:PORT`.
    static func loginService(_ text: String) -> (name: String, port: UInt16)? {
        let parts = text.split(separator: ":", omittingEmptySubsequences: false)
        guard parts.count == 2, !parts[0].isEmpty, let port = UInt16(parts[1]), port != 0 else { return nil }
        return (String(parts[0]), port)
    }

    /// Traefik's form of a name: letters and digits, with hyphens between them.
    package static func normalized(_ name: String) -> String {
        name.lowercased().split { !$0.isLetter && !$0.isNumber }.joined(separator: "-")
    }
}

extension Configuration {
    package struct DockerSection: Sendable, Equatable {
        package enum Policy: Sendable, Equatable {
            case rules([RequestRule])
            /// The options of a middleware, as in labels. They are translated for each router that uses them.
            case options([String: String])

            fileprivate var digested: DigestValue {
                switch self {
                case .rules(let rules): .objects(RequestRule.keyTable, rules)
                case .options(let options): .named(options.sorted(by: <).map { ($0, $1) })
                }
            }
        }

        package var names: [String] = []
        package var shared: [String] = []
        /// A frontend's name for each of Traefik's entry points.
        package var entrypoints: [String: String] = [:]
        package var defaultEntrypoints: [String] = []
        /// The entry points that give TLS to routers without `tls`; nil if the labels decide.
        package var tlsEntrypoints: [String]?
        package var policies: [String: Policy] = [:]
        /// By the frontend's name.
        package var frontendPolicies: [String: [String]] = [:]
        package var tlsOptions: [String] = []
        /// The settings of each certificate, without its names.
        package var acme: OrderedSite?
        package var ordersPerHour = 10
        package var relayPorts: ClosedRange<UInt16> = 20_000...20_999
        package var relayClients: [Network] = []
        package var usesPublishedPorts = false
        /// `avoidLoopback` as the file has it. WHY two flags: only a written `true` is part of the digest, as in the
        /// versions whose default is `false`.
        private var hasAvoidLoopback = false
        private var saysAvoidLoopback = false
        package var defaults = LabelDefaults()

        package var avoidsLoopback: Bool { saysAvoidLoopback || !hasAvoidLoopback }

        package init() {}

        static let keyTable = KeyTable(
            "docker", "Serves the containers that `triad docker` reports, by their Traefik labels.", DockerSection()
        ) {
            Key(
                "names", \.names, .hostNames,
                "The host names that labels may claim. `*.example.com` covers all subdomains.", onChange: .sample,
                required: "the host names that labels may claim: names: [\"*.apps.example.com\"]")
            Key(
                "shared", \.shared, .hostNames,
                "The host names under which several projects may serve paths. Any other name belongs to the first project that claims it.",
                onChange: .sample.consent(if: .gainsEntry, "let one project take another's requests"))
            Key(
                "entrypoints", \.entrypoints,
                Form(.map("NAME", "NAME"), digested: { .named($0.sorted { $0.key < $1.key }.map { ($0, $1) }) }),
                "The frontend for each of Traefik's entry points. By default `web` and `http` are the frontend on port 80, and `websecure` and `https` the one on port 443.",
                onChange: .sample.consent(if: .altered, Impact.altersGuard))
            Key(
                "defaultEntrypoints", \.defaultEntrypoints, .names(of: "entry points"),
                "The entry points of a router that names none. An empty list means all.",
                onChange: .sample.consent(if: .changed, "publish or withdraw sites"))
            Key(
                "tlsEntrypoints", optional: \.tlsEntrypoints, .names(of: "entry points"),
                "The entry points on which a router without `tls` serves HTTPS, like those with `http.tls` in Traefik. `[]` means none. By default it does on all, unless another router of its container has `tls`.",
                onChange: .sample.consent(if: .changed, "publish or withdraw sites"))
            Key(
                "policies", \.policies,
                Form(
                    .map("TEXT", .either([.list(.object(RequestRule.keyTable, name: "RULE")), .map("TEXT", "TEXT")])),
                    digested: { digested($0) }),
                "Middlewares that labels use as `middlewares=NAME@file`. Each is a list of backend rules, or a middleware's options as in labels: `{ \"ratelimit.average\": \"100\" }`. A name that ends in `@file` or `@docker` stands only for that provider.",
                onChange: .sample.consent(if: .memberAltered, Impact.altersGuard))
            Key(
                "frontendPolicies", \.frontendPolicies,
                Form(
                    .map("NAME", .list("TEXT")),
                    digested: { .named($0.mapValues { $0.joined(separator: "\n") }.sorted(by: <).map { ($0, $1) }) }),
                "For each frontend, the policies that precede the middlewares of all its routers, like the middlewares of an entry point.",
                onChange: .sample.consent(if: .memberAltered, Impact.altersGuard))
            Key(
                "tlsOptions", \.tlsOptions, .names(of: "TLS options"),
                "The names, without `@file`, that a router's `tls.options` may have because the frontends' `tls` does the same. A router with any other but `default` is refused.",
                onChange: .sample.consent(if: .gainsEntry, Impact.weakensGuard))
            Key(
                "requireEnable", \.defaults.requiresEnable, .flag,
                "Serves only containers with `traefik.enable=true`. With `false`, the labels of a router are enough.",
                onChange: .trial.consent(if: .changed, "publish or withdraw sites"))
            Key(
                "defaultHost", optional: \.defaults.host, .hostTemplate,
                "The host name of a router without a rule, such as `{service}.example.com`. It may also use `{project}` and `{container}`. By default such a router is refused.",
                onChange: .trial.consent(if: .changed, "publish or withdraw sites"))
            Key(
                "loginServices", \.defaults.loginServices, .loginServices,
                "Containers or Compose services without Traefik labels that a `forwardauth` middleware may query, such as `bouncer:8080`. They get no site.",
                onChange: .trial.consent(if: .gainsEntry, Impact.altersGuard))
            Key(
                "acme", optional: \.acme, .acme,
                "Orders a certificate for each name that a container serves over HTTPS, unless another certificate covers it. Off by default.",
                onChange: .sample)
            Key(
                "ordersPerHour", \.ordersPerHour, .number(1...1_000, "a number of certificates"),
                "The maximum number of new names for which `acme` orders certificates in an hour.", onChange: .harmless)
            Key(
                "relayPorts", \.relayPorts, .portRange,
                "The ports on which agents relay connections to containers.",
                onChange: .trial)
            Key(
                "relayClients", \.relayClients, .networks("a list of networks, such as [\"10.1.0.0/29\"]"),
                "Further addresses from which nodes connect to relays. A relay accepts only these, the nodes' addresses and the VIPs, and also requires its port's key.",
                onChange: .trial.consent(if: .gainsEntry, Impact.weakensGuard))
            Key(
                "publishedPorts", \.usesPublishedPorts, .flag,
                "Connects directly to a container's fixed published port instead of the relay, which saves CPU. While its agent can't report, the port's next owner may get its requests.",
                onChange: .trial.consent(if: .enabled, "send requests to the next owner of a port"))
            Key(
                "avoidLoopback", \.saysAvoidLoopback,
                Form(.flag, written: { _ in "true" }, digested: { .flag($0) }, read: { $0.flag(&$1.report) }),
                "Connects to a container on the host's network from the address of Docker's bridge, never from loopback, which some applications trust without a password.",
                onChange: .trial.consent(if: .changed, "change the address that containers see")
            ).marking { $0.hasAvoidLoopback = true }
        }

        private static func digested(_ policies: [String: Policy]) -> DigestValue {
            .named(policies.sorted { $0.key < $1.key }.map { ($0, $1.digested.word) })
        }
    }
}

extension Impact.Trigger {
    fileprivate static let memberAltered = Self { old, new, _ in (old.members ?? [:]).contains { new[$0] != $1 } }
    fileprivate static let enabled = Self { _, new, _ in new.isSet }
}

extension Form where Value == String {
    fileprivate static var hostTemplate: Form {
        Form("NAME", digested: { .text($0) }) { setting, reader in
            let expected = "a host name with {service}, {project} or {container}, such as \"{service}.example.com\""
            var defaults = LabelDefaults()
            defaults.host = setting.string(expected, &reader.report)
            guard let host = defaults.host(service: "a", project: "a", container: "a") else { return nil }
            if host != defaults.host, Configuration.Route.isHost(host), !host.hasPrefix("*") { return defaults.host }
            reader.report.add(setting, "\(setting.shown) isn't \(expected)")
            return nil
        }
    }
}

extension Form where Value == [String] {
    fileprivate static func names(of what: String) -> Form {
        list("NAME", "a list of the names of \(what)", \.self) { $0.name(what, &$1.report) }
    }

    fileprivate static var loginServices: Form {
        list("\"NAME:PORT\"", "a list of containers, such as [\"bouncer:8080\"]", \.self) { setting, reader in
            let expected = "a container's name and port, such as \"bouncer:8080\""
            guard let text = setting.string(expected, &reader.report) else { return nil }
            if LabelDefaults.loginService(text) != nil { return text }
            reader.report.add(setting, "\(setting.shown) isn't \(expected)")
            return nil
        }
    }
}

extension Form where Value == ClosedRange<UInt16> {
    fileprivate static var portRange: Form {
        Form("\"LOW-HIGH\"", written: { "\"\($0.lowerBound)-\($0.upperBound)\"" }, digested: { .text("\($0)") }) {
            setting, reader in
            let expected = "a range of ports from 1024 up, such as \"20000-20999\""
            guard let text = setting.string(expected, &reader.report) else { return nil }
            let ends = text.split(separator: "-", omittingEmptySubsequences: false).map { UInt16($0.trimmed) ?? 0 }
            if ends.count == 2, ends[0] >= 1_024, ends[0] <= ends[1] { return ends[0]...ends[1] }
            reader.report.add(setting, "\(setting.shown) isn't \(expected)")
            return nil
        }
    }
}

extension ConfigurationReader {
    /// Reads the keys that refer to other sections.
    mutating func completeDocker(
        _ setting: Setting?, of configuration: inout Configuration, _ backends: [FileBackend], hasKey: Bool
    ) {
        guard let setting, var docker = configuration.docker else { return }
        if let names = setting.member("names"), names.value.content == .array([]) {
            report.add(names, "is empty, so no container would be served; add a name, or remove docker")
        }
        if !hasKey {
            report.add(
                setting,
                "needs a gossip key, which encrypts the stored labels: run `triad keygen > gossip.key` and add "
                    + "gossip: { keyFile: \"gossip.key\" }")
        }
        if var order = docker.acme, let origin = setting.member("acme") {
            order.names = ["a container's name"]
            if let error = configuration.acme.challengeError(of: order) { report.add(origin, error) }
        }
        for (name, value) in members(setting.member("policies"), "{ \"lan-only\": [{ notFrom: […], answer: 403 }] }") {
            docker.policies[name] = policy(value, backends)
        }
        if let frontend = configuration.frontends.first(where: { !$0.isUDP && docker.relayPorts.contains($0.port) }) {
            report.add(
                setting.member("relayPorts") ?? setting,
                "a relay could take port \(frontend.port) of frontend \(frontend.settings.name); change that port, or docker.relayPorts"
            )
        }
        docker.entrypoints = entrypoints(setting, configuration.frontends.filter { $0.mode == .http })
        docker.defaultEntrypoints = docker.defaultEntrypoints.map { $0.lowercased() }
        for name in docker.defaultEntrypoints {
            require(
                name, among: docker.entrypoints.keys, "entry point", setting.member("defaultEntrypoints") ?? setting)
        }
        docker.tlsEntrypoints = docker.tlsEntrypoints?.map { $0.lowercased() }
        for name in docker.tlsEntrypoints ?? [] {
            require(name, among: docker.entrypoints.keys, "entry point", setting.member("tlsEntrypoints") ?? setting)
        }
        for (frontend, list) in members(setting.member("frontendPolicies"), "{ https: [\"lan-only\"] }") {
            require(frontend, among: docker.entrypoints.values, "frontend of an entry point", list)
            for element in list.asList.elements("a list of the names of policies", &report) ?? [] {
                guard let name = element.string("the name of a policy", &report) else { continue }
                require(name, among: docker.policies.keys, "policy", element)
                docker.frontendPolicies[frontend, default: []].append(name)
            }
        }
        configuration.docker = docker
    }

    private mutating func require(
        _ name: String, among known: some Collection<String>, _ what: String, _ setting: Setting
    ) {
        if known.contains(name) { return }
        let advice = known.isEmpty ? "add one" : Nearest.suggestion(name, in: Set(known).sorted())
        report.add(setting, "no \(what) is named \"\(name.printable)\"; \(advice)")
    }

    private mutating func policy(_ setting: Setting, _ backends: [FileBackend]) -> Configuration.DockerSection.Policy {
        guard case .object(let given) = setting.value.content, !given.isEmpty else {
            let rules = requestRules(setting, backends, ofBackend: true, ofPolicy: true)
            checkGuards(ofPolicy: rules.map(\.settings), setting)
            return .rules(rules)
        }
        var options: [String: String] = [:]
        var keys: Set<String> = []
        for (key, option) in members(setting, "{ compress: \"true\" }") {
            guard case .string(let text) = option.value.content else {
                report.add(option, "must be a string, as in a label; for a rule, put the object into a list: [{ … }]")
                continue
            }
            if !keys.insert(key.lowercased()).inserted {
                report.add(option, "differs from another key only in case; remove one")
            }
            options[key] = text
        }
        return .options(options)
    }

    private mutating func entrypoints(_ docker: Setting, _ frontends: [Configuration.Frontend]) -> [String: String] {
        let (example, known) = ("{ web: \"http\", websecure: \"https\" }", frontends.map { $0.settings.name })
        var found: [String: String] = [:]
        for (entrypoint, setting) in members(docker.member("entrypoints"), example) {
            guard let name = setting.name("a frontend", &report) else { continue }
            found[entrypoint.lowercased()] = name
            if !known.contains(name) {
                report.add(setting, "no HTTP frontend is named \"\(name)\"; \(Nearest.suggestion(name, in: known))")
            }
        }
        let usual: [String: UInt16] = ["web": 80, "http": 80, "websecure": 443, "https": 443]
        if docker.member("entrypoints") == nil {
            let candidates = usual.mapValues { port in frontends.filter { $0.port == port } }
            // A guess could publish an internal site.
            if candidates.values.contains(where: { $0.count > 1 }) {
                report.add(
                    docker, "several frontends use port 80 or 443; choose among them with entrypoints: \(example)")
            }
            found = candidates.compactMapValues { $0.first?.settings.name }
        }
        if found.isEmpty, report.count == 0 {
            report.add(docker, "has no frontend; add an HTTP frontend on port 80 or 443, or entrypoints: \(example)")
        }
        return found
    }

    private mutating func members(_ setting: Setting?, _ example: String) -> [(String, Setting)] {
        guard let setting else { return [] }
        guard case .object(let members) = setting.value.content else {
            report.add(setting, "expected an object, such as \(example), found \(setting.value.kind)")
            return []
        }
        return members.map { ($0.key, Setting(value: $0.value, path: "\(setting.path).\($0.key.printable)")) }
    }
}
