// TraefikSwitchTests: the printed file admits the same clients as Traefik, and the check names what ends with Traefik.

import Glibc
import NodeSupport
import Testing

@testable import NodeDockerAgent

@Suite(.enabled(if: dlopen("libyaml-0.so.2", RTLD_NOW) != nil, "needs libyaml"))
struct TraefikSwitchTests {
    private static let lan = "lan: { ipAllowList: { sourceRange: [10.0.0.0/8] } }"
    private static let admin = "rule: 'Host(`shop.example.com`) && PathPrefix(`/admin`)'"
    private static let closure = #"{ host: ["shop.example.com"], answer: 503 }"#

    /// Expects that the printed file has this text and loses nothing, and that it loses a guard without the text.
    private func expectGuard(in text: String, of host: TraefikHost, sourceLocation: SourceLocation = #_sourceLocation)
        throws
    {
        var host = host
        let printed = try host.convert()
        #expect(printed.text.contains(text), sourceLocation: sourceLocation)
        #expect(printed.losses.map(\.line) == [], sourceLocation: sourceLocation)
        host.edit = { $0.replacing(text, with: "") }
        #expect(try host.convert().losses.map(\.kind) == [.guard], sourceLocation: sourceLocation)
    }

    private func guardedHost(_ argument: String) -> TraefikHost {
        TraefikHost(
            argument, "--entrypoints.websecure.http.middlewares=lan@file",
            dynamic: "http: { middlewares: { \(Self.lan) } }")
    }

    // MARK: The same clients

    @Test func allowListsTestTheConnection() throws {
        let host = guardedHost("--entrypoints.web.forwardedHeaders.trustedIPs=10.0.0.0/8")
        try expectGuard(in: #", ruleAddress: "connection""#, of: host)
    }

    @Test func aRouterWithoutTLSStaysOffHTTPS() throws {
        var host = TraefikHost()
        host.arguments.removeAll { $0.hasSuffix("http.tls") }
        try expectGuard(in: "tlsEntrypoints: [],", of: host)
    }

    @Test func aContainerOnTheHostsNetworkSeesNoLoopback() throws {
        var host = TraefikHost()
        let labels = "{ 'traefik.enable': 'true', 'traefik.http.routers.home.rule': 'Host(`home.example.com`)' }"
        host.others = ["{ Names: ['/home'], HostConfig: { NetworkMode: 'host' }, Labels: \(labels) }"]
        let printed = try host.convert()
        #expect(!printed.text.contains("avoidLoopback") && printed.losses.isEmpty)
        var edited = host
        edited.edit = { $0.replacing("docker: {", with: "docker: { avoidLoopback: false,") }
        #expect(try edited.convert().losses.map(\.kind) == [.guard])
        host.settings = "{ NetworkMode: 'host' }"
        #expect(try host.convert().text.contains("avoidLoopback: false"))
    }

    @Test func aPortStaysInItsAddressFamily() throws {
        var host = TraefikHost()
        func publish(at addresses: String...) {
            let bindings = addresses.map { "{ HostIp: '\($0)', HostPort: '80' }" }.joined(separator: ", ")
            host.settings = "{ PortBindings: { '80/tcp': [\(bindings)], '443/tcp': [{ HostPort: '443' }] } }"
        }
        publish(at: "0.0.0.0")
        try expectGuard(in: #"address: "0.0.0.0","#, of: host)
        publish(at: "0.0.0.0", "::")
        #expect(try host.convert().text.contains(#"{ name: "web", port: 80 }"#))
        publish(at: "::")
        #expect(try host.convert().losses.map(\.kind) == [.guard])
    }

    @Test func aRedirectToAGuardedEntryPointIsAGuard() throws {
        let host = guardedHost("--entrypoints.web.http.redirections.entrypoint.to=websecure")
        try expectGuard(in: #", redirect: "https""#, of: host)
    }

    @Test func aRedirectThatSparesOnlySomePathsClosesTheName() throws {
        let redirection = "--entrypoints.web.http.redirections.entrypoint"
        var host = TraefikHost("\(redirection).to=websecure", "\(redirection).priority=30")
        host.labels["traefik.http.routers.feed.rule"] = "Host(`shop.example.com`) && PathPrefix(`/feed`)"
        let result = try host.convert()
        #expect(result.losses.map(\.kind) == [.guard] && result.text.contains(Self.closure))
    }

    // MARK: Routers that end with Traefik

    @Test(arguments: ["service: nas", "service: api@internal", "service: noop@internal, middlewares: [home]"])
    func aRouterThatOutranksAContainerIsAGuard(keys: String) throws {
        let home = "home: { redirectRegex: { regex: '^.*', replacement: 'http://example.com/' } }"
        var host = TraefikHost(
            dynamic: "http: { middlewares: { \(home) }, routers: { a: { \(Self.admin), \(keys) } } }")
        let printed = try host.convert()
        #expect(Set(printed.losses.map(\.kind)) == [.guard] && printed.text.contains(Self.closure))
        host.edit = { $0.replacing(Self.closure, with: "{ path: '/admin*', redirect: 'http://example.com/' }") }
        #expect(try host.convert().losses.map(\.kind) == [.route])
    }

    @Test(arguments: ["priority: 1", "entryPoints: [websecure]", "entryPoints: [web], tls: {}"])
    func aRouterThatTakesNoRequestOfAContainerIsNoGuard(keys: String) throws {
        var host = TraefikHost(dynamic: "http: { routers: { a: { \(Self.admin), service: nas, \(keys) } } }")
        host.labels["traefik.http.routers.shop.entrypoints"] = "web"
        #expect(try host.convert().losses.map(\.kind) == [.route])
    }

    @Test(arguments: [
        ("", "middlewares: [lan],", "lan@file"), ("parentRefs: [outer],", "", "parentRefs"),
        ("", "novelty: 1,", "novelty"),
    ])
    func aRouteNeedsTheGuardsOfServicesAndUnknownOptions(router: String, service: String, name: String) throws {
        var host = TraefikHost(
            dynamic: """
                http:
                  middlewares: { \(Self.lan) }
                  routers: { nas: { \(router) rule: 'Host(`nas.example.com`)', service: nas } }
                  services: { nas: { \(service) loadBalancer: { servers: [{ url: 'http://10.0.0.5' }] } } }
                """)
        host.edit = {
            $0.replacing("port: 80", with: "port: 80, routes: [{ host: 'nas.example.com', backend: 'nas' }]")
                .replacing(#"log: { keep: "7d" },"#, with: "backends: [{ name: 'nas', servers: ['10.0.0.5:80'] }],")
        }
        #expect(try host.convert().losses.filter(\.isDangerous).map { $0.reason.contains(name) } == [true])
    }

    @Test(arguments: [("shop", []), ("blog", ["router shop@docker"])])
    func aRouterThatTraefikDropsIsNotPublished(name: String, subjects: [String]) throws {
        var host = TraefikHost()
        let labels = "{ 'traefik.enable': 'true', 'traefik.http.routers.shop.rule': 'Host(`\(name).example.com`)' }"
        host.others = ["{ Names: ['/copy'], Labels: \(labels) }"]
        #expect(try host.convert().losses.map(\.subject) == subjects)
    }

    @Test func aRouterFromAnImageIsAGuard() throws {
        var host = TraefikHost()
        host.imageLabels = ["traefik.http.routers.admin.rule": "Host(`shop.example.com`) && Path(`/admin`)"]
        host.labels.merge(host.imageLabels) { $1 }
        let result = try host.convert()
        #expect(result.losses.map(\.kind) == [.guard] && result.text.contains(Self.closure))
    }

    // MARK: What is understood

    @Test(arguments: [
        "--entrypoints.web.http.underscoreHeadersStrategy=delete", "--serversTransport.maxIdleConnsPerHost=9", "--ping",
        "--api.insecure", "--metrics.prometheus", "--certificatesresolvers.le.acme.preferredChain=a",
    ])
    func aHarmlessOptionIsOnlyNamed(argument: String) throws {
        let result = try TraefikHost(argument).convert()
        #expect(result.losses.map(\.kind) == [.option] && !result.text.contains("answer: 503"))
    }

    @Test func aPortMayBeNamed() throws {
        let result = try TraefikHost("--entrypoints.web.address=:http").convert()
        #expect(result.losses.isEmpty && result.text.contains(#"{ name: "web", port: 80 }"#))
    }

    @Test func aKeyWithoutAValueIsSkipped() throws {
        var host = TraefikHost(
            dynamic: "http: { middlewares: { lan: { ipAllowList: { sourceRange: [10.0.0.0/8], ipStrategy: } } } }")
        host.labels["traefik.http.routers.shop.middlewares"] = "lan@file"
        let result = try host.convert()
        #expect(result.losses.isEmpty && result.text.contains("10.0.0.0/8"))
    }

    @Test(arguments: [("{}", true), ("{ 'traefik.enable': 'true' }", false)])
    func aLoginServiceWithoutLabelsIsListed(labels: String, isListed: Bool) throws {
        var host = TraefikHost(dynamic: "http: { middlewares: { a: { forwardAuth: { address: 'http://sso:81/' } } } }")
        host.labels["traefik.http.routers.shop.middlewares"] = "a@file"
        host.others = ["{ Names: ['/sso'], Labels: \(labels) }"]
        #expect(try host.convert().text.contains(#"loginServices: ["sso:81"]"#) == isListed)
    }

    // MARK: Certificates and dependents

    @Test func theHTTPChallengeIsKeptAndNeedsItsPort() throws {
        var host = TraefikHost("--certificatesresolvers.le.acme.httpchallenge.entrypoint=web")
        host.arguments.removeAll { $0.hasSuffix("tlschallenge") }
        let result = try host.convert()
        #expect(result.losses.isEmpty && result.file["docker"]["acme"]["challenge"].text == "http")
        host.edit = { $0.replacing("port: 80", with: "port: 8000") }
        #expect(try host.convert().losses.map(\.kind) == [.outage, .route])
    }

    @Test(arguments: ["le.acme.dnschallenge.provider=unheard", "vpn.tailscale"])
    func aCertificateThatTriadCannotOrderIsAnOutage(option: String) throws {
        var host = TraefikHost("--certificatesresolvers.\(option)")
        host.labels["traefik.http.routers.shop.tls.certresolver"] = String(option.prefix { $0 != "." })
        #expect(try host.convert().losses.map(\.kind) == [.outage])
    }

    @Test func dependentsOfTraefiksContainerAreReported() throws {
        var host = TraefikHost("--certificatesresolvers.le.acme.storage=/data/acme.json")
        host.description = """
            Id: '0123456789abcdef', Mounts: [{ Source: '/srv/edge', Destination: '/data' }],
            NetworkSettings: { Networks: { a: { DNSNames: ['edge', '0123456789ab', 'git.example.com'] } } }
            """
        host.others = [
            "{ Names: ['/mail'], Mounts: [{ Source: '/srv/edge/acme.json' }] }",
            "{ Names: ['/backup'], Mounts: [{ Source: '/' }] }",
            "{ Names: ['/guest'], HostConfig: { NetworkMode: 'container:0123456789abcdef' } }",
        ]
        let subjects = try host.convert().losses.map(\.subject)
        #expect(subjects == ["network alias git.example.com", "container guest", "container mail"])
    }
}
