// Labels: one container's Traefik labels, sorted into routers, services and middlewares. Pure, and independent of the
// configuration. Parsing continues after an error, because the routers say which requests must then get 503.

package import NodeSupport

package struct Labels: Sendable, Equatable {
    struct Router: Sendable, Equatable {
        static let noService = "noop@internal"

        let name: String
        var alternatives: [RouterRule.Alternative] = []
        var priority = 0
        var entrypoints: [String] = []
        var usesTLS = false
        var middlewares: [String] = []
        var service: String?
        /// Sorted.
        var hosts: [String] = []
        /// The name in `tls.options`, without its provider; nil for the default ones.
        var tlsOptions: String?
        /// Why this router answers 503. The container's other routers aren't affected.
        var refusal: LabelError?
        var hasUnknownOption = false
        /// It may exist to keep requests from the container, by sending them to another service.
        var divertsRequests = false
        var isCatchAll = false
        /// It is a catch-all that only redirects the container's own names to HTTPS.
        var isConfined = false

        /// Any of these may be a guard, so the router's requests must never go to another router instead.
        var isGuarded: Bool { !middlewares.isEmpty || tlsOptions != nil || hasUnknownOption || divertsRequests }
        /// Only its middlewares respond.
        var hasNoService: Bool { service == Self.noService }

        func error(_ key: String, _ text: String) -> LabelError {
            LabelError("traefik.http.routers.\(name).\(key): \(text)")
        }
    }

    package static let bytesMax = 16 << 10
    /// Of routers, of services, and of host names.
    static let countMax = 32
    static let portKey = "loadbalancer.server.port"
    /// The agent reads the first two. The others guard nothing, and Traefik 2 and 3 don't route by them.
    private static let passedOver: Set<Substring> = [
        "enable", "docker.network", "port", "backend", "protocol", "frontend.rule", "frontend.entrypoints", "tags",
        "constraint-label", "domain", "frontend.passhostheader", "frontend.priority", "docker.lbswarm", "swarm.network",
    ]

    package let all: [String: String]
    /// As JSON.
    private(set) var bytes = 0
    private(set) var routers: [Router] = []
    private(set) var services: [String: LabelOptions] = [:]
    private(set) var middlewares: [String: LabelOptions] = [:]
    /// The hosts of all routers.
    package private(set) var names: [String] = []
    /// Its TCP and UDP routers, which Triad doesn't serve, each with the remedy.
    package private(set) var omissions: [String] = []
    /// The first label that Triad doesn't understand, and that might guard any of the routers.
    private(set) var error: LabelError?
    /// The first label that reaches beyond the container's own sites. Such a container claims nothing.
    private(set) var violation: LabelError?

    package init(_ all: [String: String]) {
        self.all = all
        bytes = JSONWriter.object(write).count
        var routers: [String: LabelOptions] = [:]
        for (key, value) in all.sorted(by: { $0.key < $1.key }) {
            do { try add(key, value, &routers) } catch { self.error = self.error ?? error }
        }
        for (name, options) in routers.sorted(by: { $0.key < $1.key }) {
            var router = Router(name: name)
            do { try read(options, into: &router) } catch {
                router.refusal = error
                let affectsAll = router.isGuarded || routers.count == 1
                if affectsAll { self.error = self.error ?? error }
            }
            self.routers.append(router)
        }
        names = Set(self.routers.flatMap(\.hosts)).sorted()
        self.routers = self.routers.map { confined($0) }
        if max(routers.count, services.count, names.count) > Self.countMax {
            (violation, names) = (LabelError("has more than \(Self.countMax) routers, services or host names"), [])
        }
    }

    /// For a login service that has no labels of its own: a service for each port, and no router.
    package init(loginPorts ports: [UInt16]) {
        var all = ["traefik.enable": "true"]
        for port in ports { all["traefik.http.services.login-\(port).\(Self.portKey)"] = "\(port)" }
        self.init(all)
    }

    package static func == (left: Labels, right: Labels) -> Bool { left.all == right.all }

    package static func isTraefik(_ key: String) -> Bool { key.prefix(8).lowercased() == "traefik." }

    /// Whether the rule is one of the usual ways to match every request.
    package static func isCatchAll(rule: String) -> Bool {
        let text = rule.lowercased().filter { !$0.isWhitespace && !"`\"^$()".contains($0) }
        guard text.hasPrefix("hostregexp") else { return text == "pathprefix/" }
        let argument = text.trimmingPrefix("hostregexp")
        // Traefik 2 has `{NAME:EXPRESSION}`.
        let isNamed = argument.hasPrefix("{") && argument.hasSuffix("}")
        let expression =
            isNamed ? argument.dropFirst().drop { $0.isLetter || $0 == "_" }.dropFirst().dropLast() : argument
        return [".+", ".*", "[a-z-.]+", "[a-z0-9-.]+", "[a-z0-9.-]+"].contains(expression)
    }

    /// nil if `traefik.enable` is missing.
    package var isEnabled: Bool? { value("traefik.enable").map { LabelOptions.flag($0) == true } }
    package var network: String? { value("traefik.docker.network") }
    package var firstRouter: String? { routers.first?.name }
    package var isTooLarge: Bool { bytes > Self.bytesMax }
    var isGuarded: Bool { routers.contains(where: \.isGuarded) }
    var usesTLS: Bool { routers.contains(where: \.usesTLS) }

    /// For a refused container: labels within the size limit, whose routers match at least its guarded requests.
    package var outline: Labels {
        let own = Labels(all.filter { $0.key.lowercased().hasPrefix("traefik.http.routers.") })
        if !own.isTooLarge { return own }
        let hosts = Set(routers.filter(\.isGuarded).flatMap(\.alternatives).map(\.host))
        if hosts.isEmpty { return Labels([:]) }
        func router(_ rule: String) -> Labels {
            let key = "traefik.http.routers.all"
            return Labels(["\(key).rule": rule, "\(key).middlewares": "any", "\(key).priority": "\(Int.max)"])
        }
        let named = router("Host(`\(hosts.compactMap(\.self).sorted().joined(separator: "`,`"))`)")
        return hosts.contains(nil) || named.isTooLarge ? router("PathPrefix(`/`)") : named
    }

    /// With a rule for each router that has none.
    /// - Parameter router: the name of the router to add if there is none.
    package func completed(host: String, router: String) -> Labels {
        let servesOnlyStreams = routers.isEmpty && services.isEmpty && all.keys.contains(where: Self.isStream)
        if servesOnlyStreams { return self }
        let keys = (routers.isEmpty ? [router] : routers.map(\.name)).map { "traefik.http.routers.\($0).rule" }
        return Labels(all.merging(keys.filter { value($0) == nil }.map { ($0, "Host(`\(host)`)") }) { own, _ in own })
    }

    /// Agents of earlier versions also complete the labels of a container that has only TCP or UDP routers. Serving the
    /// result would expose its port without the guards of those routers.
    /// - Parameter router: the name that an agent gives the router that it adds.
    func checkCompletion(router: String) throws(LabelError) {
        guard services.isEmpty, all.keys.contains(where: Self.isStream) else { return }
        let key = "traefik.http.routers.\(router).rule"
        guard all.keys.filter({ $0.lowercased().hasPrefix("traefik.http.routers.") }) == [key] else { return }
        throw LabelError(
            "\(key): may come from docker.defaultHost, and expose a TCP or UDP service; "
                + "upgrade the agent, or add traefik.http.services.\(router).\(Self.portKey)")
    }

    /// The container's ports that get requests.
    /// - Parameter exposed: the port of a service that names none; 0 if there is none.
    package func ports(exposed: UInt16) -> [UInt16] {
        let named = services.values.map { service -> UInt16 in
            var options = service
            return options.text(Self.portKey).map { UInt16($0) ?? 0 } ?? exposed
        }
        return violation != nil ? [] : Set(named.isEmpty ? [exposed] : named).subtracting([0]).sorted()
    }

    func write(to writer: inout JSONWriter) {
        for (key, value) in all.sorted(by: { $0.key < $1.key }) { writer.field(key, value) }
    }

    private static func isStream(_ key: String) -> Bool {
        ["traefik.tcp.", "traefik.udp."].contains(where: key.lowercased().hasPrefix)
    }

    private mutating func omit(stream name: String, mode: String) {
        let omission = LabelError(
            "traefik.\(mode).routers.\(name): is ignored, because labels can't open ports; publish the container's port, "
                + "or add a backend for it and the frontend { name: \"\(name)\", mode: \"\(mode)\", port: PORT, backend: \"\(name)\" }"
        )
        if !omissions.contains(omission.text), omissions.count < Self.countMax { omissions.append(omission.text) }
    }

    /// Limits the usual redirect of all requests to the container's own names. Any other router needs its hosts.
    private mutating func confined(_ router: Router) -> Router {
        guard router.alternatives.contains(where: { $0.host == nil }) else { return router }
        let kinds = Set(router.middlewares.map { middlewares[Catalog.key($0)]?.kinds })
        guard router.isCatchAll, kinds == [["redirectscheme"]], !names.isEmpty else {
            violation =
                violation
                ?? router.error("rule", "could match other sites' requests; give each alternative a Host(`…`)")
            return router
        }
        var confined = router
        confined.isConfined = true
        // It has none of the other routers' guards, so a request that it doesn't redirect must not reach the container.
        confined.service = Router.noService
        confined.hosts = names
        confined.alternatives = names.map { RouterRule.Alternative(host: $0) }
        return confined
    }

    private func value(_ key: String) -> String? { all.filter { $0.key.lowercased() == key }.values.min() }

    private mutating func add(_ key: String, _ value: String, _ routers: inout [String: LabelOptions])
        throws(LabelError)
    {
        if Self.passedOver.contains(key.lowercased().dropFirst("traefik.".count)) { return }
        let parts = key.split(separator: ".", maxSplits: 4, omittingEmptySubsequences: false).map(String.init)
        let section = parts.dropFirst().prefix(2).joined(separator: ".").lowercased()
        if Self.isStream(key) {
            if parts.count == 5, section.hasSuffix(".routers") { omit(stream: parts[3], mode: parts[1].lowercased()) }
            return
        }
        guard parts.count == 5, ["http.routers", "http.services", "http.middlewares"].contains(section) else {
            throw LabelError("\(key): \(LabelOptions.unsupported)")
        }
        let (name, option) = (parts[3].lowercased(), parts[4])
        let empty = LabelOptions(prefix: "traefik.\(section).\(name)")
        switch section {
        case "http.routers": try routers[name, default: empty].add(option, value)
        case "http.middlewares": try middlewares[name, default: empty].add(option, value)
        case _ where option.lowercased() == "loadbalancer.server.url":
            violation = LabelError("\(key): labels can't point to another machine; use a backend in Triad's file")
        default: try services[name, default: empty].add(option, value)
        }
    }

    /// - Throws: if it is unclear which requests the router takes.
    private mutating func read(_ options: LabelOptions, into router: inout Router) throws(LabelError) {
        var options = options
        router.entrypoints = options.list("entrypoints").map { $0.lowercased() }
        router.middlewares = options.list("middlewares")
        router.service = options.text("service")?.lowercased()
        router.usesTLS = options.has("tls")
        let tlsOptions = options.text("tls.options")?.replacing("@file", with: "")
        router.tlsOptions = tlsOptions == "default" ? nil : tlsOptions
        options.ignore(["tls.certresolver", "rulesyntax"])
        for start in ["tls.domains", "observability."] { _ = options.all(after: start) }
        var unknown = options
        unknown.ignore(["rule", "priority", "tls"])
        router.hasUnknownOption = !unknown.kinds.isEmpty
        router.divertsRequests = router.hasNoService && router.middlewares.isEmpty
        let unsupported = try readRule(&options, into: &router)
        if let priority = try options.number("priority", in: Int.min...Int.max), priority != 0 {
            router.priority = priority
        }
        if try options.flag("tls") == false { router.usesTLS = false }
        if let unsupported {
            if let service = router.service, services[Catalog.key(service)] == nil { router.divertsRequests = true }
            let effect = router.isGuarded ? ", so all requests that it might match get 503" : ""
            router.refusal = options.error(
                "rule", "Triad doesn't support \(unsupported)\(effect); use Host, Path and PathPrefix")
            if !router.isGuarded { router.priority = Int.min }
        }
        do { try options.finish() } catch {
            // It may be a misspelt priority, without which another router would take the guarded requests.
            if !router.middlewares.isEmpty || router.divertsRequests || router.tlsOptions != nil { throw error }
            router.refusal = error
        }
    }

    /// - Returns: the part of the rule that Triad doesn't support.
    private mutating func readRule(_ options: inout LabelOptions, into router: inout Router) throws(LabelError)
        -> String?
    {
        guard let text = options.text("rule") else {
            throw options.error(
                "rule", "is missing; add one, such as Host(`app.example.com`), or set docker.defaultHost")
        }
        let rule: RouterRule
        do { rule = try RouterRule(text) } catch {
            let malformed = options.error("rule", error.text)
            guard router.isGuarded else { throw malformed }
            rule = RouterRule(covering: text)
            self.error = self.error ?? malformed
            if rule.alternatives.contains(where: { $0.host == nil }) { violation = malformed }
        }
        router.alternatives = rule.alternatives
        router.priority = text.utf8.count
        router.hosts = Set(rule.alternatives.compactMap(\.host)).sorted()
        router.isCatchAll = Self.isCatchAll(rule: text)
        return router.isCatchAll ? nil : rule.unsupported
    }
}

extension JSONWriter {
    /// The text of one object.
    package static func object(_ body: (inout JSONWriter) -> Void) -> [UInt8] {
        var writer = JSONWriter()
        writer.object(nil, body)
        return writer.bytes
    }

    package mutating func list(_ name: String, _ texts: [String]) {
        array(name) { for text in texts { $0.element(text) } }
    }
}
