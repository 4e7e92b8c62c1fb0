// TraefikRouters: converts the routers that redirect all requests, and names the other routers that end with Traefik.
//
// A router that outranks a container's keeps requests from that container, whatever it does with them. So it counts as
// a guard even if it has no middleware.

import NodeContainers
import NodeSupport

struct TraefikRouters {
    private let setup: TraefikSetup
    private let entrypoints: [TraefikEntrypoint]
    private let policies: TraefikPolicies
    private let tls: TraefikTLS
    private(set) var unconverted: [UnconvertedRouter] = []

    init(_ setup: TraefikSetup, _ entrypoints: [TraefikEntrypoint], _ policies: TraefikPolicies, _ tls: TraefikTLS) {
        self.setup = setup
        self.entrypoints = entrypoints
        self.policies = policies
        self.tls = tls
        // These come first, because a redirected site gets no requests that another router could hide.
        for router in setup.routers where redirectsAll(router) { convertRedirect(of: router) }
        unconverted = setup.routers.compactMap(review)
        for entrypoint in entrypoints { reviewTCPRouters(on: entrypoint) }
    }

    private func redirectsAll(_ router: TraefikSetup.Router) -> Bool {
        Labels.isCatchAll(rule: router.rule) && !router.usesTLS && policies.kind(of: router.middlewares) == .redirect
            && policies.redirect(among: router.middlewares) != nil
    }

    private func convertRedirect(of router: TraefikSetup.Router) {
        guard let options = policies.redirect(among: router.middlewares) else { return }
        for entrypoint in entrypoints where entrypoint.serves(router) && !entrypoint.usesTLS {
            if let other = entrypoint.redirect, other.priority >= router.priority { continue }
            entrypoint.redirect = TraefikEntrypoint.Redirect(
                subject: "the redirect of \(router.title)", scheme: "https",
                port: UInt16(options.text("port") ?? "") ?? 443, isPermanent: options.flag("permanent") == true,
                priority: router.priority)
        }
        for name in policies.otherRedirects(among: router.middlewares) {
            setup.lose(.redirect, router.title, "\(name) isn't converted; add it to a router with a Host rule")
        }
    }

    /// nil if Triad replaces the router, or nobody needs it without Traefik.
    private func review(_ router: TraefikSetup.Router) -> UnconvertedRouter? {
        let kind = policies.kind(of: router.middlewares)
        // An application's router without a host is refused, which closes what it guards. Its redirect may reach further.
        if router.survives, router.hosts != nil || kind != .redirect { return nil }
        let rule = RuleReview(router.rule)
        let hidden = hiddenNames(by: router, rule)
        if hidden.isEmpty {
            if redirectsAll(router) || router.isBuiltIn { return nil }
            if servesOnlyTraefik(router) {
                setup.lose(.note, router.title, "Traefik's own pages end with it; Triad has a status page")
                return nil
            }
        }
        var otherGuards = kind == .redirect ? [] : rule.restrictions.map { "the matcher \($0)" }
        if kind != .redirect, router.options.text("service") == "noop@internal" {
            otherGuards.append("the service noop@internal")
        }
        if tls.hasOwnClients(router) { otherGuards.append("the router's client certificates") }
        otherGuards += (router.unknownOptions + setup.services.unknownOptions(of: router)).map { "the option \($0)" }
        return UnconvertedRouter(
            source: router, rule: rule, loss: hidden.isEmpty ? lostRoute(of: router) : lostGuard(of: router, hidden),
            otherGuards: otherGuards, servers: setup.services.servers(of: router), contested: Set(hidden.keys))
    }

    /// By entry point: the names of the containers that would get some of the router's requests.
    private func hiddenNames(by router: TraefikSetup.Router, _ rule: RuleReview) -> [String: Set<String>] {
        var hidden: [String: Set<String>] = [:]
        if router.rule.isEmpty { return hidden }
        for entrypoint in entrypoints where entrypoint.carries(router) {
            let outranked = entrypoint.reachedSites.filter { $0.priority <= router.priority }
            let matches = outranked.flatMap { RuleReview($0.rule).matches }
            let names = matches.filter { rule.matches.contains(where: $0.overlaps) }.compactMap(\.host)
            if !names.isEmpty { hidden[entrypoint.name] = Set(names) }
        }
        return hidden
    }

    /// Whether the router leads to Traefik's own pages, or redirects to them.
    private func servesOnlyTraefik(_ router: TraefikSetup.Router) -> Bool {
        // A router that only redirects often names Traefik's API, because it needs some service.
        func isDashboard(_ other: TraefikSetup.Router) -> Bool {
            other.isInternal && !other.isBuiltIn && policies.kind(of: other.middlewares) != .redirect
        }
        if isDashboard(router) { return true }
        guard (router.hosts.map(setup.names.intersection) ?? setup.names).isEmpty else { return false }
        // A router on Traefik's own container leads to that container, unless it only redirects or names a service.
        let leadsToOwnContainer =
            router.provider == "docker" && router.options["service"] == nil
            && policies.kind(of: router.middlewares) != .redirect
        return leadsToOwnContainer || setup.routers.contains { $0.rule == router.rule && isDashboard($0) }
    }

    private static let remedy = "write it as labels with a Host rule, or as a route or rule (routing.md)"

    private func lostRoute(of router: TraefikSetup.Router) -> SwitchLoss {
        let shared = entrypoints.filter { $0.serves(router) }.flatMap(\.middlewares)
        let chain = Set(shared).sorted() + router.middlewares
        let middlewares = chain.isEmpty ? "" : ", with \(chain.listed)"
        // The rule itself may compare a header or query with a secret.
        let hosts = router.hosts.flatMap { $0.isEmpty ? nil : " for \($0.listed(atMost: 3))" } ?? ""
        let reason = "its rule\(hosts) isn't converted\(middlewares); \(Self.remedy)"
        return SwitchLoss(policies.kind(of: router.middlewares) == .redirect ? .redirect : .route, router.title, reason)
    }

    private func lostGuard(of router: TraefikSetup.Router, _ hidden: [String: Set<String>]) -> SwitchLoss {
        let names = Set(hidden.values.joined())
        let cause = policies.kind(of: router.middlewares) == .guard ? router.middlewares.listed : "it"
        let effect = "\(cause) may keep requests from \(names.sorted().listed(atMost: 3))"
        return SwitchLoss(
            .guard, router.title, "\(effect), which the printed file closes; \(Self.remedy)",
            closes: router.hosts == nil ? .entrypoints(Set(hidden.keys)) : .names(names))
    }

    /// A TCP router without TLS gets its entry point's plain connections before any HTTP router does.
    private func reviewTCPRouters(on entrypoint: TraefikEntrypoint) {
        guard !entrypoint.usesTLS, !entrypoint.reachedSites.isEmpty else { return }
        for router in setup.services.plainTCPRouters where entrypoint.serves(entrypoints: router.entrypoints) {
            let reason =
                "it takes the connections of the sites on \(entrypoint.title), so the printed frontend answers 503; "
                + "give it an entry point of its own"
            setup.lose(.guard, router.title, reason, closes: .entrypoints([entrypoint.name]))
        }
    }
}
