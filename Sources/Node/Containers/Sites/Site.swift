// Site: a backend with the router that defines it, and the routes for which such sites compete. Pure.
//
// Each path that a host's rules name gets one route, to the router with the highest priority that matches it. The longest
// path comes first, so the routes need neither priorities nor negations.

import NodeConfiguration

final class Site {
    private typealias Offer = (match: RouterRule.Alternative, site: Site)

    /// The backend for a path that a rule excludes, and that no other router serves.
    static let excluded = "\(SiteBuilder.prefix)excluded".asName(identity: [])

    let backend: String
    let definition: SiteMember.Definition
    /// These two decide between equal rules; the greater wins.
    private let life: Int
    private let rank: [Int]
    /// Names its container, if that is refused or gone.
    private let failure: String?
    /// A route leads to its servers.
    private(set) var isReached = false
    /// The `failure` of a site that takes all requests of one of this site's paths.
    private(set) var obstacle: String?

    init(backend: String, _ definition: SiteMember.Definition, life: Int, rank: [Int], failure: String?) {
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

    /// A site of lower rank stands in for a failed one only if it has the same guards.
    private func yields(to lower: Site) -> Bool {
        life < lower.life && lower.definition.missingGuards(of: definition).isEmpty
    }

    /// A third site may outrank a failed site's stand-in. It needs the same guards too.
    private func withholds(from other: Site) -> Bool {
        definition.router.priority >= other.definition.router.priority
            && !other.definition.missingGuards(of: definition).isEmpty
    }

    private static func route(_ offers: [Offer], host: String) -> [Configuration.Route] {
        let ranked = offers.sorted { $1.site.rank.lexicographicallyPrecedes($0.site.rank) }
        var (best, failed) = ([RouterRule.Alternative: Site](), [Offer]())
        for (match, site) in ranked where best[match]?.yields(to: site) != false {
            if let former = best.updateValue(site, forKey: match) { failed.append((match, former)) }
        }
        let ordered = offers.filter { best[$0.match] === $0.site }.sorted {
            ($0.site.definition.router.priority, $0.match.path) > ($1.site.definition.router.priority, $1.match.path)
        }
        let paths = Set(offers.flatMap { [$0.match.path] + $0.match.excluded }).sorted(by: >)
        var winners: [RouterRule.Path: Site] = [:]
        for path in paths {
            guard let winner = ordered.first(where: { $0.match.covers(path) })?.site else { continue }
            winners[path] = failed.first { $0.match.covers(path) && $0.site.withholds(from: winner) }?.site ?? winner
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
