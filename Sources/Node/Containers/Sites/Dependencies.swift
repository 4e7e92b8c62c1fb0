// Dependencies: the containers that the cluster can't forget without changing the guards of others. Pure.
//
// Rule 5: a removed container's guarded path never falls to a wider, open route. Likewise, its middleware or login service
// never falls to another project.
//
// It reads the labels, not the sites, because a refused container needs its guards again as soon as it is repaired.

import NodeSupport

struct Dependencies {
    enum Kind {
        /// The container may give up its names, because others need only its labels.
        case middleware
        case login, path
    }

    struct Dependency {
        let kind: Kind
        /// What forgetting the container would do.
        let effect: String
    }

    private typealias Offer = (member: SiteMember, router: Labels.Router, match: RouterRule.Alternative)

    private let catalog: Catalog
    private let isLeaving: (Container) -> Bool
    /// By host name: the routers of the containers that are gone.
    private var absent: [String?: [Offer]] = [:]
    private var found: [Container.Key: [Dependency]] = [:]

    /// - Parameters:
    ///   - isLeaving: selects the containers that might be forgotten.
    ///   - isUser: selects those whose guards must stay as they are.
    init(
        _ members: [SiteMember], _ catalog: Catalog, on isLeaving: @escaping (Container) -> Bool,
        of isUser: (Container) -> Bool
    ) {
        (self.catalog, self.isLeaving) = (catalog, isLeaving)
        let enabled = members.filter { $0.container.finding != .ignored }
        let leaving = enabled.filter { isLeaving($0.container) }
        if leaving.isEmpty { return }
        let users = enabled.filter { isUser($0.container) }
        for user in users { addMiddlewares(of: user.container) }
        let offers = Self.offers(of: users)
        absent = Self.offers(of: enabled.filter { $0.hasClaim && !$0.container.isListed })
        for member in leaving where member.container.state != .forgotten { addPaths(of: member, offers) }
    }

    subscript(container: Container) -> [Dependency] { found[container.key, default: []] }

    func allowsRelease(of container: Container) -> Bool { self[container].allSatisfy { $0.kind == .middleware } }

    /// By host name.
    private static func offers(of members: [SiteMember]) -> [String?: [Offer]] {
        var offers: [String?: [Offer]] = [:]
        for member in members {
            for router in member.container.labels.routers {
                for match in router.alternatives { offers[match.host, default: []].append((member, router, match)) }
            }
        }
        return offers
    }

    private mutating func addMiddlewares(of user: Container) {
        if user.labels.routers.isEmpty { return }
        var open = user.labels.routers.flatMap(\.middlewares) + catalog.frontendPolicies
        var seen = Set<String>()
        while let reference = open.popLast() {
            guard seen.insert(reference).inserted else { continue }
            let key = Catalog.key(reference)
            let policy = catalog.policy(reference)
            let isBorrowed = policy == nil && user.labels.middlewares[key] == nil
            let definers =
                isBorrowed ? add(.middleware, key, of: user, from: catalog.lenders(of: key, to: user)) : [user]
            var meanings = definers.compactMap { $0.labels.middlewares[key] }.map(Catalog.Middleware.labels)
            if let policy { meanings.append(policy) }
            open += meanings.flatMap(\.members)
            for name in meanings.flatMap(\.loginNames) where !catalog.fileBackends.contains(name) {
                add(.login, name, of: user, from: catalog.namesakes(name, for: user).map(\.container))
            }
        }
    }

    /// Each project that a reference may mean has to keep one container, or another project would take its place.
    /// If their definitions differ, it must be the newest.
    /// - Returns: those containers.
    @discardableResult
    private mutating func add(_ kind: Kind, _ name: String, of user: Container, from candidates: [Container])
        -> [Container]
    {
        let isMiddleware = kind == .middleware
        let versions =
            isMiddleware ? candidates.preferring { $0.project == user.project }.map { $0.labels.middlewares[name] } : []
        let areAlike = versions.allSatisfy { $0 == versions[0] }
        let providers = candidates.providers(for: user) { !areAlike || !isLeaving($0) }
        for provider in providers where isLeaving(provider) && provider.key != user.key {
            let what = "the \(isMiddleware ? "middleware" : "login service") \(name)"
            let successors = candidates.filter { !isLeaving($0) }.providers(for: user, preferring: \.isListed)
            let source = successors.isEmpty ? "any project that offers it" : successors.map(\.title).listed(atMost: 3)
            found[provider.key, default: []].append(
                Dependency(kind: kind, effect: "\(user.name) would take \(what) from \(source)"))
        }
        return providers
    }

    private mutating func addPaths(of member: SiteMember, _ offers: [String?: [Offer]]) {
        let container = member.container
        let effects = catalog.claims.guardedRouters(of: container).flatMap { router in
            router.alternatives.compactMap { effect(ofRemoving: (member, router, $0), offers[$0.host, default: []]) }
        }
        if effects.isEmpty { return }
        found[container.key, default: []] += effects.map { Dependency(kind: .path, effect: $0) }
        // Its guards must keep their meaning for as long as it is kept.
        addMiddlewares(of: container)
    }

    private static func rank(of offer: Offer) -> Site.Rank { Site.Rank(offer.router, of: offer.member) }

    /// nil if no router would get the offer's requests without its guards.
    private func effect(ofRemoving offer: Offer, _ rivals: [Offer]) -> String? {
        let (container, router, match) = (offer.member.container, offer.router, offer.match)
        let guards = RouterGuards(of: router, in: container, catalog)
        func missing(from other: Offer) -> [String] {
            guards.missing(from: RouterGuards(of: other.router, in: other.member.container, catalog))
        }
        var others = rivals.filter {
            $0.member !== offer.member && ($0.member.hasClaim || $0.member.container.project == container.project)
        }
        let candidates = others.filter {
            $0.match == match && $0.member.hasClaim && !isLeaving($0.member.container)
                && $0.router.entrypoints == router.entrypoints && $0.router.usesTLS == router.usesTLS
                && $0.member.container.labels.usesTLS == container.labels.usesTLS
        }
        func isReplaced(by successor: Offer) -> Bool {
            if successor.member.container.createdMs > container.createdMs { return true }
            // A replica's own routers keep their order among themselves.
            let isReplica = successor.member.container.labels.routers == container.labels.routers
            let strangers = others.filter { !isReplica || $0.member !== successor.member }
            // A container that is gone still gives its rank to its older replicas, and so keeps them above all between.
            let isOutranked = (strangers + absent[match.host, default: []]).contains {
                let rank = Self.rank(of: $0)
                let isBetween = Self.rank(of: successor) < rank && rank < Self.rank(of: offer)
                return $0.match == match && isBetween && !missing(from: $0).isEmpty
            }
            return !isOutranked && missing(from: successor).isEmpty
        }
        let successor = candidates.max { Self.rank(of: $0) < Self.rank(of: $1) }
        if let successor, isReplaced(by: successor) {
            if successor.router.priority >= router.priority { return nil }
            others.removeAll { $0.router.priority < successor.router.priority }
        }
        let heirs = others.filter {
            $0.match.covers(match.path) || match.covers($0.match.path) && $0.router.priority <= router.priority
        }
        let unguarded = heirs.filter { !missing(from: $0).isEmpty }
        guard let heir = unguarded.preferring(\.member.container.isListed).first else { return nil }
        let condition = heir.member.container.isListed ? "" : ", if it is started again"
        // Anonymous readers get this text, and a guarded path may be a secret.
        let place = match.host ?? "any host"
        return "\(heir.member.container.name) would get requests for \(place) "
            + "without \(container.name)'s \(missing(from: heir).listed(atMost: 3))\(condition)"
    }
}
