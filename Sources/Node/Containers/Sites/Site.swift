// Site: a backend with the router that defines it, and the routes for which such sites compete. Pure.
//
// Which router gets a request; the first row that differs decides:
//
//   routers match       the winner
//   different requests  1. has the higher priority
//                       2. has the longer path
//   the same requests   1. has more `Life`, if it has all guards of the other and no higher priority
//                       2. has `tls`, or is a refused guard      ┐
//                       3. has the higher priority               │
//                       4. has the newer container               │ `Rank`
//                       5. has more middlewares                  │
//                       6. comes first by name                   ┘
//
// With `docker.tlsEntrypoints`, `tls` gives no precedence.
//
// Each path that a host's rules name gets one route, to its winner. The longest path comes first, so the routes need
// neither priorities nor negations.

import NodeConfiguration

final class Site {
    enum Life: Comparable {
        case gone, waiting, ready
    }

    /// The greater wins.
    struct Rank: Comparable {
        private let takesPrecedence: Bool
        private let priority: Int
        private let recency: Int
        private let middlewares: Int
        private let name: String

        /// - Parameter takesPrecedence: the site has `tls`, or is a refused guard.
        init(_ router: Labels.Router, of member: SiteMember, takesPrecedence: Bool = false) {
            self.takesPrecedence = takesPrecedence
            priority = router.priority
            recency = member.recency
            // An option that Triad doesn't know may be a misspelt `middlewares`.
            middlewares = max(router.middlewares.count, router.isGuarded ? 1 : 0)
            name = router.name
        }

        static func < (left: Rank, right: Rank) -> Bool {
            if left.takesPrecedence != right.takesPrecedence { return right.takesPrecedence }
            if left.priority != right.priority { return left.priority < right.priority }
            if left.recency != right.recency { return left.recency < right.recency }
            if left.middlewares != right.middlewares { return left.middlewares < right.middlewares }
            return left.name > right.name
        }
    }

    private typealias Offer = (match: RouterRule.Alternative, site: Site)

    /// The backend for a path that a rule excludes, and that no other router serves.
    static let excluded = "\(SiteBuilder.prefix)excluded".asName(identity: [])

    let backend: String
    let definition: SiteMember.Definition
    private let life: Life
    private let rank: Rank
    /// Names its container, if that is refused or gone.
    private let failure: String?
    /// A route leads to its servers.
    private(set) var isReached = false
    /// The `failure` of a site that takes all requests of one of this site's paths.
    private(set) var obstacle: String?

    init(backend: String, _ definition: SiteMember.Definition, life: Life, rank: Rank, failure: String?) {
        (self.backend, self.definition, self.failure) = (backend, definition, failure)
        (self.life, self.rank) = (life, rank)
    }

    /// The routes of one frontend, in matching order. It sets each site's `isReached` and `obstacle`.
    static func route(_ sites: [Site]) -> [Configuration.Route] {
        var offers: [String: [Offer]] = [:]
        for site in sites {
            for match in site.definition.router.alternatives {
                offers[match.host ?? "", default: []].append((match, site))
            }
        }
        return offers.keys.sorted().flatMap { route(offers[$0, default: []], host: $0) }
    }

    private var priority: Int { definition.router.priority }

    private func hasGuards(of other: Site) -> Bool { definition.missingGuards(of: other.definition).isEmpty }

    /// A site of lower rank stands in for a failed one only if it has the same guards.
    private func yields(to lower: Site) -> Bool {
        life < lower.life && lower.priority <= priority && lower.hasGuards(of: self)
    }

    /// One offer for each match, in matching order, and the offers that have yielded to these.
    private static func select(_ offers: [Offer]) -> (ordered: [Offer], failed: [Offer]) {
        var (best, failed) = ([RouterRule.Alternative: Site](), [Offer]())
        let ranked = offers.sorted { $0.site.rank > $1.site.rank }
        for (match, site) in ranked where best[match]?.yields(to: site) != false {
            if let former = best.updateValue(site, forKey: match) { failed.append((match, former)) }
        }
        // A site that answers 503 also takes the places of those that it hides, or a third would get their requests.
        let places = offers.filter { best[$0.match] === $0.site || best[$0.match]?.failure != nil }
        let ordered = places.sorted(on: { ($0.site.priority, $0.match.path) }, by: >)
        return (ordered.map { ($0, best[$0] ?? $1) }, failed)
    }

    private static func route(_ offers: [Offer], host: String) -> [Configuration.Route] {
        let (ordered, failed) = select(offers)
        let paths = Set(offers.flatMap { [$0.match.path] + $0.match.excluded }).sorted(by: >)
        var winners: [RouterRule.Path: Site] = [:]
        for path in paths {
            guard let first = ordered.first(where: { $0.match.covers(path) })?.site else { continue }
            // A third site may outrank a stand-in. It needs the failed site's guards too.
            let holder = failed.first { $0.covers(path) && $1.priority >= first.priority && !first.hasGuards(of: $1) }
            winners[path] = holder?.site ?? first
        }
        for site in winners.values { site.isReached = site.failure == nil }
        for (match, site) in offers { site.obstacle = site.obstacle ?? winners[match.path]?.failure }
        return paths.map {
            Configuration.Route(
                host: host, path: $0 == RouterRule.Path() ? nil : $0.text, fit: $0.isExact ? .exact : .beginning,
                discovered: winners[$0]?.backend ?? excluded)
        }
    }
}
