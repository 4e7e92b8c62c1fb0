// ImportRulesTests: what haproxy's rules and conditions become: exactly the same, or closed and named.

import Testing

@testable import NodeConfiguration
@testable import NodeImport

@Suite("Import: rules") struct ImportRulesTests: ImportSuite {
    private func routing(_ lines: String, backend: String = "") -> String {
        """
        defaults
          mode http
        frontend web
          bind :80
          acl internal src 10.0.0.0/8
          \(lines)
          default_backend d
        backend a
          server a 10.0.1.1:80
        backend b
          \(backend)
          server b 10.0.1.2:80
        backend d
          server d 10.0.1.4:80

        """
    }

    @Test(arguments: [
        (
            "http-request deny if { path_beg /admin } !internal",
            #"path: "/admin*", unless: { from: ["10.0.0.0/8"] }, answer: 403"#
        ),
        ("http-request deny deny_status 404 unless internal", #"unless: { from: ["10.0.0.0/8"] }, answer: 404"#),
        (
            "http-request deny unless internal { path /a }",
            #"unless: { from: ["10.0.0.0/8"] }, answer: 403|unless: { pathIs: "/a" }, answer: 403"#
        ),
        ("block if { path_beg /.git/ }", #"path: "/.git/", answer: 403"#),
        ("http-request deny if { path_beg /a || path_beg /b }", #"path: ["/a*", "/b*"], answer: 403"#),
        ("http-request deny if { path_beg -i /x1 }", #"path: "/x1*", answer: 403"#),
        ("http-request deny if { path_beg -i /administrators }", #"path: "/administrators*", answer: 403"#),
        ("http-request deny if !{ path_beg -i /x1 }", #"unless: { pathMatches: "(?i)^/x1" }, answer: 403"#),
        ("tcp-request content accept if { src 10.0.0.0/8 }", ""),
        ("http-request deny if { path_reg ^/(a|b)(/|$) }", #"path: ["/a", "/b"], answer: 403"#),
        (
            "http-request deny unless { urlp_reg(action) ^(get|list)$ }",
            #"unless: { query: { "action": ["get", "list"] } }, answer: 403"#
        ),
        ("http-request deny if { method -m reg ^DELETE$ }", #"method: "DELETE", answer: 403"#),
        ("http-request deny if { path_sub wp-login }", #"pathMatches: "(?i)wp-login", answer: 403"#),
        ("http-request deny if { path_reg \\.(png|css)$ }", #"pathEnds: [".png", ".css"], answer: 403"#),
        ("http-request return status 204 if METH_OPTIONS", #"method: "OPTIONS", answer: 204"#),
        ("http-request redirect location /new if { path /old }", #"pathIs: "/old", redirect: "/new?", status: 302"#),
        (
            "redirect prefix https://www.x.y code 301 if { hdr(host) -i x.y }",
            #"host: "x.y", redirect: "https://www.x.y", status: 301"#
        ),
        ("redirect prefix /v2 drop-query if { path_beg /v1/ }", #"path: "/v1/", redirect: "/v2{path}?", status: 302"#),
        (
            "redirect scheme https if !{ ssl_fc } !{ path_beg /.well-known/ }",
            #"unless: { path: "/.well-known/" }, redirect: "https://{host}", status: 302"#
        ),
        ("redirect scheme https if { ssl_fc }", ""), ("http-request deny if { dst_port 443 }", ""),
        ("http-request set-header X-Real-IP %[src]", #"setRequestHeaders: { "X-Real-IP": "{client}" }"#),
        (
            "http-request add-header X-A b if { hdr_sub(user-agent) -i bot }",
            #"header: { "user-agent": "*bot*" }, addRequestHeaders: { "X-A": "b" }"#
        ),
        ("http-response del-header X-Old", #"removeResponseHeaders: ["X-Old"]"#),
        ("http-request del-header accept", #"removeRequestHeaders: ["accept"]"#),
        ("acl allow src 10.0.0.0/8\n  block unless allow", #"unless: { from: ["10.0.0.0/8"] }, answer: 403"#),
        ("http-request replace-path ^/api/(.*) /\\1", #"stripPath: "/api""#),
        ("http-request set-path %[path,regsub(^/old/,/new/)]", #"path: "/old", replacePath: "/new""#),
        (#"http-request replace-path /app\/?(.*) \/\1 if { path_beg /app/ }"#, #"path: "/app/", stripPath: "/app""#),
        ("http-request set-uri %[url,regsub(^/api/,/,)]", #"stripPath: "/api""#),
        ("http-request set-path /v2%[path]", #"path: "/", replacePath: "/v2""#),
        (
            #"http-request replace-path ^/u/([0-9]+)$ /users/\1"#,
            #"pathMatches: "^/u/([0-9]+)$", replacePath: "/users/{1}""#
        ),
        (#"reqrep ^([^\ :]*)\ /cam/(.*) \1\ /\2"#, #"stripPath: "/cam""#), (#"reqrep ^([^\ :]*)\ /(.*) \1\ /\2"#, ""),
        (
            #"reqadd X-A:\ 5% if { hdr_cnt(x-a) eq 0 }"#,
            #"unless: { header: { "x-a": true } }, addRequestHeaders: { "X-A": "5%" }"#
        ),
        (#"rspadd X-A:\ b"#, #"addResponseHeaders: { "X-A": "b" }"#),
        ("rspidel ^X-", #"removeResponseHeaders: ["X-*"]"#),
        ("http-request del-header ^x-(a|b)-.* -m reg", #"removeRequestHeaders: ["x-a-*", "x-b-*"]"#),
        ("rspidel ^Server:.*", #"removeResponseHeaders: ["Server"]"#),
        ("use_backend a if { path_reg ^/a.b }", #"pathMatches: "^/a.b", backend: "a""#),
        (
            "http-request deny unless { fhdr(x-key) Secret }",
            #"unless: { headerMatches: { "x-key": "^Secret$" } }, answer: 403"#
        ),
        (
            "http-request return content-type text/plain string ok",
            #"answer: 200, body: "ok", contentType: "text/plain""#
        ),
        (
            "http-request set-var(txn.p) path\n  use_backend a if { var(txn.p) -m beg /a/ }",
            #"path: "/a/", backend: "a""#
        ),
        ("http-request redirect location https://x.y%[capture.req.uri]", #"redirect: "https://x.y", status: 302"#),
        (
            "stick-table type ip size 1k store http_req_rate(10s)\n  http-request track-sc0 src unless internal\n  http-request deny deny_status 429 if { path /login } { sc_http_req_rate(0) gt 5 }",
            #"pathIs: "/login", unless: { from: ["10.0.0.0/8"] }, rateLimit: { rate: "30/m", burst: 5 }"#
        ),
        ("monitor-uri /up", #"pathIs: "/up", answer: 200"#),
        ("use_backend a if { path_end .png .css }", #"pathEnds: [".png", ".css"], backend: "a""#),
        ("use_backend a if { path_beg /a } { method POST }", #"path: "/a*", method: "POST", backend: "a""#),
        ("use_backend a if { urlp(debug) 1 }", #"query: { "debug": "1" }, backend: "a""#),
        ("use_backend a if { hdr(host) -i x.y:81 }", #"header: { "Host": "x.y:81" }, backend: "a""#),
        ("use_backend a if { hdr_end(host) -i .x.y }", #"host: "*.x.y", backend: "a""#),
        ("use_backend a if { base_beg -i x.y/q }", #"host: "x.y", pathMatches: "(?i)^/q", backend: "a""#),
        ("use_backend a if { path /a } or { path_beg /b/ }", #"pathIs: "/a", backend: "a"|path: "/b/", backend: "a""#),
        ("use_backend a if { hdr_end(host) -i .x.y } { hdr(host) -i q.x.y }", #"host: "q.x.y", backend: "a""#),
        ("use_backend a if { path_beg /a/ }\n  use_backend b if { path_beg /a/b/ }", #"path: "/a/", backend: "a""#),
        ("use_backend a unless { path_beg /open/ }", #"unless: { path: "/open/" }, backend: "a""#),
    ]) func converted(line: String, expected: String) throws {
        let result = try convert(routing(line))
        #expect(try rules(result) == expected.split(separator: "|").map(String.init))
        #expect(result.notes.filter(\.isLost) == [])
    }

    @Test(
        "conditions that never match in haproxy are needless",
        arguments: [
            "path,lower /Admin", "path,upper -m beg /admin", "path -f odd.lst",
            "dst_port 443",
        ]) func never(condition: String) throws
    {
        let text = routing("http-request deny if { \(condition) }")
        let result = try ImportCommand.convert(
            haproxy: ("haproxy.cfg", text), open: { $0 == "odd.lst" ? "/a \n/b\t\n" : nil })
        #expect(try rules(result).isEmpty && fate(result, "http-request deny") == "needless")
    }

    @Test(
        "a denial with an unsupported condition denies all requests",
        arguments: [
            "hdr(x-a,2) 1", "url_param(a,;) 1", "url_beg http://", "HTTP_URL_ABS",
            "str(a),strcmp(txn.b) eq 0", "path,lower,base64 L2E=", "dst_port -m beg 8", "ssl_fc -m found",
        ]) func asksMore(condition: String) throws
    {
        let asked = condition.contains("HTTP") ? condition : "{ \(condition) }"
        let result = try convert(routing("http-request deny if \(asked)"))
        #expect(try rules(result) == ["answer: 403"] && fate(result, "http-request deny") == "lost")
    }

    @Test("an assumed result grants no access, and makes no later line needless") func assumptions() throws {
        let spared = try convert(routing("http-request allow if { nbsrv(a) gt 0 }\n  http-request deny"))
        #expect(try rules(spared) == ["answer: 403"] && fate(spared, "http-request allow") == "lost")
        #expect(try fate(try convert(routing("use_backend a if { nbsrv(a) gt 0 }")), "default_backend") == "lost")
    }

    @Test(arguments: [
        ("reqideny ^X-Bad:", "answer: 403"), ("reqallow ^GET\n  reqdeny .", "answer: 403"),
        ("reqdeny /admin unless internal", #"unless: { from: ["10.0.0.0/8"] }, answer: 403"#),
        ("reqtarpit ^X-Bad:", "answer: 500"), ("rspideny ^X-Secret:", "answer: 502"),
        ("http-request allow if internal\n  block if { path /a }", #"pathIs: "/a", answer: 403"#),
    ]) func obsoleteDenials(lines: String, expected: String) throws {
        #expect(try rules(try convert(routing(lines))) == [expected])
    }

    @Test(arguments: [
        ("3s", 20, "7/s", 7), ("1m", 60, "60/m", 60), ("1h", 3600, "3600/h", 3600), ("10s", 2, "12/m", 12),
    ])
    func connectionBursts(period: String, count: Int, rate: String, burst: Int) throws {
        let table = "stick-table type ip size 1k store conn_rate(\(period))\n  tcp-request connection track-sc0 src"
        let result = try convert(routing("\(table)\n  tcp-request connection reject if { sc0_conn_rate gt \(count) }"))
        #expect(result.text?.contains("connectionRate: \"\(rate)\"") == true)
        #expect(result.notes.contains { "\($0)".contains("a burst of \(burst),") } == (burst != count))
    }

    @Test(arguments: [
        ("http-request deny if { path_beg admin }", "no request can match"),
        ("http-request deny if { path_beg /a /b%20c }", #"the pattern "/b%20c""#),
        ("http-request deny if { method -m reg ^P.T }", "with -m reg"),
        ("http-request set-src hdr(x-a)\n  http-request deny if internal", "set-src or a PROXY header"),
        ("http-response deny if { status 500 }", ": rules can't test responses. Requests that might match get 502"),
        ("redirect location /%[rand] if { path /a }", "get 403"),
    ]) func notesNameTheCause(lines: String, text: String) throws {
        #expect(try convert(routing(lines)).notes.contains { "\($0)".contains(text) })
    }

    @Test(arguments: [
        ("http-request deny if internal\n  SET", "http-request set-src"),
        ("SET\n  option forwardfor except 10.0.0.1", "http-request set-src"),
        ("SET if internal", "http-request set-src"), ("SET\n  http-request deny unless internal", "http-request deny"),
    ]) func aForwardedAddressGrantsNoAccess(lines: String, lost: String) throws {
        let result = try convert(routing(lines.replacing("SET", with: "http-request set-src hdr(x-forwarded-for)")))
        #expect(result.notes.contains { $0.isLost && $0.directive.hasPrefix(lost) })
    }

    @Test(arguments: [("", false), ("default-server send-proxy", true)])
    func aPROXYHeaderLacksTheForwardedAddress(backend: String, isLost: Bool) throws {
        let text = routing("http-request set-src hdr(x-forwarded-for)\n  use_backend b", backend: backend)
        #expect(try convert(text).notes.contains { $0.isLost && $0.directive.contains("set-src") } == isLost)
    }

    @Test("a header's value may be one of several") func listsInHeaders() throws {
        let denial = try convert(routing("http-request deny if { hdr(user-agent) -i -m reg ^curl }"))
        #expect(try rules(denial) == [#"headerMatches: { "user-agent": "(?i)(?:^|,)\\s*+curl" }, answer: 403"#])
        let result = try convert(routing("use_backend a if { hdr(x-a) 1 }"))
        #expect(try rules(result) == [#"headerMatches: { "x-a": "^(?:[^\"]*,)?\\s*1\\s*(?:,|$)" }, backend: "a""#])
    }

    @Test("more addresses, sites and texts than one rule can have") func longLists() throws {
        let files = [
            "a.lst": (0..<600).map { "10.1.\($0 / 200).\($0 % 200)\n" }.joined() + "::/0\n",
            "a.map": (0..<600).map { "s\($0).test \($0 % 2 == 0 ? "a" : "b")\n" }.joined(),
            "long.lst": (0..<1100).map { "/\(String(repeating: "p", count: 1000))/\($0)/\n" }.joined(),
        ]
        func result(_ line: String) throws -> ImportCommand.Result {
            try ImportCommand.convert(haproxy: ("haproxy.cfg", routing(line)), open: { files[$0] })
        }
        let refused = try load(try result("http-request deny if { src -f a.lst }")).frontends[0].requestRules
        #expect(refused.map(\.answer) == [403, 403, 403] && refused.map(\.conditions.from.count) == [256, 256, 90])
        let sites = try load(try result("use_backend %[hdr(host),lower,map(a.map,d)]")).frontends[0]
        #expect(sites.requestRules.isEmpty && sites.routes.count == 600)
        let closed = try result("http-request deny if { path_beg -f long.lst }")
        #expect(try rules(closed) == ["answer: 403"] && closed.notes.contains { "\($0)".contains("at most 1048576") })
    }

    @Test("a frontend of mode tcp reads requests for backends of mode http") func upgrades() throws {
        let text = routing("http-request deny if { method PUT }\n  mode tcp", backend: "mode tcp")
        let frontend = try load(try convert(text)).frontends[0]
        #expect(frontend.mode == .http && frontend.requestRules.map(\.answer) == [403])
        let mixed = try convert(
            text.replacing("mode tcp\n  default", with: "mode tcp\n  use_backend b if FALSE\n  default"))
        #expect(try load(mixed).frontends[0].mode == .tcp)
        let asked = "tcp-request content switch-mode http if HTTP\n  tcp-request content reject\n  mode tcp"
        let switched = try load(try convert(routing(asked))).frontends[0]
        #expect(switched.mode == .http && switched.requestRules.isEmpty)
    }

    @Test("a rule that inspects TCP responses is lost, and rejects all connections") func answers() throws {
        let text = routing("mode tcp", backend: "tcp-response content reject if { res.len 0 }")
            .replacing("mode http", with: "mode tcp").replacing("default_backend d", with: "default_backend b")
        let result = try convert(text)
        #expect(try fate(result, "tcp-response content reject") == "lost")
        #expect(try rules(result) == ["reject: true"])
    }

    @Test(
        "an inexact denial covers every request that the original might match",
        arguments: [
            ("http-request deny if { path_reg ^/a.%20 }", #"path: "/a*", answer: 403"#),
            ("http-request deny if { path_len gt 9 }", "answer: 403"),
            ("http-request deny if { path_beg /a } { rand(9) 1 }", #"path: "/a*", answer: 403"#),
            ("http-request deny if { path_beg /a } !{ http_auth(staff) }", #"path: "/a*", answer: 403"#),
            ("http-request auth if { path_beg /a }", #"path: "/a*", answer: 403"#),
            (
                "http-request del-header X-A\n  http-request deny if { hdr(x-a) -m found }",
                #"removeRequestHeaders: ["X-A"]|answer: 403"#
            ),
            ("http-request set-src hdr(x-a)\n  http-request deny unless internal", "answer: 403"),
            ("http-request allow if { hdr(x-key,2) Secret }\n  http-request deny", "answer: 403"),
            ("http-request use-service lua.x if { path /a }", #"pathIs: "/a", answer: 403"#),
            ("http-request redirect location /%[rand] if { path /a }", #"pathIs: "/a", answer: 403"#),
            ("use_backend a unless { http_auth(staff) }", "answer: 403"),
            ("http-request redirect location https://x.y/?rd=%[url] unless { var(txn.ok) -m bool }", "answer: 403"),
            ("http-request return status 200 unless { http_auth(staff) }", "answer: 403"),
            ("redirect location /login if { req.cook_cnt(sid) eq 0 }", "answer: 403"),
            ("http-request auth unless { http_auth(a) } or { http_auth(b) }", "answer: 403"),
            (
                "http-request set-var(txn.p) path if internal\n  http-request deny if { var(txn.p) -m beg /a }",
                "answer: 403"
            ),
        ]) func closed(lines: String, expected: String) throws
    {
        let result = try convert(routing(lines))
        #expect(result.notes.contains { $0.isLost && $0.line > 5 })
        #expect(result.text?.contains("DECIDE: line") == true)
        if !expected.isEmpty { #expect(try rules(result) == expected.split(separator: "|").map(String.init)) }
        _ = try load(result)
    }

    @Test(
        "other rules are omitted and reported",
        arguments: [
            "http-request set-header Content-Length 0", "use_backend a if { path_len 4 }",
            "use_backend gone if { path /a }", "http-request disable-l7-retry",
            "http-request deny deny_status 429 if { sc_http_req_rate(0) gt 9 }", "use_backend a if { nbsrv(b) eq 0 }",
        ]) func lost(line: String) throws
    {
        let result = try convert(routing(line))
        #expect(try rules(result).isEmpty && result.notes.contains { $0.isLost && $0.line == 6 })
    }

    @Test(
        "a header that servers trust is removed from clients' requests", arguments: ["", " if { ssl_c_s_dn -m found }"])
    func believedHeaders(condition: String) throws {
        let result = try convert(routing("http-request set-header X-User %[ssl_c_s_dn(cn)]\(condition)"))
        #expect(try rules(result) == [#"removeRequestHeaders: ["X-User"]"#])
    }

    @Test("a use_backend without a condition ends the list") func last() throws {
        let result = try convert(routing("use_backend a\n  use_backend b if { path_beg /c/ }"))
        #expect(try load(result).frontends[0].backendName == "a")
        #expect(try fate(result, "use_backend b") == "needless" && fate(result, "default_backend d") == "needless")
    }

    @Test func mapsAndLists() throws {
        let files = ["hosts.map": "# sites\nshop.test  b\nblog.test a\n", "api.lst": "/v1/\n/v2/\n"]
        let lines = "use_backend a if { path_beg -f api.lst }\n  use_backend %[req.hdr(host),lower,map(hosts.map,d)]"
        let result = try ImportCommand.convert(haproxy: ("haproxy.cfg", routing(lines)), open: { files[$0] })
        #expect(
            try rules(result) == [
                #"path: "/v1/", backend: "a""#, #"path: "/v2/", backend: "a""#, #"host: "shop.test", backend: "b""#,
                #"host: "blog.test", backend: "a""#,
            ])
        let inside = try ImportCommand.convert(
            haproxy: ("haproxy.cfg", routing("use_backend %[req.hdr(host),lower,map(hosts.map)] if internal")),
            open: { files[$0] })
        #expect(inside.notes.contains { "\($0)".contains("trustedProxies is []") })
        let without = try convert(routing(lines))
        #expect(try fate(without, "use_backend a") == "lost" && fate(without, "use_backend %[") == "lost")
    }

    @Test("SNI names select TCP backends, and rules reject connections") func connections()
        throws
    {
        let lines = "tcp-request content accept if { req_ssl_hello_type 1 }\n  use_backend a if { req.ssl_sni -i x.y }"
        let text = routing(lines).replacing("mode http", with: "mode tcp")
        #expect(try rules(try convert(text)) == [#"sni: "x.y", backend: "a""#])
        let closed = try convert(text.replacing(lines, with: "tcp-request connection reject if { src 10.1.1.1 }"))
        #expect(try rules(closed) == [#"from: ["10.1.1.1/32"], reject: true"#])
        let offer = try convert(text.replacing(lines, with: "use_backend a if { req.ssl_alpn h2 } !internal"))
        #expect(try rules(offer) == [#"alpn: "h2", notFrom: ["10.0.0.0/8"], backend: "a""#])
        let ending = try convert(text.replacing(lines, with: "use_backend a if { req.ssl_sni -m end x.y }"))
        #expect(try rules(ending).count == 2 && fate(ending, "use_backend") == "differs")
        let unnamed = try convert(
            text.replacing(lines, with: "tcp-request content reject unless { req.ssl_sni -i x.y }"))
        #expect(try rules(unnamed) == ["reject: true"] && fate(unnamed, "tcp-request") == "lost")
    }

    @Test("rules that run before the PROXY header is read match the proxy's own address") func earlyRules() throws {
        let text = routing("tcp-request connection reject unless { src 10.1.0.0/16 }")
        #expect(try rules(try convert(text)) == [#"unless: { from: ["10.1.0.0/16"] }, answer: 403"#])
        let behind = text.replacing("bind :80", with: "bind :80 accept-proxy")
        #expect(try rules(try convert(behind)) == ["answer: 403"])
    }

    @Test("the PROXY header says which port clients connected to") func portsBehindProxies() throws {
        let text = routing("http-request deny if { dst_port 9000 }\n  http-request set-header X-Port %[dst_port]")
        #expect(try rules(try convert(text)) == [#"setRequestHeaders: { "X-Port": "80" }"#])
        let behind = text.replacing("bind :80", with: "bind :80 accept-proxy")
        #expect(try rules(try convert(behind)) == ["answer: 403", #"removeRequestHeaders: ["X-Port"]"#])
    }

    @Test("files that the import can't read are named as files to copy") func namedFiles() throws {
        let lines =
            "http-request deny if { src -f /etc/bad.lst }\n  http-request auth realm Staff unless { http_auth(staff) }"
        let result = try convert(routing(lines))
        #expect(result.files == ["/etc/bad.lst", "staff.htpasswd"] && result.problems.isEmpty)
        #expect(result.text?.contains(#"{ fromFile: "/etc/bad.lst", answer: 403 }"#) == true)
        #expect(result.text?.contains(#"{ users: "staff.htpasswd", realm: "Staff" },  // DECIDE"#) == true)
    }

    @Test("a line that loses its effect isn't listed as converted") func goneEffects() throws {
        let result = try convert(
            routing("acl key hdr(x-key,2) a\n  use_backend a if key", backend: "server p 10.0.1.9"))
        #expect(try fate(result, "acl key") == "needless" && fate(result, "use_backend a") == "lost")
        #expect(try fate(result, "server p") == "lost")
        let invalid = try convert(routing("http-request redirect location /a"))
        #expect(invalid.notes.filter { $0.line == 6 }.map(\.isLost) == [true])
    }

    @Test func theSummaryBeginsWithLosses() throws {
        let summary = ImportCommand.summary(try convert(routing("option httpclose\n  option checkcache")).notes)
        let lines = summary.split(separator: "\n")
        #expect(lines[0].hasPrefix("1 NOT CONVERTED, ") && lines[1].contains("NOT CONVERTED: option checkcache"))
        #expect(lines.dropFirst(2).allSatisfy { $0.contains(" DIFFERS: ") } && summary.contains("option httpclose"))
    }

    // MARK: words

    @Test("an unknown word is reported in any position") func everyWord() throws {
        let text = """
            global
              maxconn 100
              user haproxy
              log /dev/log local0
              tune.bufsize 32768
            defaults
              mode http
              log global
              option httplog
              option dontlognull
              retries 3
              timeout connect 5s
            frontend web
              bind :80 name a
              maxconn 10
              option forwardfor
              http-request set-header X-A b
              http-request deny if { path /a }
              redirect location /b if { path /c }
              use_backend b if { path /d }
              default_backend b
            backend b
              balance roundrobin
              cookie s insert indirect nocache
              option httpchk GET /up
              http-check expect status 200
              default-server inter 2s
              server s 10.0.1.1:80 check weight 5 cookie s
            """
        let lines = text.split(separator: "\n").map(String.init)
        for (index, line) in lines.enumerated() where line.hasPrefix("  ") {
            var changed = lines
            changed[index] += " zzz"
            let notes = try convert(changed.joined(separator: "\n")).notes
            #expect(notes.contains { $0.isLost && $0.line == index + 1 }, "\(line)")
        }
    }

    @Test("ACLs of defaults and rules of a listen apply where haproxy evaluates them") func whoseRules() throws {
        let result = try convert(
            """
            defaults base
              mode http
              acl internal src 10.0.0.0/8
            frontend web from base
              bind :80
              acl internal src 10.1.0.0/16
              http-request deny unless internal
              use_backend admin if { path_beg /admin }
              default_backend b
            listen admin
              mode http
              bind :81
              http-request deny unless { src 10.1.2.0/24 }
              server s 10.0.0.9:80
            backend b
              mode http
              server s 10.0.0.1:80

            """)
        #expect(
            try rules(result) == [
                #"unless: { from: ["10.1.0.0/16"] }, answer: 403"#, #"path: "/admin*", backend: "admin""#,
            ])
        #expect(try rules(result, ofBackends: true) == [#"unless: { from: ["10.1.2.0/24"] }, answer: 403"#])
    }
}
