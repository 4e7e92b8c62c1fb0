// MiddlewareTests: what the data plane does with a request, given a container's labels and the file's policies.

import NodeConfiguration
import Proxy
import Testing

@testable import ConfigurationTestSupport
@testable import NodeContainers

@Suite struct MiddlewareTests {
    private static let admin = "routers.admin.rule=Host(`shop.test`) && PathPrefix(`/admin`)"
    private static let lan = "'lan@file': { 'ipAllowList.sourceRange': '10.0.0.0/8' }"

    /// The labels of one middleware of the router `web`.
    private static func using(_ kind: String, _ options: String...) -> String {
        (["routers.web.middlewares=m"] + options.map { "middlewares.m.\(kind).\($0)" }).joined(separator: ";")
    }

    private static func redirect(_ expression: String, to replacement: String) -> String {
        using("redirectregex", "regex=\(expression)", "replacement=\(replacement)")
    }

    private func serve(_ containers: Container..., keys: String = "") throws -> Configuration {
        var bench = try InventoryBench()
        let text = """
            { cluster: "web", nodes: [{ id: "n1", address: "10.0.0.11" }],
              frontends: [{ name: "http", port: 80 }, { name: "inner", port: 81 }],
              docker: { names: ["*.test"], entrypoints: { web: "http", inner: "inner" }, \(keys) } }
            """
        bench.file = try Examples.read(text, environment: Examples.secrets).get()
        try bench.report(containers)
        return bench.served
    }

    /// Triad's own status and location, or the path that the container gets.
    private func send(
        _ path: String, to served: Configuration, frontend: Int = 0, method: String = "GET", headers: [String] = []
    ) throws -> String {
        let run = DryRun(served.proxySettings(workers: 1))
        let client = try #require(SocketAddress(address: "192.0.2.1", port: 0))
        var request = SampledRequest(local: run.settings.frontends[frontend].address, client: client)
        request.head = ["\(method) \(path) HTTP/1.1", "Host: shop.test"] + headers
        switch run.run(request, admits: { _ in false }).outcome {
        case .response(let status, let location): return location.map { "\(status) \($0)" } ?? "\(status)"
        case .forwarded(_, let changed): return changed ?? path
        case let other: return "\(other)"
        }
    }

    private static let requests: [(labels: String, path: String, outcome: String)] = [
        (redirect("http://(.*)/(?:a|b)x", to: "https://${1}/c"), "/bx?q", "302 https://shop.test/c?q"),
        (redirect("http://(.*)/(?:a|b)x", to: "https://${1}/c"), "/cx", "/cx"),
        (redirect(#"^https?://shop\.(.+)"#, to: "https://new.$1"), "/a/b", "302 https://new.test/a/b"),
        (redirect("^https://(.*)", to: "https://www.$1"), "/a", "/a"),
        (redirect("/old", to: "/new"), "/a/old/b", "302 http://shop.test/a/new/b"),
        (redirect(".*", to: "http://shop.test/a"), "/b?q", "302 http://shop.test/a"),
        (redirect(".*", to: "http://shop.test/a"), "/a", "/a"),
        (redirect("/$", to: "/?a=1"), "/", "302 http://shop.test/?a=1"),
        (redirect("/$", to: "/?a=1"), "/?a=1", "/?a=1"),
        (using("replacepathregex", "regex=^/api(?P<rest>/.*)", "replacement=/v1${rest}"), "/api/a", "/v1/a"),
        (using("addprefix", "prefix=/v1"), "/a", "/v1/a"),
        (using("headers", "SSLHost=a", "sslProxyHeaders.A=b", "allowedHosts=shop.test"), "/", "/"),
        (using("compress", "excludedContentTypes=text/event-stream"), "/", "/"),
        (using("retry", "attempts=3"), "/", "/"),
        ("routers.web.service=noop@internal", "/", "404"),
        (
            "routers.all.rule=HostRegexp(`{any:.+}`);routers.all.middlewares=m;middlewares.m.redirectscheme.scheme=https",
            "/a", "302 https://shop.test/a"
        ),
        ("\(admin);routers.admin.middleware=m", "/admin", "503"),
        ("\(admin);routers.admin.middleware=m", "/", "/"),
        ("\(admin);routers.admin.middlewares=m;routers.admin.priorty=9", "/", "503"),
        ("\(admin) && Method(`PUT`)", "/admin", "/admin"),
        ("\(admin) && Method(`PUT`);routers.admin.middlewares=m", "/admin", "503"),
        ("\(admin) && !ClientIP(`10.0.0.0/8`);routers.admin.service=noop@internal", "/admin", "503"),
        ("\(admin) && !ClientIP(`10.0.0.0/8`);routers.admin.service=deny@file", "/admin", "503"),
    ]

    @Test(arguments: requests) func labelsDecideTheOutcome(labels: String, path: String, outcome: String) throws {
        #expect(try send(path, to: serve(Container("a", "shop", labels))) == outcome)
    }

    @Test func onlyAPreflightRequestIsAnswered() throws {
        let served = try serve(
            Container("a", "shop", Self.using("headers", "accessControlAllowOriginList=https://a.test")))
        let preflight = ["Origin: https://a.test", "Access-Control-Request-Method: PUT"]
        #expect(try send("/", to: served, method: "OPTIONS", headers: preflight) == "200")
        #expect(try send("/", to: served, method: "OPTIONS") == "/")
    }

    @Test(arguments: [("", "6/s"), ("10s", "36/m"), ("2h", "3/h")])
    func aRateKeepsItsPeriod(period: String, rate: String) throws {
        let served = try serve(Container("a", "shop", Self.using("ratelimit", "average=6", "period=\(period)")))
        #expect(served.backends.flatMap(\.requestRules).compactMap(\.rateLimit?.description) == ["\(rate) by source"])
    }

    @Test func aStreamRouterIsNamedAndGetsNoDefaultHost() {
        let labels = Labels(["traefik.tcp.routers.db.rule": "HostSNI(`*`)", "traefik.tcp.routers.db.tls": "true"])
        #expect(labels.error == nil && labels.omissions.count == 1)
        #expect(labels.completed(host: "db.test", router: "db").names.isEmpty)
    }

    @Test func labelsCannotReplaceAFrontendsPolicy() throws {
        let served = try serve(
            Container("a", "shop", "middlewares.all.compress=true;middlewares.lan.compress=true"),
            keys: "policies: { \(Self.lan), all: { 'chain.middlewares': 'lan' } }, frontendPolicies: { http: ['all'] }")
        #expect(try [0, 1].map { try send("/", to: served, frontend: $0) } == ["403", "/"])
    }

    @Test func labelsCannotSupplyAMemberOfAFrontendsChain() throws {
        let served = try serve(
            Container("a", "shop", "middlewares.lan.compress=true"),
            keys: "policies: { all: { 'chain.middlewares': 'lan@docker' } }, frontendPolicies: { http: ['all'] }")
        #expect(try send("/", to: served) == "503")
    }

    @Test(arguments: [("lan@file", "403"), ("lan", "503")])
    func aPolicyStandsOnlyForItsProvider(reference: String, outcome: String) throws {
        let served = try serve(
            Container("a", "shop", "routers.web.middlewares=\(reference)"), keys: "policies: { \(Self.lan) }")
        #expect(try send("/", to: served) == outcome)
    }

    @Test func aRouterWithoutEntryPointsGetsTheDefaultOnes() throws {
        let served = try serve(Container("a"), keys: "defaultEntrypoints: ['inner']")
        #expect(try [0, 1].map { try send("/", to: served, frontend: $0) } == ["404", "/"])
    }

    @Test func listedTLSOptionsAreAccepted() throws {
        var bench = try InventoryBench("tlsOptions: ['modern']")
        try bench.report([Container("a", "shop", "routers.web.tls.options=modern@file;routers.web.tls.domains=")])
        #expect(bench.states == "a served")
    }

    @Test(arguments: [
        "[{ forwardAuth: { backend: 'gate:8000', path: '/' } }]", "{ 'forwardauth.address': 'http://gate:8000' }",
    ])
    func aPolicyAsksAContainer(policy: String) throws {
        let user = Container("a", "shop", "routers.web.middlewares=sso@file")
        let keys = "policies: { sso: \(policy) }"
        #expect(try send("/", to: serve(user, keys: keys)) == "503")
        let served = try serve(user, Container("gate", "login"), keys: keys)
        let asked = served.proxySettings(workers: 1).backends.flatMap(\.requestRules).flatMap(\.backends)
        #expect(asked.flatMap { served.backends[$0].servers.map(\.id) } == ["n1.gate"])
    }

    @Test(arguments: [
        "frontendPolicies: { http: ['typo'] }", "policies: { a: [] }, frontendPolicies: { web: ['a'] }",
        "defaultEntrypoints: ['typo']", "policies: { a: { answer: 403 } }", "policies: { a: {} }",
        "policies: { a: [{ forwardAuth: { backend: 'typo', path: '/' } }] }",
    ])
    func aMistakeInTheFileIsAnError(keys: String) {
        #expect(throws: ConfigurationProblems.self) { try serve(keys: keys) }
    }
}
