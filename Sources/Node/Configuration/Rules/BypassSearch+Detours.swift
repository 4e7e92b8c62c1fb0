// BypassSearch+Detours: finds the requests that reach a guarded resource of a server under another path, which takes
// another route or misses the guard. Pure.
//
// The data plane refuses none of them, because the same paths are ordinary on other sites. So they become findings.

import Proxy

extension BypassSearch {
    struct Detour {
        typealias Kind = GuardFinding.Detour

        let kind: Kind
        let passed: GuardPlace
        let url: String
        let backend: String
    }

    enum GuardPlace: Hashable {
        case frontend(Int, rule: Int)
        case backend(Int, rule: Int)
    }

    /// A request that may meet a guard.
    private struct Origin: Hashable {
        let frontend: Int
        let host: String
        var path: String
        /// Its route or rule may not cover the paths below it.
        var isExact = false
    }

    /// An origin that meets a guard, and where it leads behind that.
    private struct GuardedRequest {
        let origin: Origin
        let passed: GuardPlace
        let wanted: Target
    }

    /// At most one for each guard and kind.
    mutating func detours() -> [Detour] {
        limit = nil
        let backendsRewrite = backends.contains { $0.requestRules.contains { $0.path != nil } }
        var found: [Detour] = []
        var kinds: [GuardPlace: Set<Detour.Kind>] = [:]
        func add(_ detour: Detour?) {
            if let detour, kinds[detour.passed, default: []].insert(detour.kind).inserted { found.append(detour) }
        }
        var rewritten: [(GuardedRequest, RewriteIndex.Rewrite)] = []
        for frontend in frontends.indices where !frontends[frontend].requiresCertificates {
            let rules = frontends[frontend].settings.requestRules
            let suffixes = rules.compactMap(\.exampleSuffix)
            let mayRewrite = backendsRewrite || rules.contains { $0.path != nil }
            var seen: Set<Origin> = []
            for origin in origins(of: frontend, onlyExact: !mayRewrite && suffixes.isEmpty) {
                guard budget > 0 else { break }
                guard seen.insert(origin).inserted else { continue }
                if mayRewrite, let request = guardedRequest(origin) {
                    let candidates = rewrites.rewrites(to: request.wanted, behind: frontend)
                    let sources = candidates.flatMap { $0.sources(of: request.wanted.path, prefixes: $0.prefixes) }
                    add(rewrittenDetour(to: request, from: sources))
                    rewritten += candidates.map { (request, $0) }
                }
                if origin.isExact { add(detour(.slash, to: origin, adding: ["/"])) }
                if !suffixes.isEmpty {
                    var below = origin
                    below.path = origin.path.withoutFinalSlash + "/any"
                    add(detour(.suffix, to: below, adding: suffixes))
                }
            }
        }
        // WHY last: a pattern with many alternatives must not use up the budget before all guards have had their turn.
        for (request, rewrite) in rewritten where budget > 0 && kinds[request.passed]?.contains(.rewrite) != true {
            let sources = rewrite.sources(of: request.wanted.path, prefixes: rewrite.otherPrefixes)
            add(rewrittenDetour(to: request, from: sources))
        }
        return found
    }

    /// One request for each guard of a frontend, and for each of its ways to a backend's guards. The sequence is lazy.
    /// - Parameter onlyExact: skips the ways that have no exact origin.
    private mutating func origins(of frontend: Int, onlyExact: Bool) -> some Sequence<Origin> {
        let ways = routesByFrontend[frontend] ?? []
        var own: [Origin] = []
        for rule in frontends[frontend].settings.requestRules where rule.keepsClientsOut {
            let hosts = rule.example(of: .host).map { [$0] } ?? ways.prefix(Self.triedMax).map(\.someHost)
            own += hosts.map { Origin(frontend: frontend, host: $0, path: rule.somePath ?? "/") }
        }
        let guards = backendGuards
        let behind = ways.lazy.map { way -> [Origin] in
            let path = way.examplePath ?? way.choosingRule?.somePath ?? "/"
            let isExact = (way.requests.path.fit == .exact || way.choosingRule != nil) && !path.hasSuffix("/")
            guard isExact || !onlyExact else { return [] }
            var found: [Origin] = []
            for rule in guards[way.backendIndex] {
                let host = way.exampleHost ?? rule.example(of: .host) ?? Self.unknownHost
                found.append(Origin(frontend: frontend, host: host, path: path, isExact: isExact))
                if let guarded = rule.somePath { found.append(Origin(frontend: frontend, host: host, path: guarded)) }
            }
            return found
        }
        return [AnySequence(own), AnySequence(AnySequence(behind).joined())].joined()
    }

    /// Tries the origin's path with each of these ends.
    private mutating func detour(_ kind: Detour.Kind, to origin: Origin, adding ends: [String]) -> Detour? {
        guard let request = guardedRequest(origin) else { return nil }
        for end in ends.prefix(Self.triedMax) {
            let path = origin.path + end
            let wanted = Target(backend: request.wanted.backend, path: request.wanted.path + end)
            guard let backend = openBackend(origin, path, to: wanted) else { continue }
            // A guard's own exception is no accident.
            if case .backend(backend, _) = request.passed { continue }
            return detour(kind, of: request, path, through: backend)
        }
        return nil
    }

    /// Tries the paths that a rule may rewrite to the request's.
    private mutating func rewrittenDetour(to request: GuardedRequest, from paths: [String]) -> Detour? {
        for path in paths {
            guard let backend = openBackend(request.origin, path, to: request.wanted) else { continue }
            return detour(.rewrite, of: request, path, through: backend)
        }
        return nil
    }

    private func detour(_ kind: Detour.Kind, of request: GuardedRequest, _ path: String, through backend: Int) -> Detour
    {
        let url = frontends[request.origin.frontend].url(request.origin.host, path)
        return Detour(kind: kind, passed: request.passed, url: url, backend: backends[backend].name)
    }

    private mutating func guardedRequest(_ origin: Origin) -> GuardedRequest? {
        guard let passed = firstGuard(in: run(guarded, origin.frontend, origin.host, origin.path), origin.frontend),
            let wanted = target(origin.frontend, origin.host, origin.path), !logins.contains(wanted.backend)
        else { return nil }
        return GuardedRequest(origin: origin, passed: passed, wanted: wanted)
    }

    /// The backend through which a path reaches the target's path on one of its servers, if it meets no guard.
    private mutating func openBackend(_ origin: Origin, _ path: String, to wanted: Target) -> Int? {
        let trace = run(guarded, origin.frontend, origin.host, path)
        guard case .forwarded(_, let rewritten) = trace.outcome, rewritten ?? path == wanted.path,
            let backend = trace.backend, firstGuard(in: trace, origin.frontend) == nil,
            servers.haveCommonServer(backend, wanted.backend)
        else { return nil }
        return backend
    }

    private func firstGuard(in trace: DryRun.Trace, _ frontend: Int) -> GuardPlace? {
        var own = trace.checkpoints
        var behind = trace.backendCheckpoints
        if case .rule(let rule) = trace.cause { own.append(rule) }
        if case .backendRule(let rule) = trace.cause { behind.append(rule) }
        if let rule = own.first(where: { frontends[frontend].settings.requestRules[$0].keepsClientsOut }) {
            return .frontend(frontend, rule: rule)
        }
        guard let backend = trace.backend else { return nil }
        return behind.first { backends[backend].requestRules[$0].keepsClientsOut }.map { .backend(backend, rule: $0) }
    }
}

extension RequestRule {
    /// Whether the rule admits only some clients, or denies a path to all.
    var keepsClientsOut: Bool { admitsOnlySome || effect == .denies && isSearched }

    var pathPattern: String? {
        for case .expression(.path, let expressions) in conditions { return expressions.first?.text }
        return nil
    }

    /// Like `example(of: .path)`, but also for a pattern.
    fileprivate var somePath: String? {
        example(of: .path)
            ?? pathPattern.map { PatternExample.text(for: $0[...]) }.flatMap { $0.hasPrefix("/") ? $0 : nil }
    }

    /// An end of a path by which the rule chooses a backend.
    fileprivate var exampleSuffix: String? {
        guard backend != nil else { return nil }
        for case .text(.path, let patterns) in conditions {
            if let pattern = patterns.first(where: { $0.fit == .end || $0.fit == .within }) { return pattern.text }
        }
        return pathPattern.map { PatternExample.text(for: $0[...]) }
    }
}
