// ImportServersTests: what an import makes of haproxy's servers: which of them serve, how they are checked, and how connections to them
// are used.

import Proxy
import Testing

@testable import NodeConfiguration
@testable import NodeImport

@Suite("ImportServers")
struct ImportServersTests: ImportSuite {
    private func api(_ lines: String, defaults: String = "mode http") throws -> Configuration.Backend {
        try #require(try load(try convert(backend(lines, defaults: defaults))).backends.first)
    }

    @Test func onlyTheFirstBackupServes() throws {
        let servers = "server a 10.0.1.1:80\n server b 10.0.1.2:80 backup\n server c 10.0.1.3:80 backup"
        #expect(try api(servers).usesOneBackup)
        #expect(try !api("option allbackups\n" + servers).usesOneBackup)
        let defaults = "mode http\n option allbackups"
        #expect(try !api(servers, defaults: defaults).usesOneBackup)
        #expect(try api("no option allbackups\n" + servers, defaults: defaults).usesOneBackup)
    }

    @Test func oneWriterWithBackupsBecomesSingle() throws {
        let writer = "server a 10.0.1.1:80 on-marked-up shutdown-backup-sessions\n"
        let backups = " server b 10.0.1.2:80 backup\n server c 10.0.1.3:80 backup"
        #expect(try api(writer + backups).balance == .single)
        #expect(try api("option allbackups\n" + writer + backups).balance == .roundRobin)
        #expect(try api(writer + " server d 10.0.1.4:80\n" + backups).balance == .roundRobin)
    }

    @Test func serversTakeBackWhatAllHave() throws {
        let lines = """
            default-server check backup disabled send-proxy
              server a 10.0.1.1:80 no-backup enabled
              server b 10.0.1.2:80 no-check
            """
        let api = try api(lines)
        #expect(api.servers.map(\.isBackup) == [false, true])
        #expect(api.servers.map(\.weight) == [1, 0])
        #expect(api.sendProxy == .v1)
        #expect(try self.api("default-server send-proxy\n server a 10.0.1.1:80 no-send-proxy").sendProxy == nil)
    }

    @Test(
        arguments: [
            ("option abortonclose", "abortOnClose"), ("http-reuse never", "reuse"),
            ("default-server on-marked-down shutdown-sessions", "onDown"), ("default-server pool-max-conn 0", "reuse"),
            ("default-server pool-purge-delay 0", "reuse"),
            ("option abortonclose\n no option abortonclose", ""), ("http-reuse safe", ""),
            ("no option abortonclose", ""),
        ] as [(String, String)])
    func connections(_ line: String, _ key: String) throws {
        let backend = try api("\(line)\n  server a 10.0.1.1:80 check")
        #expect(backend.abortsOnClose == (key == "abortOnClose"))
        #expect(backend.reuse == (key == "reuse" ? .never : .safe))
        #expect(backend.resetsWhenDown == (key == "onDown"))
    }

    @Test(arguments: [("", 3), ("retries 0", 0), ("retries 1", 1), ("retries 99", 7)] as [(String, Int)])
    func retries(_ line: String, _ count: Int) throws {
        #expect(try load(try convert(backend("\(line)\n  server a 10.0.1.1:80"))).limits.retriesMax == count)
    }

    @Test func aKeyStaysWithItsServer() throws {
        #expect(try api("balance source\n server a 10.0.1.1:80").hashBoundPercent == 0)
        #expect(try api("balance source\n hash-balance-factor 150\n server a 10.0.1.1:80").hashBoundPercent == 150)
        let result = try convert(backend("balance uri depth 2 whole\n  server a 10.0.1.1:80"))
        #expect(try fate(result, "balance uri") == "converted")
        #expect(try fate(result, "balance … depth 2 whole") == "lost")
    }

    @Test func cookiesNeedServersWithValues() throws {
        let cookie = "cookie S insert indirect nocache\n"
        #expect(try api(cookie + "server a 10.0.1.1:80").stickCookie == nil)
        #expect(try api("cookie S insert indirect dynamic\n server a 10.0.1.1:80").stickCookie?.name == "S")
        let result = try convert(backend(cookie + "server a 10.0.1.1:80 cookie a\n  server b 10.0.1.2:80"))
        #expect(try load(result).backends[0].stickCookie?.name == "S")
        #expect(try fate(result, "server b without cookie") == "differs")
    }

    @Test("the options of a server-template apply to the discovered servers") func templates() throws {
        let template = "server-template web 5 app.lab:80 check maxconn 50 slowstart 20s"
        let found = try api("option httpchk GET /up\n  timeout check 10s\n  \(template)")
        guard case .http = found.check.kind else { return #expect(Bool(false)) }
        #expect(found.check.timeout == .seconds(10))
        #expect(found.maxConnections == 50)
        #expect(found.queueMax == 65_536, "haproxy's has no limit")
        #expect(found.slowStartMs == 20_000)
    }

    @Test(arguments: [("h2", true), ("h2,http/1.1", false), ("http/1.1", false)] as [(String, Bool)])
    func offeredProtocols(_ offered: String, _ speaksHTTP2: Bool) throws {
        #expect(try !api("server a 10.0.1.1:443 alpn \(offered)").speaksHTTP2, "without TLS nothing is offered")
        #expect(try api("server a 10.0.1.1:443 ssl verify none alpn \(offered)").speaksHTTP2 == speaksHTTP2)
    }

    @Test(arguments: [
        ("check-send-proxy", "check-send-proxy"),
        ("send-proxy port 81 check-send-proxy", "check-send-proxy"),
        ("proxy-v2-options ssl,crc32c", "proxy-v2-options ssl,crc32c"),
        ("init-addr last,10.0.0.9", "init-addr last,10.0.0.9"),
    ]) func lostOptions(options: String, directive: String) throws {
        let result = try convert(backend("server b 10.0.1.1:80 check \(options)"))
        #expect(try fate(result, "server b … \(directive)") == "lost")
    }

    @Test(arguments: ["send-proxy-v2-ssl", "send-proxy-v2-ssl-cn", "proxy-v2-options authority,ssl send-proxy-v2"])
    func tlsInTheProxyHeader(options: String) throws {
        let result = try convert(backend("server a 10.0.1.1:80 \(options)"))
        #expect(try load(result).backends[0].sendProxy == .v2WithTLS && result.notes.filter(\.isLost).isEmpty)
    }

    @Test(arguments: ["url_param WOPISrc", "hash urlp(WOPISrc)"]) func hashOfAParameter(algorithm: String) throws {
        let result = try convert(backend("balance \(algorithm)\n  server a 10.0.1.1:80"))
        #expect(try load(result).backends[0].hashOn == .query("WOPISrc") && result.notes.filter(\.isLost).isEmpty)
    }

    @Test func allServersSpeakHTTP2OrNone() throws {
        let result = try convert(backend("server a 10.0.1.1:80 proto h2\n  server b 10.0.1.2:80"))
        #expect(try fate(result, "server b … without proto h2") == "lost")
    }

    @Test func longNamesStayApart() throws {
        let name = String(repeating: "n", count: 70)
        let text = "backend \(name)1\n server a 10.0.1.1:80\nbackend \(name)2\n server a 10.0.1.2:80\n"
        let rule = "use_backend \(name)2 if { path_beg /2/ }"
        let configuration = try load(
            try convert("defaults\n mode http\nfrontend web\n bind :81\n \(rule)\n default_backend \(name)1\n\(text)"))
        #expect(configuration.backends.map { $0.name.suffix(1) } == ["1", "2"])
        #expect((configuration.frontends[0].backend, configuration.frontends[0].routes[0].backend) == (0, 1))
    }

    @Test func ownAddressesAreAskedAbout() throws {
        let result = try convert(backend("server a 127.0.0.1:9000 check"))
        #expect(result.text?.contains("DECIDE: each node would connect to itself at 127.0.0.1") == true)
        #expect(result.notes.contains { "\($0)".contains("write the server's network address") })
    }

    // MARK: Checks

    @Test func checksThatAreNone() throws {
        let check = "server a 10.0.1.1:80 check"
        #expect(try api("http-check expect status 200\n  \(check)").check.kind == .tcp)
        let defaults = "mode http\n  option httpchk GET /up"
        for line in ["option tcp-check", "option httpchk POST /up"] {
            #expect(try api("\(line)\n  \(check)", defaults: defaults).check.kind == .tcp, "\(line)")
        }
        let tls = try convert(backend("option httpchk GET /up\n  \(check) check-ssl verify none"))
        let checked = try load(tls).backends[0]
        #expect(checked.settings.tls == nil && checked.probe.tls?.trust == .anyone)
        let posted = try convert(backend("option httpchk\n  http-check send meth POST uri /up body x\n  \(check)"))
        #expect(try fate(posted, "http-check send meth POST") == "lost")
    }

    @Test("a Kubernetes API is checked over TLS, and its connections pass through unchanged") func checksOverTLS()
        throws
    {
        let lines = "option httpchk\n  http-check connect ssl port 6443\n  http-check send meth GET uri /healthz"
        let result = try convert(
            backend("\(lines)\n  server a 10.0.1.1:6443 check verify none", defaults: "mode tcp"))
        let checked = try load(result).backends[0]
        #expect(checked.settings.tls == nil && checked.probe.tls?.trust == .anyone && checked.check.port == 6443)
        #expect(result.notes.filter(\.isLost).isEmpty)
        let twice = try convert(backend("\(lines)\n  http-check connect port 81\n  server a 10.0.1.1:80 check"))
        #expect(try load(twice).backends[0].check.kind == .tcp && fate(twice, "http-check connect") == "lost")
    }

    @Test func checksGoWhereTheFileSays() throws {
        let check = try api(
            "server a 10.0.1.1:80 check port 81 addr 10.0.9.9\n server b 10.0.1.2:80 check port 81 addr 10.0.9.9"
        ).check
        #expect((check.port, check.address?.host) == (81, "10.0.9.9"))
        let result = try convert(
            backend("option httpchk\n server a 10.0.1.1:80 check port 81\n server b 10.0.1.2:80 check port 82"))
        let differing = try load(result).backends[0]
        #expect(differing.check.port == nil && differing.servers.map(\.check.port) == [81, 82])
        #expect(differing.check.kind != .tcp && result.notes.filter(\.isLost).isEmpty)
    }

    @Test(
        arguments: [
            ("option httpchk", "", false), ("option httpchk", "check-ssl", true), ("option ssl-hello-chk", "", true),
        ] as [(String, String, Bool)])
    func tlsAtAnotherPort(option: String, more: String, usesTLS: Bool) throws {
        let backend = try api("\(option)\n server a 10.0.1.1:443 ssl verify none check port 8008 \(more)")
        #expect((backend.probe.tls != nil) == usesTLS)
    }

    @Test func serversWithoutCheckAreAlwaysUp() throws {
        #expect(try api("option httpchk\n server a 10.0.1.1:80").check == .disabled)
        let mixed = try api("server a 10.0.1.1:80\n server b 10.0.1.2:80 check\n server c 10.0.1.3:80 track b")
        #expect(mixed.check.kind == .tcp && mixed.servers.map(\.check.isOn) == [false, true, true])
    }

    @Test func sendAndExpectSteps() throws {
        let lines = [
            "option tcp-check", "tcp-check comment greeting", "tcp-check expect rstring OK",
            "tcp-check send-binary 00ff comment ping", "tcp-check expect binary 01", "tcp-check send QUIT\\r\\n",
            "server a 10.0.1.1:80 check",
        ]
        let result = try convert(backend(lines.joined(separator: "\n  ")))
        let steps = #"steps: [{ receive: "OK" }, { sendHex: "00ff", receiveHex: "01" }, { send: "QUIT\r\n" }]"#
        #expect(result.text?.contains(steps) == true && result.notes.filter(\.isLost).isEmpty)
        guard case .service(let check) = try load(result).backends[0].check.kind else { return #expect(Bool(false)) }
        #expect(check.steps[1] == ServiceCheck.Step(send: [0, 255], receive: [1]))
    }

    @Test func fieldsOfAChecksRequest() throws {
        let lines = "http-check send meth GET uri /up hdr Authorization \"Basic c2VjcmV0\" hdr Host www"
        let result = try convert(backend("option httpchk\n  \(lines)\n  server a 10.0.1.1:80 check"))
        guard case .http(let check) = try load(result).backends[0].check.kind else { return #expect(Bool(false)) }
        #expect(check.headers.map { "\($0.name): \($0.value)" } == ["Authorization: Basic c2VjcmV0"])
        #expect(check.host == "www")
        #expect(!result.notes.contains { "\($0)".contains("c2VjcmV0") }, "a password is in no message")
    }

    @Test func aLongTimeoutKeepsTheInterval() throws {
        let lines = "timeout check 10s\n  server a 10.0.1.1:80 check inter 2s"
        let result = try convert(backend("option httpchk\n  " + lines))
        let check = try load(result).backends[0].check
        #expect((check.interval, check.timeout) == (.seconds(2), .seconds(10)))
        #expect(result.notes.filter(\.isLost).isEmpty)
        #expect(try api(lines).check.interval == .seconds(2), "a connection has no longer than the interval")
        let asked = try api("timeout connect 1s\n  option redis-check\n  " + lines).check
        #expect(asked.timeout == .seconds(10), "an answer has its own time")
    }

    @Test func lostExpectationsAreAskedAbout() throws {
        let lines = "option tcp-check\n  tcp-check expect rstring role:.*\n  server a 10.0.1.1:80 check"
        #expect(try convert(backend(lines)).text?.contains("DECIDE: line 8 isn't converted") == true)
    }

    @Test(arguments: [
        ("option pgsql-check user x", ServiceCheck.Service.postgresql), ("option mysql-check user x", .mysql),
        ("option redis-check", .redis), ("option smtpchk HELO triad", .smtp), ("option ldap-check", .ldap),
        ("option ssl-hello-chk", .tls),
        ("option tcp-check\n  tcp-check send PING\\r\\n\n  tcp-check expect string +PONG", .text),
        (
            "option tcp-check\n  tcp-check send AUTH\\ secret\\r\\n\n  tcp-check expect string +OK\n"
                + "  tcp-check send info\\ replication\\r\\n\n  tcp-check expect string role:master", .redis
        ),
    ]) func checksInOtherProtocols(lines: String, service: ServiceCheck.Service) throws {
        let result = try convert(backend("\(lines)\n  server a 10.0.1.1:80 check"))
        guard case .service(let check) = try load(result).backends[0].check.kind else { return #expect(Bool(false)) }
        #expect(check.service == service && check.user == (lines.contains("user") ? "x" : nil))
        #expect(
            check.database == (service == .postgresql ? "x" : nil) && check.hello == (service == .smtp ? "triad" : nil))
        #expect(result.notes.filter(\.isLost).isEmpty)
        #expect(!result.notes.contains { "\($0)".contains("secret") })
        #expect(result.text?.contains("passwordFile") == lines.contains("AUTH"))
    }

    @Test(arguments: [
        ("log /dev/log local3", "syslog", "local3"),
        ("log 127.0.0.1 local0 info", "syslog://127.0.0.1:514", "local0"),
        ("log /dev/log local1 notice\n  log 127.0.0.1 local0", "syslog://127.0.0.1:514", "local0"),
        ("log 10.0.0.5:1514 len 4096 format rfc5424 local7 info", "syslog://10.0.0.5:1514", "local7"),
        ("log stdout format raw local0", "stdout", ""),
    ]) func logs(line: String, target: String, facility: String) throws {
        let lines = "mode http\n  option httplog\n  log global"
        let text = try convert("global\n  \(line)\n" + backend("server a 10.0.1.1:80", defaults: lines))
        _ = try load(text)
        #expect(text.text?.contains("access: { to: \"\(target)\", format: \"haproxy\" }") == true)
        #expect(facility.isEmpty || text.text?.contains("syslog: { facility: \"\(facility)\"") == true)
        #expect(text.text?.contains("format: \"rfc3164\"") == (target.contains("://") && !line.contains("rfc5424")))
    }

    @Test("a log without a format is converted to both an access log and an event log") func logsWithoutFormat() throws
    {
        let defaults = "mode http\n  log global"
        let text = "global\n  log 10.0.0.5 local0\n" + backend("server a 10.0.1.1:80", defaults: defaults)
        let result = try convert(text)
        _ = try load(result)
        #expect(result.text?.contains("log: { to: \"syslog://10.0.0.5:514\", ") == true)
        #expect(result.text?.contains("access: { to: \"syslog://10.0.0.5:514\", ") == true)
        let quiet = "listen quiet\n  bind :81\n  no log\n  option httplog\n  server a 10.0.1.1:80\n"
        #expect(try fate(try convert(text + quiet), "listen quiet without log") == "differs")
    }

    // MARK: Clients

    @Test("the backend's own error page is used when its servers fail") func errorPages() throws {
        let defaults = "mode http\n  errorfile 400 /a.http\n  errorfile 503 /a.http"
        let text = backend("errorfile 503 /b.http\n  server a 10.0.1.1:80", defaults: defaults)
        let pages = "errorPages: { \"400\": \"/a.http\", \"502\": \"/b.http\", \"503\": \"/b.http\" }"
        #expect(try convert(text).text?.contains(pages) == true)
        let choice = "use_backend b if { path /b }\n  default_backend api"
        let two = text.replacing("default_backend api", with: choice) + "backend b\n  server b 10.0.1.2:80\n"
        #expect(try fate(try convert(two), "errorfile 503 /b.http") == "differs")
    }

    @Test("an errorfile is a whole response, of which only the type and body are kept") func wholeResponses() throws {
        func told(_ head: String) throws -> Bool {
            let text = backend("server a 10.0.1.1:80", defaults: "mode http\n  errorfile 503 /a.http")
            let result = try ImportCommand.convert(
                haproxy: ("haproxy.cfg", text), open: { _ in "\(head)\r\n\r\nSorry" })
            return result.notes.contains { $0.isLost && $0.line == 3 }
        }
        #expect(try !told("HTTP/1.0 503 Busy\r\nCache-Control: no-cache\r\nContent-Type: text/html"))
        #expect(try told("HTTP/1.1 200 OK\r\nContent-Type: text/html"))
        #expect(try told("HTTP/1.1 503 Busy\r\nLocation: /sorry"))
    }

    @Test("events go to the receiver of haproxy's server state logs") func events() throws {
        let server = "log 10.0.0.5:514 local3 notice\n  server a 10.0.1.1:80"
        let result = try convert(backend(server))
        _ = try load(result)
        let log = "log: { to: \"syslog://10.0.0.5:514\", syslog: { facility: \"local3\", format: \"rfc3164\" } },"
        #expect(result.text?.contains(log) == true)
        let two = try convert(backend(server.replacing("server", with: "log 10.0.0.6:514 local3\n  server")))
        #expect(try fate(two, "log 10.0.0.5") == "converted" && fate(two, "log 10.0.0.6") == "differs")
    }

    @Test("forwardfor options that differ between backends are reported") func namedDifferently() throws {
        let text =
            "defaults\n mode http\nfrontend web\n bind :81\n use_backend b if { path /b }\n default_backend a\n"
            + "backend a\n option forwardfor\n server a 10.0.1.1:80\nbackend b\n option forwardfor except 10.0.0.1\n"
            + " server b 10.0.1.2:80\n"
        #expect(try convert(text).notes.contains { $0.differs && $0.directive.hasPrefix("option forwardfor") })
        let renamed = try convert(text.replacing("except 10.0.0.1", with: "header X-Client"))
        #expect(renamed.notes.contains { $0.isLost && $0.directive.hasPrefix("option forwardfor") })
    }

    @Test func forwardingHeadersFromUpstreamProxiesPassThrough() throws {
        let server = "server a 10.0.1.1:80"
        func clients(_ line: String) throws -> Configuration.Frontend {
            try load(try convert(backend(server, defaults: "mode http\n  \(line)"))).frontends[0]
        }
        let plain = try clients("option httplog")
        #expect(plain.forwarded == .none)
        #expect(plain.trustedProxies.count == 6)
        #expect(plain.hides.isEmpty)
        #expect(try clients("option forwardfor").forwarded == .x)
        #expect(try clients("option forwardfor if-none").forwarded == .none)
        #expect(
            try clients("option forwardfor except 10.1.0.0/16").trustedProxies.map(\.description) == [
                "10.1.0.0/16"
            ])
        #expect(
            try rules(try convert(backend(server, defaults: "mode http\n  option forwardfor except 10.1.0.0/16"))) == [
                "notFrom: [\"10.1.0.0/16\"], setRequestHeaders: { \"X-Forwarded-For\": \"{client}\" }"
            ])
    }

    @Test func buffersFollow() throws {
        let text = "global\n tune.bufsize 65536\n tune.http.maxhdr 200\n" + backend("server a 10.0.1.1:80")
        let limits = try load(try convert(text)).limits
        #expect((limits.bufferBytes, limits.headBytesMax, limits.fieldsMax) == (65536, 65536, 200))
        #expect(limits.minimumRate == 0, "haproxy lets slow clients be")
    }
}
