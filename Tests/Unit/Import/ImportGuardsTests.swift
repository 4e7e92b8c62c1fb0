// ImportGuardsTests: guards fail closed, backends keep their own rules, and comments survive.

import Testing

@testable import NodeConfiguration
@testable import NodeImport

@Suite("Import: guards") struct ImportGuardsTests: ImportSuite {
    @Test(arguments: ["{ urlp_beg(team) re }", "!{ urlp_beg(team) re }", "{ urlp(team) -m found }"])
    func anInexactQueryRouteDeniesAmbiguousQueriesAndSaysSo(condition: String) throws {
        let result = try convert(site("use_backend a if \(condition)", b: "http-request deny unless { src 10.0.0.1 }"))
        #expect(try rules(result).first?.hasSuffix("answer: 403") == true)
        #expect(try "\(outcome(result, "use_backend"))".contains("a=1;team=…, gets 403"))
    }

    private func site(_ frontend: String, a: String = "", b: String = "") -> String {
        """
        defaults
          mode http
        frontend web
          bind :80
          \(frontend)
          default_backend b
        backend a
          \(a)
          server a 10.0.1.1:80
        backend b
          \(b)
          server b 10.0.1.2:80

        """
    }

    @Test(arguments: ["or", "OR", "Or", "||"]) func alternatives(word: String) throws {
        let result = try convert(site("http-request deny if { path_beg /a/ } \(word) { path_beg /b/ }"))
        #expect(try rules(result) == [#"path: "/a/", answer: 403"#, #"path: "/b/", answer: 403"#])
    }

    @Test(
        "a line with an unknown word is never classified as needless",
        arguments: [("FALSE ODER TRUE", ["answer: 403"]), ("FALSE { rand(2) 1 }", [])])
    func unknownWords(condition: String, expected: [String]) throws {
        let result = try convert(site("http-request deny if \(condition)"))
        #expect(try rules(result) == expected && fate(result, "http-request deny") == "lost")
    }

    @Test(
        "a denial matches every spelling of a host, and an exception only haproxy's",
        arguments: [
            ("if { hdr_end(host) -i x.y }", #"header: { "Host": ["*x.y", "*x.y:*", "*x.y.", "*x.y.:*"] }"#, "differs"),
            ("unless { hdr(host) -i x.y }", #"unless: { header: { "Host": "x.y" } }"#, "converted"),
            ("unless { hdr(host) x.y }", #"unless: { headerMatches: { "Host": "^x\\.y$" } }"#, "converted"),
        ]) func hosts(condition: String, expected: String, mark: String) throws
    {
        let result = try convert(site("http-request deny \(condition)"))
        #expect(try rules(result) == ["\(expected), answer: 403"] && fate(result, "http-request deny") == mark)
    }

    @Test("routes read the Host header if a host with a port must miss them") func hostsOfRoutes() throws {
        let line = "use_backend a if { hdr(host) -i x.y x.y:80 }"
        #expect(try rules(try convert(site(line))) == [#"host: "x.y", backend: "a""#])
        let exact = #"header: { "Host": ["x.y", "x.y:80"] }, backend: "a""#
        #expect(try rules(try convert(site(line, b: "http-request deny"))) == [exact])
        #expect(try rules(try convert(site("\(line)\n  use_backend b if { hdr(host) -i x.y:81 }"))).first == exact)
    }

    @Test(
        "routes read the Host header if the default backend has any guard",
        arguments: ["http-request redirect location /login unless { src 10.0.0.1 }", "http-request del-header X-User"])
    func hostsBeforeGuards(line: String) throws {
        let result = try convert(site("use_backend a if { hdr(host) -i x.y }", b: line))
        #expect(try rules(result) == [#"header: { "Host": "x.y" }, backend: "a""#])
    }

    @Test("a host that begins with a dot can't miss the route to a guarded backend") func emptyLabel() throws {
        let (line, route) = ("use_backend a if { hdr_end(host) -i .x.y }", #"host: "*.x.y", backend: "a""#)
        #expect(try rules(try convert(site(line))) == [route])
        let result = try convert(site(line, a: "http-request deny unless { src 10.0.0.1 }"))
        #expect(try rules(result) == [#"header: { "Host": ".*" }, answer: 403"#, route])
    }

    @Test("X_Edge can't take the route for X-Edge past a guard") func underscores() throws {
        let (line, edge) = ("use_backend a if { hdr(X-Edge) -m found }", #"header: { "x-edge": true }"#)
        #expect(try rules(try convert(site(line))) == [#"\#(edge), backend: "a""#])
        let result = try convert(site(line, b: "http-request deny unless { src 10.0.0.1 }"))
        #expect(try rules(result) == ["\(edge), unless: { \(edge) }, answer: 403", #"\#(edge), backend: "a""#])
        #expect(try "\(outcome(result, "use_backend"))".contains("`_` for `-` in the name, gets 403"))
    }

    @Test("ambiguous paths are denied only where their line might apply") func ambiguousPaths() throws {
        let result = try convert(site("http-request deny if { path_beg /v1/ } !{ path_reg ^/v1/[a-z]+$ }"))
        let parameters = #"pathMatches: ";.*/""#
        #expect(try rules(result).first == #"path: "/v1/", \#(parameters), unless: { \#(parameters) }, answer: 403"#)
        #expect(result.text?.contains("// for line 5: only requests that servers read in several ways") == true)
    }

    @Test("a route by suffix announces the 400 beside a protected backend", arguments: ["if", "unless"])
    func sessionParameters(keyword: String) throws {
        let line = "use_backend a \(keyword) { path_end .do }"
        #expect(try fate(try convert(site(line)), "use_backend") == "converted")
        let result = try convert(site(line, a: "http-request set-header X-Real-IP %[src]"))
        #expect(try "\(outcome(result, "use_backend"))".contains(";jsessionid=1, or gets 400 if"))
    }

    @Test("a denial by a parameter announces that only haproxy splits at `?`") func questionMarks() throws {
        let result = try convert(site("http-request deny if { urlp(debug) -m found }"))
        #expect(try rules(result) == [#"query: { "debug": true }, answer: 403"#])
        #expect(try fate(result, "http-request deny") == "differs")
        #expect(try "\(outcome(result, "http-request deny"))".contains("?a=1?debug=…"))
    }

    @Test("a backend without a route keeps its guards") func unreachedBackend() throws {
        let result = try convert(site("", a: "http-request deny if { path_beg /a/ }"))
        #expect(try rules(result, ofBackends: true) == [#"path: "/a/", answer: 403"#])
        let tcp = try convert(site("", a: "mode tcp\n  tcp-request content reject if { src 10.0.0.1 }"))
        #expect(tcp.text?.contains("DECIDE: no route leads here; before you add one, convert line 9") == true)
    }

    @Test("a query that would miss the route to a guarded backend is denied") func narrowedRoute() throws {
        let line = "use_backend a if { path_beg /a/ } { urlp(debug) 1 }"
        let (asked, debug) = (#"path: "/a/", query: { "debug": "1" }"#, #"{ query: { "debug": "1" } }"#)
        #expect(try rules(try convert(site(line))) == [#"\#(asked), backend: "a""#])
        let result = try convert(site(line, a: "http-request deny unless { src 10.0.0.1 }"))
        #expect(
            try rules(result) == ["\(asked), unless: \(debug), answer: 403", #"\#(asked), backend: "a""#])
        #expect(try "\(outcome(result, "use_backend"))".contains("a=1;debug=…, gets 403"))
    }

    @Test(arguments: [("urlp(team)", "the query is decoded"), ("hdr(x-team)", "`_` equals `-`")])
    func aRewriteAnnouncesTheSpellingsThatItsConditionAccepts(fetch: String, note: String) throws {
        let result = try convert(site(#"http-request replace-path ^/open/(.*) /\1 if { \#(fetch) 7 }"#))
        #expect(try "\(outcome(result, "http-request"))".contains(note))
    }

    @Test func aSemicolonInTheQueryIsDeniedOrReported() throws {
        let rewrite = try convert(site(#"http-request replace-path ^/open/(.*) /\1 if { urlp(team) 7 }"#))
        #expect(try rules(rewrite).first == #"query: { "team": "7" }, unless: { query: { "team": "7" } }, answer: 403"#)
        #expect(try fate(rewrite, "http-request") == "differs")
        #expect(try fate(try convert(site("use_backend a if { urlp(team) 7 }")), "use_backend") == "differs")
    }

    @Test(arguments: [
        ("{ method POST }", #"unless: { method: "POST" }, answer: 403"#),
        ("{ method POST } !{ path_beg /x/ }", #"path: "/a/", unless: { method: "POST" }, answer: 403"#),
        ("{ method POST } !{ src 10.0.0.1 }", #"path: "/a/", from: ["10.0.0.1"#),
        ("{ path_beg /a/open/ }", #"unless: { path: "/a/open/" }, answer: 403"#),
    ])
    func aDenialSparesTheRequestsOfEarlierRoutes(condition: String, expected: String) throws {
        let lines = "use_backend b if \(condition)\n  use_backend a if { path_beg /a/ } { path_len gt 9 }"
        let result = try convert(site(lines, a: "http-request del-header X-User"))
        #expect(try rules(result).contains { $0.contains(expected) }, "\(result.text ?? "")")
    }

    @Test func aDenialThatCantSpareARouteHoldsAndSaysSo() throws {
        let lines =
            "use_backend b if { method POST } !{ path_beg /a/x/ }\n  use_backend a if { path_beg /a/ } { path_len gt 9 }"
        let result = try convert(site(lines, a: "http-request del-header X-User"))
        #expect(try rules(result).last == #"path: "/a/", answer: 403"#)
        #expect(result.notes.contains { $0.isLost && $0.line == 6 && "\($0)".contains("an earlier use_backend") })
    }

    @Test(arguments: [
        ("path_beg /admin/", #"^/v1/(.*) /\1"#, #"path: "/admin/", unless: { path: "/v1" }, answer: 403"#),
        ("path_beg /admin/", #"^/(en|de)/(.*) /\2"#, #"unless: { pathMatches: "(?i)^(?!/admin/)" }, answer: 403"#),
        ("path_reg ^/[a-z]+/[0-9]$", #"^/(en|de)/(.*) /\2"#, nil),
    ])
    func aDenialDoesntSeeALaterRewrite(test: String, rewrite: String, expected: String?) throws {
        let lines = "http-request deny if { \(test) }\n  http-request replace-path \(rewrite)"
        for (result, ofBackends) in [(try convert(site(lines)), false), (try convert(site("", b: lines)), true)] {
            let isReported = result.notes.contains { $0.differs && "\($0)".contains("the path that a rewrite") }
            #expect(isReported == (expected == nil))
            let denial = try rules(result, ofBackends: ofBackends).last { $0.hasSuffix("answer: 403") }
            #expect(denial?.hasSuffix(expected ?? "") == true, "\(result.text ?? "")")
        }
    }

    @Test("requests that a lost route might take to a guarded backend are denied") func lostRoutes() throws {
        let line = "use_backend a if { path_beg /a/ } { path_len gt 9 }"
        #expect(try rules(try convert(site(line))).isEmpty)
        let result = try convert(site(line, a: "http-request del-header X-User"))
        #expect(try rules(result) == [#"path: "/a/", answer: 403"#] && fate(result, "use_backend") == "lost")
    }

    @Test(
        "a removal that can't be converted applies to more requests, or denies them",
        arguments: [
            ("http-request del-header X-User if { path_len gt 9 }", #"removeRequestHeaders: ["X-User"]"#),
            ("http-request set-header X-User me if { path_len gt 9 }", #"removeRequestHeaders: ["X-User"]"#),
            ("http-request del-header ^x-[0-9]+ -m reg if { path_beg /a/ }", #"path: "/a/", answer: 403"#),
            ("http-request del-header content- -m beg", "answer: 403"), ("rspidel ^X-.*:.1", "answer: 403"),
            ("http-request del-header Upgrade", #"header: { "Upgrade": true }, answer: 403"#),
        ]) func removals(line: String, expected: String) throws
    {
        let result = try convert(site(line))
        #expect(try rules(result) == [expected] && result.notes.contains { $0.isLost && $0.line == 5 })
        #expect(result.text?.contains("DECIDE: line 5") == true)
    }

    @Test(
        "a rewrite that can't be converted hides the client's value from the servers",
        arguments: [
            ("http-request replace-header X-Role .* guest", #"removeRequestHeaders: ["X-Role"]"#),
            ("http-request replace-value X-Role a b if METH_PUT", #"method: "PUT", removeRequestHeaders: ["X-Role"]"#),
            ("http-send-name-header X-Server", #"removeRequestHeaders: ["X-Server"]"#),
            ("http-request replace-header Cookie a b", #"header: { "Cookie": true }, answer: 403"#),
            ("http-request replace-header Host a b", "answer: 403"),
            ("option http-restrict-req-hdr-names delete", "answer: 403"),
            ("option http-restrict-req-hdr-names reject", "answer: 403"),
            ("http-request set-query a=b if { path_beg /a/ }", #"path: "/a/", answer: 403"#),
            ("http-request set-method GET", "answer: 403"), ("http-request set-uri /%[src]", "answer: 403"),
            ("http-request replace-uri (a|b)/(.*) /\\2", "answer: 403"), ("reqirep ^X-Role:.* X-Role:a", "answer: 403"),
            ("http-request set-path /b if { path_beg /a/ } { path_len gt 9 }", #"path: "/a/", answer: 403"#),
        ]) func rewrites(line: String, expected: String) throws
    {
        let result = try convert(site(line))
        #expect(try rules(result) == [expected] && result.notes.contains { $0.isLost && $0.line == 5 })
        #expect(result.text?.contains("DECIDE: line 5") == true)
    }

    @Test("a backend's rules appear once, in the backend") func ofBackends() throws {
        let routes = "bind :81\n  use_backend a if { path_beg /a/ } !{ src 10.0.0.0/8 }"
        let result = try convert(site(routes, a: "http-request deny if METH_PUT", b: "http-request del-header X-User"))
        #expect(try rules(result).allSatisfy { !$0.contains("PUT") && !$0.contains("X-User") })
        #expect(
            try rules(result, ofBackends: true) == [
                #"method: "PUT", answer: 403"#, #"removeRequestHeaders: ["X-User"]"#,
            ])
    }

    @Test("no number of backends or rules loses a removal") func manyRemovals() throws {
        let routes = (0..<70).map {
            "use_backend s\($0) if { hdr(host) -i s\($0).test }\n  http-request del-header X-\($0) if { path /\($0) }"
        }
        let backends = (0..<70).map { "backend s\($0)\n  http-request del-header X-User\n  server s 10.0.1.1:80\n" }
        let result = try convert(site(routes.joined(separator: "\n  ")) + backends.joined())
        let frontend = try load(result).frontends[0]
        #expect(
            frontend.routes.count == 70 && frontend.requestRules.count == 70 && !result.notes.contains(where: \.isLost))
        #expect(
            try rules(result, ofBackends: true) == Array(repeating: #"removeRequestHeaders: ["X-User"]"#, count: 70))
    }

    @Test("a backend's rules see the frontend's changes, if those are converted exactly") func earlierChanges() throws {
        let line = "http-request deny if { hdr(x-a) -m found }"
        let seen = try convert(site("http-request del-header X-A", b: line))
        #expect(try rules(seen, ofBackends: true) == [#"header: { "x-a": true }, answer: 403"#])
        let hidden = try convert(site("http-request replace-header X-A a b", b: line))
        #expect(try rules(hidden, ofBackends: true) == ["answer: 403"])
        let own = try convert(site("", b: "http-request deny unless { hdr(x-forwarded-for) -m found }"))
        #expect(try rules(own, ofBackends: true) == ["answer: 403"])
    }

    @Test("rules that differ by listener get a scheme, or else a copy of their backend") func listeners() throws {
        let lines = "redirect scheme https if !{ ssl_fc }\n  http-request set-header X-Port %[dst_port]"
        let both = try convert(site("bind :443 ssl crt /etc/site.pem", b: lines))
        let draft = try HAProxyReader(site("bind :443 ssl crt /etc/site.pem", b: lines), file: "a").draft
        #expect(
            draft.backends.count == 2
                && draft.backends[1].rules.map(\.match.conditions.scheme) == [.http, .http, .https])
        #expect(draft.frontends.allSatisfy(\.trustedProxies.isEmpty) && both.problems.isEmpty)
        let ports = try load(try convert(site("bind :81", b: lines)))
        #expect(ports.frontends.map(\.backendName) == ["b", "b-web-2"])
    }

    @Test func theSchemeIsSentOnce() throws {
        let result = try convert(site("option forwardfor\n  http-request add-header X-Forwarded-Proto https"))
        #expect(try rules(result) == [#"setRequestHeaders: { "X-Forwarded-Proto": "https" }"#])
    }

    @Test("comments and the names of ACLs survive, but no disabled password") func comments() throws {
        let frontend = """
            acl office src 10.0.0.0/8  # the VPN too
              #stats auth admin:hunter22
              # Only staff.
              http-request deny unless office
              acl api path_beg /api/
              use_backend a if api
            """
        let text = site(frontend, a: "timeout server 5m # reports are slow").replacing(
            "backend b\n  \n", with: "#----\n# The shop\nbackend b\n")
        let result = try convert(text + "  # server c is away\n")
        _ = try load(result)
        let lines = try #require(result.text).split(separator: "\n").map(\.trimmed).joined(separator: "\n")
        let expected = [
            "// acl office: the VPN too\nname: \"web\"",
            "// Only staff.\n{ unless: { from: [\"10.0.0.0/8\"] }, answer: 403 },  // unless office",
            "{ path: \"/api/\", backend: \"a\" },  // if api", "// timeout server: reports are slow\nname: \"a\"",
            "{\n// The shop\n// server c is away\nname: \"b\"",
        ]
        #expect(expected.filter { !lines.contains($0) }.isEmpty && !lines.contains("hunter22"))
    }
}
