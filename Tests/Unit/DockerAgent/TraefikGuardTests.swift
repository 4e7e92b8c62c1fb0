// TraefikGuardTests: the check passes only if each of Traefik's guards has a counterpart in the operator's routes and
// policies.

import Foundation
import NodeConfiguration
import Testing

@testable import NodeDockerAgent

@Suite(.enabled(if: dlopen("libyaml-0.so.2", RTLD_NOW) != nil, "needs libyaml"))
final class TraefikGuardTests {
    private static let ann = "ann:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g="
    private static let lan = "notFrom: ['10.0.0.0/8'], answer: 403"
    private static let route = "routes: [{ host: 'nas.example.com', backend: 'nas' }]"
    private static let nas = "Host(`nas.example.com`)"
    private let folder = "/tmp/triad-test-\(UUID().uuidString)"

    init() throws {
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: false)
        for (name, text) in ["staff": Self.ann, "more": "\(Self.ann)\njo\(Self.ann)"] {
            try text.write(toFile: "\(folder)/\(name).htpasswd", atomically: true, encoding: .utf8)
        }
    }

    deinit { try? FileManager.default.removeItem(atPath: folder) }

    private func host(_ middlewares: String, rule: String = nas, others: String = "") -> TraefikHost {
        var host = TraefikHost(
            dynamic: """
                http:
                  middlewares:
                    lan: { ipAllowList: { sourceRange: [10.0.0.0/8] } }
                    staff: { basicAuth: { users: ["\(Self.ann)"] } }
                    login: { forwardAuth: { address: "http://sso:9091/verify", authResponseHeaders: [Remote-User] } }
                    slow: { rateLimit: { average: 7, period: 1m, burst: 3 } }
                    both: { chain: { middlewares: [lan, staff] } }
                    strip: { stripPrefix: { prefixes: [/a] } }
                    foreign: { plugin: { oidc: { id: a } } }
                  routers:
                    nas: { rule: "\(rule)", entryPoints: [web], service: nas, middlewares: [\(middlewares)] }
                    \(others)
                """)
        host.folder = folder
        return host
    }

    /// The losses once the operator has added the backend `nas` with these rules, and these keys to a frontend.
    private func losses(_ host: TraefikHost, rules: String = "", frontend: String = route, port: Int = 80) throws
        -> [SwitchLoss]
    {
        var host = host
        let backends = "{ name: 'nas', servers: ['10.0.0.5:5000'], rules: [\(rules)] }, { name: 'sso', servers: [] }"
        host.edit = {
            $0.replacing("port: \(port)", with: "port: \(port), \(frontend)")
                .replacing(#"log: { keep: "7d" },"#, with: "backends: [\(backends)],")
        }
        return try host.convert().losses
    }

    private func advice(_ losses: [SwitchLoss]) -> String {
        losses.compactMap { $0.reason.firstMatch(of: /put (.*) first in/)?.output.1 }.joined(separator: ", ")
    }

    @Test(arguments: [("trustedProxies", "forwardedHeaders"), ("acceptProxy", "proxyProtocol")])
    func aProxyThatTraefikDoesNotTrustIsALostGuard(key: String, section: String) throws {
        var host = TraefikHost("--entrypoints.web.\(section).trustedIPs=10.1.0.0/16")
        #expect(try !host.convert().losses.contains { $0.kind == .guard })
        host.edit = { $0.replacing("10.1.0.0/16", with: "10.0.0.0/8") }
        #expect(try host.convert().losses.contains { $0.kind == .guard && $0.reason.contains("\(key) has 10.0.0.0/8") })
    }

    @Test(
        arguments: ["lan", "staff", "login", "slow", "both", "foreign"], ["", " && PathPrefix(`/a`)", " && Path(`/a`)"])
    func theAdvisedRulesPass(middleware: String, path: String) throws {
        let host = host(middleware, rule: Self.nas + path)
        let found = try losses(host)
        #expect(Set(found.map(\.kind)) == [.guard] && !found.contains { $0.line.contains("SHA") })
        #expect(try losses(host, rules: advice(found)).isEmpty)
    }

    @Test(arguments: [
        ("lan", "pathIs: '/robots.txt', answer: 200"), ("lan", "path: '/admin', \(lan)"),
        ("lan", "method: 'POST', \(lan)"), ("lan", "unless: { path: '/api' }, \(lan)"),
        ("lan", "notFrom: ['10.0.0.0/7'], answer: 403"), ("lan", "rateLimit: { rate: '1/h' }"),
        ("staff", lan), ("both", lan), ("foreign", lan), ("staff", "users: 'more.htpasswd'"),
        ("staff", "notFrom: ['10.0.0.0/8'], users: 'staff.htpasswd'"),
        ("login", "forwardAuth: { backend: 'sso', path: '/health', copyHeaders: ['Remote-User'] }"),
        ("login", "forwardAuth: { backend: 'sso', path: '/verify' }"),
        ("slow", "rateLimit: { rate: '8/m', burst: 3 }"), ("slow", "rateLimit: { rate: '6/m' }"),
    ])
    func aWeakerRuleIsNoCounterpart(middleware: String, rule: String) throws {
        var shared = host("")
        shared.arguments.append("--entrypoints.web.http.middlewares=\(middleware)@file")
        #expect(try losses(shared, rules: "{ \(rule) }").contains { $0.subject == "entry point web" && $0.isDangerous })
        #expect(try losses(host(middleware), rules: "{ \(rule) }").map(\.kind) == [.guard])
    }

    @Test(arguments: [
        "notFrom: ['10.1.0.0/16'], answer: 404", "unless: { from: ['10.0.0.0/8'] }, answer: 403",
        "host: '*.example.com', \(lan)",
    ])
    func anEqualOrStricterRuleCountsOnFrontendAndBackend(rule: String) throws {
        #expect(try losses(host("lan"), rules: "{ \(rule) }").isEmpty)
        #expect(try losses(host("lan"), frontend: "\(Self.route), rules: [{ \(rule) }]").isEmpty)
    }

    @Test func aGuardCountsBelowARuleWithABackend() throws {
        let frontend = "rules: [{ host: 'nas.example.com', backend: 'nas' }, { \(Self.lan) }]"
        #expect(try losses(host("lan"), frontend: frontend).isEmpty)
    }

    @Test(arguments: [
        "\(route), backend: 'nas'", "routes: [{ host: ['nas.example.com', 'b.example.com'], backend: 'nas' }]",
        "rules: [{ host: '*.example.com', backend: 'nas' }, { answer: 403 }]",
        "\(route), rules: [{ setRequestHeaders: { Host: 'inner' } }]", "\(route), rules: [{ stripPath: '/a' }]",
    ])
    func noOtherWayMayLeadPastTheRule(frontend: String) throws {
        let host = host("lan", rule: "\(Self.nas) && PathPrefix(`/a`)")
        let rule = "{ host: 'nas.example.com', path: '/a*', \(Self.lan) }"
        #expect(try losses(host, rules: rule).isEmpty)
        #expect(try losses(host, rules: rule, frontend: frontend).first?.kind == .guard)
    }

    @Test func aStrippedPrefixDoesNotLimitTheGuard() throws {
        let host = host("lan, strip", rule: "\(Self.nas) && PathPrefix(`/a`)")
        let rule = "{ path: '/a*', \(Self.lan) }"
        let found = try losses(host, rules: rule)
        #expect(found.map(\.kind) == [.guard, .route])
        #expect(try losses(host, rules: advice(found)).map(\.kind) == [.route])
        let narrow = "routes: [{ host: 'nas.example.com', path: '/a', backend: 'nas' }]"
        #expect(try losses(host, rules: rule, frontend: narrow).map(\.kind) == [.route])
    }

    @Test func aRouteOnAnotherFrontendNeedsTheGuardsOfTheEntryPoint() throws {
        var host = host("")
        host.arguments.append("--entrypoints.web.http.middlewares=lan@file")
        #expect(try losses(host, port: 443).map(\.kind) == [.guard, .route, .certificate])
    }

    @Test(arguments: [1, 99]) func onlyAStrongerRouterJustifiesAnException(priority: Int) throws {
        let share = "share: { rule: '\(Self.nas) && PathPrefix(`/s`)', service: nas, priority: \(priority) }"
        let found = try losses(host("lan", others: share), rules: "{ unless: { path: '/s' }, \(Self.lan) }")
        #expect(found.isEmpty == (priority == 99))
    }

    /// A Traefik whose service `nas` leads to this URL through a service of this kind.
    private func host(
        serving url: String, _ middlewares: String = "lan", through service: String = "mirroring: { service: inner }",
        others: String = ""
    ) -> TraefikHost {
        var host = host(middlewares, others: others)
        host.files["/rules/b.yml"] = """
            http:
              services:
                nas: { \(service) }
                inner: { loadBalancer: { servers: [{ url: "\(url)" }] } }
                blog: { loadBalancer: { servers: [{ url: "http://10.0.0.6" }] } }
            """
        return host
    }

    /// The lost guards once the operator has added a frontend with these keys, and the backend `side`.
    private func lostGuards(_ host: TraefikHost, side keys: String, server: String = "10.0.0.5:5000") throws
        -> [SwitchLoss]
    {
        var host = host
        host.edit = {
            $0.replacing("frontends: [", with: "frontends: [{ name: 'side', port: 8080, \(keys) }, ")
                .replacing(#"log: { keep: "7d" },"#, with: "backends: [{ name: 'side', servers: ['\(server)'] }],")
        }
        return try host.convert().losses.filter(\.isDangerous)
    }

    @Test(arguments: [
        "weighted: { services: [{ name: nas }, { name: inner@file }] }", "mirroring: { service: inner }",
        "mirroring: { service: blog, mirrors: [{ name: inner }] }", "failover: { service: inner, fallback: blog }",
        "failover: { service: blog, fallback: inner }",
    ])
    func aServerKeepsItsGuardsUnderAnotherHostName(service: String) throws {
        let host = host(serving: "http://10.0.0.5:5000", through: service)
        let renamed = Self.route.replacing("nas.example", with: "files.example")
        let found = try losses(host, frontend: renamed)
        #expect(found.map(\.kind) == [.guard, .route])
        #expect(try losses(host, rules: advice(found), frontend: renamed).map(\.kind) == [.route])
    }

    @Test(arguments: [
        ("HTTP://Box.lan/", "box.LAN.:80", 1), ("https://10.0.0.5", "10.0.0.5:443", 1),
        ("h2c://[FD00:0::5]", "[fd00::5]:80", 1), ("http://10.0.0.5", "10.0.0.5:81", 0),
    ])
    func aServerIsRecognizedInAnySpelling(url: String, server: String, lost: Int) throws {
        #expect(try lostGuards(host(serving: url), side: "backend: 'side'", server: server).count == lost)
    }

    @Test func aBackendThatSharesAServerWithTheReplacementNeedsItsGuards() throws {
        var host = host("lan")
        let servers = "servers: ['10.0.0.5:5000']"
        let backends = "{ name: 'nas', \(servers), rules: [{ \(Self.lan) }] }, { name: 'twin', \(servers) }"
        host.edit = {
            $0.replacing("port: 80", with: "port: 80, \(Self.route), backend: 'twin'")
                .replacing(#"log: { keep: "7d" },"#, with: "backends: [\(backends)],")
        }
        #expect(try host.convert().losses.map { $0.reason.hasPrefix("backend twin lacks lan@file") } == [true])
    }

    @Test(arguments: ["inner", "blog"]) func anotherRouterOpensOnlyItsOwnServers(service: String) throws {
        let open = "open: { rule: 'Host(`open.example.com`)', service: \(service) }"
        let route = Self.route.replacing("nas.example", with: "open.example")
        let found = try losses(host(serving: "http://10.0.0.5:5000", others: open), frontend: route)
        #expect(found.contains(where: \.isDangerous) == (service == "blog"))
    }

    @Test(arguments: [
        ("", false), ("{ notFrom: ['10.0.0.0/7'], reject: true }", false),
        ("{ sni: 'nas.example.com', notFrom: ['10.0.0.0/8'], reject: true }", false),
        ("{ alpn: 'h2', backend: 'side' }, { notFrom: ['10.0.0.0/8'], reject: true }", false),
        ("{ from: ['10.1.0.0/16'], backend: 'side' }, { reject: true }", true),
    ])
    func onlyConnectionRulesGuardATCPFrontend(rules: String, passes: Bool) throws {
        let host = host(serving: "http://10.0.0.5:5000")
        let found = try lostGuards(host, side: "mode: 'tcp', backend: 'side', rules: [\(rules)]")
        #expect(found.isEmpty == passes)
        if passes { return }
        #expect(try lostGuards(host, side: "mode: 'tcp', backend: 'side', rules: [\(advice(found)), \(rules)]").isEmpty)
    }

    @Test(arguments: ["", "office"]) func aTCPRoutersGuardsReplaceThePassword(middleware: String) throws {
        var host = host(serving: "http://10.0.0.5:5000", "staff")
        let keys = "mode: 'tcp', backend: 'side'"
        #expect(try lostGuards(host, side: keys).map { $0.reason.contains("remove frontend") } == [true])
        host.files["/rules/c.yml"] = """
            tcp:
              routers: { raw: { rule: "HostSNI(`*`)", entryPoints: [raw], service: raw, middlewares: [\(middleware)] } }
              services: { raw: { loadBalancer: { servers: [{ address: "10.0.0.5:5000" }] } } }
              middlewares: { office: { ipAllowList: { sourceRange: [10.0.0.7] } } }
            """
        let found = try lostGuards(host, side: keys)
        #expect(found.map(\.subject) == (middleware.isEmpty ? [] : ["TCP router raw@file"]))
        #expect(try lostGuards(host, side: "\(keys), rules: [\(advice(found))]").isEmpty)
    }

    @Test func theAdviceKeepsTraefiksOrder() throws {
        var host = host("both, login")
        host.arguments.append("--entrypoints.web.http.middlewares=slow@file")
        func earlier(_ loss: SwitchLoss) -> [Substring] {
            loss.reason.matches(of: /(\w+)@file/).dropFirst().map(\.output.1)
        }
        let expected: [[Substring]] = [[], ["slow"], ["slow", "lan"], ["slow", "lan", "staff"]]
        #expect(try losses(host).map(earlier) == expected)
        let password = "but after any rules for slow@file and lan@file; that file must have only"
        #expect(try losses(host, rules: "{ \(Self.lan) }").contains { $0.reason.contains(password) })
    }

    @Test func aFrontendsPasswordNeedsTheAllowListOfTheEntryPoint() throws {
        var host = host("staff", rule: "Host(`shop.example.com`) && PathPrefix(`/a`)")
        host.arguments.append("--entrypoints.web.http.middlewares=lan@file")
        #expect(advice(try host.convert().losses).contains(/notFrom.*users/))
    }

    @Test(arguments: [80, 99999]) func certificateFilesMayBeCopiedAfterPrinting(port: Int) throws {
        var host = TraefikHost(dynamic: "tls: { certificates: [{ certFile: /a.pem, keyFile: /a.key }] }")
        host.edit = { $0.replacing("port: 80", with: "port: \(port)") }
        let problems = try #require(throws: ConfigurationProblems.self) { try host.convert() }
        #expect(SwitchCheck.concernOnlyCertificateFiles(problems) == (port == 80))
    }

    @Test func aMatcherOfClientsIsAGuard() throws {
        #expect(try losses(host("", rule: "\(Self.nas) && ClientIP(`10.0.0.0/8`)")).map(\.kind) == [.guard])
    }

    @Test func aFileThatIsNotLoadedIsNotCalledSafe() throws {
        var host = host("lan")
        host.isLoaded = false
        #expect(try losses(host).first?.kind == .unread)
    }

    @Test func aFrontendsRuleReplacesTheGuardOfAContainersPath() throws {
        var host = host("lan", rule: "Host(`shop.example.com`) && PathPrefix(`/a`)")
        let rule = advice(try host.convert().losses)
        host.edit = { $0.replacing("rules: [", with: "rules: [\(rule), ") }
        #expect(try host.convert().losses.map(\.kind) == [.outage])
        host.edit = { $0.replacing(#"{ host: ["shop.example.com"], answer: 503 }"#, with: rule) }
        #expect(try host.convert().losses.map(\.kind) == [.route])
    }

    @Test(arguments: [
        ("lan", "{ 'ipallowlist.sourcerange': '0.0.0.0/0' }", false), ("lan", "{ compress: 'true' }", false),
        ("lan", "{ 'ipallowlist.sourcerange': '10.1.0.0/16' }", true), ("lan", "[{ \(lan) }]", true),
        ("lan", "[{ path: '/a', \(lan) }]", false), ("foreign", "[]", false),
        ("both", "{ 'chain.middlewares': 'lan' }", false), ("both", "{ 'chain.middlewares': 'staff,slow,lan' }", true),
        ("staff", "[{ users: 'more.htpasswd' }]", false), ("staff", "[{ users: 'staff.htpasswd' }]", true),
        ("login", "[{ forwardAuth: { backend: 'sso:9091', path: '/verify', copyHeaders: ['remote-user'] } }]", true),
        ("login", "[{ forwardAuth: { backend: 'shop:80', path: '/verify', copyHeaders: ['Remote-User'] } }]", false),
    ])
    func anEditedPolicyMustAdmitNoMoreClients(name: String, policy: String, passes: Bool) throws {
        var host = host("")
        host.labels["traefik.http.routers.shop.middlewares"] = "\(name)@file"
        host.edit = { $0.replacing("\"\(name)@file\":", with: "'\(name)@file': \(policy), unused:") }
        #expect(try host.convert().losses.map(\.kind) == (passes ? [.route] : [.guard, .route]))
    }
}
