// LabelsTests: a label that Triad can't honor is named, and its container gets no request.

import NodeConfiguration
import Proxy
import Testing

@testable import NodeContainers

@Suite struct LabelsTests {
    private static let using = "routers.web.middlewares=m;middlewares.m"
    private static let refusals: [(labels: String, reason: String, answers503: Bool)] = [
        ("routers.web.middleware=auth", "routers.web.middleware: Triad doesn't", true),
        ("router.web.middlewares=auth", "router.web.middlewares: Triad doesn't", true),
        ("routers.web.middlewares=auth", "no container of this host defines auth", true),
        ("routers.web.middlewares=auth@file", "isn't in docker.policies", true),
        ("routers.web.entrypoints=internal", "add it to docker.entrypoints", true),
        ("routers.web.tls.options=mtls@file", "TLS options", true),
        ("routers.web.service=api@internal", "part of Traefik", true),
        ("routers.web.rule=Host(`shop.test`) && PathPrefix(`/admin`", "expected ) at character 41", false),
        ("routers.wbe.middlewares=lan@file", "wbe.rule: is missing", true),
        ("\(using).buffering.maxrequestbodybytes=9", "limits.requestBody", true),
        ("\(using).headers.allowedhosts=other.test", "lacks shop.test", true),
        ("\(using).redirectregex.regex=(a", "malformed", true),
        ("\(using).redirectregex.regex=/a\\?b", "can't match a query", true),
        ("routers.web.rule=Host('shop.test');routers.web.middlewares=lan@file", "between backticks", true),
        ("routers.web.rule=Host(`shop.test`) && !Host(`a.test`)", "negation", true),
        ("routers.web.rule=Host(`shop.test`) && !(Path(`/a`) && Method(`GET`))", "Method", true),
        ("services.web.loadbalancer.server.port=http", "whole number", true),
        ("\(using).basicauth.users=ann:secret", "entry 1 isn't NAME:HASH", true),
        ("\(using).basicauth.usersfile=/etc/passwd", "can't name files", true),
        ("\(using).ipallowlist.sourcerange=", "missing or empty", true),
        ("\(using).ipallowlist.sourcerange=10.0.0.0/33", "/33", true),
        ("\(using).ipallowlist.sourcerange=::1;middlewares.m.ipallowlist.ipstrategy.depth=1", "depth", true),
        ("\(using).forwardauth.address=http://192.0.2.1/secret", "neither a backend", true),
        ("\(using).headers.customrequestheaders.Content-Length=1", "managed by Triad", true),
        ("\(using).headers.customrequestheaders.A=secret\nB: 1", "control character", true),
        ("\(using).chain.middlewares=m", "contains itself", true),
        ("\(using).stripprefix.prefixes=/x;routers.web.middlewares=m,lan@file", "wouldn't see", true),
        ("routers.web.rule=HostRegexp(`.+`)", "each alternative", false),
        ("routers.web.rule=!Host(`shop.test`)", "each alternative", false),
        ("routers.web.rule=Host(`A.b.File.test.`)", "file routes a.b.file.test", false),
        ("routers.web.rule=Host(`shop.test`, `shop.example`)", "docker.names", false),
        ("routers.web.rule=\(String(repeating: "(", count: 100))", "levels", false),
    ]

    @Test(arguments: refusals) func aRefusedContainerGetsNoRequest(labels: String, reason: String, answers503: Bool)
        throws
    {
        var bench = try InventoryBench()
        try bench.report([Container("a", "shop", labels)])
        let sites = bench.served.discovery.sites
        let given = sites.containers.filter { $0.state == .refused }.map(\.reason).joined()
        #expect(given.contains(reason) && !given.contains("secret"), "\(given)")
        let closed = sites.backends.map { $0.servers.isEmpty && $0.requestRules.first?.answer == 503 }
        #expect(closed == (answers503 ? [true] : []))
    }

    @Test(arguments: [("stripprefix.prefixes=/x", "/x*"), ("addprefix.prefix=/a", "(?i)^(?!/a(/|$))")])
    func aPolicyDoesntSeeALaterRewrite(middleware: String, exception: String) throws {
        var bench = try InventoryBench()
        try bench.report([Container("a", "shop", "routers.web.middlewares=lan@file,m;middlewares.m.\(middleware)")])
        let denial = try #require(bench.served.discovery.sites.backends.first?.requestRules.first { $0.answer == 403 })
        #expect(denial.unless.flatMap { $0.paths + $0.pathPatterns.map(\.text) } == [exception])
    }

    @Test func aLoginLeavesTheHeadersOfOtherSitesAlone() throws {
        var bench = try InventoryBench()
        let labels =
            "\(Self.using).forwardauth.address=http://sso/;middlewares.m.forwardauth.authresponseheaders=Accept"
        try bench.report([Container("a", "shop", labels)])
        let rules = bench.served.proxySettings(workers: 1).backends.flatMap(\.requestRules)
        #expect(rules.flatMap(\.backends) == [0] && rules.flatMap(\.identityHeaders).isEmpty)
    }
}
