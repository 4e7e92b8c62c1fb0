// Routing: a configuration prepared for dry runs, and the words for their results. `triad plan` and `triad explain`
// share it.

import Gossip
import NodeConfiguration
import NodeSites
import NodeSupport
import Proxy

struct Routing {
    /// Browsers give up after about 20 redirects.
    private static let redirectsMax = 20

    let configuration: Configuration
    let dryRun: DryRun
    let servers: ServerList
    /// The backends that have no server that could get a request, whatever the health checks say, or no release.
    let emptyBackends: Set<String>
    let routes: [FileRoute]
    /// One of `routes` for each pair of frontend and backend.
    let entrances: [FileRoute]
    private let backendsByName: [String: Configuration.Backend]

    init(_ configuration: Configuration, table: BackendTable?) {
        self.configuration = configuration
        dryRun = DryRun(configuration.proxySettings(workers: 1))
        servers = ServerList(configuration: configuration, table: table ?? BackendTable())
        let releases = table.map { AgreedReleases.all(in: $0.documents) }
        let empty = zip(configuration.backends, servers.backends).filter { backend, servers in
            // Without a table, nothing is known about releases.
            if backend.servesFiles { return releases != nil && releases?[backend.name]?.list?.current == nil }
            // DNS or the autoscaler may supply servers that are not known yet.
            let isPending = backend.servers.contains { server in
                server.hostName != nil && !servers.contains { $0.id.server == server.id }
            }
            return !isPending && backend.discovery == nil && backend.autoscale == nil
                && !servers.contains { $0.weight > 0 && $0.admin == .ready }
        }
        routes = configuration.fileRoutes
        entrances = routes.distinctEnds
        emptyBackends = Set(empty.map(\.0.name))
        backendsByName = Dictionary(configuration.backends.map { ($0.name, $0) }) { first, _ in first }
    }

    func backend(named name: String) -> Configuration.Backend? { backendsByName[name] }

    func frontend(_ trace: DryRun.Trace) -> FrontendSettings? { trace.frontend.map { dryRun.settings.frontends[$0] } }

    /// Whether the client gets a server, or a response of Triad's that is not an error.
    func serves(_ trace: DryRun.Trace) -> Bool {
        guard emptyBackends.isDisjoint(with: logins(trace)) else { return false }
        return switch trace.outcome {
        case .closed, .rejected: false
        case .accepted: true
        case .response(let status, _): status < 400
        case .forwarded(let backend, _): !emptyBackends.contains(backend)
        }
    }

    /// The labels that define the backend that the frontend chose, if any.
    func origin(_ trace: DryRun.Trace) -> String? { trace.backend.flatMap { configuration.backends[$0].origin } }

    /// The rules of the backend that the frontend chose.
    func backendRules(_ trace: DryRun.Trace) -> [RequestRule] {
        trace.backend.map { dryRun.settings.backends[$0].requestRules } ?? []
    }

    /// The rules of the frontend and the backend whose checkpoints the request meets, in order.
    func checkpoints(_ trace: DryRun.Trace) -> [RequestRule] {
        let (first, second) = (frontend(trace)?.requestRules ?? [], backendRules(trace))
        return trace.checkpoints.map { first[$0] } + trace.backendCheckpoints.map { second[$0] }
    }

    /// The backends of the login services that must allow the request.
    func logins(_ trace: DryRun.Trace) -> [String] {
        checkpoints(trace).compactMap(\.forwardAuth).map { configuration.backends[$0.backend].name }
    }

    /// The body that a rule gives the response, if any.
    func body(_ trace: DryRun.Trace) -> ErrorPage? {
        if case .backendRule(let index) = trace.cause { return backendRules(trace)[index].body }
        guard case .rule(let index) = trace.cause, frontend(trace)?.mode == .http else { return nil }
        return frontend(trace)?.requestRules[index].body
    }

    /// Whether the cluster is to order a certificate for the host.
    func orders(_ host: String) -> Bool {
        let wildcard = "*" + host.drop { $0 != "." }
        return configuration.orderedSites.contains { $0.names.contains(host) || $0.names.contains(wildcard) }
    }

    /// `rule 3` or `route 1`, counted from 1; nil if the frontend's default applies.
    func cause(_ trace: DryRun.Trace) -> String? {
        switch trace.cause {
        case .frontend: trace.outcome == .response(status: 404, location: nil) ? "no route matches" : nil
        case .backendRule(let index): backendRule(index, trace)
        case .route where origin(trace) != nil: "a container's labels"
        case .route(let index): trace.frontend.map { "route \(configuration.frontends[$0].routes[index].entry + 1)" }
        case .rule(let index): rule(index, trace)
        case .refusal(let reason): reason
        }
    }

    func rule(_ index: Int, _ trace: DryRun.Trace) -> String {
        // The key `redirect` adds a rule after those of the file.
        let count = trace.frontend.map { configuration.frontends[$0].ruleCount } ?? 0
        return index < count ? "rule \(index + 1)" : "redirect: \"https\""
    }

    func backendRule(_ index: Int, _ trace: DryRun.Trace) -> String {
        "rule \(index + 1) of backend \(trace.backend.map { configuration.backends[$0].name } ?? "")"
    }

    enum DeadEnd: Hashable {
        case loop
        /// The redirects point to this port of the same host, which does not accept the connection.
        case port(UInt16)
        /// The frontend on this port has no certificate for the host.
        case certificate(port: UInt16)
    }

    /// Follows redirects to the request's own host and to `hosts`; nil if they end at a response, or go elsewhere.
    func deadEnd(_ first: SampledRequest, _ firstTrace: DryRun.Trace, hosts: Set<String>) -> DeadEnd? {
        let authority = first.head.dropFirst().first?.dropFirst("Host: ".count) ?? ""
        guard var url = RequestURL("\(firstTrace.isSecure ? "https" : "http")://\(authority)\(first.target)") else {
            return nil
        }
        var (request, trace, home) = (first, firstTrace, url.host)
        var visited: Set<String> = []
        for _ in 0..<Self.redirectsMax {
            guard case .response(let status, let location?) = trace.outcome else { return nil }
            guard visited.insert("\(url.scheme) \(url.authority) \(request.head[0])").inserted else { break }
            let origin = location.hasPrefix("//") ? "\(url.scheme):" : "\(url.scheme)://\(url.authority)"
            guard let next = RequestURL(location.hasPrefix("/") ? origin + location : location),
                next.host == home || hosts.contains(next.host)
            else { return nil }
            if (next.scheme, next.port) != (url.scheme, url.port) {
                // The proxy in front decides where another scheme or port arrives.
                if firstTrace.isBehindProxy { return nil }
                let local = request.local
                request.local = local.at(next.port)
                request.traits.subtract([.tls, .secure, .http2])
                if next.scheme == .https { request.traits.insert(.tls) }
            }
            let method = status >= 307 || request.method == "HEAD" ? request.method : "GET"
            request.head = ["\(method) \(next.target) HTTP/1.1", "Host: \(next.authority)"] + request.head.dropFirst(2)
            if request.traits.contains(.tls) { request.serverName = next.address == nil ? next.host : "" }
            (url, trace) = (next, dryRun.run(request) { _ in false })
            switch trace.outcome {
            case .rejected(.noCertificate): return next.host == home ? .certificate(port: next.port) : nil
            case .closed, .rejected(.tlsMissing), .rejected(.tlsUnexpected):
                return next.host == home ? .port(next.port) : nil
            default: continue
            }
        }
        return .loop
    }
}

extension DryRun.Rejection {
    var reason: String {
        switch self {
        case .proxyHeaderMissing: "the frontend requires a PROXY header, and the client sends none"
        case .proxyHeaderUnexpected: "the client sends a PROXY header, and the frontend does not accept it"
        case .tlsMissing: "the frontend requires TLS, and the client does not use it"
        case .tlsUnexpected: "the client uses TLS, and the frontend does not"
        case .tlsVersion: "the frontend requires TLS 1.3, and the client supports only TLS 1.2"
        case .noCertificate: "the frontend has no certificate for the client's server name (SNI)"
        case .clientCertificateMissing: "the frontend requires a client certificate, and the client shows none"
        case .http2Unexpected: "the client uses HTTP/2 without TLS, and the frontend does not allow that"
        case .rule: "a rule rejects the client"
        }
    }
}
