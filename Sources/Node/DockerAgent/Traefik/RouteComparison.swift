// RouteComparison: compares the routes that an operator has written with the routers that end with Traefik. Pure.
//
// An entry point's guards must cover every route of its frontend. A router's guards must cover every route to the
// servers of its service, and to those of the backends that get its requests. That includes routes from other hosts
// and frontends, except where Traefik uses another router.

import NodeConfiguration
import NodeContainers
import NodeSupport
import Proxy

/// A router that the printed file doesn't replace.
struct UnconvertedRouter {
    let source: TraefikSetup.Router
    let rule: RuleReview
    /// Listed until the file replaces the router. As a guard, it also takes requests from containers.
    let loss: SwitchLoss
    /// Its guards that aren't middlewares.
    let otherGuards: [String]
    let servers: Set<ServerTarget>
    /// The entry points on which containers would get some of its requests.
    let contested: Set<String>
}

struct RouteComparison {
    private let routers: [UnconvertedRouter]
    private let tcpRouters: [TraefikServices.TCPRouter]
    private let policies: TraefikPolicies
    private let file: Configuration
    private let routes: [FileRoute]
    /// Each entry point, with the name of its frontend.
    private let entrances: [(entrypoint: TraefikEntrypoint, frontend: String)]

    /// nil if the file isn't loaded.
    init?(
        _ routers: [UnconvertedRouter], _ entrypoints: [TraefikEntrypoint], _ policies: TraefikPolicies,
        tcpRouters: [TraefikServices.TCPRouter], with checked: CheckedFile
    ) {
        guard let file = checked.configuration else { return nil }
        self.routers = routers
        self.tcpRouters = tcpRouters
        self.policies = policies
        self.file = file
        routes = file.frontends.flatMap { FileRoute.all(of: $0, in: file) }
        entrances = entrypoints.map {
            ($0, TraefikEntrypoint.frontend(for: $0.name, at: $0.port, in: checked)["name"].text ?? "")
        }
    }

    var losses: [SwitchLoss] {
        var found: [SwitchLoss] = []
        for (entrypoint, frontend) in entrances {
            for route in routes where route.frontend == frontend {
                let guards = policies.guards(of: entrypoint.middlewares, hosts: [route.requests.host ?? "*"], in: file)
                found += missing(guards, of: entrypoint.title, on: route, route.requests) { _ in false }
            }
        }
        for (index, frontend) in file.frontends.enumerated() {
            let warnings = file.warnings(ofUncovered: file.uncoveredNames(of: frontend), frontend: index)
            found += warnings.map { SwitchLoss(.certificate, "frontend \(frontend.settings.name)", $0.text) }
        }
        for router in routers {
            for match in router.rule.matches {
                found += unguardedRoutes(of: router, match)
                if router.loss.kind == .guard {
                    found += unguardedContainers(of: router, match)
                } else if !isRouted(match, of: router) {
                    found.append(router.loss)
                }
            }
        }
        return found
    }

    private func missing(
        _ guards: [TraefikGuard], of subject: String, on route: FileRoute, _ part: RequestSet,
        isExempt: (RequestSet) -> Bool
    ) -> [SwitchLoss] {
        guards.compactMap { wanted in
            route.remedy(for: wanted, on: part, isExempt: isExempt).map {
                SwitchLoss(.guard, subject, "backend \(route.backend.name) lacks \(wanted.name); \($0)")
            }
        }
    }

    private func unguardedRoutes(of router: UnconvertedRouter, _ match: RuleReview.Match) -> [SwitchLoss] {
        let own = frontends(of: router)
        let replacements = routes(for: match, of: router).filter {
            own.contains($0.frontend) || $0.requests.host != nil
        }
        let backends = Set(replacements.map(\.backend.name))
        let successor = replacements.first { $0.takesAll && $0.requests.covers(match.segments) }
        let changesPath = policies.changesPath(router.source.middlewares)
        let servers = router.servers.union(replacements.flatMap(\.servers))
        let successors = router.servers.union(successor?.servers ?? [])
        return routes.flatMap { route -> [SwitchLoss] in
            let reached = route.servers.intersection(servers)
            guard backends.contains(route.backend.name) || !reached.isEmpty else { return [] }
            // A route on another frontend would lead past the guards of the router's entry points.
            let guards = guards(of: router, match, on: route.frontend) { _ in !own.contains(route.frontend) }
            if route.isTCP { return unguardedConnections(on: route, to: reached, guards, of: router) }
            let isExempt = { self.isExempt($0, on: route, from: router, match) }
            // After a change of the path, the service has the guarded pages outside the router's path.
            let isSuccessor = route.backend.name == successor?.backend.name || !reached.isDisjoint(with: successors)
            let guarded = RequestSet(path: changesPath && isSuccessor ? RequestSet.anyPath : match.path)
            guard let part = route.requests.intersection(guarded), !isExempt(part) else { return [] }
            return missing(guards, of: router.source.title, on: route, part, isExempt: isExempt)
        }
    }

    /// If a TCP router leads to the same servers, its guards suffice.
    private func unguardedConnections(
        on route: FileRoute, to servers: Set<ServerTarget>, _ guards: [TraefikGuard], of router: UnconvertedRouter
    ) -> [SwitchLoss] {
        let others = tcpRouters.filter { !servers.isEmpty && $0.servers.isSuperset(of: servers) }
        let choices = others.map { ($0.title, $0.guards) } + [(router.source.title, guards)]
        let losses = choices.map { title, guards in missing(guards, of: title, on: route, route.requests) { _ in false }
        }
        return losses.contains(where: \.isEmpty) ? [] : losses[0]
    }

    /// Only a frontend's rules can guard the requests that would fall to a container.
    private func unguardedContainers(of router: UnconvertedRouter, _ match: RuleReview.Match) -> [SwitchLoss] {
        var found: [SwitchLoss] = []
        let contested = entrances.filter { router.contested.contains($0.entrypoint.name) }.map(\.frontend)
        for frontend in file.frontends where contested.contains(frontend.settings.name) {
            let name = frontend.settings.name
            // These rules precede the entry point's policies, so its allow lists must be repeated above a password.
            let own = guards(of: router, match, on: name) { _ in false }
            let hasOnlyAllowLists = own.allSatisfy(\.isAllowList)
            var all = guards(of: router, match, on: name) { $0.isAllowList && !hasOnlyAllowLists }
            if own.isEmpty || policies.redirects(router.source.middlewares) {
                all.append(TraefikGuard(name: "this router in front", kind: .diversion))
            }
            for wanted in all {
                let isGuarded = wanted.hasCounterpart(
                    in: frontend.requestRules, for: match.requests, isExempt: match.excludes)
                if isGuarded { continue }
                let remedy = wanted.remedy(in: "the rules of frontend \(name)", path: match.path, host: match.host)
                let cause =
                    "the printed file closes its names, because containers would get its requests without \(wanted.name)"
                found.append(SwitchLoss(.guard, router.source.title, "\(cause); \(remedy)"))
            }
        }
        guard found.isEmpty else { return found }
        let isClosed = file.frontends.flatMap(\.requestRules).contains {
            $0.answer == 503 && $0.conditions.hold(for: RequestSet(host: match.host))
        }
        let effect = "containers get its requests in place of its service"
        guard isClosed else { return [SwitchLoss(.route, router.source.title, effect)] }
        return [
            SwitchLoss(
                .outage, router.source.title, "a frontend's rule answers 503 for its names; without it, \(effect)")
        ]
    }

    /// - Parameter including: selects among the guards of the router's entry points, which precede its own.
    private func guards(
        of router: UnconvertedRouter, _ match: RuleReview.Match, on frontend: String, including: (TraefikGuard) -> Bool
    ) -> [TraefikGuard] {
        let hosts = [match.host ?? "*"]
        let isOwn = frontends(of: router).contains(frontend)
        let passed = entrances.filter { $0.frontend == frontend || !isOwn && $0.entrypoint.serves(router.source) }
        let all = policies.guards(
            of: passed.flatMap(\.entrypoint.middlewares) + router.source.middlewares, hosts: hosts, in: file)
        let own = policies.guards(of: router.source.middlewares, hosts: hosts, in: file).map(\.name)
        return all.filter { own.contains($0.name) || including($0) }
            + router.otherGuards.map { TraefikGuard(name: $0, kind: .unknown) }
    }

    private func frontends(of router: UnconvertedRouter) -> [String] {
        entrances.filter { $0.entrypoint.serves(router.source) }.map(\.frontend)
    }

    /// The routes that may get some of the router's requests.
    private func routes(for match: RuleReview.Match, of router: UnconvertedRouter) -> [FileRoute] {
        var decided: Set<String> = []
        return routes.filter { route in
            guard !decided.contains(route.frontend), let part = route.requests.intersection(match.requests) else {
                return false
            }
            if route.takesAll, route.requests.covers(match.requests) { decided.insert(route.frontend) }
            return !isExempt(part, on: route, from: router, match)
        }
    }

    /// Whether a route replaces the router, and no middleware is left that the operator must compare.
    private func isRouted(_ match: RuleReview.Match, of router: UnconvertedRouter) -> Bool {
        let own = frontends(of: router)
        let hasRoute = routes.contains {
            own.contains($0.frontend) && $0.requests.host == match.host && $0.requests.covers(match.segments)
        }
        return hasRoute && policies.areAllGuards(router.source.middlewares)
    }

    /// Whether the router's rule excludes these requests, or Traefik gives them to the service of another router.
    private func isExempt(
        _ requests: RequestSet, on route: FileRoute, from router: UnconvertedRouter, _ match: RuleReview.Match
    ) -> Bool {
        if match.excludes(requests) { return true }
        let frontend = route.frontend
        let reached = route.servers.intersection(router.servers)
        let isContested = frontends(of: router).contains(frontend) && match.requests.overlaps(requests)
        return routers.contains { other in
            let source = other.source
            let skipsRedirects = source.usesTLS && policies.otherRedirects(among: source.middlewares).isEmpty
            let leadsElsewhere = !other.servers.isEmpty && !other.servers.isSuperset(of: reached)
            let forwards = (policies.kind(of: source.middlewares) != .redirect || skipsRedirects) && !leadsElsewhere
            let wins = !isContested || source.priority > router.source.priority
            let isOnFrontend = entrances.contains { entrypoint, name in
                name == frontend && entrypoint.serves(source)
                    && (entrypoint.addsTLS || entrypoint.usesTLS == source.usesTLS)
            }
            let takesAll = other.rule.isExact && other.rule.matches.contains { $0.covers(requests) }
            return forwards && wins && isOnFrontend && takesAll
        }
    }
}

extension RuleReview.Match {
    fileprivate var requests: RequestSet { RequestSet(host: host, path: path) }

    /// The closest that a route can express: `/admin` without `/administrator`.
    fileprivate var segments: RequestSet {
        path.fit == .exact ? requests : RequestSet(host: host, path: TextPattern(path.text, .segments))
    }

    fileprivate func excludes(_ other: RequestSet) -> Bool { excluded.contains { RequestSet(path: $0).covers(other) } }

    /// Whether a request may match both.
    func overlaps(_ other: RuleReview.Match) -> Bool {
        requests.intersection(other.requests).map { !excludes($0) && !other.excludes($0) } ?? false
    }

    fileprivate func covers(_ other: RequestSet) -> Bool {
        requests.covers(other) && !excluded.contains { RequestSet(path: $0).overlaps(other) }
    }
}
