// MiddlewareChain: translates a router's middlewares into the rules of its backend. Pure.
//
// A middleware sees the request as the earlier ones have changed it, but all rules of a list see the same request. So a
// chain is refused if one of its middlewares depends on such a change. A guard also sees the path that a later middleware
// produces, so it gets an exception for that.

import NodeConfiguration
import NodeSupport
import Proxy

struct MiddlewareChain {
    typealias Rule = Configuration.RequestRule

    /// A middleware that restricts access.
    struct Guard {
        let name: String
        var rules: [Rule]

        var checksPassword: Bool { rules.map(\.settings).filter(\.effect.isGuard).allSatisfy { $0.users != nil } }
    }

    /// It also ends chains that contain themselves.
    static let lengthMax = 32

    private let router: Labels.Router
    private let container: Container
    private let catalog: Catalog
    private let reader: FragmentReader
    private let use: MiddlewareRules.Use
    private var requestRules: [Rule] = []
    /// In reverse order, because a response passes the first middleware last.
    private var responseRules: [Rule] = []
    private var length = 0
    private var textBytes = 0
    /// The middleware that has changed the path, and by their folded names those that have changed headers.
    private var pathChanger: String?
    private var headerChangers: [String: String] = [:]
    /// Writes the backend's `compress`.
    private(set) var compression: FragmentReader.Fragment = { _ in }
    private(set) var logins: [LoginService] = []
    private(set) var guards: [Guard] = []
    private(set) var omissions: [String] = []

    var rules: [Rule] { requestRules + responseRules }

    /// - Parameter frontends: one of `Entrypoints.groups`.
    init(
        of router: Labels.Router, on frontends: [Entrypoints.Frontend], in container: Container, _ catalog: Catalog,
        _ reader: FragmentReader
    ) throws(LabelError) {
        self.router = router
        self.container = container
        self.catalog = catalog
        self.reader = reader
        use = MiddlewareRules.Use(hosts: router.hosts, servesPlainHTTP: frontends.contains { !$0.isSecure })
        if let name = router.tlsOptions, !catalog.tlsOptions.contains(name) {
            throw router.error(
                "tls.options",
                "labels can't change TLS options; set them on the frontend, and add \(name) to docker.tlsOptions")
        }
        for name in frontends.first?.policies ?? [] { try add(name, isOfFrontend: true) }
        for name in router.middlewares { try add(name, isOfFrontend: false) }
        guard router.hasNoService else { return }
        let notFound = Configuration.Backend.answering(404).requestRules
        requestRules += notFound
        if router.divertsRequests { guards.append(Guard(name: Labels.Router.noService, rules: notFound)) }
    }

    /// - Parameter isOfFrontend: the container's own middleware of that name can't replace a policy.
    private mutating func add(_ name: String, isOfFrontend: Bool) throws(LabelError) {
        length += 1
        guard length <= Self.lengthMax else {
            throw router.error("middlewares", "has more than \(Self.lengthMax) entries, or a chain contains itself")
        }
        let middleware: Catalog.Middleware
        if isOfFrontend {
            guard let policy = catalog.policy(name) else {
                throw LabelError(
                    "docker.frontendPolicies: a chain uses \(name), which isn't in docker.policies; add it there")
            }
            middleware = policy
        } else {
            do { middleware = try catalog.middleware(name, for: container) } catch {
                throw router.error("middlewares", error.text)
            }
        }
        switch middleware {
        case .policy(var rules):
            for (index, rule) in rules.enumerated() {
                guard let login = rule.forwardAuth?.container else { continue }
                do {
                    let backend = try addLogin(login.name, port: login.port)
                    rules[index].forwardAuth?.backendName = backend
                } catch { throw router.error("middlewares", "\(name): \(error.text)") }
            }
            try append(rules, of: name)
        case .labels(let options):
            let translated = try MiddlewareRules(options, use, reader) { try addLogin($0.name, port: $0.port) }
            for member in translated.members { try add(member, isOfFrontend: isOfFrontend) }
            compression = translated.compression ?? compression
            omissions += translated.omissions
            try append(translated.rules, of: name)
        }
    }

    /// - Returns: the name of the service's backend.
    private mutating func addLogin(_ name: String, port: UInt16) throws(LabelError) -> String {
        if catalog.staticSites.contains(name) { throw LabelError(Configuration.Backend.refusalOfLogins(for: name)) }
        if catalog.fileBackends.contains(name) { return name }
        let login = try catalog.login(name, port: port, for: container)
        logins.append(login)
        return login.name
    }

    private mutating func append(_ rules: [Rule], of name: String) throws(LabelError) {
        let settings = rules.map(\.settings)
        textBytes += settings.reduce(0) { $0 + $1.textBytes }
        let count = requestRules.count + responseRules.count + rules.count
        guard count <= RequestRule.countMax, textBytes <= RequestRule.textsBytesMax else {
            throw router.error("middlewares", "need more rules than a backend may have; simplify \(name)")
        }
        for rule in settings {
            // Triad writes X-Forwarded-Proto for a login service itself.
            let seen =
                rule.forwardAuth != nil
                ? headerChangers.keys.filter { $0 != "x-forwarded-proto" }.sorted() : rule.neededHeaders
            let earlier = (rule.needsPath ? pathChanger : nil) ?? seen.compactMap { headerChangers[$0] }.first
            if let earlier {
                throw router.error(
                    "middlewares", "\(name) wouldn't see the changes of \(earlier); put it first, or merge them")
            }
        }
        for rule in settings {
            if let change = rule.path { exempt(RewriteScope(RuleScope(rule), change), of: name) }
        }
        if settings.contains(where: \.effect.isGuard) { guards.append(Guard(name: name, rules: rules)) }
        if settings.contains(where: { $0.path != nil }) { pathChanger = name }
        for change in settings.flatMap(\.requestFields) { headerChangers[RequestRule.folded(change.name)] = name }
        requestRules += zip(rules, settings).filter { !$1.changesOnlyResponses }.map(\.0)
        responseRules.insert(contentsOf: zip(rules, settings).filter { $1.changesOnlyResponses }.map(\.0), at: 0)
    }

    /// Keeps the guards of earlier middlewares from matching the result of a rewrite.
    private mutating func exempt(_ rewrite: RewriteScope, of name: String) {
        /// Returns false if the rule needs an exception that can't be expressed.
        func exempt(from rule: inout Rule) -> Bool {
            let scope = RuleScope(rule.settings)
            guard rule.settings.isGuard, !rewrite.entrances(into: scope).isEmpty else { return true }
            guard let exemption = rewrite.exemption(from: scope) else { return false }
            rule.unless.append(exemption)
            return true
        }
        for index in requestRules.indices { _ = exempt(from: &requestRules[index]) }
        for index in guards.indices {
            for number in guards[index].rules.indices where !exempt(from: &guards[index].rules[number]) {
                let text =
                    "\(guards[index].name) also applies to the path that \(name) produces; exempt those requests with unless"
                let omission = router.error("middlewares", text).text
                if !omissions.contains(omission) { omissions.append(omission) }
            }
        }
    }
}

extension RequestRule {
    fileprivate var changesOnlyResponses: Bool {
        effect != .checks && answer == nil && path == nil && requestFields.isEmpty
    }

    fileprivate var needsPath: Bool {
        if case .redirection = answer { return true }
        return path != nil || forwardAuth != nil || examines(.path)
    }

    /// In folded form.
    fileprivate var neededHeaders: [String] {
        examinedHeaders.map(Self.folded) + (users == nil ? [] : ["authorization"]) + (examines(.host) ? ["host"] : [])
    }

    private func examines(_ part: RequestPart) -> Bool {
        allConditions.contains {
            switch $0 {
            case .text(part, _), .expression(part, _): true
            default: false
            }
        }
    }
}
