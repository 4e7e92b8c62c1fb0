// PathReadingTests: every reading of a path must lead to one backend, and a rewrite keeps the rest of the path.

import Testing

@testable import Proxy

@Suite("Readings of paths") struct PathReadingTests {
    private static let address = SocketAddress(high: 0, low: 0, port: 80, isIPv6: false)

    /// The backend's name and the rewritten path, a redirect's target, or the status.
    private func outcome(
        _ target: String, host: String = "a", routes: [RouteRule] = [], rules: [RequestRule] = [],
        hasDefault: Bool = true, defaultRules: [RequestRule] = [], apiRules: [RequestRule] = [],
        servers: [Set<Int>] = []
    ) -> String {
        var frontend = FrontendSettings(name: "http", address: Self.address, backend: 0)
        frontend.hasDefaultBackend = hasDefault
        frontend.routes = routes
        frontend.requestRules = rules
        var backends = ["web", "api"].map { BackendSettings(name: $0) }
        backends[0].requestRules = defaultRules
        backends[1].requestRules = apiRules
        SharedServers.mark(&backends, servers: servers)
        var request = SampledRequest(local: Self.address, client: Self.address)
        request.head = ["GET \(target) HTTP/1.1", "Host: \(host)"]
        switch DryRun(ProxySettings(frontends: [frontend], backends: backends)).run(request, admits: { _ in false })
            .outcome
        {
        case .forwarded(let backend, let path): return path ?? backend
        case .response(let status, let location): return location ?? "\(status)"
        case let other: return "\(other)"
        }
    }

    private func rule(_ conditions: RuleCondition..., change: (inout RequestRule) -> Void) -> RequestRule {
        var rule = RequestRule()
        rule.conditions = conditions
        change(&rule)
        return rule
    }

    private func path(_ text: String, _ fit: TextPattern.Fit = .segments) -> RuleCondition {
        .text(.path, [TextPattern(text, fit)])
    }

    /// `{}` stands for the first group.
    private func text(_ template: String) -> RuleText {
        let parts = template.split(separator: "{}", omittingEmptySubsequences: false)
        return RuleText(Array(parts.map { [RuleText.Piece.text(String($0))] }.joined(separator: [.capture("1")])))
    }

    @Test(arguments: [true, false])
    func aSpellingStaysOnItsRoute(hasDefault: Bool) {
        let routes = [RouteRule(path: "/api", backend: 1)]
        let rules = [rule(path("/api")) { $0.backend = 1 }]
        let served = [
            "/api/a/../b", "/api//a", "/api/a%2Fb", "/api/a;v=1", "/api/Who%3F", "/api/a?/../..", "/api/.env",
        ]
        let refused = [
            "/api/%2e%2e/admin", "/api/..;/admin", "/api/..%2Fadmin", "/api/a\\..\\..\\admin",
            "/api/a%2Fb/../../admin", "/api/../admin//a/../../api/a", "/api/%252e%252e/admin", "/api/..",
        ]
        for (targets, expected) in [(served, "api"), (refused, "400")] {
            for target in targets {
                #expect(outcome(target, routes: routes, hasDefault: hasDefault) == expected, "\(target)")
                #expect(outcome(target, rules: rules, hasDefault: hasDefault) == expected, "\(target)")
            }
        }
        // A request gets 404 if it has no backend in the first place. Routes match it as sent, and rules as it is resolved.
        #expect(outcome("/api/../admin", routes: routes, hasDefault: hasDefault) == "400")
        #expect(outcome("/api/../admin", rules: rules, hasDefault: hasDefault) == (hasDefault ? "400" : "404"))
        for target in ["/admin/../api", "/api%2Fa"] {
            #expect(
                outcome(target, routes: routes, hasDefault: hasDefault) == (hasDefault ? "400" : "404"), "\(target)")
            #expect(outcome(target, rules: rules, hasDefault: hasDefault) == "400", "\(target)")
        }
    }

    @Test(arguments: [
        ("//api/v1/a", "/api/v1/a"), ("///api/v1//a%2Fb?//c", "/api/v1//a%2Fb"), ("/./api/./v1/a", "/api/v1/a"),
        ("/api/v1;jsessionid=1", "api"), ("/%61pi/v1", "api"), ("/api/v1/./a", "api"), ("//other/a", "web"),
        ("//x/api/v1", "/x/api/v1"),
        ("//api/v1/../../admin", "400"), ("//\\api/v1", "400"), ("//api%2Fv1", "400"),
    ])
    func aPathIsSpelledPlainlyOnlyIfThatGivesItOneBackend(target: String, expected: String) {
        #expect(outcome(target, routes: [RouteRule(path: "/api/v1", backend: 1)]) == expected)
        #expect(outcome(target, rules: [rule(path("/api/v1")) { $0.backend = 1 }]) == expected)
    }

    @Test func aPlainSpellingMeetsTheGuardsOfItsBackend() {
        let guards = [rule(path("/api/admin")) { $0.answer = .status(403) }]
        for target in ["//api/admin", "/./api/admin", "/%61pi/admin", "/api;a/admin"] {
            #expect(
                outcome(target, routes: [RouteRule(path: "/api", backend: 1)], apiRules: guards) == "403", "\(target)")
        }
    }

    @Test(arguments: [true, false]) func caseEvadesNoGuardOfASharedServer(byRule: Bool) {
        let closed = [rule { $0.answer = .status(403) }]
        func outcome(_ target: String, own: [RequestRule] = [], servers: [Set<Int>] = [[1, 2], [2]]) -> String {
            self.outcome(
                target, routes: byRule ? [] : [RouteRule(path: "/admin", backend: 1)],
                rules: byRule ? [rule(path("/admin")) { $0.backend = 1 }] : [], defaultRules: own, apiRules: closed,
                servers: servers)
        }
        for target in ["/admin", "/Admin/a", "/%41DMIN", "/Admin;a"] { #expect(outcome(target) == "403", "\(target)") }
        for target in ["//x/Admin", "/x/../Admin", "/Admin/../x", "/Admin/a/..%2Fb", "/Admin%2Fa"] {
            #expect(outcome(target) == "400", "\(target)")
        }
        #expect(outcome("/Administration") == "web")
        #expect(outcome("/Admin", servers: [[1], [2]]) == "web")
        #expect(outcome("/Admin", own: [rule(path("/other")) { $0.answer = .status(403) }]) == "403")
        #expect(outcome("/Admin", own: [rule(path("/admin")) { $0.answer = .status(404) }]) == "400")
    }

    @Test func caseChangesNothingWhereNoGuardWouldApply() {
        func outcome(_ target: String, rules: [RequestRule] = []) -> String {
            self.outcome(
                target, rules: rules + [rule(path(".jpg", .end)) { $0.backend = 1 }],
                defaultRules: [rule(path("/metrics")) { $0.answer = .status(404) }],
                apiRules: [path("/private"), .text(.method, [TextPattern("POST")])].map {
                    rule($0) { $0.answer = .status(403) }
                }, servers: [[1], [1]])
        }
        #expect(outcome("/IMG_1.JPG") == "web")
        #expect(outcome("/Private/IMG_1.JPG") == "403")
        #expect(outcome("/Private/IMG_1.JPG;jsessionid=1") == "403")
        let strip = rule(path("/app")) { $0.path = PathChange(from: "/app", to: "") }
        #expect(outcome("/app/private/IMG_1.JPG", rules: [strip]) == "400")
    }

    @Test func caseChangesNothingBetweenBackendsWithTheSameGuards() {
        let routes = [RouteRule(path: "/api", backend: 1)]
        for guards in [[], [rule(path("/metrics")) { $0.answer = .status(403) }]] {
            #expect(
                outcome("/API", routes: routes, defaultRules: guards, apiRules: guards, servers: [[1], [1]]) == "web")
        }
    }

    @Test(arguments: [(400, true), (403, true), (404, true), (429, true), (410, false), (503, false)])
    func aDeniedPathIsDeniedInEverySpelling(status: Int, controlsAccess: Bool) {
        let rules = [rule(path("/admin", .exact)) { $0.answer = .status(status) }]
        let outcomes = ["/admin", "/%61dmin", "/ADMIN", "/admin/"].map { outcome($0, rules: rules) }
        let wider = controlsAccess ? "\(status)" : "web"
        #expect(outcomes == ["\(status)", "\(status)", wider, wider])
    }

    @Test func onlyAnAccessGuardWithinReachRefusesASpelling() {
        func outcome(_ target: String, route: RouteRule, _ guarding: RequestRule, rules: [RequestRule] = []) -> String {
            self.outcome(target, routes: [route], rules: rules, apiRules: [guarding], servers: [[1], [1]])
        }
        let api = RouteRule(path: "/api/v2", backend: 1)
        let closed = rule { $0.answer = .status(403) }
        for target in ["/bucket/notes/..%2Fa.md", "/files/.%2FREADME.md", "/API/v1/a/..%2Fb"] {
            #expect(outcome(target, route: api, closed) == "web", "\(target)")
        }
        for target in ["/API/a/..%2Fv2", "/API/V2/a/..%2Fb", "/API%2Fv2"] {
            #expect(outcome(target, route: api, closed) == "400", "\(target)")
            #expect(outcome(target, route: RouteRule(host: "admin", backend: 1), closed) == "web", "\(target)")
            let limit = rule { $0.rateLimit = RateLimit(SourceRate(events: 10, seconds: 1, burst: 10)) }
            #expect(outcome(target, route: api, limit) == "web", "\(target)")
            let ofOtherHost = rule(.text(.host, [TextPattern("admin")])) { $0.answer = .status(403) }
            #expect(outcome(target, route: api, ofOtherHost) == "web", "\(target)")
            let setsHost = rule { $0.requestFields = [FieldChange(.set, "Host", text("admin"))] }
            #expect(outcome(target, route: api, ofOtherHost, rules: [setsHost]) == "400", "\(target)")
        }
    }

    @Test func onlyABackendThatLacksAddressesMayShareAnyServer() {
        func mark(_ backend: Int, isGuarded: Bool, lacksAddresses: Bool) -> SharedServers {
            let rules = isGuarded ? [rule { $0.answer = .status(403) }] : []
            return SharedServers(nil, backend: backend, rules: rules, lacksAddresses: lacksAddresses)
        }
        for (ownLacks, otherLacks) in [(false, false), (true, false), (false, true)] {
            let open = mark(0, isGuarded: false, lacksAddresses: ownLacks)
            let guarded = mark(1, isGuarded: true, lacksAddresses: otherLacks)
            #expect(open.evades(guarded) == (ownLacks || otherLacks) && !guarded.evades(open))
        }
    }

    @Test(arguments: [
        ("^/admin", "/Admin", "403"), ("^/Admin", "/admin", "403"), ("^/admin", "/Other", "web"),
        ("^/(?!Public)", "/Public", "web"), ("^/[A-Z]{5}$", "/about", "web"), ("^/admin/[A-Za-z]+", "/Admin/a", "403"),
    ])
    func caseEvadesNoPatternThatChoosesAGuardedBackend(pattern: String, target: String, expected: String) throws {
        let rules = [rule(.expression(.path, [try RegularExpression(pattern)])) { $0.backend = 1 }]
        let closed = [rule { $0.answer = .status(403) }]
        #expect(outcome(target, rules: rules, apiRules: closed, servers: [[1], [1]]) == expected)
        #expect(outcome(target, rules: rules, apiRules: closed, servers: [[1], [2]]) == "web")
    }

    /// A second server in a chain decodes `%3B`, and then drops the rest of the segment.
    @Test func anEncodedSemicolonEvadesNoGuard() {
        #expect(outcome("/admin%3Bv=1", rules: [rule(path("/admin")) { $0.answer = .status(403) }]) == "403")
    }

    /// The usual reading of each path is open, or meets only the later checkpoint.
    @Test(arguments: [("//x/admin", [0]), ("/admin/../x", [0]), ("/admin/../staff", [0, 1]), ("/x", [])])
    func aLoginThatOnlyAnotherReadingNeedsIsAsked(target: String, checkpoints: [Int]) {
        var frontend = FrontendSettings(name: "http", address: Self.address, backend: 0)
        frontend.requestRules = ["/admin", "/staff"].map { text in
            rule(path(text)) { $0.forwardAuth = ForwardAuth(backend: 0, path: "/", copiedHeaders: []) }
        }
        var request = SampledRequest(local: Self.address, client: Self.address)
        request.head = ["GET \(target) HTTP/1.1", "Host: a"]
        let dryRun = DryRun(ProxySettings(frontends: [frontend], backends: [BackendSettings(name: "web")]))
        #expect(dryRun.run(request, admits: { _ in false }).checkpoints == checkpoints)
    }

    @Test(arguments: [
        ("/bucket/notes/..%2Fa.md", "api"), ("/bucket/wait%2F..", "api"), ("/bucket/a%2500", "api"),
        ("/docs/a/%2e%2e/b", "web"), ("/bucket/a/..%2F..%2Fb", "400"), ("/bucket/;a/..%2Fb", "400"),
        ("/bucket/%2Fa/../..%2Fb", "400"), ("/docs/%2e%2e/bucket", "400"), ("/group%2Fname/a", "api"),
        ("/group%2Fname/../../a", "400"), ("/group/name/a%20b", "web"),
    ])
    func unusualNamesBelowARouteAreServed(target: String, expected: String) {
        let routes = ["/bucket", "/group%2Fname"].map { RouteRule(path: $0, backend: 1) }
        #expect(outcome(target, routes: routes) == expected)
    }

    @Test func theRulesAndRoutesOfAnotherSiteRefuseNothing() {
        let routes = [RouteRule(host: "wiki", path: "/api", backend: 1)]
        let guards = [
            rule(.text(.host, [TextPattern("wiki")]), path("/admin")) { $0.answer = .status(403) },
            rule(path("/staff")) {
                $0.exceptions = [[.text(.host, [TextPattern("store")])]]
                $0.answer = .status(403)
            },
        ]
        for target in ["/..%2Fa.md", "/a/%2e%2e/b", "/a%00"] {
            #expect(outcome(target, host: "store", routes: routes, rules: guards) == "web", "\(target)")
            for host in ["wiki", "WIKI.", "%77iki"] {
                #expect(outcome(target, host: host, rules: [guards[0]]) == "400", "\(host)\(target)")
            }
        }
    }

    @Test func aSessionParameterFollowsASuffixUnlessABackendIsProtected() {
        let rules = [rule(path(".css", .end)) { $0.backend = 1 }]
        let guards = [rule(path("/admin")) { $0.answer = .status(403) }]
        #expect(outcome("/a.css;jsessionid=1", rules: rules) == "api")
        #expect(outcome("/a.css;.php", rules: rules, defaultRules: guards) == "400")
        #expect(outcome("/a.css;.php", rules: rules, hasDefault: false) == "400")
        #expect(outcome("/a.php;.css", rules: rules) == "400")
    }

    @Test func dotsThatReachAnEmptySegmentEvadeNoGuard() {
        let guards = [rule(path("/admin")) { $0.answer = .status(403) }]
        // A server that keeps empty segments reads `/admin/b`.
        #expect(outcome("/x/../admin//a/../../b", rules: guards) == "400")
        #expect(outcome("/x//a/../b", rules: guards) == "web")
    }

    @Test(arguments: [
        ("^/u/(.+)$", "/users/{}", "/u/report;old.txt", "/users/report;old.txt"),
        ("^/u/(.+)$", "/users/{}", "/u/CORP%5Cann\\%2f[%41]", "/users/CORP%5Cann\\%2f[%41]"),
        ("^/u/(.+)$", "/users/{}", "/%75//a//b", "/users//a//b"), ("^/u(/.*)", "/users/{}", "/u/a%20b", "/users/a%20b"),
        ("^/mq/(.*)", "/{}", "/mq/queues/%2F/jobs", "/queues/%2F/jobs"), ("^(/.*)", "/app{}", "http://a", "/app/"),
        ("^/w/(.*)", "/i?t={}", "/w/a;b%2Fc%26+", "/i?t=a%3Bb/c%26%2B"), ("^/u/(.+)$", "/{}", "/u/\\host/a", "400"),
        ("^/u/([0-9]+)$", "/users/{}", "/u/1;old", "/users/1;old"),
        ("^/a/(.*)/c$", "/b/{}/c", "/a/b/%2F/c", "/b/b/%2F/c"),
        ("^/u/(.+)$", "/users/{}", "/u/a/../b", "400"),
        ("^/i/(.*)", "/files/{}.png", "/i/key.txt;", "/files/key.txt.png;"),
        ("^/i/(.*)", "/files/{}.png", "/i/a;b/c", "/files/a;b/c.png"), ("^/u/(.+)$", "/users/{}", "//x/u/a", "/x/u/a"),
        ("^/u/([0-9]+)$", "/i?u={}", "/u/1;a=b", "/i;a=b?u=1"), ("^/u/([0-9]+)$", "/users/{}", "//u/.//1", "/users/1"),
        ("^/d/(.*)", "/m/{}", "/d/./a//b", "/m/a//b"), ("^/mq/(.*)", "/{}", "//mq/%2F/jobs", "/%2F/jobs"),
        ("^/u/(.+)$", "/users/{}", "//\\x/u/a", "400"), ("^/u/(.+)$", "/users/{}", "//u/../x", "400"),
        ("^/u/([0-9]+)$", "/users/{}", "/u/1;a%252Fb", "400"), ("^/d/(.*)", "/m/{}", "/d/./../d/a", "400"),
    ])
    func aGroupArrivesAsItWasSent(pattern: String, template: String, target: String, expected: String) throws {
        let rewrite = rule(.expression(.path, [try RegularExpression(pattern)])) {
            $0.path = PathChange(from: "/")
            $0.path?.template = text(template)
            $0.path?.replacesAll = true
        }
        #expect(outcome(target, rules: [rewrite]) == expected)
    }

    @Test(arguments: [("/old/a;b%2Fc", "/new/a;b%2Fc"), ("/old/a\\b", "/new/a%5Cb"), ("/./old/a", "/new/a")])
    func aRedirectNamesTheSameResource(target: String, expected: String) throws {
        let redirect = rule(.expression(.path, [try RegularExpression("^/old/(.*)")])) {
            $0.answer = .redirection(
                Redirection(status: 302, target: text("/new/{}"), keepsPath: false, keepsQuery: true))
        }
        #expect(outcome(target, rules: [redirect]) == expected)
    }

    @Test(arguments: [
        ("", "/apix;v=1", "/x;v=1"), ("/v2", "/api//a", "/v2//a"), ("", "/api../x", "400"), ("", "/api%2e%2e/x", "400"),
        ("", "/api..;/x", "400"), ("", "/api\\host/x", "400"), ("/v2", "/apix/../api/y", "400"),
        ("/v2", "/api/../secret", "400"), ("/v2", "//api/a", "/v2/a"),
    ])
    func theRestBehindAPrefixStaysBelowIt(to: String, target: String, expected: String) {
        let rewrite = rule(path("/api", .beginning)) {
            $0.path = PathChange(from: "/api", to: to)
            $0.path?.endsInSegment = true
        }
        #expect(outcome(target, rules: [rewrite]) == expected)
    }

    /// The parser's scan takes sixteen bytes at a time, so each byte is tried at several offsets.
    @Test func theParserTellsPlainPaths() throws {
        var fields = FieldTable(max: 10)
        for byte in UInt8(0x21)...0xff where Bytes.isTarget(byte) {
            for start in ["/", "/a", "/0123456789abcdefg/", "/0123456789abcdefg/a.b"] {
                let head = Array("GET \(start)".utf8) + [byte] + Array("a?%20 HTTP/1.1\r\nHost: a\r\n\r\n".utf8)
                let isOdd = "%;\\".utf8.contains(byte) || start.hasSuffix("/") && "/.".utf8.contains(byte)
                let parsed = try RequestHead.parse(head.span, into: &fields, bodyMax: .max)
                #expect(parsed.hasPlainPath != isOdd, "\(start), \(byte)")
            }
        }
    }
}
