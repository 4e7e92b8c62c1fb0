// IndirectHarmTests: changes that need consent because of what other keys say, and their harmless neighbours.

import Gossip
import Proxy
import Testing

@testable import CommonTestSupport
@testable import ConfigurationTestSupport
@testable import NodeConfiguration
@testable import NodeRollout

@Suite struct IndirectHarmTests {
    private static let base = """
        { cluster: "web", nodes: [{ id: "n1", address: "10.0.0.1" }], vip: { address: "10.0.0.100/32", interface: "eth0" },
          gossip: { keyFile: "key" },
          frontends: [ /*frontend*/
            { name: "http", port: 80, backend: "web", rules: [{ path: "/office", notFrom: ["10.0.0.0/8"], answer: 403 }] },
            { name: "public", port: 81, backend: "open" }, { name: "shop", port: 82, backend: "cart" },
            { name: "db", port: 5432, mode: "tcp", /*db*/ backend: "db" }, { name: "pair", port: 5433, mode: "tcp", backend: "pair" },
            { name: "sni", port: 5434, mode: "tcp", rules: [ /*sni*/ { sni: "db.example", backend: "db" }, { reject: true }] } ],
          backends: [
            { name: "web", servers: [{ id: "a", address: "10.0.0.21:80" }],
              rules: [{ path: "/wiki", forwardAuth: { backend: "sso", path: "/verify", copyHeaders: ["Remote-User"] } }, /*web*/ ] },
            { name: "sso", servers: [{ id: "a", address: "10.0.1.1:90" }, { id: "b", address: "10.0.1.2:90" }] },
            { name: "open", rules: [{ removeRequestHeaders: ["X-User"] }], servers: [{ id: "a", address: "10.0.0.22:80" }] },
            { name: "cart", stickCookie: "s", servers: [{ id: "c1", address: "10.0.2.1:80" }, { id: "c2", address: "10.0.2.2:80" }] },
            { name: "pair", servers: [ /*pair*/ { id: "a", address: "10.0.3.1:1" }, { id: "b", address: "10.0.3.2:1", backup: true }] },
            { name: "db", balance: "single", servers: [{ id: "a", address: "10.0.4.1:1" }, { id: "b", address: "10.0.4.2:1" }] } ] }
        """

    /// Replaces every occurrence of `text`. The cluster has selected `db/a`.
    private func plan(_ text: String, _ replacement: String, in base: String = base) throws -> Plan {
        let scratch = Scratch()
        scratch.write("key", String(repeating: "Wlpa", count: 10) + "Wlo=")
        let sides = try [base, base.replacing(text, with: replacement)].map {
            try Example(text: $0).placed(in: scratch).load()
        }
        var table = BackendTable()
        let selection = Command.select(backend: "db", SelectedServer(name: "a", address: "10.0.4.1:1", isOpen: true))
        _ = table.apply(Entry(index: 1, term: 1, request: nil, command: selection))
        return Plan(from: sides[0], to: sides[1], samples: [], table: table, replacedFiles: [])
    }

    @Test func anOnlyServerKeepsItsNameWhenASecondOneArrives() throws {
        let base = Self.base.replacing(#", { id: "c2", address: "10.0.2.2:80" }"#, with: "")
        #expect(try !plan(#""c1""#, #""c3""#, in: base).needsConsent)
        #expect(try !plan(#"{ id: "c1""#, #""10.0.2.2:80", { id: "c1""#, in: base).needsConsent)
        #expect(
            try plan(#"{ id: "c1""#, #""10.0.2.2:80", { id: "c3""#, in: base).text.contains(
                "! backend cart would rename c1"))
    }

    @Test func spellingOutAShortFormRenamesNothing() throws {
        let base = Self.base.replacing(#"{ id: "c2", address: "10.0.2.2:80" }"#, with: #""10.0.2.2:80""#)
        let plan = try plan(#""10.0.2.2:80""#, #"{ id: "10.0.2.2_80", address: "10.0.2.2:80", weight: 2 }"#, in: base)
        #expect(plan.keys.map(\.path) == ["backends[cart].servers[10.0.2.2_80].weight"])
    }

    @Test(arguments: [
        (":90", ":91", "the login service sso"),
        ("/*web*/", #"{ path: "/v", stripPath: "/v" }"#, "frontends[http].rules[0]: a new way"),
        ("/*frontend*/", #"{ name: "n", port: 83, backend: "web" },"#, "frontends[http].rules[0]: a new way"),
        ("10.0.3.1:1", "10.0.0.21:80", "TCP frontend pair would reach"),
        ("10.0.0.22:80", "10.0.0.21:80", "backend open would use servers of backend web"),
        (#""cart""#, #""basket""#, "backend cart would become basket"),
        (#""c1""#, #""c3""#, "backend cart would rename c1"),
        (#"4.1:1""#, #"4.1:1", weight: 0"#, "backend db would stop using its selected server a"),
        ("/*db*/", #"rules: [{ from: ["10.1.0.0/16"], backend: "pair" }],"#, "frontend db would send clients of"),
        ("/*pair*/", #"{ id: "c", address: "10.0.3.3:1" },"#, "backend pair would have a second server"),
        ("/*web*/", #"{ setRequestHeaders: { "remote_user": "admin" } }"#, "a rule would write the identity header"),
        ("403 }]", #"403 }, { addRequestHeaders: { "Remote-User": "{query}" } }]"#, "a rule would write the identity"),
        (#"["X-User"]"#, #"["X-Usr"]"#, "frontend public would pass a client's own x-user header to backend open"),
        ("{ removeRequest", #"{ path: "/a", removeRequest"#, "frontend public would pass a client's own x-user"),
        (#"stickCookie: "s""#, #"stickCookie: { name: "s", secure: true }"#, "browsers wouldn't send the Secure"),
        (#"stickCookie: "s""#, #"stickCookie: { name: "s", sameSite: "none" }"#, "browsers wouldn't send the Secure"),
        ("5432", "5500", "port 5432 would close"),
        (#"5433, mode: "tcp""#, "5433", "TCP frontend pair would expect HTTP"),
        ("/*db*/", #"address: "127.0.0.1","#, "TCP frontend db would stop listening on a VIP"),
        ("/*db*/", #"rules: [{ from: ["0.0.0.0/0"], reject: true }],"#, "the new rules of frontend db may reject"),
        ("/*db*/", #"rules: [{ from: ["10.0.0.0/8"], reject: true }],"#, "the new rules of frontend db may reject"),
        ("/*db*/", #"rules: [{ notFrom: ["192.0.2.0/24"], reject: true }],"#, "the new rules of frontend db may"),
        ("db.example", "bd.example", "the new rules of frontend sni may reject"),
        ("/*web*/", #"{ setRequestHeaders: { "X-Client-Cert-Subject": "{query}" } }"#, "a rule would write the"),
        (
            #"["X-User"] }"#,
            #"["X-User"] }, { headerMatches: { "X-A": "(.*)" }, setRequestHeaders: { "X-User": "{1}" } }"#,
            "a rule would write the identity header X-User"
        ),
        ("10.0.3.2:1", "10.0.4.2:1", "backend pair would use servers of backend db"),
        ("10.0.3.2:1", "[::ffff:10.0.4.2]:1", "backend pair would use servers of backend db"),
        ("/*db*/", #"routes: [{ sni: "a.example", backend: "pair" }],"#, "frontend db would send clients of"),
        (#""pair", servers"#, #""pair", sendProxy: "v2", servers"#, "backends[pair].sendProxy"),
        (#""pair", servers"#, #""pair", maxConnections: 1, servers"#, "backends[pair].maxConnections"),
        ("/*db*/", "perSource: { connections: 1 },", "frontends[db].perSource.connections"),
        ("gossip:", "limits: { connections: 2 }, gossip:", "limits.connections"),
    ])
    func harmful(text: String, replacement: String, expected: String) throws {
        let plan = try plan(text, replacement)
        #expect(plan.needsConsent && plan.text.contains("! \(expected)"), "\(plan.text)")
    }

    @Test(arguments: [
        ("10.0.1.2:90", "10.0.1.3:90"), ("10.0.0.22:80", "10.0.0.23:80"), (#""web""#, #""www""#),
        (#""open""#, #""free""#), (#"{ id: "c2", address: "10.0.2.2:80" }"#, #"{ id: "c3", address: "10.0.2.3:80" }"#),
        (#"4.2:1""#, #"4.2:1", weight: 0"#), ("/*sni*/", #"{ sni: "other.example", backend: "pair" },"#),
        ("/*pair*/", #"{ id: "c", address: "10.0.3.3:1", backup: true },"#),
        (#""sso""#, #""login""#), ("port: 81,", "port: 8081,"), (#"["X-User"]"#, #"["X-*"]"#),
        ("/*web*/", #"{ setRequestHeaders: { "X-Site": "wiki" } }"#), ("/*db*/", #"address: "10.0.0.100","#),
        ("/*db*/", #"rules: [{ from: ["192.0.2.0/24"], reject: true }],"#),
        (#""db.example""#, #"["db.example", "pg.example"]"#),
        (#"stickCookie: "s""#, #"stickCookie: { name: "s", sameSite: "strict" }"#),
        ("port: 81,", "port: 81, maxConnections: 100,"), ("port: 81,", "port: 81, perSource: { connections: 9 },"),
        ("gossip:", "limits: { connections: 15000 }, gossip:"), ("10.0.0.22:80", "10.0.4.2:1"),
        (#""open", rules"#, #""open", sendProxy: "v2", maxConnections: 9, rules"#),
        ("/*web*/", #"{ setRequestHeaders: { "X-Original-Path": "{path}" } }"#),
        (
            #"["X-User"] }"#,
            #"["X-User"] }, { headerMatches: { "X-Client-Cert-Subject": "CN=(.*)" }, setRequestHeaders: { "X-User": "{1}" } }"#
        ),
        ("/*frontend*/", #"{ name: "n", port: 83, backend: "open", rules: [{ path: "/x", answer: 403 }] },"#),
    ])
    func harmless(text: String, replacement: String) throws {
        let plan = try plan(text, replacement)
        #expect(!plan.needsConsent && !plan.keys.isEmpty, "\(plan.text)")
    }

    @Test(arguments: [
        #"clientScheme: "https","#, #"trustedProxies: ["10.9.0.0/16"],"#,
        #"rules: [{ redirect: "https://shop.example" }],"#,
    ])
    func aSecureCookieNeedsNoConsentIfClientsUseTLS(key: String) throws {
        let base = Self.base.replacing("port: 82,", with: "port: 82, \(key)")
        #expect(try !plan(#"stickCookie: "s""#, #"stickCookie: { name: "s", secure: true }"#, in: base).needsConsent)
    }

    @Test func aRenamedLoginServiceHidesNoOtherChange() throws {
        let other = try plan(#"backend: "sso""#, #"backend: "open""#)
        #expect(other.text.contains("! backends[web].rules[0].forwardAuth.backend"), "\(other.text)")
        let both = Self.base.replacing(#""sso""#, with: #""login""#).replacing("/verify", with: "/verfy")
        #expect(try plan(Self.base, both).changes.map(\.text).map { $0.contains(".forwardAuth.path") } == [true])
    }

    @Test(arguments: [
        ("10.0.1.2:90", "10.0.1.3:90"), ("/*web*/", #"{ removeRequestHeaders: ["Cookie"] }"#),
        (#""sso""#, #""login""#), ("10.0.0.22:80", "10.0.0.23:80"),
    ])
    func aChangeOfLoginsThatTheCanaryJudgesNeedsNoConsent(text: String, replacement: String) throws {
        #expect(try !plan(text, replacement).needsConsent)
    }

    @Test(arguments: [
        ("port: 5433,", "port: 5433, maxConnections: 9,", "untested"),
        ("port: 81,", "port: 81, maxConnections: 9,", "canary"),
        (#""pair", servers"#, #""pair", balance: "leastconn", servers"#, "untested"),
        (#"stickCookie: "s""#, #"stickCookie: "s", balance: "leastconn""#, "canary"),
    ])
    func noCanaryIsPromisedForTCP(text: String, replacement: String, check: String) throws {
        #expect(try plan(text, replacement).keys.map(\.check.rawValue) == [check])
    }

    @Test(arguments: [
        (#"/*db*/ backend: "db""#, #"backend: "db2""#, "! frontend db would leave backend db"),
        (
            "/*frontend*/", #"{ name: "n", port: 83, mode: "tcp", backend: "db2" },"#,
            "! backends db and db2 would share"
        ),
        ("/*sni*/", #"{ sni: "other.example", backend: "db2" },"#, "! backends db and db2 would share"),
    ])
    func aSecondSelectionNeedsConsent(text: String, replacement: String, expected: String) throws {
        let copy = #"{ name: "db2", balance: "single", servers: [{ id: "b", address: "10.0.4.2:1" }] },"#
        let base = Self.base.replacing("backends: [", with: "backends: [ \(copy)")
        #expect(try plan(text, replacement, in: base).text.contains(expected))
        #expect(try !plan("10.0.0.22:80", "10.0.0.23:80", in: base.replacing(text, with: replacement)).needsConsent)
    }

    @Test func aReadPoolNeedsConsentOnce() throws {
        let pool = #"{ name: "read", servers: [{ id: "b", address: "10.0.4.2:1" }, /*read*/ ] },"#
        let base = Self.base.replacing("backends: [", with: "backends: [ \(pool)")
        let frontend = #"{ name: "n", port: 83, mode: "tcp", backend: "read" },"#
        #expect(try plan("/*frontend*/", frontend, in: base).text.contains("! backend read would use servers of"))
        let used = base.replacing("/*frontend*/", with: frontend)
        #expect(try !plan("/*read*/", #"{ id: "a", address: "10.0.4.1:1" }"#, in: used).needsConsent)
    }

    @Test(arguments: ["", #"method: "POST","#])
    func aRewriteIntoARateLimitNeedsNoConsent(method: String) throws {
        let limit = #"{ path: "/login", \#(method) rateLimit: { rate: "5/m" } }"#
        let base = Self.base.replacing("port: 81,", with: "port: 81, rules: [\(limit), /*open*/ ],")
        let past = try plan("/*open*/", #"{ path: "/p", stripPath: "/p" }"#, in: base)
        #expect(!past.needsConsent && past.text.contains("also applies") && past.text.contains("/p/login"))
        let apart = try plan("/*open*/", #"{ path: "/p", replacePath: "/q" }"#, in: base)
        #expect(!apart.needsConsent && apart.warnings.isEmpty, "\(apart.text)")
    }

    @Test func aNewSecureCookieWithoutTLSIsOnlyMentioned() throws {
        let secure = #"stickCookie: { name: "s", secure: true },"#
        let base = Self.base.replacing(#"stickCookie: "s","#, with: "/*cookie*/")
        let unused = base.replacing("/*cookie*/", with: secure).replacing("82,", with: #"82, clientScheme: "https","#)
        let frontend = #"{ name: "n", port: 83, backend: "cart" },"#
        for plan in try [plan("/*cookie*/", secure, in: base), plan("/*frontend*/", frontend, in: unused)] {
            #expect(!plan.needsConsent && plan.text.contains("- browsers wouldn't send the Secure"), "\(plan.text)")
        }
    }

    @Test func onlyAnExistingGuardThatBecomesIdleNeedsConsent() throws {
        let check = #"{ header: { "Remote-User": "bob" }, answer: 403 },"#
        let login = #"{ path: "/wiki", forwardAuth"#
        let (late, early) = (
            Self.base.replacing("/*web*/", with: check), Self.base.replacing(login, with: check + login)
        )
        #expect(try plan(late, early, in: late).text.contains("! backends[web].rules[0]: a new way"))
        let added = try plan(Self.base, early)
        #expect(!added.needsConsent && !added.warnings.isEmpty, "\(added.text)")
    }

    @Test func aNewRedirectMayTakeTheRequestsOfAGuard() throws {
        let office = #"{ path: "/office", notFrom"#
        let moved = try plan(office, #"{ path: "/office", redirect: "https://office.example/" }, "# + office)
        #expect(!moved.needsConsent && !moved.warnings.isEmpty, "\(moved.text)")
        let routed = try plan(office, #"{ path: "/office", backend: "web" }, "# + office)
        #expect(routed.text.contains("also applies") && !routed.text.contains("a new way"), "\(routed.text)")
    }

    @Test(arguments: [
        (#"{ path: "/admin", answer: 403 }"#, #"{ path: "/admin/x", backend: "open" },"#, false),
        (#"{ path: "/a", backend: "open" }, { answer: 403 }"#, #"{ path: "/b", backend: "open" },"#, true),
        (#"{ unless: { path: "/static" }, answer: 403 }"#, #"{ stripPath: "/static" },"#, true),
    ])
    func aNewRuleNeedsConsentIfItPassesADenial(rules: String, added: String, needsConsent: Bool) throws {
        let base = Self.base.replacing("port: 81,", with: "port: 81, rules: [/*rule*/ \(rules)],")
        let plan = try plan("/*rule*/", added, in: base)
        #expect(plan.needsConsent == needsConsent, "\(plan.text)")
    }

    @Test func aWiderGuardMustNotBecomeADefaultAnswer() throws {
        let rules = #"rules: [{ host: "a.example", backend: "open" }, { path: "/admin", answer: 403 }],"#
        let base = Self.base.replacing("port: 81,", with: "port: 81, \(rules)")
        let wider = try plan(#"path: "/admin", "#, "", in: base)
        #expect(wider.text.contains("! frontends[public].rules[0]: its requests would meet fewer"), "\(wider.text)")
        #expect(try !plan(#""/admin""#, #"["/admin", "/staff"]"#, in: base).needsConsent)
    }

    @Test(arguments: [
        (#"{ pathEnds: ".css", backend: "twin" }"#, "chooses by the end of the path"),
        (#"{ pathMatches: "^/(en|de)/(.*)", replacePath: "/{2}" }"#, "is rewritten to a path"),
        (#"{ pathIs: "/stats", backend: "staff" }"#, "trailing slash"),
    ])
    func aDetourNeedsConsentOnce(rule: String, warning: String) throws {
        let backends = """
            { name: "staff", servers: ["10.0.0.22:80"], rules: [{ notFrom: ["10.0.0.0/8"], answer: 403 }] },
            { name: "twin", servers: ["10.0.0.22:80"] },
            """
        let frontend =
            #"routes: [{ path: "/admin", backend: "staff" }, { path: "/t", backend: "twin" }], rules: [/*rule*/],"#
        let base = Self.base.replacing("backends: [", with: "backends: [ \(backends)")
            .replacing("port: 81,", with: "port: 81, \(frontend)")
        let opened = try plan("/*rule*/", rule, in: base)
        #expect(opened.text.contains("! backends[staff].rules[0]: a new way"), "\(opened.text)")
        #expect(opened.text.contains(warning), "\(opened.text)")
        let known = try plan(#""twin""#, #""double""#, in: base.replacing("/*rule*/", with: rule))
        #expect(!known.needsConsent && known.warnings.isEmpty, "\(known.text)")
    }

    /// A second frontend and a rewrite lead past the first frontend's guard.
    private static let bypassed =
        base
        .replacing("/*frontend*/", with: #"{ name: "side1", port: 83, /*side*/ backend: "web" }, /*frontend*/"#)
        .replacing("/*web*/", with: #"{ stripPath: "/v1" }, /*web*/"#)

    @Test(arguments: [
        ("/*frontend*/", #"{ name: "side2", port: 84, backend: "web" },"#),
        ("port: 81,", #"port: 81, routes: [{ host: "a.example", backend: "web" }],"#),
    ])
    func aKnownBypassHidesNoOther(text: String, replacement: String) throws {
        let plan = try plan(text, replacement, in: Self.bypassed)
        #expect(plan.needsConsent && !plan.warnings.isEmpty, "\(plan.text)")
    }

    @Test(arguments: [
        (#""web""#, #""www""#), (#"name: "http""#, #"name: "main""#), ("port: 83", "port: 84"),
        (#"{ path: "/office""#, #"{ path: "/old", redirect: "/new" }, { path: "/office""#),
        (#"{ path: "/wiki""#, #"{ path: "/old", redirect: "/new" }, { path: "/wiki""#),
        ("/*side*/", #"routes: [{ path: "/docs", backend: "web" }],"#),
    ])
    func aKnownBypassNeedsNoSecondConsent(text: String, replacement: String) throws {
        let plan = try plan(text, replacement, in: Self.bypassed)
        #expect(!plan.needsConsent && plan.warnings.isEmpty && !plan.keys.isEmpty, "\(plan.text)")
    }

    /// A frontend's guard protects the server of backend `open`, and a new backend gets the same server.
    @Test(arguments: [
        (#"host: "a.example", notFrom: ["10.0.0.0/8"]"#, #"host: "new.example""#, true),
        (#"host: "a.example", path: "/admin""#, #"host: "new.example""#, true),
        (#"host: "a.example", pathMatches: "^/admin""#, #"host: "new.example""#, true),
        (#"hostMatches: "^a", notFrom: ["10.0.0.0/8"]"#, #"host: "new.example""#, true),
        (#"host: "a.example", path: "/admin""#, #"host: "new.example", path: "/static""#, false),
        (#"host: "*.example", notFrom: ["10.0.0.0/8"]"#, #"host: "new.example""#, false),
        (#"host: "b.example", notFrom: ["10.0.0.0/8"]"#, #"host: "new.example""#, false),
        (#"path: "/admin""#, #"host: "new.example""#, false),
    ])
    func aNewBackendMustNotOpenAGuardedServer(conditions: String, route: String, needsConsent: Bool) throws {
        let base = Self.base.replacing(
            #"port: 81, backend: "open""#,
            with:
                #"port: 81, rules: [{ \#(conditions), answer: 403 }], routes: [{ host: "a.example", backend: "open" }, /*route*/]"#
        )
        let backend = #"{ name: "new", rules: [{ removeRequestHeaders: ["X-User"] }], servers: ["10.0.0.22:80"] },"#
        let changed = base.replacing("/*route*/", with: #"{ \#(route), backend: "new" }"#)
            .replacing("backends: [", with: "backends: [ \(backend)")
        let plan = try plan(base, changed, in: base)
        #expect(plan.needsConsent == needsConsent, "\(plan.text)")
    }

    @Test(arguments: [
        (#"host: "a.example", backend"#, #"host: "new.example", backend"#, true),
        ("/*rule*/", #"{ header: { "X-Open": "1" }, backend: "open" }"#, true),
        ("/*rule*/", #"{ host: "b.example", pathMatches: "^/a/(.*)", replacePath: "/{1}", backend: "open" }"#, true),
        ("/*rule*/", #"{ host: "a.example", header: { "X-Open": "1" }, backend: "open" }"#, false),
        ("/*rule*/", #"{ header: { "X-Shop": "1" }, backend: "cart" }"#, false),
    ])
    func aNewWayMustKeepTheGuardsOfTheOthers(text: String, replacement: String, needsConsent: Bool) throws {
        let rules = #"[{ host: "a.example", notFrom: ["10.0.0.0/8"], answer: 403 }, /*rule*/]"#
        let base = Self.base.replacing(
            #"port: 81, backend: "open""#,
            with: #"port: 81, rules: \#(rules), routes: [{ host: "a.example", backend: "open" }]"#)
        let plan = try plan(text, replacement, in: base)
        #expect(plan.needsConsent == needsConsent, "\(plan.text)")
    }

    @Test(arguments: [("/{1}", true), ("/wiki/{1}", false), ("/Office{1}", true), ("/users/{1}", false)])
    func aRewriteMustNotBuildAGuardedPath(path: String, needsConsent: Bool) throws {
        let plan = try plan("/*web*/", #"{ pathMatches: "^/v[0-9]+/(.*)", replacePath: "\#(path)" }"#)
        #expect(plan.needsConsent == needsConsent, "\(plan.text)")
    }

    @Test func localhostIsTheSameServerAsItsAddress() throws {
        let base = Self.base.replacing("10.0.0.21:80", with: "127.0.0.1:80")
        #expect(try plan("10.0.0.22:80", "localhost:80", in: base).text.contains("without its guards"))
    }

    @Test func aPartlyShadowedGuardIsStillSearched() throws {
        let base = Self.base.replacing(
            #"{ path: "/office""#, with: #"{ path: "/desk", backend: "open" }, { path: ["/office", "/desk"]"#)
        #expect(try plan("/*frontend*/", #"{ name: "n", port: 83, backend: "web" },"#, in: base).needsConsent)
    }

    @Test func anUnfinishedSearchIsMentioned() throws {
        let routes = (0..<80).map { #"{ host: "h\#($0).example", backend: "web" }"# }.joined(separator: ",")
        let rules = (0..<40).map { #"{ path: "/p\#($0)", answer: 403 }"# }.joined(separator: ",")
        let large = try plan("port: 81,", "port: 81, routes: [\(routes)], rules: [\(rules)],")
        #expect(try large.notes.count == plan("port: 81,", "port: 84,").notes.count + 1, "\(large.text)")
    }

    @Test func aKnownBypassStaysKnownUnderAnotherName() throws {
        let open = Self.base.replacing("/*frontend*/", with: #"{ name: "side", port: 83, backend: "web" },"#)
        #expect(try !plan(#""side""#, #""door""#, in: open).needsConsent)
    }
}
