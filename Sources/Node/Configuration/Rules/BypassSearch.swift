// BypassSearch: finds the requests that reach a backend past a frontend's password, login, allow list, or denied or
// rate-limited path. Pure.
//
// It uses two dry runs: one of the configuration, and one without those guards. The second says which backend and path
// a guarded request leads to. Every other entrance to that backend is then tried in both. So each finding is a real
// request, but the search may miss some: it derives no request from a regular expression, a header or a query.

import Proxy

struct BypassSearch {
    struct Guard: Hashable {
        let frontend: Int
        let rule: Int
    }

    struct Bypass: Hashable {
        let passed: Guard
        let url: String
        let frontend: String
        let way: GuardFinding.Way
    }

    /// A frontend's default, route or rule that leads to a backend.
    private struct Entrance {
        let frontend: Int
        let backend: Int
        var host: String?
        var path: String?
    }

    private struct Target: Hashable {
        let backend: Int
        let path: String
    }

    /// Reserved for benchmarks (RFC 2544), so no allow list is likely to have it.
    private static let outsider = SocketAddress(address: "198.18.0.1", port: 0) ?? .unspecified
    private static let unknownHost = "unknown.example"

    private let frontends: [Configuration.Frontend]
    private let backends: [BackendSettings]
    /// Bounds the time for a large site: a request costs one, and one more for every 64 rules.
    private var budget = 10_000
    /// The rule of the current search, if it only limits the rate of a path.
    private var limit: RequestRule?
    private lazy var guarded: DryRun = dryRun(keepsGuards: true)
    private lazy var unguarded: DryRun = dryRun(keepsGuards: false)
    private lazy var entrances: [[Entrance]] = frontends.indices.map(findEntrances)
    private lazy var entrancesByBackend: [Int: [Entrance]] = Dictionary(grouping: entrances.joined(), by: \.backend)
    /// A login service must be reachable without a login.
    private lazy var logins: Set<Int> = Set(
        (frontends.flatMap(\.settings.requestRules) + backends.flatMap(\.requestRules)).compactMap(
            \.forwardAuth?.backend))

    /// - Parameter frontends: those of mode `http`.
    init(_ frontends: [Configuration.Frontend], _ backends: [BackendSettings]) {
        (self.frontends, self.backends) = (frontends, backends)
    }

    var isComplete: Bool { budget > 0 }

    /// - Parameter rules: for each frontend, the indexes of the rules to examine.
    mutating func bypasses(of rules: [Range<Int>]) -> [Bypass] {
        let guards = rules.enumerated().flatMap { frontend, rules in rules.map { Guard(frontend: frontend, rule: $0) } }
        // WHY two passes: a guard with many bypasses must not use up the budget before the others have had their turn.
        let first = guards.compactMap { bypasses(past: $0, stopsAtFirst: true).first }
        let all = first.flatMap { [$0] + bypasses(past: $0.passed, stopsAtFirst: false) }
        var seen: Set<Bypass> = []
        return all.filter { seen.insert($0).inserted }
    }

    private mutating func bypasses(past passed: Guard, stopsAtFirst: Bool) -> [Bypass] {
        let frontend = passed.frontend
        let number = passed.rule
        let rule = frontends[frontend].settings.requestRules[number]
        guard rule.restricts, budget > 0 else { return [] }
        limit = rule.limitsPath && !rule.admitsOnlySome ? rule : nil
        let (host, path) = (rule.example(of: .host), rule.example(of: .path))
        // The operator has made an exception for some hosts on purpose.
        let exceptsHosts = rule.exceptions.joined().contains { if case .text(.host, _) = $0 { true } else { false } }
        var found: [Bypass] = []
        var searched: [String: Set<Target>] = [:]
        var tried: Set<[String]> = []
        for origin in entrances[frontend] where budget > 0 {
            let (host, path) = (host ?? origin.host ?? Self.unknownHost, path ?? origin.path ?? "/")
            guard tried.insert([host, path]).inserted, let target = target(frontend, host, path),
                !logins.contains(target.backend), Self.applies(number, in: run(guarded, frontend, host, path))
            else { continue }
            // Many hosts often lead to one target.
            guard searched[path, default: []].insert(target).inserted else { continue }
            for other in entrancesByBackend[target.backend] ?? [] where budget > 0 {
                // Another frontend often serves a denied path on purpose, such as metrics on an internal port.
                if other.frontend == frontend ? exceptsHosts : !rule.admitsOnlySome { continue }
                found += bypasses(past: passed, at: path, through: other, to: target)
                if stopsAtFirst, !found.isEmpty { return found }
            }
        }
        return found
    }

    /// A rule that matches doesn't apply if an earlier one has chosen a backend, as for an ACME path on another server.
    private static func applies(_ number: Int, in trace: DryRun.Trace) -> Bool {
        guard case .forwarded = trace.outcome else { return trace.matchingRules.contains(number) }
        return trace.gates.contains(number)
    }

    private mutating func bypasses(
        past passed: Guard, at guardedPath: String, through entrance: Entrance, to wanted: Target
    ) -> [Bypass] {
        let frontend = frontends[entrance.frontend]
        if case .required = frontend.tls?.clientCertificates { return [] }
        let host = entrance.host ?? Self.unknownHost
        let prefixes = frontend.settings.requestRules.lazy.compactMap(\.path?.from).prefix(8)
        var prefixByPath = [guardedPath: ""]
        for prefix in (prefixes + [entrance.path ?? "", ""]).map(\.withoutFinalSlash) {
            prefixByPath[prefix + wanted.path] = prefix
        }
        var found: [Bypass] = []
        for (path, prefix) in prefixByPath.sorted(by: { $0.key < $1.key }) {
            guard target(entrance.frontend, host, path) == wanted else { continue }
            let trace = run(guarded, entrance.frontend, host, path)
            let gates =
                trace.gates.map { frontend.settings.requestRules[$0] }
                + trace.backendGates.map { backends[wanted.backend].requestRules[$0] }
            guard case .forwarded(let backend, _) = trace.outcome, !gates.contains(where: \.admitsOnlySome),
                limit == nil || !gates.contains(where: { $0.rateLimit != nil && !$0.conditions.isEmpty })
            else { continue }
            let (scheme, standard) = frontend.tls == nil ? ("http", 80) : ("https", 443)
            let port = frontend.port == standard ? "" : ":\(frontend.port)"
            let route = entrance.path.flatMap { path.hasPrefix($0) ? $0 : nil }
            let way = GuardFinding.Way(host: entrance.host, path: route, prefix: prefix, backend: backend)
            found.append(
                Bypass(passed: passed, url: "\(scheme)://\(host)\(port)\(path)", frontend: frontend.name, way: way))
        }
        return found
    }

    private mutating func target(_ frontend: Int, _ host: String, _ path: String) -> Target? {
        let trace = run(unguarded, frontend, host, path)
        guard case .forwarded(_, let rewritten) = trace.outcome, let backend = trace.backend else { return nil }
        return Target(backend: backend, path: rewritten ?? path)
    }

    private mutating func run(_ dryRun: DryRun, _ frontend: Int, _ host: String, _ path: String) -> DryRun.Trace {
        budget -= 1 + frontends[frontend].requestRules.count / 64
        var request = SampledRequest(local: dryRun.settings.frontends[frontend].address, client: Self.outsider)
        request.head = ["\(limit?.example(of: .method) ?? "GET") \(path) HTTP/1.1", "Host: \(host)"]
        return dryRun.run(request, listsRules: true) { _ in false }
    }

    private func findEntrances(of index: Int) -> [Entrance] {
        let frontend = frontends[index]
        var all = frontend.hasDefaultBackend ? [Entrance(frontend: index, backend: frontend.backend)] : []
        all += frontend.routes.map {
            Entrance(frontend: index, backend: $0.backend, host: $0.host?.replacing("*", with: "any"), path: $0.path)
        }
        for rule in frontend.settings.requestRules {
            guard let backend = rule.backend else { continue }
            all.append(
                Entrance(
                    frontend: index, backend: backend, host: rule.example(of: .host), path: rule.example(of: .path)))
        }
        return all
    }

    /// The frontends are reduced to their routes and rules, and numbered by their ports.
    private func dryRun(keepsGuards: Bool) -> DryRun {
        func kept(_ rules: [RequestRule]) -> [RequestRule] {
            rules.map { rule in
                guard !keepsGuards, rule.restricts else { return rule }
                var rule = rule
                (rule.users, rule.forwardAuth) = (nil, nil)
                if case .status(400...) = rule.answer { rule.answer = nil }
                return rule
            }
        }
        let reduced = frontends.enumerated().map { index, frontend in
            let address = Self.outsider.at(UInt16(clamping: index + 1))
            var settings = FrontendSettings(name: frontend.name, address: address, backend: frontend.backend)
            (settings.hasDefaultBackend, settings.routes) = (frontend.hasDefaultBackend, frontend.routes.map(\.rule))
            settings.requestRules = kept(frontend.settings.requestRules)
            settings.isClientSecure = frontend.isClientSecure || frontend.tls != nil
            return settings
        }
        var backends = backends
        for index in backends.indices { backends[index].requestRules = kept(backends[index].requestRules) }
        return DryRun(ProxySettings(frontends: reduced, backends: backends))
    }
}

extension RequestRule {
    /// Whether the rule admits only some clients, or denies or limits a path on all hosts.
    fileprivate var restricts: Bool {
        admitsOnlySome || limitsPath || isGuard && answer != nil && conditions.count == 1 && example(of: .path) != nil
    }

    /// Whether the rule limits the rate of a path on all hosts, for all methods or some.
    fileprivate var limitsPath: Bool {
        rateLimit != nil && example(of: .path) != nil && conditions.count == (example(of: .method) == nil ? 1 : 2)
    }

    /// Whether the rule requires a password or a login, or denies all clients but some.
    fileprivate var admitsOnlySome: Bool {
        if users != nil || forwardAuth != nil { return true }
        return isGuard && answer != nil && answer != .status(503)
            && exceptions.joined().contains {
                switch $0 {
                case .source, .listed, .text(.field, _), .expression(.field, _): true
                default: false
                }
            }
    }

    /// A host or path that meets the rule's first condition on it.
    fileprivate func example(of part: RequestPart) -> String? {
        for case .text(part, let patterns) in conditions {
            guard let pattern = patterns.first else { continue }
            return [.end, .within].contains(pattern.fit)
                ? (part == .host ? "any" : "/any") + pattern.text : pattern.text
        }
        return nil
    }
}

extension String {
    fileprivate var withoutFinalSlash: String { hasSuffix("/") ? String(dropLast()) : self }
}
