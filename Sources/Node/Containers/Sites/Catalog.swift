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
    private let policies: [String: [Configuration.RequestRule]]
    let claims: Claims
    /// By middleware, the containers that define it; the oldest first.
    private var definers: [String: [Container]] = [:]
    /// By their own names and those of their services. It includes refused and former ones, or a namesake would replace them.
    private var named: [String: [Namesake]] = [:]

    init(_ members: [SiteMember], _ claims: Claims, _ file: Configuration) {
        (fileBackends, policies, self.claims) = (Set(file.backends.map(\.name)), file.docker?.policies ?? [:], claims)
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

    func middleware(_ reference: String, for container: Container) throws(LabelError) -> Middleware {
        let (name, key) = (String(reference.prefix { $0 != "@" }), Self.key(reference))
        let isOfFile = reference == "\(name)@file"
        if let own = container.labels.middlewares[key] { return .labels(own) }
        if let rules = policies[name] { return .policy(rules) }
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
                "\(name) is neither a backend of Triad's file nor a container with traefik.enable=true")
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
