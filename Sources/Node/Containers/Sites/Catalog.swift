// Catalog: finds the middlewares and login services that labels refer to. A reference with several meanings is an error,
// because a guess would let one project replace another's guard. Pure.

import NodeConfiguration
import NodeSupport
import Proxy

/// The containers that a `forwardauth` middleware asks.
struct LoginService {
    /// Of its backend.
    let name: String
    let port: UInt16
    let containers: [Container]
}

struct Catalog {
    typealias Namesake = (container: Container, isUsable: Bool)

    enum Middleware: Equatable {
        case policy([Configuration.RequestRule])
        case labels(LabelOptions)
    }

    let fileBackends: Set<String>
    /// Those of `fileBackends` that serve a published site.
    let staticSites: Set<String>
    private let policies: [String: Configuration.DockerSection.Policy]
    /// The references that any router may get from its frontend.
    let frontendPolicies: [String]
    let tlsOptions: [String]
    let claims: Claims
    /// By middleware, the containers that define it; the oldest first.
    private var definers: [String: [Container]] = [:]
    /// By their own names and those of their services. It includes refused and former ones, or a namesake would replace them.
    private var named: [String: [Namesake]] = [:]

    init(_ members: [SiteMember], _ claims: Claims, _ file: Configuration) {
        fileBackends = Set(file.backends.map(\.name))
        staticSites = Set(file.backends.filter(\.servesFiles).map(\.name))
        policies = file.docker?.policies ?? [:]
        frontendPolicies = Set((file.docker?.frontendPolicies ?? [:]).values.joined()).sorted()
        tlsOptions = file.docker?.tlsOptions ?? []
        self.claims = claims
        for member in members where member.container.finding != .ignored {
            let container = member.container
            for name in container.labels.middlewares.keys where container.finding == .usable {
                definers[name, default: []].append(container)
            }
            if container.isErased { continue }
            for name in Set([container.name, container.service]) {
                named[name, default: []].append((container, member.error == nil && container.state != .forgotten))
            }
        }
    }

    /// A policy whose name has no provider stands for all providers.
    func policy(_ reference: String) -> Middleware? {
        let names = [
            reference, "\(reference)@docker", "\(Self.key(reference))@docker", String(reference.prefix { $0 != "@" }),
        ]
        guard let name = names.first(where: { policies[$0] != nil }), let policy = policies[name] else { return nil }
        switch policy {
        case .rules(let rules): return .policy(rules)
        case .options(let values):
            var options = LabelOptions(prefix: "docker.policies.\(name)", values)
            let provider = name.hasSuffix("@docker") ? "@docker" : "@file"
            let members = options.list("chain.middlewares").map { $0.contains("@") ? $0 : $0 + provider }
            var qualified = options.values
            if !members.isEmpty { qualified["chain.middlewares"] = members.joined(separator: ",") }
            return .labels(LabelOptions(prefix: options.prefix, members.isEmpty ? values : qualified))
        }
    }

    func middleware(_ reference: String, for container: Container) throws(LabelError) -> Middleware {
        let key = Self.key(reference)
        let isOfFile = reference.hasSuffix("@file")
        if !isOfFile, let own = container.labels.middlewares[key] { return .labels(own) }
        if let policy = policy(reference) { return policy }
        if isOfFile { throw LabelError("\(reference) isn't in docker.policies; add its rules there") }
        // An older container of a project doesn't overrule a newer one by outliving it.
        let lenders = lenders(of: key, to: container)
        var newest = lenders.providers(for: container, preferring: \.isListed)
        newest += lenders.providers(for: container) { _ in true }.filter { !newest.contains($0) }
        guard let options = newest.first?.labels.middlewares[key] else {
            throw LabelError(
                "no container of this host defines \(reference); check its spelling, or add it to docker.policies")
        }
        guard newest.allSatisfy({ $0.labels.middlewares[key] == options }) else {
            throw LabelError(
                "\(newest.map(\.name).listed(atMost: 3)) define \(reference) differently; rename one, or `triad containers forget` one that is gone"
            )
        }
        return .labels(options)
    }

    func login(_ name: String, port: UInt16, for container: Container) throws(LabelError) -> LoginService {
        let namesakes = namesakes(name, for: container).preferring { $0.container.project == container.project }
        let candidates = namesakes.filter(\.isUsable).map(\.container)
        guard let first = candidates.first else {
            if !namesakes.isEmpty { throw LabelError("\(name) is gone, renamed or refused; see `triad containers`") }
            throw LabelError(
                "\(name) is neither a backend of Triad's file nor a container with traefik.enable=true; "
                    + "if it has no labels, add \"\(name):\(port)\" to docker.loginServices")
        }
        guard namesakes.allSatisfy({ $0.container.project == first.project }) else {
            let meant = namesakes.map(\.container.title).listed(atMost: 3)
            throw LabelError(
                "\(name) matches \(meant); remove the one that isn't the login service, and run `triad containers forget PROJECT` for it"
            )
        }
        // The same project may run on another host under other names, as a staging site does.
        let names = candidates.preferring { $0.host == container.host }.preferring(\.isListed)[0].labels.names
        let serving = candidates.filter { $0.labels.names == names && $0.endpoints.contains { $0.port == port } }
        if serving.isEmpty { throw LabelError("\(name) has no service on port \(port); give it a \(Labels.portKey)") }
        let identity = ["login", first.project, name, "\(port)"] + Set(serving.map(\.host.host)).sorted()
        return LoginService(
            name: "\(SiteBuilder.prefix)\(first.project).\(name)".asName(identity: identity), port: port,
            containers: serving)
    }

    func lenders(of key: String, to container: Container) -> [Container] {
        definers[key, default: []].filter { $0.host == container.host }
    }

    func namesakes(_ name: String, for container: Container) -> [Namesake] {
        named[name, default: []].filter { $0.container.host == container.host || claims.isUnlimited($0.container.host) }
    }

    static func key(_ reference: String) -> String {
        reference.dropLast(reference.hasSuffix("@docker") ? "@docker".count : 0).lowercased()
    }
}

extension Catalog.Middleware {
    /// Of a chain.
    var members: [String] {
        guard case .labels(var options) = self else { return [] }
        return options.list("chain.middlewares")
    }

    /// The login services that may be containers.
    var loginNames: [String] {
        switch self {
        case .policy(let rules): rules.compactMap { $0.forwardAuth?.container?.name }
        case .labels(var options): LoginAddress(&options).map { [$0.name] } ?? []
        }
    }
}

extension [Container] {
    /// The newest container of the user's own project, or else of each project.
    func providers(for user: Container, preferring isBetter: (Container) -> Bool) -> [Container] {
        Dictionary(grouping: preferring { $0.project == user.project }, by: \.project).values
            .compactMap { $0.preferring(isBetter).last }.sorted { ($0.name, $0.project) < ($1.name, $1.project) }
    }
}

extension Array {
    /// The elements that pass the test, or all if none does.
    func preferring(_ isBetter: (Element) -> Bool) -> [Element] {
        let better = filter(isBetter)
        return better.isEmpty ? self : better
    }
}
