// FileGuardTests: a guard covers every path that finds a published file, in workers and in dry runs.

import Testing

@testable import Proxy

@Suite("Published sites: guards") struct FileGuardTests {
    private static let files = [
        "/index.html": "home", "/private/index.html": "secret", "/404.html": "lost", "/assets/a.js": "script",
        "/assets/staff/b.js": "staff",
    ]
    private static let html = "Accept: text/html"
    private static let password = "Authorization: Basic YW5uOmE="

    private static func denying(_ path: String?, _ fit: TextPattern.Fit = .exact) -> RequestRule {
        RequestRule(path: path, fit) { $0.answer = .status(403) }
    }

    private static func asking(_ path: String?) -> RequestRule {
        RequestRule(path: path, .exact) {
            $0.users = UserList(realm: "staff", hashes: ["ann": "{SHA}hvfkN/qlp/zhXR3cuerq6jd2Z7g="])
        }
    }

    private func plane(
        front: [RequestRule] = [], back: [RequestRule] = [], servers: [ServerEntry] = [],
        settings: (ProxySettings) -> Void = { _ in }
    ) throws -> TestPlane {
        let files = FileSettings(fallback: "/index.html", immutable: ["/assets"])
        return try TestPlane.serving(TestSite(Self.files).site(), files, servers: servers) {
            $0.frontends[0].requestRules = front
            $0.backends[0].requestRules = back
            settings($0)
        }
    }

    /// The rules of the frontend and the backend, with the prefix that clients write.
    private static func placements(of guarding: (_ prefix: String) -> RequestRule) -> [(
        front: [RequestRule], back: [RequestRule], prefix: String
    )] {
        let (plain, prefixed, strip) = (guarding(""), guarding("/app"), RequestRule.stripping("/app"))
        return [
            ([plain], [], ""), ([], [plain], ""), ([prefixed, strip], [], "/app"), ([strip, plain], [], "/app"),
            ([strip], [plain], "/app"), ([prefixed], [strip], "/app"), ([], [strip, prefixed], "/app"),
            ([], [plain, strip], "/app"),
        ]
    }

    @Test(arguments: ["/private/", "/private/index.html"]) func bothPathsOfAnIndex(guarded: String) throws {
        for (front, back, prefix) in Self.placements(of: { Self.denying($0 + guarded) }) {
            var settings: ProxySettings?
            let plane = try plane(front: front, back: back) { settings = $0 }
            let run = DryRun(try #require(settings))
            for path in ["/private/", "/private/index.html", "/%70rivate//", "/private/%69ndex.html?a", "/"] {
                #expect(try plane.ask(prefix + path).status == (path == "/" ? 200 : 403), "\(prefix + path)")
                let address = run.settings.frontends[0].address
                var request = SampledRequest(local: address, client: address)
                request.head = ["GET \(prefix + path) HTTP/1.1", "Host: a"]
                let trace = run.run(request) { _ in false }
                #expect(path == "/" ? trace.servesFiles : trace.outcome == .response(status: 403, location: nil))
            }
        }
    }

    @Test func substitutesHaveTheGuardsOfTheirOwnPaths() throws {
        for (front, back, prefix) in Self.placements(of: { Self.denying($0 + "/index.html") }) {
            let plane = try plane(front: front, back: back)
            #expect(try plane.ask(prefix + "/orders/7", Self.html).status == 403)
            #expect(try plane.ask(prefix + "/orders/7").text == "lost")
        }
        for (front, back, prefix) in Self.placements(of: { Self.denying($0 + "/404.html") }) {
            let plane = try plane(front: front, back: back)
            let missing = try plane.ask(prefix + "/orders/7")
            #expect(missing.status == 404 && missing.text != "lost")
            #expect(try plane.ask(prefix + "/orders/7", Self.html).text == "home")
        }
    }

    @Test func anExceptionForOnePathDoesNotOpenTheFallback() throws {
        var rule = Self.denying(nil)
        rule.exceptions = [[.text(.path, [TextPattern("/public", .segments), TextPattern("/")])]]
        let plane = try plane(front: [rule])
        #expect(try plane.ask("/public/none", Self.html).status == 403)
        #expect(try plane.ask("/").text == "home")
        let listed = try self.plane(front: [RequestRule(path: "/public") { $0.backend = 0 }, Self.denying(nil)])
        #expect(try listed.ask("/public/none", Self.html).status == 403)
        #expect(try listed.ask("/public/none").text != "lost")
    }

    @Test(arguments: [false, true]) func aPasswordOpensTheOtherPaths(isOfBackend: Bool) throws {
        for (guarded, target, refusal, text) in [
            ("/private/index.html", "/private/", 401, "secret"), ("/index.html", "/orders/7", 401, "home"),
            ("/404.html", "/a.js", 404, "lost"),
        ] {
            let rules = [Self.asking(guarded)]
            let plane = try plane(front: isOfBackend ? [] : rules, back: isOfBackend ? rules : [])
            let accept = text == "home" ? Self.html : "Accept: */*"
            for credentials in ["X: none", "Authorization: Basic YW5uOmI="] {
                let refused = try plane.ask(target, accept, credentials)
                #expect(refused.status == refusal && refused.text != text)
            }
            #expect(try plane.ask(target, accept, Self.password).text == text)
        }
    }

    @Test(arguments: [false, true]) func aLoginServiceDecides(isOfBackend: Bool) throws {
        let service = try TestServer.answering {
            "HTTP/1.1 \($0["cookie"].isEmpty ? "403 Forbidden" : "200 OK")\r\nContent-Length: 0\r\n\r\n"
        }
        let rules = [RequestRule(path: ".html", .end) { $0.forwardAuth = ForwardAuth(backend: 1, path: "/verify") }]
        let plane = try plane(front: isOfBackend ? [] : rules, back: isOfBackend ? rules : [], servers: [service.route])
        #expect(try plane.ask("/private/").status == 403)
        #expect(try plane.ask("/private/", "Cookie: a=b").text == "secret")
        #expect(try plane.ask("/orders/7", Self.html).status == 403)
        #expect(try plane.ask("/orders/7", Self.html, "Cookie: a=b").text == "home")
        let missing = try plane.ask("/a.js")
        #expect(missing.status == 404 && missing.text != "lost")
    }

    @Test(arguments: [false, true], [nil, "/"])
    func aLoginServiceIsAskedAboutEachPathOfAFile(isOfBackend: Bool, path: String?) throws {
        let service = try TestServer.answering {
            let isRefused = $0["x-refused"] == $0["x-forwarded-uri"]
            return "HTTP/1.1 \(isRefused ? "403 Forbidden" : "200 OK")\r\nContent-Length: 0\r\n\r\n"
        }
        let rules = [RequestRule(path: path, .segments) { $0.forwardAuth = ForwardAuth(backend: 1, path: "/verify") }]
        let plane = try plane(front: isOfBackend ? [] : rules, back: isOfBackend ? rules : [], servers: [service.route])
        let cases = [
            ("/orders/7", "/index.html"), ("/orders/7", "/"), ("/private/", "/private/index.html"),
            ("/private/index.html", "/private/"),
        ]
        for (target, refused) in cases {
            #expect(try plane.ask(target, Self.html, "X-Refused: \(refused)").status == 403, "\(target)")
            #expect(try plane.ask(target, Self.html, "X-Refused: /other").status == 200, "\(target)")
        }
        let missing = try plane.ask("/a.js", "X-Refused: /404.html")
        #expect(missing.status == 404 && missing.text != "lost")
    }

    @Test(arguments: ["/private/", "/private/index.html", "/orders/7"], ["/", "index.html"])
    func aRateLimitCountsARequestOnce(target: String, limited: String) throws {
        let limit = RequestRule(path: limited, limited == "/" ? .segments : .end) {
            $0.rateLimit = RateLimit(SourceRate(events: 3, seconds: 3_600, burst: 3))
        }
        // The first request waits for its password, and so starts twice.
        let plane = try plane(front: [limit], back: [Self.asking(nil)])
        let statuses = try (0..<4).map { _ in try plane.ask(target, Self.html, Self.password).status }
        #expect(statuses == [200, 200, 200, 429])
    }

    @Test func anImmutableFileIsPrivateUnderAGuard() throws {
        let local = RuleCondition.source([try #require(Network("127.0.0.0/8"))])
        func isPrivate(_ plane: TestPlane, _ path: String) throws -> Bool {
            let response = try plane.ask(path)
            #expect(response.status == 200 && response["cache-control"].joined().hasSuffix("immutable"))
            return response["cache-control"].joined().hasPrefix("private, ")
        }
        let placements = Self.placements { prefix in
            var rule = Self.denying(prefix + "/assets/staff", .segments)
            rule.exceptions = [[local]]
            return rule
        }
        for (front, back, prefix) in placements {
            let plane = try plane(front: front, back: back)
            #expect(try isPrivate(plane, prefix + "/assets/staff/b.js"))
            #expect(try !isPrivate(plane, prefix + "/assets/a.js"))
        }
        var (elsewhere, excepting) = (Self.denying(nil), Self.denying(nil))
        elsewhere.conditions = [.text(.host, [TextPattern("b")])]
        excepting.exceptions = [[.text(.path, [TextPattern("/assets", .segments)])]]
        #expect(try !isPrivate(plane(front: [elsewhere, excepting]), "/assets/a.js"))
        var listed = RequestRule(path: "/assets") { $0.backend = 0 }
        #expect(try !isPrivate(plane(front: [listed, Self.denying(nil)]), "/assets/a.js"))
        listed.conditions.append(local)
        #expect(try isPrivate(plane(front: [listed, Self.denying(nil)]), "/assets/a.js"))
    }
}
