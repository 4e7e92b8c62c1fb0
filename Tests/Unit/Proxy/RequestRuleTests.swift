// RequestRuleTests: what rules do with requests, through real connections; and paths that are written in unusual ways.

import Testing

@testable import Proxy

@Suite("Request rules") struct RequestRuleTests {
    private static func rule(
        _ conditions: [RuleCondition] = [], _ change: (inout RequestRule) -> Void
    ) -> RequestRule {
        var rule = RequestRule()
        rule.conditions = conditions
        change(&rule)
        return rule
    }

    private static func path(_ text: String, _ fit: TextPattern.Fit = .segments) -> RuleCondition {
        .text(.path, [TextPattern(text, fit)])
    }

    /// Whether a request fits a condition: the answer is 403 then.
    private func fits(_ conditions: [RuleCondition], unless: [[RuleCondition]] = [], _ head: String) throws -> Bool {
        let server = try TestServer.saying("served")
        let plane = try TestPlane([server.route]) {
            $0.frontends[0].requestRules = [
                Self.rule(conditions) {
                    $0.exceptions = unless
                    $0.answer = .status(403)
                }
            ]
        }
        let wire = try plane.connect()
        try wire.send("\(head)\r\n\r\n")
        return try wire.readMessage().status == 403
    }

    /// A target, and what a client gets for it where `/admin` is closed; 400: servers read it in several ways.
    @Test(
        "another spelling of a path can't bypass a rule",
        arguments: [
            ("/admin", 403), ("/admin/", 403), ("/admin/users?x", 403), ("/admin?x=/y", 403), ("/administrator", 200),
            ("/", 200), ("/a?/admin", 200), ("/%61dmin", 403), ("/%61%64min/x", 403), ("/ADMIN", 403), ("//admin", 403),
            ("/%2561dmin", 403), ("/admin%3F.css", 403), ("/x/../admin", 403), ("/./admin", 403), ("/../../admin", 403),
            ("/admin/../public", 403), ("/admin/..", 400), ("/x/.", 400), ("/admin;v=1/users", 403),
            ("/admin%2fusers", 403),
            ("/admin\\x", 403), ("/x\\admin", 200), ("//x/admin", 403), ("/\\x/admin", 403), ("/admin;%2F", 403),
            ("/admin/..;/x", 400), ("/x/..;a=b/admin", 400), ("/x/%2e%2e/admin", 400), ("/x%2F..%2Fadmin", 400),
            ("/x\\..\\admin", 400), ("/x%5C..%5Cadmin", 400), ("/x/%252e%252e/admin", 400), ("/x//../admin", 400),
            ("/x;%2F..%2Fadmin", 400), ("/admin%00.css", 400), ("/x/..%3B/admin", 400), ("/x/.;/admin", 400),
            ("/%", 200), ("/%zz/admin", 200), ("http://a/admin", 403), ("http://a", 200), ("http://a?/admin", 200),
            // Ordinary ones.
            ("/shop;jsessionid=A1", 200), ("/a/b%2Fc/d", 200), ("/a+b", 200), ("/a%252Fb", 200),
            ("/fit/http://x/y%20z", 200),
            ("/who%3F", 200), ("/a/../b", 200), ("/...", 200), ("/x/..a", 200),
        ])
    func paths(target: String, status: Int) throws {
        let server = try TestServer.saying("served")
        let plane = try TestPlane([server.route]) {
            $0.frontends[0].requestRules = [Self.rule([Self.path("/admin")]) { $0.answer = .status(403) }]
        }
        #expect(try plane.get(target).status == status)
    }

    @Test("an exact path rule also matches with a trailing slash") func exactPaths() throws {
        let server = try TestServer.saying("served")
        let plane = try TestPlane([server.route]) {
            $0.frontends[0].requestRules = [
                Self.rule([Self.path("/Admin", .exact)]) { $0.answer = .status(403) },
                Self.rule([Self.path("/old", .exact)]) { $0.answer = .status(404) },
            ]
        }
        for (target, status) in [
            ("/admin", 403), ("/ADMIN/", 403), ("/admin/x", 200), ("/old", 404), ("/old/", 404), ("/Old", 404),
        ] {
            #expect(try plane.get(target).status == status, "\(target)")
        }
    }

    @Test("the strictest interpretation of a path applies, also to exceptions and suffixes") func readings() throws {
        let server = try TestServer.saying("served")
        let plane = try TestPlane([server.route]) {
            $0.frontends[0].requestRules = [
                Self.rule([Self.path("/admin")]) {
                    $0.exceptions = [[Self.path("/admin/open")]]
                    $0.answer = .status(403)
                },
                Self.rule([Self.path(".php", .end)]) { $0.answer = .status(403) },
                Self.rule([Self.path("/css"), Self.path(".css", .end)]) { $0.backend = 0 },
                Self.rule([Self.path("/css")]) { $0.answer = .status(404) },
                Self.rule([Self.path("/told")]) {
                    $0.requestFields = [FieldChange(.set, "X-Told", RuleText([.text("yes")]))]
                },
            ]
        }
        for (target, status) in [
            ("/admin/open/x", 200), ("/admin/open;jsessionid=1", 200), ("/admin/open%2Fx", 403),
            ("/admin/open\\x", 403),
            ("/admin%2Fopen%5Cx", 403), ("/x.php;a", 403), ("/x;.php", 403), ("/x.php", 403), ("/css/a.css;v=1", 404),
            ("/css/a;.css", 404), ("/told%2Fx", 200), ("//x/told", 200), ("/told/../x", 400),
        ] {
            #expect(try plane.get(target).status == status, "\(target)")
        }
    }

    @Test("paths are forwarded unchanged if no rule inspects them") func unlooked() throws {
        let server = try TestServer.saying("served")
        let plane = try TestPlane([server.route]) {
            $0.frontends[0].requestRules = [
                Self.rule { $0.requestFields = [FieldChange(.set, "X-Env", RuleText([.text("live")]))] }
            ]
        }
        for target in ["/x/..;/admin", "/x%5C..%5Cadmin", "//x/%2e%2e/%00", "/%252e%252e%252f;"] {
            #expect(try plane.get(target).status == 200)
            #expect(server.requests.last?.startLine == "GET \(target) HTTP/1.1")
        }
    }

    @Test("field names are compared as applications read them, and trailers can't set fields that rules set")
    func names()
        throws
    {
        let server = try TestServer.saying("served")
        let plane = try TestPlane([server.route]) {
            $0.frontends[0].requestRules = [
                Self.rule {
                    $0.requestFields = [
                        FieldChange(.set, "X-Real-IP", RuleText([.value(.client)])), FieldChange(.remove, "X-Debug"),
                    ]
                },
                Self.rule([.text(.field("X-Closed"), [])]) { $0.answer = .status(403) },
            ]
        }
        let wire = try plane.connect()
        try wire.send(
            "POST / HTTP/1.1\r\nHost: a\r\nX_Real_IP: 1\r\nx.real-ip: 2\r\nX_Debug: 3\r\nTransfer-Encoding: chunked\r\n\r\n"
        )
        try wire.send("1\r\na\r\n0\r\nX-Real-IP: 4\r\nX-Other: 5\r\n\r\n")
        #expect(try wire.readMessage().status == 200)
        let request = try #require(server.requests.first)
        #expect(request["x-real-ip"] == ["127.0.0.1"] && request["x_real_ip"].isEmpty && request["x.real-ip"].isEmpty)
        #expect(request["x_debug"].isEmpty && request["x-other"].isEmpty && request.text == "a")
        try wire.send("GET / HTTP/1.1\r\nHost: a\r\nX_Closed: 1\r\n\r\n")
        #expect(try wire.readMessage().status == 403)
    }

    @Test("X-Real-IP reaches a server only from a proxy that is trusted for it", arguments: [false, true])
    func realIP(isTrusted: Bool) throws {
        for listed in [nil, [.xFor], [.xFor, .realIP]] as [ProxyFields?] {
            let server = try TestServer.saying("served")
            let plane = try TestPlane([server.route]) {
                $0.frontends[0].trustedProxies = isTrusted ? [Network("127.0.0.0/8")].compactMap(\.self) : []
                $0.frontends[0].proxyFields = listed
            }
            let wire = try plane.connect()
            try wire.send("GET / HTTP/1.1\r\nHost: a\r\nx-REAL-ip: 1\r\nX_Real_IP: 2\r\nx.real-ip: 3\r\n\r\n")
            #expect(try wire.readMessage().status == 200)
            let request = try #require(server.requests.first)
            #expect(request["x-real-ip"] == (isTrusted && listed != [.xFor] ? ["1"] : []))
            #expect(request["x_real_ip"].isEmpty && request["x.real-ip"].isEmpty)
            try wire.send(
                "POST / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n0\r\nX-Real-IP: 4\r\n\r\n")
            #expect(try wire.readMessage().status == 400)
        }
    }

    @Test("SCRIPT_NAME reaches a server only from a trusted proxy", arguments: [false, true])
    func scriptName(isTrusted: Bool) throws {
        let server = try TestServer.saying("served")
        let plane = try TestPlane([server.route]) {
            $0.frontends[0].trustedProxies = isTrusted ? [Network("127.0.0.0/8")].compactMap(\.self) : []
        }
        let wire = try plane.connect()
        try wire.send("GET /x/admin HTTP/1.1\r\nHost: a\r\nSCRIPT_NAME: /x\r\nscript_name: /y\r\n\r\n")
        #expect(try wire.readMessage().status == 200)
        #expect(server.requests.map { $0["script_name"] } == [isTrusted ? ["/x", "/y"] : []])
    }

    struct Case: Sendable, CustomTestStringConvertible {
        let conditions: [RuleCondition]
        let head: String
        let isFit: Bool
        init(_ conditions: [RuleCondition], _ head: String, _ isFit: Bool) {
            (self.conditions, self.head, self.isFit) = (conditions, head, isFit)
        }
        var testDescription: String { head.replacing("\r\n", with: " ") }
    }

    private static let agent = [RuleCondition.text(.field("User-Agent"), [TextPattern("bot", .within)])]
    private static let admin = [RuleCondition.text(.field("Host"), [TextPattern("admin.", .beginning)])]
    private static let anyDebug = [RuleCondition.text(.parameter("debug"), [])]
    private static let debug = [RuleCondition.text(.parameter("debug"), [TextPattern("1"), TextPattern("yes")])]
    private static let local = [
        RuleCondition.source([
            Network(SocketAddress(high: 0x7f00_0000 << 32, low: 0, port: 0, isIPv6: false), prefix: 8)
        ])
    ]

    @Test(arguments: [
        Case([], "GET / HTTP/1.1\r\nHost: a", true),
        Case([.text(.host, [TextPattern("shop.example")])], "GET / HTTP/1.1\r\nHost: Shop.Example:80", true),
        Case([.text(.host, [TextPattern(".shop.example", .end)])], "GET / HTTP/1.1\r\nHost: shop.example", false),
        Case([.text(.host, [TextPattern(".shop.example", .end)])], "GET / HTTP/1.1\r\nHost: www.shop.example", true),
        Case([.text(.method, [TextPattern("PUT"), TextPattern("DELETE")])], "DELETE / HTTP/1.1\r\nHost: a", true),
        Case([.text(.method, [TextPattern("PUT")])], "GET / HTTP/1.1\r\nHost: a", false),
        Case(agent, "GET / HTTP/1.1\r\nHost: a\r\nuser-agent: GoogleBot/2", true),
        Case(agent, "GET / HTTP/1.1\r\nHost: a\r\nUser-Agent: curl", false),
        Case(agent, "GET / HTTP/1.1\r\nHost: a", false),
        Case(admin, "GET http://admin.x/ HTTP/1.1\r\nHost: y", true),
        Case(admin, "GET http://y/ HTTP/1.1\r\nHost: admin.x", false),
        Case([path("/", .exact)], "GET /?x HTTP/1.1\r\nHost: a", true),
        Case([path("/", .exact)], "GET /x HTTP/1.1\r\nHost: a", false),
        Case([path(".css", .end)], "GET /a/b.css?v=1 HTTP/1.1\r\nHost: a", true),
        Case([path(".css", .end)], "GET /a?b.css HTTP/1.1\r\nHost: a", false),
        Case(anyDebug, "GET /?a=1&debug HTTP/1.1\r\nHost: a", true),
        Case(anyDebug, "GET /?debugging=1 HTTP/1.1\r\nHost: a", false),
        Case(debug, "GET /?debug=yes&x HTTP/1.1\r\nHost: a", true),
        Case(debug, "GET /?debug=no HTTP/1.1\r\nHost: a", false),
        Case(local, "GET / HTTP/1.1\r\nHost: a", true),
        Case([.isSecure(false)], "GET / HTTP/1.1\r\nHost: a", true),
        Case([.isSecure(true)], "GET / HTTP/1.1\r\nHost: a", false),
        // Nobody here is trusted to say so.
        Case([.isSecure(true)], "GET / HTTP/1.1\r\nHost: a\r\nX-Forwarded-Proto: https", false),
        Case(local + agent, "GET / HTTP/1.1\r\nHost: a", false),
    ]) func conditions(_ one: Case) throws { #expect(try fits(one.conditions, one.head) == one.isFit) }

    @Test func exceptions() throws {
        let unless = [[Self.path("/public")], Self.local + Self.agent]
        #expect(try fits([], unless: unless, "GET /x HTTP/1.1\r\nHost: a"))
        #expect(try !fits([], unless: unless, "GET /public/x HTTP/1.1\r\nHost: a"))
        #expect(try !fits([], unless: unless, "GET /x HTTP/1.1\r\nHost: a\r\nUser-Agent: bot"))
    }

    // MARK: what rules do

    private static func to(_ pieces: [RuleText.Piece], path: Bool = false, query: Bool = true) -> RequestRule {
        rule {
            $0.answer = .redirection(
                Redirection(status: 302, target: RuleText(pieces), keepsPath: path, keepsQuery: query))
        }
    }

    @Test(arguments: [
        (to([.text("/new")]), "/old", "/new"), (to([.text("/new")]), "/old?a=b&c", "/new?a=b&c"),
        (to([.text("/new")], query: false), "/old?a=b", "/new"),
        (to([.text("https://www.a")], path: true), "/x/y?z", "https://www.a/x/y?z"),
        (to([.text("https://"), .value(.host), .value(.path)]), "/x?z", "https://a/x?z"),
        (to([.text("/?from="), .value(.path), .text("&"), .value(.query)], query: false), "/x?z", "/?from=/x&z"),
        (to([.text("/"), .value(.client)]), "/", "/127.0.0.1"),
    ])
    func redirections(rule: RequestRule, target: String, location: String) throws {
        let plane = try TestPlane([]) { $0.frontends[0].requestRules = [rule] }
        let answer = try plane.get(target)
        #expect(answer.status == 302 && answer["location"] == [location])
    }

    @Test(
        "the server gets the path as rewritten by the rules",
        arguments: [
            ("/api", "", "/api/users?x", "/users?x"), ("/api", "", "/api", "/"), ("/api", "", "/api?x", "/?x"),
            ("/api", "", "/apis", "/apis"), ("/api", "", "/api//evil", "/evil"), ("/api", "", "/%61pi/x%20y", "/x%20y"),
            ("/api", "", "/api/a/../b", "/a/../b"), ("/old", "/new", "/old/x", "/new/x"),
            ("/old", "/new", "/old", "/new"), ("/", "/v2", "/x?y", "/v2/x?y"),
        ])
    func changedPaths(from: String, to: String, target: String, expected: String) throws {
        let server = try TestServer.saying("x")
        let plane = try TestPlane([server.route]) {
            $0.frontends[0].requestRules = [Self.rule { $0.path = PathChange(from: from, to: to) }]
        }
        #expect(try plane.get(target).status == 200)
        #expect(server.requests.first?.startLine == "GET \(expected) HTTP/1.1")
    }

    @Test("a path can't escape from a stripped prefix") func climbing() throws {
        let server = try TestServer.saying("x")
        let plane = try TestPlane([server.route]) {
            $0.frontends[0].requestRules = [Self.rule { $0.path = PathChange(from: "/api") }]
        }
        for target in ["/api/../x", "/api/a/../../x", "/api/a//../../x", "/api/\\x/admin"] {
            #expect(try plane.get(target).status == 400)
        }
        #expect(server.requests.isEmpty)
    }

    @Test("matching rules change headers in order, and leave other headers alone") func fields() throws {
        let server = try TestServer.answering { _ in
            "HTTP/1.1 200 OK\r\nX-Old: 1\r\nX-Kept: 2\r\nContent-Length: 1\r\n\r\nx"
        }
        func text(_ text: String) -> RuleText { RuleText([.text(text)]) }
        let plane = try TestPlane([server.route]) {
            $0.frontends[0].requestRules = [
                Self.rule {
                    $0.requestFields = [
                        FieldChange(.set, "X-Env", text("live")), FieldChange(.remove, "x-debug"),
                        FieldChange(.set, "Host", text("inner")), FieldChange(.add, "X-Tag", text("b")),
                        FieldChange(.set, "X-Gone", text("soon")),
                        FieldChange(.set, "X-Client", RuleText([.value(.client), .text("!")])),
                    ]
                    $0.responseFields = [
                        FieldChange(.remove, "X-Old"), FieldChange(.set, "X-Frame-Options", text("DENY")),
                    ]
                },
                Self.rule([Self.path("/never")]) { $0.requestFields = [FieldChange(.set, "X-Env", text("wrong"))] },
                Self.rule { $0.requestFields = [FieldChange(.remove, "X-Gone")] },
            ]
        }
        let wire = try plane.connect()
        try wire.send("GET / HTTP/1.1\r\nHost: a\r\nX-Env: test\r\nX-Debug: 1\r\nX-Tag: a\r\nX-Envy: 3\r\n\r\n")
        let answer = try wire.readMessage()
        #expect(answer["x-old"].isEmpty && answer["x-kept"] == ["2"] && answer["x-frame-options"] == ["DENY"])
        #expect(answer.text == "x")
        let request = try #require(server.requests.first)
        #expect(request["x-env"] == ["live"] && request["x-debug"].isEmpty && request["host"] == ["inner"])
        #expect(request["x-tag"] == ["a", "b"] && request["x-gone"].isEmpty && request["x-envy"] == ["3"])
        #expect(request["x-client"] == ["127.0.0.1!"])
        // Also where no server answers, and where no rule was asked.
        #expect(try plane.get("/never")["x-frame-options"] == ["DENY"])
        try wire.send("GET / HTTP/1.1\r\nHost: a b\r\n\r\n")
        let refusal = try wire.readMessage()
        #expect(refusal.status == 400 && refusal["x-frame-options"] == ["DENY"])
    }

    @Test(arguments: [
        ("x-b3-*", ["x-b3-id", "x_b3_id"]), ("*-ID", ["x-b3-id", "x_b3_id", "my-x-b3-id"]),
        ("*b3*", ["x-b3-id", "x_b3_id", "my-x-b3-id", "x-b3"]),
    ]) func removalWithWildcards(pattern: String, removed: [String]) throws {
        let server = try TestServer.saying("served")
        let plane = try TestPlane([server.route]) {
            $0.frontends[0].requestRules = [Self.rule { $0.requestFields = [FieldChange(.remove, pattern)] }]
        }
        let names = ["x-b3-id", "x_b3_id", "my-x-b3-id", "x-b3", "x"]
        let wire = try plane.connect()
        try wire.send("GET / HTTP/1.1\r\nHost: a\r\n\(names.map { "\($0): b3-id\r\n" }.joined())\r\n")
        _ = try wire.readMessage()
        let request = try #require(server.requests.first)
        #expect(names.filter { request[$0].isEmpty } == removed)
    }

    @Test("the first decision wins, and later rules still change headers") func order() throws {
        let server = try TestServer.saying("served")
        let plane = try TestPlane([server.route]) {
            $0.frontends[0].requestRules = [
                Self.rule([Self.path("/open")]) { $0.backend = 0 }, Self.rule { $0.answer = .status(403) },
                Self.rule { $0.responseFields = [FieldChange(.set, "X-Late", RuleText([.text("yes")]))] },
            ]
        }
        let (open, closed) = (try plane.get("/open"), try plane.get("/"))
        #expect(open.status == 200 && open["x-late"] == ["yes"])
        #expect(closed.status == 403 && closed["x-late"] == ["yes"])
    }

    // MARK: ids

    @Test("each request has an id: its own, or a new one") func ids() throws {
        let server = try TestServer.saying("x")
        let plane = try TestPlane([server.route]) {
            $0.frontends[0].requestRules = [
                Self.rule { $0.responseFields = [FieldChange(.set, "X-Request-Id", RuleText([.value(.requestId)]))] }
            ]
        }
        for _ in 0..<2 { _ = try plane.get() }
        let made = server.requests.flatMap { $0["x-request-id"] }
        #expect(made.count == 2 && Set(made).count == 2 && made.allSatisfy { $0.count == 32 })
        let wire = try plane.connect()
        let long = String(repeating: "x", count: 63)
        for (sent, logged) in [("trace-1/a:b", "trace-1/a:b"), ("{two words}", "_two_words_"), (long + "yz", long)] {
            try wire.send("GET / HTTP/1.1\r\nHost: a\r\nX-Request-Id: \(sent)\r\n\r\n")
            let answer = try wire.readMessage()
            #expect(server.requests.last?["x-request-id"] == [sent] && answer["x-request-id"] == [logged])
        }
    }

    @Test func noIds() throws {
        let server = try TestServer.saying("x")
        let plane = try TestPlane([server.route]) { $0.frontends[0].namesRequests = false }
        _ = try plane.get()
        #expect(server.requests.first?["x-request-id"] == [])
    }

    @Test(arguments: [
        ("/a//b", "/a/b"), ("/a/./b/", "/a/b/"), ("/a/b/..", "/a/"), ("/..", "/"), ("/%7Ea;x", "/~a"),
        ("/a..b/...", "/a..b/..."),
        ("/%252e", "/%2e"), ("/", "/"), ("/a/;x/b", "/a/b"),
    ]) func usualForm(path: String, expected: String) { #expect(RequestPath.normalized(path) == expected) }
}
