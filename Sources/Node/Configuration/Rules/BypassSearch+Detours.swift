// BypassSearch+Detours: finds the requests that reach a guarded resource of a server under another path, which takes
// another route or misses the guard. Pure.
//
// The data plane refuses none of them, because the same paths are ordinary on other sites. So they get a warning.

import Proxy

extension BypassSearch {
    struct Detour {
        enum Kind: Hashable {
            /// A rule chooses another backend by the end of the path.
            case suffix
            /// A rule rewrites the path to the guarded one.
            case rewrite
            /// The guarded backend has only the path without its trailing slash.
            case slash
        }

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

    /// The most rewrites and suffixes that are tried for one origin.
    private static var triedMax: Int { 8 }

    /// At most one for each guard and kind.
    mutating func detours() -> [Detour] {
        limit = nil
        let backendsRewrite = backends.contains { $0.requestRules.contains { $0.path != nil } }
        var found: [Detour] = []
        for frontend in frontends.indices {
            let rules = frontends[frontend].settings.requestRules
            let suffixes = rules.compactMap(\.exampleSuffix)
            let mayRewrite = backendsRewrite || rules.contains { $0.path != nil }
            for origin in origins(of: frontend) where budget > 0 {
                var detours: [Detour?] = []
                if mayRewrite { detours.append(rewrittenDetour(to: origin)) }
                if origin.isExact { detours.append(detour(.slash, to: origin, adding: ["/"])) }
                if !suffixes.isEmpty {
                    var below = origin
                    below.path = origin.path.withoutFinalSlash + "/any"
                    detours.append(detour(.suffix, to: below, adding: suffixes))
                }
                for case let detour? in detours
                where !found.contains(where: { $0.kind == detour.kind && $0.passed == detour.passed }) {
                    found.append(detour)
                }
            }
        }
        return found
    }

    /// One request for each guard of a frontend, and for each of its ways to a backend's guards.
    private mutating func origins(of frontend: Int) -> [Origin] {
        let ways = routesByFrontend[frontend] ?? []
        let own = frontends[frontend].settings.requestRules.filter(\.keepsClientsOut)
        var found: [Origin] = []
        for rule in own {
            let hosts = rule.example(of: .host).map { [$0] } ?? ways.prefix(Self.triedMax).map(\.someHost)
            found += hosts.map { Origin(frontend: frontend, host: $0, path: rule.somePath ?? "/") }
        }
        for way in ways {
            let path = way.examplePath ?? way.choosingRule?.somePath ?? "/"
            let isExact = (way.requests.path.fit == .exact || way.choosingRule != nil) && !path.hasSuffix("/")
            for rule in backends[way.backendIndex].requestRules where rule.keepsClientsOut {
                let host = way.exampleHost ?? rule.example(of: .host) ?? Self.unknownHost
                found.append(Origin(frontend: frontend, host: host, path: path, isExact: isExact))
                if let guarded = rule.somePath { found.append(Origin(frontend: frontend, host: host, path: guarded)) }
            }
        }
        var seen: Set<Origin> = []
        return found.filter { seen.insert($0).inserted }
    }

    /// Tries the origin's path with each of these ends.
    private mutating func detour(_ kind: Detour.Kind, to origin: Origin, adding ends: [String]) -> Detour? {
        guard let (passed, wanted) = guardedTarget(of: origin) else { return nil }
        for end in ends.prefix(Self.triedMax) {
            let path = origin.path + end
            guard let backend = openBackend(origin, path, to: Target(backend: wanted.backend, path: wanted.path + end))
            else { continue }
            // A guard's own exception is no accident.
            if case .backend(backend, _) = passed { continue }
            return detour(kind, past: passed, origin, path, through: backend)
        }
        return nil
    }

    /// Tries the paths that a rule of the frontend, or of a backend with the same servers, rewrites to the origin's.
    private mutating func rewrittenDetour(to origin: Origin) -> Detour? {
        guard let (passed, wanted) = guardedTarget(of: origin) else { return nil }
        let sharing = Set(routes(toServersOf: wanted.backend).map(\.backendIndex)).sorted()
        let rules = frontends[origin.frontend].settings.requestRules + sharing.flatMap { backends[$0].requestRules }
        let paths = rules.lazy.map { $0.exampleSources(of: wanted.path) }.filter { !$0.isEmpty }
        for path in Array(paths.prefix(Self.triedMax)).joined() {
            guard let backend = openBackend(origin, path, to: wanted) else { continue }
            return detour(.rewrite, past: passed, origin, path, through: backend)
        }
        return nil
    }

    private func detour(
        _ kind: Detour.Kind, past passed: GuardPlace, _ origin: Origin, _ path: String, through backend: Int
    )
        -> Detour
    {
        let url = frontends[origin.frontend].url(origin.host, path)
        return Detour(kind: kind, passed: passed, url: url, backend: backends[backend].name)
    }

    /// The guard that the origin meets, and where it leads behind that.
    private mutating func guardedTarget(of origin: Origin) -> (GuardPlace, Target)? {
        if case .required = frontends[origin.frontend].tls?.clientCertificates { return nil }
        guard let passed = firstGuard(in: run(guarded, origin.frontend, origin.host, origin.path), origin.frontend),
            let wanted = target(origin.frontend, origin.host, origin.path), !logins.contains(wanted.backend)
        else { return nil }
        return (passed, wanted)
    }

    /// The backend through which a path reaches the target's path on one of its servers, if it meets no guard.
    private mutating func openBackend(_ origin: Origin, _ path: String, to wanted: Target) -> Int? {
        let trace = run(guarded, origin.frontend, origin.host, path)
        guard case .forwarded(_, let rewritten) = trace.outcome, rewritten ?? path == wanted.path,
            let backend = trace.backend, firstGuard(in: trace, origin.frontend) == nil,
            routes(toServersOf: wanted.backend).contains(where: { $0.backendIndex == backend })
        else { return nil }
        return backend
    }

    private func firstGuard(in trace: DryRun.Trace, _ frontend: Int) -> GuardPlace? {
        var own = trace.gates
        var behind = trace.backendGates
        if case .rule(let rule) = trace.cause { own.append(rule) }
        if case .backendRule(let rule) = trace.cause { behind.append(rule) }
        if let rule = own.first(where: { frontends[frontend].settings.requestRules[$0].keepsClientsOut }) {
            return .frontend(frontend, rule: rule)
        }
        guard let backend = trace.backend else { return nil }
        return behind.first { backends[backend].requestRules[$0].keepsClientsOut }.map { .backend(backend, rule: $0) }
    }
}

extension FileRoute {
    fileprivate var someHost: String { exampleHost ?? BypassSearch.unknownHost }
}

extension RequestRule {
    /// Whether the rule admits only some clients, or denies a path to all.
    fileprivate var keepsClientsOut: Bool { admitsOnlySome || effect == .denies && isSearched }

    private var pathPattern: String? {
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

    /// Paths that the rule may rewrite to this one, if it replaces the beginning of paths.
    fileprivate func exampleSources(of wanted: String) -> [String] {
        guard let change = path else { return [] }
        var prefixes = [change.from]
        var replacement = change.to
        if let template = change.template {
            guard let pattern = pathPattern, !template.captures.isEmpty,
                let rest = (pattern.ranges(of: ".*") + pattern.ranges(of: ".+")).map(\.lowerBound).max()
            else { return [] }
            prefixes = [false, true].map { PatternExample.text(for: pattern[..<rest], takingLast: $0) }
            replacement = if case .text(let start) = template.pieces.first { start } else { "" }
        }
        guard wanted.hasPrefix(replacement.withoutFinalSlash) else { return [] }
        let rest = String(wanted.dropFirst(replacement.withoutFinalSlash.count))
        return prefixes.map { $0.withoutFinalSlash + rest }.filter { $0.hasPrefix("/") }
    }
}
