// BypassSearch: finds the requests that reach a backend past a frontend's password, login, allow list, or denied or
// rate-limited path. BypassSearch+Detours finds those that do it under another path. Pure.
//
// It uses two dry runs: one of the configuration, and one without those guards. The second says which backend and path
// a guarded request leads to. Every other way to that backend's servers is then tried in both. So each finding is a real
// request, but the search may miss some: it derives no request from a header or a query, and few from patterns.
//
// Only dry runs spend the budget. So a loop over routes or rules must make one in each turn, or use an index.

package import Proxy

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

    struct Target: Hashable {
        let backend: Int
        let path: String
    }

    /// The routes of a frontend, and the parts of a request that a guard leaves to them.
    private struct Examples: Hashable {
        let frontend: Int
        let needsHost: Bool
        let needsPath: Bool
    }

    /// Reserved for benchmarks (RFC 2544), so no allow list is likely to have it.
    private static let outsider = SocketAddress(address: "198.18.0.1", port: 0) ?? .unspecified
    static let unknownHost = "unknown.example"
    /// The most rewrites and suffixes that are tried for one request.
    static let triedMax = 8

    let frontends: [Configuration.Frontend]
    let backends: [BackendSettings]
    let routes: [FileRoute]
    /// The rules' texts may need the configured `limits.buffer`.
    private var limits = ProxyLimits()
    /// Bounds the time for a large site: a request costs one, and one more for every 64 rules.
    private(set) var budget = 10_000
    /// How many routes the search has considered. Tests compare that with the spent budget.
    private(set) var steps = 0
    /// The rule of the current search, if it only limits the rate of a path.
    var limit: RequestRule?
    private(set) lazy var guarded: DryRun = dryRun(keepsGuards: true)
    private lazy var unguarded: DryRun = dryRun(keepsGuards: false)
    private(set) lazy var routesByFrontend: [Int: [FileRoute]] = Dictionary(grouping: routes, by: \.frontendIndex)
    private(set) lazy var servers: ServerGroups = ServerGroups(routes, backendCount: backends.count)
    private(set) lazy var rewrites: RewriteIndex = RewriteIndex(frontends, backends, servers, countMax: Self.triedMax)
    private(set) lazy var backendGuards: [[RequestRule]] = backends.map { $0.requestRules.filter(\.keepsClientsOut) }
    private var distinctRoutes: [Examples: [FileRoute]] = [:]
    /// A login service must be reachable without a login.
    private(set) lazy var logins: Set<Int> = Set(
        (frontends.flatMap(\.settings.requestRules) + backends.flatMap(\.requestRules)).compactMap(
            \.forwardAuth?.backend))

    /// - Parameter frontends: those of mode `http`.
    init(_ frontends: [Configuration.Frontend], _ backends: [BackendSettings], routes: [FileRoute], bufferBytes: Int) {
        self.frontends = frontends
        self.backends = backends
        limits.bufferBytes = bufferBytes
        // A warning shows the first request that is found, and the widest ways give the simplest ones.
        self.routes =
            routes.filter { $0.choice == .defaultBackend } + routes.filter { $0.choice == .route }
            + routes.filter { $0.ruleIndex != nil }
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
        guard rule.isSearched, budget > 0 else { return [] }
        limit = rule.limitsPath && !rule.admitsOnlySome ? rule : nil
        let (host, path) = (rule.example(of: .host), rule.example(of: .path))
        // The operator has made an exception for some hosts on purpose.
        let exceptsHosts = rule.exceptions.joined().contains { if case .text(.host, _) = $0 { true } else { false } }
        var found: [Bypass] = []
        var searched: [String: Set<Target>] = [:]
        for origin in routes(for: Examples(frontend: frontend, needsHost: host == nil, needsPath: path == nil)) {
            guard budget > 0 else { break }
            steps += 1
            let host = host ?? origin.someHost
            let path = path ?? origin.examplePath ?? "/"
            guard let target = target(frontend, host, path), !logins.contains(target.backend),
                Self.applies(number, in: run(guarded, frontend, host, path))
            else { continue }
            // Many hosts often lead to one target.
            guard searched[path, default: []].insert(target).inserted else { continue }
            let others = servers.routes(toServersOf: target.backend) { [frontends] other in
                // Another frontend often serves a denied path on purpose, such as metrics on an internal port.
                (other == frontend ? !exceptsHosts : rule.admitsOnlySome) && !frontends[other].requiresCertificates
            }
            for other in others {
                guard budget > 0 else { break }
                steps += 1
                let open = openRequests(
                    to: target, at: path, on: other.someHost, through: other,
                    rewrites: other.entrance.settings.requestRules.lazy.compactMap(\.path))
                found += open.map { Bypass(passed: passed, url: $0.url, frontend: other.entrance.name, way: $0.way) }
                if stopsAtFirst, !found.isEmpty { return found }
            }
        }
        return found
    }

    /// The first route for each distinct example.
    private mutating func routes(for examples: Examples) -> [FileRoute] {
        if let known = distinctRoutes[examples] { return known }
        let all = routesByFrontend[examples.frontend] ?? []
        steps += all.count
        var seen: Set<[String]> = []
        let found = all.filter {
            seen.insert([examples.needsHost ? $0.someHost : "", examples.needsPath ? $0.examplePath ?? "/" : ""])
                .inserted
        }
        distinctRoutes[examples] = found
        return found
    }

    /// A rule that matches doesn't apply if a redirect or a fixed response takes the request first.
    private static func applies(_ number: Int, in trace: DryRun.Trace) -> Bool {
        guard case .forwarded = trace.outcome else { return trace.matchingRules.contains(number) }
        return trace.checkpoints.contains(number)
    }

    /// The requests that reach a target through a route, and meet no guard.
    /// - Parameter rewrites: their prefixes are tried before the path.
    private mutating func openRequests(
        to wanted: Target, at guardedPath: String, on host: String, through route: FileRoute,
        rewrites: some Sequence<PathChange>
    ) -> [(url: String, way: GuardFinding.Way)] {
        let frontend = route.entrance
        let reached = Target(backend: route.backendIndex, path: wanted.path)
        let prefixes = rewrites.prefix(Self.triedMax).map(\.from)
        var prefixByPath = [guardedPath: ""]
        for prefix in (prefixes + [route.examplePath ?? "", ""]).map(\.withoutFinalSlash) {
            prefixByPath[prefix + wanted.path] = prefix
        }
        var found: [(url: String, way: GuardFinding.Way)] = []
        for (path, prefix) in prefixByPath.sorted(by: { $0.key < $1.key }) {
            guard target(route.frontendIndex, host, path) == reached else { continue }
            let trace = run(guarded, route.frontendIndex, host, path)
            let checkpoints =
                trace.checkpoints.map { frontend.settings.requestRules[$0] }
                + trace.backendCheckpoints.map { backends[reached.backend].requestRules[$0] }
            guard case .forwarded(let backend, _) = trace.outcome, !checkpoints.contains(where: \.admitsOnlySome),
                limit == nil || !checkpoints.contains(where: { $0.rateLimit != nil && !$0.conditions.isEmpty })
            else { continue }
            let way = GuardFinding.Way(
                host: route.exampleHost, path: route.examplePath.flatMap { path.hasPrefix($0) ? $0 : nil },
                prefix: prefix, backend: backend,
                guardedBackend: reached == wanted ? nil : backends[wanted.backend].name)
            found.append((url: frontend.url(host, path), way: way))
        }
        return found
    }

    mutating func target(_ frontend: Int, _ host: String, _ path: String) -> Target? {
        let trace = run(unguarded, frontend, host, path)
        guard case .forwarded(_, let rewritten) = trace.outcome, let backend = trace.backend else { return nil }
        return Target(backend: backend, path: rewritten ?? path)
    }

    mutating func run(_ dryRun: DryRun, _ frontend: Int, _ host: String, _ path: String) -> DryRun.Trace {
        budget -= 1 + frontends[frontend].requestRules.count / 64
        var request = SampledRequest(local: dryRun.settings.frontends[frontend].address, client: Self.outsider)
        request.head = ["\(limit?.example(of: .method) ?? "GET") \(path) HTTP/1.1", "Host: \(host)"]
        return dryRun.run(request, listsRules: true) { _ in false }
    }

    /// The frontends are reduced to their routes and rules, and numbered by their ports.
    private func dryRun(keepsGuards: Bool) -> DryRun {
        func kept(_ rules: [RequestRule]) -> [RequestRule] {
            rules.map { rule in
                guard !keepsGuards, rule.isSearched else { return rule }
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
        return DryRun(ProxySettings(frontends: reduced, backends: backends, limits: limits))
    }
}

extension Configuration.Frontend {
    var requiresCertificates: Bool { if case .required = self.tls?.clientCertificates { true } else { false } }

    func url(_ host: String, _ path: String) -> String {
        let isStandard = self.port == (self.tls == nil ? 80 : 443)
        return "\(self.tls == nil ? "http" : "https")://\(host)\(isStandard ? "" : ":\(self.port)")\(path)"
    }
}

extension FileRoute {
    /// A host and a path that take this way; nil if any does.
    var exampleHost: String? { requests.host?.replacing("*", with: "any") }
    var examplePath: String? {
        requests.path == RequestSet.anyPath ? choosingRule?.example(of: .path) : requests.path.text
    }
    var someHost: String { exampleHost ?? BypassSearch.unknownHost }
}

extension RequestRule {
    /// The guards whose bypasses are searched: those that admit only some clients, or deny or limit a path on all hosts.
    var isSearched: Bool {
        admitsOnlySome || limitsPath || admitsOnlyPaths
            || effect.isGuard && answer != nil && conditions.count == 1 && example(of: .path) != nil
    }

    /// Whether the rule denies all requests, except those for some paths.
    private var admitsOnlyPaths: Bool {
        effect == .denies && conditions.isEmpty && !exceptions.isEmpty && exceptions.joined().allSatisfy(\.isOnPath)
    }

    /// Whether the rule limits the rate of a path on all hosts, for all methods or some.
    fileprivate var limitsPath: Bool {
        rateLimit != nil && example(of: .path) != nil && conditions.count == (example(of: .method) == nil ? 1 : 2)
    }

    /// Whether the rule requires a password or a login, or denies all clients but some.
    package var admitsOnlySome: Bool {
        if users != nil || forwardAuth != nil { return true }
        return effect.isGuard && answer != nil && answer != .status(503)
            && exceptions.joined().contains {
                switch $0 {
                case .source, .listed, .text(.field, _), .expression(.field, _): true
                default: false
                }
            }
    }

    /// A host or path that meets the rule's first condition on it.
    func example(of part: RequestPart) -> String? {
        for case .text(part, let patterns) in conditions {
            guard let pattern = patterns.first else { continue }
            return [.end, .within].contains(pattern.fit)
                ? (part == .host ? "any" : "/any") + pattern.text : pattern.text
        }
        return nil
    }
}

extension String {
    var withoutFinalSlash: String { hasSuffix("/") ? String(dropLast()) : self }
}
