// FileRoute: one way from a frontend to a backend's servers: a rule with `backend`, a route, or the default backend.
// `triad check`, `triad plan` and `triad docker --check` all take the ways of a configuration from `all`. Pure.

package import Proxy

package struct FileRoute: Sendable {
    /// The part of the frontend that chooses the backend. They are tried in this order.
    package enum Choice: Hashable, Sendable {
        /// An index into the frontend's request rules or, for TCP, its connection rules.
        case rule(Int)
        case route
        case defaultBackend
    }

    /// The values that all ways of one frontend have in common. A frontend may have thousands of ways and of rules, so
    /// its rules are read here, once.
    private final class Shared: Sendable {
        let index: Int
        let frontend: Configuration.Frontend
        let backends: [Configuration.Backend]
        let changingRules: [RequestRule]
        let rewritingRules: [RequestRule]
        /// The rules that control access, and those of them that also apply below a rule with `backend`.
        let accessRules: [RequestRule]
        let guards: [RequestRule]
        let discardedFields: [FieldChange]
        let verifiedHeaders: Set<String>
        let isAnswered: Bool
        let servesPlainHTTP: Bool

        init(_ frontend: Configuration.Frontend, at index: Int, _ backends: [Configuration.Backend]) {
            self.index = index
            self.frontend = frontend
            self.backends = backends
            let own = frontend.settings.requestRules
            changingRules = own.filter { $0.path != nil || !$0.requestFields.isEmpty || $0.forwardAuth != nil }
            rewritingRules = own.filter { $0.path != nil }
            accessRules = own.filter(\.effect.controlsAccess)
            guards = accessRules.filter(\.isGuard)
            discardedFields = own.discardedFields
            isAnswered = frontend.answersAll()
            servesPlainHTTP =
                frontend.settings.mode == .http && !frontend.mayServeHTTPS && !frontend.answersAll(butExceptions: true)
            let reached = frontend.mode == .http ? frontend.backendIndexes : []
            let names = (own + reached.flatMap { backends[$0].settings.requestRules }).flatMap(\.identityHeaders)
            // Clients do send these two, and the login service gets them.
            verifiedHeaders = Set(names.map(RequestRule.folded)).subtracting(["authorization", "cookie"])
        }
    }

    private let shared: Shared
    package let choice: Choice
    /// Includes all requests that take this way. Earlier ways may take some of them.
    package let requests: RequestSet
    package let backendIndex: Int

    /// The ways of all frontends, each frontend's in matching order.
    package static func all(of frontends: [Configuration.Frontend], to backends: [Configuration.Backend]) -> [FileRoute]
    {
        frontends.enumerated().flatMap { all(of: Shared($1, at: $0, backends)) }
    }

    private static func all(of shared: Shared) -> [FileRoute] {
        let frontend = shared.frontend
        var found: [FileRoute] = []
        func add(_ choice: Choice, _ sets: [RequestSet], to backend: Int) {
            found += sets.map { FileRoute(shared: shared, choice: choice, requests: $0, backendIndex: backend) }
        }
        for (index, rule) in frontend.requestRules.enumerated() {
            if let backend = rule.backend { add(.rule(index), rule.conditions.possibleRequests, to: backend) }
        }
        for (index, rule) in frontend.settings.connectionRules.enumerated() {
            let names: [String?] = rule.serverNames.isEmpty ? [nil] : rule.serverNames
            if let backend = rule.backend { add(.rule(index), names.map { RequestSet(host: $0) }, to: backend) }
        }
        for route in frontend.routes { add(.route, [route.requests], to: route.backend) }
        if frontend.settings.hasDefaultBackend { add(.defaultBackend, [RequestSet()], to: frontend.settings.backend) }
        return found
    }

    // MARK: the two ends

    /// The frontend, its name, and its index in the list that `all` was given.
    package var entrance: Configuration.Frontend { shared.frontend }
    package var frontend: String { shared.frontend.settings.name }
    package var frontendIndex: Int { shared.index }
    package var backend: Configuration.Backend { shared.backends[backendIndex] }
    package var servers: Set<ServerTarget> { backend.servesFiles ? [.site(backend.name)] : backend.targets }
    /// Its clients can send any request, and no request rules apply.
    package var isTCP: Bool { shared.frontend.settings.rules.mode != .http }

    // MARK: the rules on the way

    /// The index of the frontend's rule that chooses the backend, if one does.
    package var ruleIndex: Int? { if case .rule(let index) = choice { index } else { nil } }
    /// The same rule, if it is a request rule.
    package var choosingRule: RequestRule? { isTCP ? nil : ruleIndex.map { entrance.settings.requestRules[$0] } }
    /// How many of the frontend's rules the requests pass before their backend is chosen.
    package var passedCount: Int { ruleIndex.map { $0 + 1 } ?? .max }
    /// The frontend's rules that change the path or request headers, or have a login.
    package var changingRules: [RequestRule] { shared.changingRules }
    /// The frontend's rules that change the path.
    package var rewritingRules: [RequestRule] { shared.rewritingRules }
    /// The frontend's guards that the requests meet, and its default answer unless a rule takes them first.
    package var passedGuards: [RequestRule] { isTCP ? [] : ruleIndex == nil ? shared.accessRules : shared.guards }
    /// Whether the frontend has a guard, even one that the requests don't meet.
    package var hasFrontendGuards: Bool { !shared.accessRules.isEmpty }
    /// The changes of the frontend and the backend that replace or remove a header in every request.
    package var discardedFields: [FieldChange] {
        isTCP ? [] : shared.discardedFields + backend.settings.requestRules.discardedFields
    }
    /// A rule responds to every request, as a redirect to HTTPS does, so that none takes this way.
    package var isAnswered: Bool { shared.isAnswered }
    /// false if a proxy in front may terminate TLS, or if a rule responds to every request without TLS.
    package var servesPlainHTTP: Bool { shared.servesPlainHTTP }
    /// The folded names of the headers that only a login or a client certificate supplies.
    package var verifiedHeaders: Set<String> { shared.verifiedHeaders }

    /// It leaves none of `requests` to later ways.
    package var takesAll: Bool {
        guard let ruleIndex else { return true }
        if isTCP { return false }
        let rule = entrance.requestRules[ruleIndex]
        return rule.unless.isEmpty && rule.conditions.hold(for: requests)
    }
}

extension [FileRoute] {
    /// One way for each pair of frontend and backend, ordered by their indexes.
    package var distinctEnds: [FileRoute] {
        var seen: Set<[Int]> = []
        return filter { seen.insert([$0.frontendIndex, $0.backendIndex]).inserted }
            .sorted { ($0.frontendIndex, $0.backendIndex) < ($1.frontendIndex, $1.backendIndex) }
    }
}

extension Configuration {
    package var fileRoutes: [FileRoute] { FileRoute.all(of: frontends, to: backends) }
}

extension Configuration.Frontend {
    /// The backends to which it sends clients.
    package var backendIndexes: [Int] { Set(settings.reachedBackends + routes.map(\.backend)).sorted() }

    /// Whether it terminates TLS, or a proxy in front may.
    fileprivate var mayServeHTTPS: Bool {
        tlsOptions != nil || settings.isClientSecure || !settings.trustedProxies.isEmpty
            || !settings.acceptProxy.isEmpty
    }

    /// Whether a rule responds to every request.
    /// - Parameter butExceptions: also if the rule has `unless` or `notFrom`.
    fileprivate func answersAll(butExceptions: Bool = false) -> Bool {
        settings.requestRules.prefix { $0.backend == nil }.contains { rule in
            rule.answer != nil && (butExceptions || rule.exceptions.isEmpty)
                && rule.conditions.allSatisfy { $0 == .isSecure(false) && !mayServeHTTPS }
        }
    }
}

extension [RequestRule] {
    fileprivate var discardedFields: [FieldChange] {
        filter(\.allConditions.isEmpty).flatMap(\.requestFields).filter { $0.kind != .add }
    }
}
