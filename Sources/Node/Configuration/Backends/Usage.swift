// Usage: which backends get the requests of the frontends, now and before a change.

extension Configuration {
    /// Read by index, because a backend is expensive to copy.
    package var backendNames: [String] { backends.indices.map { backends[$0].settings.name } }

    /// The indices of the backends that a frontend sends requests to.
    package var backendsInUse: Set<Int> {
        Set(
            frontends.flatMap { frontend in
                (frontend.backendName.isEmpty ? [] : [frontend.backend]) + frontend.routes.map(\.backend)
                    + frontend.settings.backendsOfRules
            } + backends.flatMap { $0.loginBackends })
    }

    /// For each backend index, the backends in `before` that got the requests now routed to it, in the order of the
    /// frontends.
    package func formerBackends(in before: Configuration) -> [Int: [Int]] {
        let port = { (frontend: Frontend) in frontend.endpoint + (frontend.isUDP ? "/udp" : "") }
        let known = Dictionary(before.frontends.map { (port($0), $0) }, uniquingKeysWith: { first, _ in first })
        var places: [Int: [Int]] = [:]
        for frontend in frontends {
            guard let old = known[port(frontend)] else { continue }
            let routes = Dictionary(
                old.routes.map { ([$0.host, $0.path], $0.backend) }, uniquingKeysWith: { first, _ in first })
            let fallback = old.hasDefaultBackend ? [old.backend] : []
            var seen: Set = frontend.hasDefaultBackend ? [frontend.backend] : []
            if frontend.hasDefaultBackend { places[frontend.backend, default: []] += fallback }
            for route in frontend.routes where seen.insert(route.backend).inserted {
                places[route.backend, default: []] += routes[[route.host, route.path]].map { [$0] } ?? fallback
            }
        }
        return places.filter { !$0.value.isEmpty }
    }
}
