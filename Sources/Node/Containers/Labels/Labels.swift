// Labels: one container's Traefik labels, sorted into routers, services and middlewares. Pure, and independent of the
// configuration. Parsing continues after an error, because the routers say which requests must then get 503.

package import NodeSupport

package struct Labels: Sendable, Equatable {
    struct Router: Sendable, Equatable {
        let name: String
        var alternatives: [RouterRule.Alternative] = []
        var priority = 0
        var entrypoints: [String] = []
        var usesTLS = false
        var middlewares: [String] = []
        var service: String?
        /// Sorted.
        var hosts: [String] = []

        /// Any middleware may be a guard, so the router's requests must never go to another router instead.
        var isGuarded: Bool { !middlewares.isEmpty }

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
        "constraint-label",
    ]

    package let all: [String: String]
    /// As JSON.
    private(set) var bytes = 0
    private(set) var routers: [Router] = []
    private(set) var services: [String: LabelOptions] = [:]
    private(set) var middlewares: [String: LabelOptions] = [:]
    /// The hosts of all routers.
    package private(set) var names: [String] = []
    /// The first label that Triad doesn't understand.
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
            do { try read(options, into: &router) } catch { self.error = self.error ?? error }
            self.routers.append(router)
        }
        names = Set(self.routers.flatMap(\.hosts)).sorted()
        if max(routers.count, services.count, names.count) > Self.countMax {
            (violation, names) = (LabelError("has more than \(Self.countMax) routers, services or host names"), [])
        }
    }

    package static func == (left: Labels, right: Labels) -> Bool { left.all == right.all }

    package static func isTraefik(_ key: String) -> Bool { key.prefix(8).lowercased() == "traefik." }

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
        let keys = (routers.isEmpty ? [router] : routers.map(\.name)).map { "traefik.http.routers.\($0).rule" }
        return Labels(all.merging(keys.filter { value($0) == nil }.map { ($0, "Host(`\(host)`)") }) { own, _ in own })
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

    private func value(_ key: String) -> String? { all.filter { $0.key.lowercased() == key }.values.min() }

    private mutating func add(_ key: String, _ value: String, _ routers: inout [String: LabelOptions])
        throws(LabelError)
    {
        if Self.passedOver.contains(key.lowercased().dropFirst("traefik.".count)) { return }
        let parts = key.split(separator: ".", maxSplits: 4, omittingEmptySubsequences: false).map(String.init)
        let section = parts.dropFirst().prefix(2).joined(separator: ".").lowercased()
        guard parts.count == 5, ["http.routers", "http.services", "http.middlewares"].contains(section) else {
            let isStream = section.hasPrefix("tcp.") || section.hasPrefix("udp.")
            let remedy = "labels can't open TCP or UDP ports; publish the port, and add a frontend to Triad's file"
            throw LabelError("\(key): \(isStream ? remedy : LabelOptions.unsupported)")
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

    private mutating func read(_ options: LabelOptions, into router: inout Router) throws(LabelError) {
        var options = options
        router.entrypoints = options.list("entrypoints").map { $0.lowercased() }
        (router.middlewares, router.service) = (options.list("middlewares"), options.text("service")?.lowercased())
        router.usesTLS = options.has("tls")
        guard let text = options.text("rule") else {
            throw options.error(
                "rule", "is missing; add one, such as Host(`app.example.com`), or set docker.defaultHost")
        }
        let rule: RouterRule
        var malformed: LabelError?
        do { rule = try RouterRule(text) } catch {
            guard router.isGuarded else { throw options.error("rule", error.text) }
            malformed = options.error("rule", error.text)
            rule = RouterRule(covering: text)
        }
        (router.alternatives, router.priority) = (rule.alternatives, text.utf8.count)
        router.hosts = Set(rule.alternatives.compactMap(\.host)).sorted()
        if rule.alternatives.contains(where: { $0.host == nil }) {
            violation =
                malformed
                ?? options.error("rule", "could match other sites' requests; give each alternative a Host(`…`)")
        }
        if let priority = try options.number("priority", in: Int.min...Int.max), priority != 0 {
            router.priority = priority
        }
        if try options.flag("tls") == false { router.usesTLS = false }
        if let malformed { throw malformed }
        if let part = rule.unsupported {
            let effect = router.isGuarded ? ", so all requests that it might match get 503" : ""
            throw options.error("rule", "Triad doesn't support \(part)\(effect); use Host, Path and PathPrefix")
        }
        if let name = options.text("tls.options"), !["default", "default@file"].contains(name) {
            throw options.error("tls.options", "labels can't change TLS options; set them on the frontend")
        }
        options.ignore(["tls.certresolver", "rulesyntax"])
        for start in ["tls.domains[", "observability."] { _ = options.all(after: start) }
        try options.finish()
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
