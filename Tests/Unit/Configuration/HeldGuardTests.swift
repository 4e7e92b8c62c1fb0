// HeldGuardTests: guards apply below a rule that chooses a backend and after a rewrite, and what `triad check` says about them.

import NodeSupport
import Proxy
import Testing

@testable import ConfigurationTestSupport
@testable import NodeConfiguration

@Suite struct HeldGuardTests {
    private static func text(_ rules: String) -> String {
        """
        { cluster: 'web', nodes: [{ id: 'n1', address: '127.0.0.1' }],
          frontends: [{ name: 'http', port: 80, backend: 'web', rules: [\(rules)] }],
          backends: [{ name: 'web', servers: ['127.0.0.1:9000'] }, { name: 'api', servers: ['127.0.0.1:9001'] }] }
        """
    }

    /// The status that 192.0.2.1 gets; 200 if a server responds.
    private static func status(_ rules: String, _ head: String) throws -> Int {
        let file = try Example(text: text(rules)).load()
        let address = try #require(SocketAddress("192.0.2.1:80"))
        var frontend = FrontendSettings(name: "http", address: address, backend: 0)
        frontend.requestRules = file.frontends[0].settings.requestRules
        var request = SampledRequest(local: address, client: address)
        request.head = ["\(head) HTTP/1.1", "Host: a.test", "X-Beta: 1"]
        let run = DryRun(ProxySettings(frontends: [frontend], backends: file.backends.map(\.settings)))
        guard case .response(let status, _) = run.run(request, admits: { _ in false }).outcome else { return 200 }
        return status
    }

    private static func warnings(_ rules: String) throws -> [String] {
        try Example(text: text(rules)).load().warnings.map(\.text).filter { $0.hasPrefix("also applies") }
    }

    @Test(arguments: [
        ("host: 'a.test'", "path: '/admin'", "GET /admin"),
        ("method: 'OPTIONS'", "path: '/api'", "OPTIONS /api/a"), ("path: '/api'", "path: '/api'", "GET /api"),
        ("path: '/api/'", "path: '/api'", "GET /api/a"), ("path: '/api'", "path: '/api/admin'", "GET /api/admin"),
        ("host: '*.test'", "host: 'a.test'", "GET /"), ("host: ['a.test', 'b.test']", "host: 'a.test'", "GET /"),
        ("host: 'a.test'", "host: '*.test'", "GET /"), ("path: '/Admin'", "path: '/admin'", "GET /Admin"),
        (#"hostMatches: '\\.test$'"#, "host: 'a.test'", "GET /"),
        ("host: 'a.test'", #"hostMatches: '^a\\.test$'"#, "GET /"),
        ("path: '/admin/callback'", "pathMatches: '^/admin'", "GET /admin/callback"),
        ("path: '/admin'", "pathMatches: '^/(staff|admin)'", "GET /admin"),
        ("pathIs: '/admin'", "pathMatches: '(?i)^/Admin/?$'", "GET /admin"),
        ("from: ['192.0.2.0/24']", "path: '/admin'", "GET /admin"),
        ("path: '/public'", "notFrom: ['10.0.0.0/8']", "GET /public"),
        ("pathIs: '/api/callback'", "path: '/api'", "GET /api/callback"),
        ("path: '/app'", #"pathMatches: '\\.php$'"#, "GET /app/a.php"),
        ("pathMatches: '^/api/(.*)'", "path: '/api'", "GET /api/a"),
        ("pathMatches: '^/api/open|x$'", "path: '/api'", "GET /api/x"),
        ("path: '/admin'", "pathMatches: '^/admin(/|$)'", "GET /admin"),
        ("pathEnds: '.css'", "path: '/admin'", "GET /admin/a.css"),
        ("pathEnds: '.css'", "pathEnds: '.php'", "GET /a.php/a.css"),
        ("method: 'HEAD'", "method: 'GET'", "HEAD /"), ("pathIs: '/stats/'", "pathIs: '/stats'", "GET /stats/"),
        ("host: 'a.test'", "host: 'a.test', notFrom: ['10.0.0.0/8']", "GET /"),
        ("path: '/public'", "from: ['192.0.2.0/24']", "GET /public"),
        ("from: ['192.0.0.0/8']", "from: ['192.0.2.0/24']", "GET /"),
    ])
    func aGuardHoldsUntilItHasTheSuggestedException(route: String, denial: String, head: String) throws {
        let rules = "{ \(route), backend: 'api' }, { \(denial), answer: 403 }"
        #expect(try Self.status(rules, head) == 403)
        let warning = try #require(try Self.warnings(rules).first)
        let exception = try #require(warning.split(separator: "add ").last)
        let exempting = "{ \(route), backend: 'api' }, { \(denial), \(exception), answer: 403 }"
        #expect(try Self.status(exempting, head) == 200)
        #expect(try Self.warnings(exempting).isEmpty)
    }

    @Test(arguments: [
        ("path: '/static'", "pathMatches: '^/admin'"), ("path: '/api'", "path: '/apis'"),
        ("host: 'b.test'", "host: ['a.test', '*.b.test']"), ("method: 'POST'", "method: 'PUT'"),
        ("unless: { path: '/admin' }", "path: '/admin/users'"), ("from: ['10.0.0.0/8']", "notFrom: ['10.0.0.0/8']"),
    ])
    func aGuardForOtherRequestsGetsNoWarning(route: String, denial: String) throws {
        #expect(try Self.warnings("{ \(route), backend: 'api' }, { \(denial), answer: 403 }").isEmpty)
    }

    @Test(arguments: ["header: { 'X-Beta': ['1', 's3cret'] }", "headerMatches: { 'X-Beta': '1|s3cret' }"])
    func aWarningShowsNoSecret(route: String) throws {
        let rules = "{ \(route), backend: 'api' }, { path: '/admin', answer: 403 }"
        #expect(try Self.status(rules, "GET /admin") == 403)
        #expect(try Self.warnings(rules).map { $0.contains("s3cret") } == [false])
    }

    @Test func everyGuardIsNamedHoweverManyThereAre() throws {
        let guards = (0..<150).map { "{ pathIs: '/gone\($0)', answer: 410 }," }.joined()
        #expect(try Self.warnings("{ host: 'a.test', backend: 'api' }," + guards).count == 150)
    }

    @Test(arguments: [("pathMatches: '^/'", 1), ("pathMatches: '^/(.*)$'", 1), ("pathMatches: '^/$'", 0)])
    func aDefaultAnswerBelowAPatternForAllPathsIsNamed(route: String, count: Int) throws {
        let file = try Example(text: Self.text("{ \(route), backend: 'api' }, { answer: 403 }")).load()
        #expect(file.warnings.count { $0.text.hasPrefix("responds to no request") } == count)
    }

    @Test func responsesWithoutAServerKeepTheirOrder() throws {
        let host = "{ host: 'a.test', backend: 'api' },"
        #expect(try Self.status(host + "{ path: '/admin', redirect: '/x' }", "GET /admin") == 200)
        #expect(try Self.status(host + "{ answer: 403 }", "GET /admin") == 200)
        let limited = "{ path: '/go', rateLimit: { rate: '5/s' }, redirect: '/x' }"
        #expect(try Self.status(host + limited, "GET /go") == 200)
        let rewriting = "{ stripPath: '/en' }, { path: '/admin', answer: 403 }, { pathIs: '/en/admin', answer: 204 }"
        #expect(try Self.status(rewriting, "GET /en/admin") == 204)
        #expect(try Self.status(host + "{ path: '/admin', answer: 503 }", "GET /admin") == 503)
        #expect(
            try Self.status("{ host: 'a.test', answer: 204 }, { path: '/admin', answer: 403 }", "GET /admin") == 204)
    }

    @Test func aDefaultAnswerBelowARuleForAllPathsIsNamed() throws {
        let rules = "{ path: '/', backend: 'api' }, { answer: 503 }"
        #expect(try Self.status(rules, "GET /") == 200)
        #expect(try Example(text: Self.text(rules)).load().warnings.map(\.path) == ["frontends[0].rules[1]"])
        #expect(try Self.status("{ path: '/', backend: 'api' }, { path: '/', answer: 503 }", "GET /") == 503)
    }

    /// With the exception, the guard must still refuse `guarded` as the client sends it.
    @Test(arguments: [
        ("stripPath: '/v1'", "path: '/admin'", "/v1/admin", "/admin"),
        ("stripPath: '/v1'", "pathIs: '/admin'", "/v1/ADMIN/", "/admin/"),
        ("stripPath: '/v1'", "pathIs: '/'", "/v1", "/"),
        ("stripPath: '/v1'", "path: ['/admin', '/v1/keys']", "/v1/admin;a=1", "/v1/keys"),
        ("stripPath: '/v1'", "pathMatches: '^/(admin|staff)'", "/v1/%61dmin", "/staff"),
        ("path: '/app*', replacePath: '/'", "path: '/admin'", "/appadmin", "/admin"),
        ("path: '/', replacePath: '/blog'", "path: '/blog/admin'", "/admin", "/Blog/admin/a"),
        ("pathMatches: '^/(en|de)/(.*)', replacePath: '/{2}'", "path: '/admin'", "/en/admin", "/%61dmin;a=1"),
        ("pathMatches: '^/w/(.*)', replacePath: '/a.php?t={1}'", "pathEnds: '.php'", "/w/a?b", "/w%0A/a.php/b"),
    ])
    func aGuardSeesARewriteUntilItHasAnException(rewrite: String, denial: String, path: String, guarded: String) throws
    {
        let rules = "{ \(denial), answer: 403 }, { \(rewrite) }"
        #expect(try Self.status(rules, "GET \(path)") == 403)
        #expect(try Self.status("{ \(rewrite) }, { \(denial), answer: 403 }", "GET \(path)") == 403)
        let advice = try #require(try Self.warnings(rules).first?.split(separator: "; ").last)
        let exception = advice.contains("add ") ? advice.split(separator: "add ")[1] : "unless: { path: '/v1' }"
        let exempting = "{ \(denial), \(exception), answer: 403 }, { \(rewrite) }"
        #expect(try Self.status(exempting, "GET \(path)") == 200)
        #expect(try Self.status(exempting, "GET \(guarded)") == 403)
        #expect(try Self.warnings(exempting).isEmpty)
    }

    @Test(arguments: [
        ("stripPath: '/v1'", "path: ['/admin', '/v1/admin']"), ("stripPath: '/v1'", "pathEnds: '.php'"),
        ("stripPath: '/v1'", "path: '/v1'"), ("path: '/a', replacePath: '/b'", "path: '/admin'"),
        ("host: 'b.test', stripPath: '/v1'", "host: 'a.test', path: '/admin'"),
    ])
    func aRewriteThatAddsNothingToAGuardGetsNoWarning(rewrite: String, denial: String) throws {
        #expect(try Self.warnings("{ \(rewrite) }, { \(denial), answer: 403 }").isEmpty)
    }

    @Test func eachGuardIsComparedOnlyWithRulesNearIt() {
        func scope(_ host: String, _ path: String) -> RuleScope {
            let conditions: [RuleCondition] = [
                .text(.host, [TextPattern(host: host)]), .text(.path, [TextPattern(path, .segments)]),
            ]
            return RuleScope(conditions, exceptions: [])
        }
        let routes = (0..<1_000).flatMap { [scope("s\($0).test", "/a"), scope("a.test", "/r\($0)")] }
        let index = RuleScopeIndex(routes.enumerated().map { ($0, $1.hosts, $1.paths) })
        #expect(index.rules(near: scope("s7.test", "/a/b"), limit: .max) { _ in true } == [14])
        #expect(index.rules(near: scope("*.test", "/R7/b"), limit: .max) { _ in true } == [15])
        #expect(index.rules(near: scope("*.test", "/"), limit: 9) { _ in true }.count == 9)
    }

    @Test func aGuardHoldsBelowManyRules() throws {
        let others = (0..<130).map { "{ host: 'h\($0).test', path: '/admin/open', backend: 'web' }," }.joined()
        let rules = others + "{ host: 'a.test', backend: 'api' }, { path: '/admin', answer: 403 }"
        #expect(try Self.status(rules, "GET /admin") == 403)
    }

    @Test(arguments: [
        ("pathMatches: '^/admin', answer: 403", "/ADMIN", 403),
        ("pathMatches: '(?-i)^/admin', answer: 403", "/ADMIN", 200),
        ("pathMatches: '^/old', answer: 410", "/OLD", 200), ("pathMatches: '^/old', answer: 503", "/OLD", 200),
        ("pathMatches: '^/[A-Z]{5}$', answer: 403", "/about", 200),
        ("pathMatches: '[[:upper:]]', answer: 404", "/about", 200),
        ("pathMatches: '^/admin/[a-z]+/[A-Z0-9]', answer: 403", "/ADMIN/a/1", 403),
        ("pathMatches: '^/admin/[[:upper:][:lower:]]', answer: 403", "/ADMIN/a", 403),
        ("pathMatches: '^/admin/[a-zA-Z]', answer: 403", "/Admin/a", 403),
        ("pathMatches: '^/(?!public)', answer: 403", "/PUBLIC", 403), ("pathMatches: '^/[^a]', answer: 403", "/A", 403),
        ("pathMatches: '^/a', unless: { pathMatches: '^/a/open' }, answer: 403", "/a/OPEN", 403),
        ("pathMatches: 'css$', unless: { pathMatches: 'css$' }, answer: 403", "/A.CSS", 200),
    ])
    func aGuardsPatternMatchesInAnyCase(rule: String, path: String, status: Int) throws {
        #expect(try Self.status("{ \(rule) }", "GET \(path)") == status)
    }

    @Test func theWarningsNeedNoneOfTheNamedFiles() throws {
        func warnings(_ rules: String) throws -> [String] {
            let root = try #require(JSON5.parse(Array(Self.text(rules).utf8)).value)
            return ConfigurationReader.heldGuards(in: root, file: "a").map(\.text)
        }
        let host = "{ host: 'a.test', backend: 'api' },"
        let expected = try Self.warnings(host + "{ path: '/admin', answer: 403 }")
        #expect(expected.count == 1)
        #expect(try warnings(host + "{ path: '/admin', users: 'missing' }") == expected)
        #expect(try warnings(host + "{ fromFile: 'missing', answer: 403 }") == expected)
        #expect(try warnings(host + "{ path: '/admin', unless: { host: 'a.test' }, users: 'missing' }").isEmpty)
        #expect(try warnings("{ fromFile: 'a', backend: 'api' }, { notFromFile: 'a', answer: 403 }").isEmpty)
        #expect(try warnings("{ fromFile: 'a', backend: 'api' }, { notFromFile: 'b', answer: 403 }").count == 1)
        #expect(try warnings("{ path: '/', backend: 'api' }, { answer: 403 }").count == 1)
    }

    @Test func theWarningsCoverBackendsAndPolicies() throws {
        let rules = "[{ stripPath: '/v1' }, { path: '/admin', users: 'missing' }]"
        let text = "{ backends: [{ rules: \(rules) }], docker: { policies: { a: \(rules), b: { x: 1 } } } }"
        let root = try #require(JSON5.parse(Array(text.utf8)).value)
        let paths = ConfigurationReader.heldGuards(in: root, file: "a").map(\.path)
        #expect(paths == ["backends[0].rules[1]", "docker.policies.a[1]"])
    }
}
