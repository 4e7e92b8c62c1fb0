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
    /// - Returns: those containers.
    @discardableResult
    private mutating func add(_ name: String, isMiddleware: Bool, of user: Container, from candidates: [Container])
        -> [Container]
    {
        let providers = candidates.providers(for: user) { !isLeaving($0) }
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
        for router in catalog.claims.guardedRouters(of: container) {
            let guards = router.middlewares.filter { meaning(of: $0, in: container)?.mayGuard != false }
            for match in router.alternatives where !guards.isEmpty {
                let others = offers[match.host, default: []].filter {
                    $0.member !== member && ($0.member.hasClaim || $0.member.container.project == container.project)
                }
                let isReplaced = others.contains {
                    $0.match == match && $0.member.hasClaim && !isLeaving($0.member.container)
                        && $0.router.covers(router)
                        && ($0.member.container.createdMs > container.createdMs || has($0, guards, of: container))
                }
                let heir = others.first {
                    $0.match.covers(match.path) || match.covers($0.match.path) && $0.router.priority <= router.priority
                }
                guard !isReplaced, let name = heir?.member.container.name else { continue }
                let place = "\(match.host ?? "")\(match.path.text)"
                found[container.key, default: []].append(
                    Dependency(effect: "\(name) would get requests for \(place) without \(guards.listed(atMost: 3))"))
            }
        }
    }

    private func has(_ offer: Offer, _ guards: [String], of container: Container) -> Bool {
        guards.allSatisfy {
            offer.router.middlewares.contains($0)
                && meaning(of: $0, in: offer.member.container) == meaning(of: $0, in: container)
        }
    }

    private func meaning(of reference: String, in container: Container) -> Catalog.Middleware? {
        try? catalog.middleware(reference, for: container)
    }
}

extension Labels.Router {
    /// For two routers with the same rule, such as those of replicas.
    fileprivate func covers(_ other: Labels.Router) -> Bool {
        entrypoints == other.entrypoints && usesTLS == other.usesTLS && priority >= other.priority
    }
}
