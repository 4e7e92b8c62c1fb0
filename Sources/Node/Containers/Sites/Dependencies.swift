// Dependencies: the containers that the cluster can't forget without changing the guards of others. Pure.
//
// It reads the labels, not the sites, because a refused container needs its guards again as soon as it is repaired.

import NodeSupport

struct Dependencies {
    struct Dependency {
        /// What forgetting the container would do.
        let effect: String
        /// Others need only its middlewares, so it may give up its names.
        var isMiddleware = false
    }

    private typealias Offer = (member: SiteMember, router: Labels.Router, match: RouterRule.Alternative)

    private let catalog: Catalog
    private let isLeaving: (Container) -> Bool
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
        var offers: [String?: [Offer]] = [:]
        for member in enabled where isUser(member.container) {
            addMiddlewares(of: member.container)
            for router in member.container.labels.routers {
                for match in router.alternatives { offers[match.host, default: []].append((member, router, match)) }
            }
        }
        for member in leaving where member.container.state != .forgotten { addPaths(of: member, offers) }
    }

    subscript(container: Container) -> [Dependency] { found[container.key, default: []] }

    func allowsRelease(of container: Container) -> Bool { self[container].allSatisfy(\.isMiddleware) }

    private mutating func addMiddlewares(of user: Container) {
        var (open, seen) = (user.labels.routers.flatMap(\.middlewares), Set<String>())
        while let reference = open.popLast() {
            let key = Catalog.key(reference)
            guard seen.insert(key).inserted else { continue }
            let definers =
                user.labels.middlewares[key] != nil
                ? [user] : add(key, isMiddleware: true, of: user, from: catalog.lenders(of: key, to: user))
            for var options in definers.compactMap({ $0.labels.middlewares[key] }) {
                open += options.list("chain.middlewares")
                guard let name = LoginAddress(&options)?.name, !catalog.fileBackends.contains(name) else { continue }
                add(name, isMiddleware: false, of: user, from: catalog.namesakes(name, for: user).map(\.container))
            }
        }
    }

    /// Each project that a reference may mean has to keep one container, or another project would take its place.
    /// If their definitions differ, it must be the newest.
    /// - Returns: those containers.
    @discardableResult
    private mutating func add(_ name: String, isMiddleware: Bool, of user: Container, from candidates: [Container])
        -> [Container]
    {
        let versions =
            isMiddleware ? candidates.preferring { $0.project == user.project }.map { $0.labels.middlewares[name] } : []
        let areAlike = versions.allSatisfy { $0 == versions[0] }
        let providers = candidates.providers(for: user) { !areAlike || !isLeaving($0) }
        for provider in providers where isLeaving(provider) && provider.key != user.key {
            let what = "the \(isMiddleware ? "middleware" : "login service") \(name)"
            let successors = candidates.filter { !isLeaving($0) }.providers(for: user, preferring: \.isListed)
            let source = successors.isEmpty ? "any project that offers it" : successors.map(\.title).listed(atMost: 3)
            found[provider.key, default: []].append(
                Dependency(effect: "\(user.name) would take \(what) from \(source)", isMiddleware: isMiddleware))
        }
        return providers
    }

    private mutating func addPaths(of member: SiteMember, _ offers: [String?: [Offer]]) {
        let container = member.container
        let effects = catalog.claims.guardedRouters(of: container).flatMap { router in
            router.alternatives.compactMap { effect(ofRemoving: (member, router, $0), offers[$0.host, default: []]) }
        }
        if effects.isEmpty { return }
        found[container.key, default: []] += effects.map { Dependency(effect: $0) }
        // Its guards must keep their meaning for as long as it is kept.
        addMiddlewares(of: container)
    }

    /// The order in which `Site` prefers routers with the same match.
    private static func rank(of offer: Offer) -> (Int, Int, Int) {
        (offer.router.priority, offer.member.container.createdMs, offer.router.middlewares.count)
    }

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
        let successor = candidates.max { Self.rank(of: $0) < Self.rank(of: $1) }
        if let successor, successor.member.container.createdMs > container.createdMs || missing(from: successor).isEmpty
        {
            if successor.router.priority >= router.priority { return nil }
            others.removeAll { $0.router.priority < successor.router.priority }
        }
        let heirs = others.filter {
            $0.match.covers(match.path) || match.covers($0.match.path) && $0.router.priority <= router.priority
        }
        guard let heir = heirs.first(where: { !missing(from: $0).isEmpty }) else { return nil }
        let place = "\(match.host ?? "")\(max(match.path, heir.match.path).text)"
        return "\(heir.member.container.name) would get requests for \(place) "
            + "without \(container.name)'s \(missing(from: heir).listed(atMost: 3))"
    }
}
