// RouterGuards: compares the guards of two routers by their labels, because a refused container has no rules. Pure.

import NodeConfiguration
import Proxy

struct RouterGuards {
    private enum Meaning: Equatable {
        case known(Catalog.Middleware)
        /// Nothing on its host defines it yet, so only its name can be compared.
        case undefined
        /// Its definitions conflict or weren't stored, so it equals no other.
        case unknown
    }

    /// By reference, with the members of all chains.
    private var middlewares: [String: Meaning] = [:]

    init(of router: Labels.Router, in container: Container, _ catalog: Catalog) {
        // Options that the file doesn't list may require a client certificate.
        if let name = router.tlsOptions, !catalog.tlsOptions.contains(name) {
            middlewares["tls.options=\(name)"] = .undefined
        }
        if router.divertsRequests, let service = router.service { middlewares["service=\(service)"] = .undefined }
        var open = router.middlewares
        while let reference = open.popLast() {
            guard middlewares[reference] == nil else { continue }
            let meaning = Self.meaning(of: reference, in: container, catalog)
            middlewares[reference] = meaning
            if case .known(let middleware) = meaning { open += middleware.members }
        }
    }

    /// The references that may be guards, and that the other router lacks or defines differently.
    func missing(from other: RouterGuards) -> [String] {
        middlewares.filter { reference, meaning in
            switch meaning {
            case .known(let middleware): middleware.mayGuard && !other.middlewares.values.contains(meaning)
            case .undefined: other.middlewares[reference] == nil
            case .unknown: true
            }
        }.keys.sorted()
    }

    private static func meaning(of reference: String, in container: Container, _ catalog: Catalog) -> Meaning {
        // The agent reports only the routers of a container that it refuses.
        if container.finding == .refused, !reference.hasSuffix("@file") { return .unknown }
        if let middleware = try? catalog.middleware(reference, for: container) { return .known(middleware) }
        return catalog.lenders(of: Catalog.key(reference), to: container).isEmpty ? .undefined : .unknown
    }
}

extension Catalog.Middleware {
    fileprivate var mayGuard: Bool {
        switch self {
        case .policy(let rules): rules.contains(where: \.settings.effect.isGuard)
        case .labels(let options): options.mayGuard
        }
    }
}
