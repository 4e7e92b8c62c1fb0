// TraefikEntrypoint: one of Traefik's entry points, and the frontend that replaces it. The frontend listens where Docker
// has published the entry point, so that a private port stays private.

import NodeContainers
import NodeSupport
import Proxy

final class TraefikEntrypoint {
    struct Redirect {
        let subject: String
        let scheme: String
        let port: UInt16
        let isPermanent: Bool
        /// Routers with a higher one keep their requests.
        let priority: Int
    }

    /// Go also accepts the name of a service in place of its port.
    private static let namedPorts: [Substring: UInt16] = ["http": 80, "www": 80, "https": 443, "http-alt": 8_080]
    private static let anyIPv4 = "0.0.0.0"
    private static let anyIPv6 = "::"

    private let setup: TraefikSetup
    let options: OptionTree
    let name: String
    let port: UInt16
    /// The port in redirects to it. Traefik names 443 even if Docker publishes another, to which a router forwards.
    private let publicPort: UInt16
    /// nil for all addresses.
    private let address: String?
    let isPublished: Bool
    /// Routers without entry points use it.
    let isDefault: Bool
    var redirect: Redirect?
    /// The frontend's keys that list proxies, each with Traefik's section and a test of a network.
    private var proxyLists: [(key: String, section: String, isTrusted: (String) -> Bool)] = []

    /// The entry points that serve HTTP.
    static func all(in setup: TraefikSetup) -> [TraefikEntrypoint] {
        if setup.options.members("entryPoints").isEmpty {
            setup.options.insert("entryPoints.http.address").value = ":80"
        }
        let defined = setup.options.members("entryPoints")
        let all = defined.compactMap { TraefikEntrypoint($0, setup) }
        let used = all.filter(\.servesHTTP)
        for options in defined where !used.contains(where: { $0.options === options }) {
            let subject = "entry point \(options.key)"
            let isForTCP = options.text("address")?.lowercased().hasSuffix("/udp") == false
            options.ignore("")
            if isForTCP, !all.contains(where: { $0.options === options }) {
                setup.lose(.unread, subject, "Triad can't read the port in its address; write it as a number")
            } else {
                setup.lose(.note, subject, "it gets no frontend, because no HTTP site names it")
            }
        }
        for entrypoint in used { entrypoint.readRedirect(among: all) }
        return used
    }

    /// nil unless it has a TCP port.
    private init?(_ options: OptionTree, _ setup: TraefikSetup) {
        let text = (options.text("address") ?? "").lowercased().replacing("/tcp", with: "")
        guard let colon = text.lastIndex(of: ":") else { return nil }
        let service = text[colon...].dropFirst()
        guard let inner = UInt16(service) ?? Self.namedPorts[service] else { return nil }
        let own = String(text[..<colon]).filter { !"[]".contains($0) }.replacing("localhost", with: "127.0.0.1")
        let isPrivate = SocketAddress(address: own, port: 0)?.isLoopback == true
        // Go listens on both families at either wildcard, but Docker publishes each family by itself.
        let direct = [Self.anyIPv4, Self.anyIPv6].contains(own) ? "" : own
        let bindings = setup.container.bindings(of: inner).map { isPrivate ? [] : $0 } ?? [(direct, inner)]
        let chosen = bindings.first { $0.port == inner } ?? bindings.first ?? ("127.0.0.1", inner)
        let addresses = Set(bindings.filter { $0.port == chosen.port }.map(\.address))
        let isEverywhere = addresses.contains("") || addresses.isSuperset(of: [Self.anyIPv4, Self.anyIPv6])
        let hasDefaults = setup.options.members("entryPoints").contains { $0.flag("asDefault") == true }
        self.setup = setup
        self.options = options
        name = options.key.lowercased()
        port = chosen.port
        publicPort = inner == 443 ? inner : chosen.port
        address = isEverywhere ? nil : chosen.address
        isPublished = !bindings.isEmpty
        isDefault = hasDefaults ? options.flag("asDefault") == true : name != "traefik"
        for other in bindings where other.port != port || address != nil && other.address != address {
            setup.lose(.route, title, "Docker also publishes it at \(other.address):\(other.port); add a frontend")
        }
    }

    var title: String { "entry point \(options.key)" }
    var middlewares: [String] { options.list("http.middlewares").map { TraefikSetup.qualified($0, by: "docker") } }

    /// Traefik gives TLS to all its routers.
    var addsTLS: Bool { options.isEnabled("http.tls") }

    /// Traefik serves HTTP and HTTPS on one port, but a frontend doesn't. Routers that name the entry point decide first.
    private(set) lazy var usesTLS: Bool = choosesTLS()

    /// The sites that its frontend has.
    private(set) lazy var carriedSites: [TraefikSetup.Router] = setup.sites.filter {
        carries($0) && $0.hosts?.isEmpty == false
    }

    /// Those of them whose requests it doesn't redirect.
    var reachedSites: [TraefikSetup.Router] {
        guard let redirect, !usesTLS else { return carriedSites }
        return carriedSites.filter { $0.priority > redirect.priority }
    }

    private func choosesTLS() -> Bool {
        if addsTLS || port == 443 { return true }
        if !ownSites.isEmpty, !ownSites.contains(where: \.usesTLS), publicPort != 443 { return false }
        let mayBeSecure = port != 80 && !["web", "http"].contains(name) && options["http.redirections"] == nil
        return mayBeSecure && setup.routers.contains { $0.usesTLS && serves($0) }
    }

    func serves(_ router: TraefikSetup.Router) -> Bool { serves(entrypoints: router.entrypoints) }

    /// - Parameter names: the entry points that a router names.
    func serves(entrypoints names: [String]) -> Bool { names.isEmpty ? isDefault : names.contains(name) }

    /// Whether it serves the router with the scheme of its frontend.
    func carries(_ router: TraefikSetup.Router) -> Bool { serves(router) && (addsTLS || router.usesTLS) == usesTLS }

    private var ownSites: [TraefikSetup.Router] { setup.sites.filter { $0.entrypoints.contains(name) } }

    private var servesHTTP: Bool {
        if options.flag("asDefault") == true || !ownSites.isEmpty { return true }
        if port == 80 || port == 443 || options["http"] != nil { return true }
        let isForStreams = setup.streamEntrypoints.contains(name)
        let awaitsSites = setup.sites.isEmpty && isDefault
        let isUsed = setup.routers.contains { !$0.isInternal && serves($0) }
        return isPublished && !isForStreams && (isUsed || awaitsSites)
    }

    private func readRedirect(among all: [TraefikEntrypoint]) {
        guard let options = options["http.redirections.entryPoint"] else { return }
        defer { options.ignore("scheme", "permanent", "priority") }
        let subject = "the redirection of \(title)"
        let target = options.text("to")?.lowercased() ?? ""
        let named = all.first { $0.name == target }
        guard let port = named?.publicPort ?? UInt16(target.trimmingPrefix(":")) else {
            return setup.lose(.redirect, subject, "its target is no entry point; correct `to`")
        }
        redirect = Redirect(
            subject: subject, scheme: options.text("scheme") ?? "https", port: port,
            isPermanent: options.flag("permanent") ?? true, priority: Int(options.text("priority") ?? "") ?? .max)
    }

    // MARK: The frontend

    /// Records something that a file keeps if this entry point's frontend passes the test.
    func keep(_ kind: SwitchLoss.Kind, _ subject: String, if isKept: @escaping (JSONValue) -> Bool) {
        setup.keep(kind, subject) { [name, port] in isKept(Self.frontend(for: name, at: port, in: $0)) }
    }

    static func frontend(for name: String, at port: UInt16, in file: CheckedFile) -> JSONValue {
        let mapped = file["docker"]["entrypoints"].members.first { $0.key.lowercased() == name }
        let usualPort = ["web": 80, "http": 80, "websecure": 443, "https": 443][name] ?? Int(port)
        let frontend = file["frontends"].elements.first {
            mapped == nil ? $0["port"].integer == usualPort : $0["name"].isSame(as: JSONValue(mapped?.value))
        }
        return frontend ?? JSONValue(nil)
    }

    /// - Parameters:
    ///   - securePorts: the ports of all frontends with TLS.
    ///   - hasGuards: Traefik uses a guard anywhere.
    ///   - testsAddresses: it uses an allow list or a rate limit.
    func frontend(tls: PrintedValue?, securePorts: [UInt16], hasGuards: Bool, testsAddresses: Bool) -> PrintedFrontend {
        keep(.route, "port \(port) of \(title)") { [port] in $0["port"].integer == port }
        if let address { keepAddress(address) }
        if !isPublished, setup.sites.contains(where: serves) {
            setup.lose(.route, title, "it isn't published, so its frontend listens on 127.0.0.1; choose an address")
        }
        if tls != nil, !addsTLS, publicPort != 443 {
            for site in ownSites where !site.usesTLS {
                setup.lose(.route, site.title, "port \(port) serves only HTTPS; for HTTP, use another entry point")
            }
        }
        let proxies = networks("forwardedHeaders", as: "trustedProxies")
        let senders = networks("proxyProtocol", as: "acceptProxy")
        if senders != nil {
            setup.lose(
                .note, "proxyProtocol of \(title)", "with acceptProxy, these networks must always send the header")
        }
        if testsAddresses {
            keep(.guard, "the address that guards test on \(title) (ruleAddress)") {
                $0["trustedProxies"].listedTexts.isEmpty || $0["ruleAddress"].text == "connection"
            }
        }
        OtherOptions.review(self, setup)
        let keys = PrintedValue.keys([
            "address": address.map(PrintedValue.text), "port": .number(Int(port)), "tls": tls,
            "trustedProxies": proxies, "ruleAddress": proxies == nil ? nil : .text("connection"),
            "acceptProxy": senders,
        ])
        let converted = redirect.map {
            convert($0, securePorts: securePorts, trustsProxies: proxies != nil, hasGuards: hasGuards)
        }
        return PrintedFrontend(name: name, keys: keys, redirect: converted)
    }

    private func keepAddress(_ address: String) {
        let subject = "the address \(address) of \(title)"
        let isKept = { (frontend: JSONValue) -> Bool in
            guard let own = frontend["address"].host else { return frontend.isMissing }
            // A frontend at `::` accepts IPv4 too.
            if address == Self.anyIPv6 { return own.isIPv6 && !own.isAny }
            return address == Self.anyIPv4 ? !own.isIPv6 : own.host == address
        }
        guard address == Self.anyIPv6 else { return keep(.guard, subject, if: isKept) }
        let reason = "a frontend would also accept IPv4 there, so the printed one answers 503; give it one IPv6 address"
        setup.lose(.guard, subject, reason, closes: .entrypoints([name])) { [name, port] in
            isKept(Self.frontend(for: name, at: port, in: $0))
        }
    }

    private func convert(_ redirect: Redirect, securePorts: [UInt16], trustsProxies: Bool, hasGuards: Bool)
        -> PrintedFrontend.Redirect
    {
        let isSecure = redirect.scheme == "https"
        let exempt = exemptHosts(from: redirect)
        // Without `addsTLS`, Traefik redirects only the plain requests, which a frontend with TLS doesn't get.
        let weaker = usesTLS && !addsTLS ? [] : carriedSites.filter { $0.priority <= redirect.priority }
        let redirected = Set(weaker.flatMap { $0.hosts ?? [] })
        let missed = usesTLS && isSecure ? redirected : redirected.intersection(exempt)
        if !missed.isEmpty {
            let reason =
                "Triad wouldn't redirect \(missed.sorted().listed(atMost: 3)), which the printed file closes; "
                + "give their routers a higher priority, or other entry points"
            setup.lose(.guard, redirect.subject, reason, closes: .names(missed))
        }
        let port = redirect.port == (isSecure ? 443 : 80) ? "" : ":\(redirect.port)"
        // A trusted proxy can claim HTTPS, and Traefik gives those requests to no container either.
        let testsScheme = isSecure && (usesTLS || !trustsProxies)
        let rule = PrintedValue.keys([
            "scheme": testsScheme ? .text("http") : nil, "unless": PrintedValue.keys(["host": .texts(exempt)]).nonEmpty,
            "redirect": .text("\(redirect.scheme)://{host}\(port)"),
            "status": .number(redirect.isPermanent ? 308 : 307),
        ])
        // Without the redirect, clients would reach these sites past the guards that they have elsewhere.
        keep(hasGuards && !redirected.isEmpty ? .guard : .redirect, redirect.subject) {
            !$0["redirect"].isMissing || $0["rules"].elements.contains(where: rule.matches)
                || PrintedValue.closed.matches($0["rules"])
        }
        let isUsual = isSecure && securePorts == [redirect.port] && !usesTLS && redirect.isPermanent
        return isUsual && exempt.isEmpty ? .toHTTPS : .rule(rule)
    }

    private func exemptHosts(from redirect: Redirect) -> [String] {
        let stronger = setup.sites.filter { serves($0) && !$0.usesTLS && $0.priority > redirect.priority }
        let hosts = Set(stronger.flatMap { $0.hosts ?? [] }).sorted()
        if !hosts.isEmpty {
            let reason = "it skips all paths of \(hosts.listed(atMost: 3)), whose routers have a higher priority"
            setup.lose(.note, redirect.subject, reason)
        }
        return hosts
    }

    private func networks(_ section: String, as key: String) -> PrintedValue? {
        let networks = options.list("\(section).trustedIPs").map(Labels.network)
        let isInsecure = options.flag("\(section).insecure") == true
        let trustsAll = isInsecure || networks.contains { $0.hasSuffix("/0") }
        let isTrusted = { (network: String) in
            let admitsForgedHeaders = network.hasSuffix("/0") && key == "trustedProxies"
            return !admitsForgedHeaders && (trustsAll || networks.contains(network))
        }
        proxyLists.append((key, section, isTrusted))
        guard options.isEnabled(section) else { return nil }
        let subject = "\(section) of \(title)"
        if isInsecure {
            setup.lose(
                .option, subject, "`insecure` would let clients forge their address; list your proxies in \(key)")
        }
        // Traefik's allow lists ignore forwarding headers, so trusting everybody opens nothing there.
        let limited = networks.filter { !$0.hasSuffix("/0") || key == "acceptProxy" }
        if limited != networks {
            setup.lose(
                .option, subject, "a /0 network would let clients forge their address; list your proxies in \(key)")
        }
        if limited.isEmpty { return nil }
        keep(.option, subject) { !$0[key].isMissing }
        return .texts(limited)
    }

    /// A trusted proxy chooses the client's address, so an additional one could pass every allow list.
    func untrustedProxies(in file: CheckedFile) -> [SwitchLoss] {
        proxyLists.compactMap { key, section, isTrusted in
            let listed = Self.frontend(for: name, at: port, in: file)[key].listedTexts
            let untrusted = listed.filter { !isTrusted(Labels.network($0)) }
            if untrusted.isEmpty { return nil }
            let reason =
                "its frontend's \(key) has \(untrusted.listed(atMost: 3)), which could pass allow lists with a forged address; "
                + "list only your proxies, as in Traefik's \(section).trustedIPs"
            return SwitchLoss(.guard, title, reason, closes: .nothing)
        }
    }
}
