// HeldGuardTests: which guards apply below a rule that chooses a backend, and what `triad check` says about them.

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
        ("header: { 'X-Beta': '1' }", "path: '/admin'", "GET /admin"),
        ("method: 'OPTIONS'", "path: '/api'", "OPTIONS /api/a"), ("path: '/api'", "path: '/api'", "GET /api"),
        ("path: '/api/'", "path: '/api'", "GET /api/a"), ("path: '/api'", "path: '/api/admin'", "GET /api/admin"),
        ("host: '*.test'", "host: 'a.test'", "GET /"), ("host: ['a.test', 'b.test']", "host: 'a.test'", "GET /"),
        ("host: 'a.test', path: '/'", "host: 'a.test'", "GET /"), ("path: '/Admin'", "path: '/admin'", "GET /Admin"),
        ("host: 'a.test', pathMatches: '^/(.*)'", "host: 'a.test'", "GET /a"),
        (#"hostMatches: '\\.test$'"#, "host: 'a.test'", "GET /"),
        ("host: 'a.test'", #"hostMatches: '^a\\.test$'"#, "GET /"),
        ("path: '/admin'", "pathMatches: '^/admin'", "GET /admin"),
        ("path: '/admin/'", "pathMatches: 'admin'", "GET /admin/a"),
        ("path: '/admin'", "pathMatches: '^/(staff|admin)'", "GET /admin"),
        ("path: '/admin'", "pathMatches: '^/(admin.*)?$'", "GET /admin"),
        ("path: '/api/v1'", "pathMatches: '^/api/.*(?<!health)$'", "GET /api/v1/a"),
        ("path: '/admin'", "pathMatches: '^(/[a-z]{2})?/admin'", "GET /admin"),
        ("pathEnds: '.php'", #"pathMatches: '\\.(phar|php)$'"#, "GET /a.php"),
        ("host: 'a.test'", #"hostMatches: '^(www\\.)?a\\.test$'"#, "GET /"),
        ("host: 'a.test'", #"hostMatches: '^a\\.'"#, "GET /"),
        ("pathIs: '/admin'", "pathMatches: '(?i)^/Admin/?$'", "GET /admin"),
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
        ("from: ['192.0.2.0/24'],", "path: '/admin',", "GET /admin"),
        ("notFrom: ['10.0.0.0/8'],", "path: '/admin',", "GET /admin"),
        ("path: '/public',", "host: 'a.test',", "GET /public"), ("host: 'a.test',", "", "GET /"),
        ("host: 'a.test',", "host: '*.test',", "GET /"),
        ("path: '/public',", "notFrom: ['10.0.0.0/8'],", "GET /public"),
        ("pathIs: '/api/callback',", "path: '/api', unless: { path: '/api/health' },", "GET /api/callback"),
        ("method: 'OPTIONS', path: '/api',", "path: '/api',", "OPTIONS /api"),
        ("pathMatches: '^/api/v[0-9]/open',", "path: '/api',", "GET /api/v1/open"),
        ("pathMatches: '^/(?!admin)',", "", "GET /"), ("unless: { path: '/admin' },", "", "GET /"),
        ("path: '/static',", "pathMatches: '^/admin',", "GET /static"),
        ("host: 'a.test',", "hostMatches: '^b',", "GET /"), ("host: 'a.test',", #"hostMatches: '\\.test$',"#, "GET /"),
        ("path: '/.well-known/acme-challenge',", #"pathMatches: '/\\.',"#, "GET /.well-known/acme-challenge/a"),
        ("pathIs: '/index.php',", #"pathMatches: '\\.php$',"#, "GET /index.php"),
        ("path: '/admin/callback',", "pathMatches: '^/admin',", "GET /admin/callback"),
        ("path: '/admin/callback',", "pathMatches: '^/admin/.+',", "GET /admin/callback"),
        ("path: '/.well-known',", #"pathMatches: '^/\\.',"#, "GET /.well-known/a"),
        ("pathIs: '/health',", "pathMatches: '^/.+',", "GET /health"),
        ("path: '/index.php',", #"pathMatches: '\\.php(/|$)',"#, "GET /index.php"),
    ])
    func anExemptionStays(route: String, denial: String, head: String) throws {
        let rules = "{ \(route) backend: 'api' }, { \(denial) answer: 403 }"
        #expect(try Self.status(rules, head) == 200)
        #expect(try Self.warnings(rules).isEmpty)
    }

    @Test func onlyTheRuleThatChoosesTheBackendExempts() throws {
        let host = "{ host: 'a.test', backend: 'api' },"
        let open = "{ path: '/admin/open', backend: 'web' },"
        let denial = "{ path: '/admin', answer: 403 }"
        #expect(try Self.status(host + open + denial, "GET /admin/open") == 403)
        #expect(try Self.status(open + host + denial, "GET /admin/open") == 200)
        #expect(try Self.status(host + "{ path: '/admin', redirect: '/x' }", "GET /admin") == 200)
        #expect(try Self.status("{ host: 'a.test', answer: 204 }," + denial, "GET /admin") == 204)
    }

    @Test func theAdviceMovesNoGuardAboveAnExemption() throws {
        let host = "{ host: 'a.test', backend: 'api' },"
        let open = "{ path: '/admin/open', backend: 'web' },"
        let denial = "{ path: '/admin', answer: 403 }"
        #expect(try Self.warnings(host + open + denial).map { $0.contains("move it") } == [false])
        #expect(try Self.warnings(open + host + denial).map { $0.contains("move it above rules[1]") } == [true])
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
        #expect(try warnings(host + "{ notFromFile: 'missing', answer: 403 }").isEmpty)
        #expect(try warnings(host + "{ path: '/admin', unless: { host: 'a.test' }, users: 'missing' }").isEmpty)
        #expect(try warnings("{ fromFile: 'missing', backend: 'api' }, { path: '/admin', users: 'missing' }").isEmpty)
    }
}
