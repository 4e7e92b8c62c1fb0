// ImportTests: what `triad import` makes of haproxy's and keepalived's files: the configuration's own reader takes the
// result, and every directive is accounted for.

import Foundation
import Testing

@testable import NodeConfiguration
@testable import NodeImport
@testable import NodeSupport

@Suite("Import")
struct ImportTests: ImportSuite {
    /// Nine servers behind one port, statistics on 8084.
    static let nine = """
        global
            maxconn 4096
            daemon

        defaults
            log     global
            mode    http
            option  httplog
            option  dontlognull
            retries 3
            timeout connect 5000
            timeout client  50s
            timeout server  50s
            timeout queue   3s

        frontend http_front
            bind *:80
            maxconn 2000
            default_backend http_back

        backend http_back
            balance roundrobin
        \((1...9).map { "    server api_\($0) api_\($0):8080 check" }.joined(separator: "\n"))

        listen stats
            bind *:8084
            stats enable
            stats uri /stats
            stats refresh 5s
            stats auth admin:admin
        """

    static let pair = """
        ! the first of two
        global_defs { router_id lb1 }
        vrrp_script chk_haproxy {
            script "killall -0 haproxy"
            interval 2
        }
        vrrp_instance VI_1
        {
            interface eth0
            state MASTER
            virtual_router_id 51
            priority 101          # above the other's
            advert_int 1
            authentication {
                auth_type PASS
                auth_pass secret
            }
            unicast_src_ip 10.0.0.11
            unicast_peer {
                10.0.0.12
            }
            preempt_delay 30
            virtual_ipaddress {
                10.0.0.100/24 dev eth1 label eth1:vip
                10.0.0.101
                fd00::100/64
            }
            track_script { chk_haproxy }
            virtual_routes { 192.168.7.0/24 via 10.0.0.1 }
        }
        virtual_server 10.0.0.100 25 {
            real_server 10.0.1.1 25 {
                weight 1
            }
        }
        """

    // MARK: Whole files

    @Test func nineServers() throws {
        let result = try convert(Self.nine, resolve: { $0.hasPrefix("api_") ? "10.0.1.\($0.dropFirst(4))" : nil })
        let configuration = try load(result)
        #expect(configuration.backends[0].servers.map(\.id) == (1...9).map { "api_\($0)" })
        #expect(configuration.backends[0].servers.map(\.address.description) == (1...9).map { "10.0.1.\($0):8080" })
        #expect(configuration.backends[0].balance == .roundRobin)
        #expect(configuration.backends[0].check.interval == .seconds(2))
        #expect(configuration.backends[0].check.fall == 3)
        #expect(configuration.frontends.map(\.name) == ["http_front"])
        #expect((configuration.frontends[0].port, configuration.frontends[0].mode) == (80, .http))
        #expect((configuration.status.port, configuration.status.user) == (8084, "admin"))
        #expect(configuration.status.password == "long-enough")
        #expect(configuration.timeouts[.connect] == .seconds(5))
        #expect(configuration.timeouts[.client] == .seconds(50))
        #expect(configuration.limits.retriesMax == 3)
        #expect(configuration.limits.connectionsMax == 4096)
        #expect(configuration.timeouts[.queue] == .seconds(3))
        #expect(configuration.frontends[0].connectionsMax == 2000)
        #expect(configuration.log.access?.style == .haproxy)
        #expect(configuration.nodes.count == 3)
        #expect(!result.notes.contains { $0.isLost })
        for node in 1...3 { #expect(result.text?.contains("DECIDE: the address of node n\(node)\n") == true) }
        let password = result.notes.contains { "\($0)".contains("admin:admin") }
        #expect(!password && result.text?.contains("admin:admin") == false, "the password is in no output")
    }

    @Test func namesStayNames() throws {
        let configuration = try load(try convert(Self.nine))
        #expect(configuration.backends[0].servers.compactMap(\.hostName?.name).count == 9)
        let template = try load(try convert(backend("server-template web 1-5 tasks.web:8080 check")))
        #expect(template.backends[0].discovery == HostName(name: "tasks.web", port: 8080))
    }

    @Test func everyDirectiveIsAccountedFor() throws {
        let result = try convert(Self.nine, Self.pair)
        let noted = Set(result.notes.filter { $0.file == "haproxy.cfg" }.map(\.line))
        for (index, line) in Self.nine.split(separator: "\n", omittingEmptySubsequences: false).enumerated()
        where line.hasPrefix(" ") { #expect(noted.contains(index + 1), "line \(index + 1): \(line)") }
        #expect(result.notes.filter { $0.file == "haproxy.cfg" }.map(\.line).isSorted)
    }

    @Test func aPairWithKeepalived() throws {
        let result = try convert(Self.nine, Self.pair)
        let configuration = try load(result)
        #expect(configuration.vips.map(\.address) == ["10.0.0.100/24", "10.0.0.101/32", "fd00::100/64"])
        #expect(configuration.vips.map(\.interface) == ["eth1", "eth0", "eth0"])
        #expect(configuration.nodes.map(\.address).prefix(2) == ["10.0.0.11", "10.0.0.12"])
        #expect(configuration.nodes.map(\.priority) == [101, 0])
        #expect(configuration.leadership.servesWithoutQuorum)
        #expect(try fate(result, "two machines") == "differs")
        #expect(configuration.leadership.preemptHold == .seconds(30))
        #expect(try fate(result, "vrrp_script chk_haproxy") == "needless")
        #expect(try fate(result, "authentication") == "needless")
        #expect(try fate(result, "virtual_routes") == "lost")
        #expect(try fate(result, "virtual_server 10.0.0.100 25") == "differs")
        let other = try convert(
            Self.nine, Self.pair.replacing("preempt_delay 30", with: "@lb2 priority 9\n  preempt_delay 30 zzz"))
        #expect(try fate(other, "@lb2 priority 9") == "lost" && fate(other, "preempt_delay … zzz") == "lost")
        #expect(try fate(result, "real_server 10.0.1.1 25") == "converted")
        #expect(!result.notes.contains { "\($0)".contains("secret") })
    }

    @Test func haproxysPeersAreNodes() throws {
        let peers = "peers us\n  peer lb1 10.0.0.1:1024\n  peer lb2 10.0.0.2:1024\n  peer lb3 10.0.0.3:1024\n"
        let configuration = try load(try convert(peers + backend("server a 10.0.1.1:80 check")))
        #expect(configuration.nodes.map(\.id) == ["lb1", "lb2", "lb3"])
        #expect(configuration.nodes.map(\.address) == ["10.0.0.1", "10.0.0.2", "10.0.0.3"])
    }

    // MARK: Backends

    @Test func serverOptions() throws {
        let lines = """
            default-server inter 3s fall 5 rise 4 weight 10 send-proxy-v2
              server a 10.0.1.1:80 check
              server b 10.0.1.2:80 check weight 20 maxconn 50 disabled
              server c [fd00::3]:81 check ssl verify none cookie c
              server d unix@/run/d.sock
            """
        let result = try convert(backend(lines))
        let api = try load(result).backends[0]
        #expect(api.servers.map(\.weight) == [10, 0, 10])
        #expect(api.servers[2].address.description == "[fd00::3]:81")
        #expect(api.sendProxy == .v2)
        #expect(api.servers.map(\.maxConnections) == [nil, 50, nil])
        #expect((api.check.interval, api.check.rise, api.check.fall) == (.seconds(3), 4, 5))
        #expect(try fate(result, "server c … ssl") == "lost")
        #expect(try fate(result, "server d") == "lost")
        #expect(try fate(result, "server b 10.0.1.2:80 … disabled") == "differs")
    }

    @Test(
        arguments: [
            ("option httpchk", "OPTIONS", "/", nil, "200–399"),
            ("option httpchk /up\n  http-check expect status 204", "OPTIONS", "/up", nil, "204"),
            (
                "option httpchk HEAD /up HTTP/1.1\\r\\nHost:\\ www.example\n  http-check expect status 200-299,401",
                "HEAD",
                "/up", "www.example", "200–299, 401"
            ),
            (
                "option httpchk\n  http-check send meth GET uri /health ver HTTP/1.1 hdr Host api\n  http-check expect status 200",
                "GET", "/health", "api", "200"
            ),
            ("option httpchk GET /\n  http-check expect rstatus (2|3)[0-9][0-9]", "GET", "/", nil, "200–399"),
            ("option httpchk GET /up\n  http-check expect ! rstatus ^5", "GET", "/up", nil, "200–499"),
            ("http-check expect status 204\n  option httpchk GET /up", "GET", "/up", nil, "204"),
        ] as [(String, String, String, String?, String)])
    func httpChecks(_ lines: String, _ method: String, _ path: String, _ host: String?, _ expect: String) throws {
        let result = try convert(backend(lines + "\n  server a 10.0.1.1:80 check"))
        guard case .http(let check) = try load(result).backends[0].check.kind else {
            Issue.record("no http check")
            return
        }
        #expect((check.method, check.path, check.host) == (method, path, host))
        #expect(check.expect.description == expect)
        #expect(!result.notes.contains { $0.isLost })
    }

    @Test func textInTheBody() throws {
        let lines = "option httpchk GET /\n  http-check expect string \"all \\\"well\\\"\"\n  timeout check 300ms"
        let check = try load(try convert(backend(lines + "\n  server a 10.0.1.1:80 check inter 1s"))).backends[0].check
        guard case .http(let http) = check.kind else { return #expect(Bool(false)) }
        #expect(http.expectBody == "all \"well\"")
        #expect((check.interval, check.timeout) == (.seconds(1), .milliseconds(300)))
    }

    @Test("a check's custom result status is reported as lost") func statusesOfChecks() throws {
        let lines = "option httpchk GET /\n  http-check expect comment up ok-status L7OKC status 200"
        let result = try convert(backend("\(lines)\n  server a 10.0.1.1:80 check"))
        #expect(try fate(result, "http-check expect") == "converted")
        #expect(try fate(result, "http-check … ok-status L7OKC") == "lost")
    }

    @Test("the report mentions the new program name for syslog filters") func namesInSyslog() throws {
        let text = "global\n  log /dev/log local0\n\(backend("server a 10.0.1.1:80", defaults: "log global"))"
        let told = try outcome(try convert(text), "log /dev/log")
        #expect("\(told)".contains("triad[…]"))
    }

    @Test func balancing() throws {
        let kinds = [
            "static-rr": "roundrobin", "random(3)": "random", "first": "first", "source": "hash source",
            "uri": "hash uri",
            "hdr(X-User)": "hash header:X-User",
        ]
        for (haproxy, here) in kinds {
            let text =
                "balance \(haproxy)\n server a 10.0.1.1:80 check slowstart 20s\n server b 10.0.1.2:80 backup check"
            let result = try convert(backend(text))
            let backend = try load(result).backends[0]
            let key = backend.balance == .hash ? " \(backend.hashOn)" : ""
            #expect(backend.balance.rawValue + key == here)
            #expect(backend.slowStartMs == 20_000)
            #expect(backend.servers.map(\.isBackup) == [false, true])
            #expect(backend.servers.map(\.weight) == [1, 1])
            #expect(try fate(result, "balance") == "converted")
        }
        let result = try convert("listen db\n bind :5432\n balance uri\n server a 10.0.1.1:5432 check\n")
        #expect(try load(result).backends[0].balance == .roundRobin)
    }

    @Test(
        arguments: [
            ("SRV insert indirect nocache", "SRV", false, "converted", nil),
            ("SRV insert indirect nocache httponly secure dynamic", "SRV", true, "converted", nil),
            ("SRV insert", "SRV", false, "converted", nil),
            ("SRV insert indirect domain .example.com maxidle 30m", "SRV", false, "converted", "domain .example.com"),
            ("__Host-SRV insert", nil, false, "lost", nil), ("JSESSIONID prefix", "SERVERID", false, "differs", nil),
        ] as [(String, String?, Bool, String, String?)])
    func cookies(_ line: String, _ name: String?, _ isSecure: Bool, _ told: String, _ lost: String?) throws {
        let result = try convert(backend("cookie \(line)\n  server a 10.0.1.1:80 check cookie a1"))
        let cookie = try load(result).backends[0].stickCookie
        #expect((cookie?.name, cookie?.isSecure ?? false) == (name, isSecure))
        #expect(try fate(result, "cookie \(line)") == told)
        #expect(try fate(result, "server a … cookie a1") == "needless")
        if let lost { #expect(try fate(result, "cookie SRV … \(lost)") == "lost") }
        let tcp = "listen db\n bind :5432\n cookie \(line)\n server a 10.0.1.1:5432 check\n"
        #expect(try load(try convert(tcp)).backends[0].stickCookie == nil)
    }

    @Test func unsupportedDirectivesAreReported() throws {
        let lines = """
            balance rdp-cookie
              cookie S insert indirect nocache
              stick on hdr(x-user),field(1,:)
              compression offload
              http-request set-header X-A %[rand]
              http-check expect ! string down
              server a 10.0.1.1:80 check port 8081 minconn 3
            """
        let result = try convert(backend(lines))
        _ = try load(result)
        let directives = [
            "balance rdp-cookie", "stick on", "http-request set-header", "compression", "server a … minconn",
        ]
        #expect(try directives.map { try fate(result, $0) } == ["lost", "lost", "lost", "differs", "differs"])
    }

    // MARK: Frontends

    /// Only a frontend that serves no other protocol may begin to parse HTTP.
    @Test(arguments: [
        ("bind :8000", true), ("bind :80\n default_backend b", true), ("bind :443\n default_backend b", false),
        ("bind :80\n default_backend b\n tcp-request inspect-delay 5s", false),
        ("bind :80\n use_backend b unless { hdr(host) -m found }", false), ("bind :80\n http-request deny", false),
        ("bind :80\n use_backend b if { src 10.0.0.0/8 }", false),
    ]) func hostsInModeTCP(lines: String, becomesHTTP: Bool) throws {
        let text =
            "frontend web\n use_backend b if { hdr(host) a.example }\n \(lines)\nbackend b\n server b 10.0.1.2:80\n"
        let result = try convert(text)
        #expect(result.text?.contains(#"mode: "http""#) == becomesHTTP)
        #expect(result.notes.contains(where: \.isLost) != becomesHTTP)
    }

    @Test func aListensOwnServersComeLast() throws {
        let text =
            "listen web\n bind :81\n default_backend b\n server a 10.0.1.1:80\nbackend b\n server b 10.0.1.2:80\n"
        #expect(try load(try convert(text)).frontends[0].backendName == "b")
        let nobody = try load(try convert("frontend web\n mode http\n bind :81\nbackend b\n server b 10.0.1.2:80\n"))
        #expect(nobody.frontends[0].backendName == "nobody" && nobody.backends.last?.servers.isEmpty == true)
    }

    @Test func onePortHasOneFrontend() throws {
        let text = """
            frontend local
              bind 127.0.0.1:81
              bind 127.0.0.1:83 name ssl
              default_backend b
            frontend web
              bind *:81
              bind 127.0.0.1:81
              bind :::82 v6only
              default_backend b
            backend b
              server s 10.0.1.1:80 check
            """
        let result = try convert(text)
        let frontends = try load(result).frontends
        #expect(
            frontends.map { "\($0.name) \($0.address ?? "*"):\($0.port)" } == [
                "local 127.0.0.1:83", "web 0.0.0.0:81", "web-2 *:82",
            ])
        #expect(result.notes.filter { $0.directive == "bind 127.0.0.1:81" }.map(\.isLost) == [true, false])
        #expect(try fate(result, "bind … v6only") == "differs")
    }

    @Test(arguments: [
        ("bind :::80 v6only accept-proxy", true), ("bind :::80 v6only\n bind 10.0.0.1:80", true),
        ("bind :::80 v6only\n bind *:80", false),
    ]) func noRuleDeniesExpectedIPv4Clients(binds: String, isLost: Bool) throws {
        let result = try convert("listen web\n \(binds)\n server a 10.0.1.1:80")
        #expect(try rules(result).isEmpty && result.notes.contains(where: \.isLost) == isLost)
    }

    @Test(arguments: [
        ("", false), ("balance source", true), ("stick on src", true), ("bind :90 accept-proxy", true),
    ]) func serversWithoutAPort(line: String, isLost: Bool) throws {
        let result = try convert("listen ftp\n bind :20-21\n \(line)\n server a 10.0.1.1\n server b 10.0.1.2")
        #expect(result.notes.contains(where: \.isLost) == isLost)
        #expect(try load(result).backends.map(\.name) == (isLost ? ["ftp"] : ["ftp", "ftp-21"]))
    }

    @Test(arguments: [(":80", false), (":80-81", true)]) func aLimitForEachPort(ports: String, differs: Bool) throws {
        let result = try convert(
            """
            listen web
              mode http
              bind \(ports)
              maxconn 10
              stick-table type ip size 100k expire 30s store http_req_rate(10s),conn_cur
              tcp-request connection track-sc1 src
              tcp-request connection reject if { src_conn_cur gt 10 }
              http-request track-sc0 src
              http-request deny deny_status 429 if { sc_http_req_rate(0) gt 20 }
              server a 10.0.1.1:80
            """)
        let shared = result.notes.filter { $0.differs && $0.directive.hasPrefix("listen web … ") }
        let general = shared.filter { $0.directive.contains("and all others") }.map(\.description)
        #expect(shared.count - general.count == (differs ? 3 : 0))
        #expect(general.count == 2 && general[0].contains("adaptive") && general[1].contains("repairRedirects"))
    }

    @Test func binds() throws {
        let text = """
            frontend web
                mode http
                bind *:80 mss 1400
                bind :::80 v4v6
                bind 10.0.0.100:8080,localhost:8081 accept-proxy
                bind :443 ssl
                bind /run/web.sock
                bind :9000-9100
                default_backend api
            backend api
                mode http
                server a 10.0.1.1:80 check
            """
        let result = try convert(text)
        let frontends = try load(result).frontends
        #expect(frontends.map(\.name) == ["web", "web-2", "web-3"])
        #expect(frontends.map(\.port) == [80, 8080, 8081])
        #expect(frontends.map(\.address) == [nil, "10.0.0.100", "127.0.0.1"])
        #expect(frontends.map(\.acceptProxy.count) == [0, 2, 2])
        #expect(try fate(result, "bind … mss") == "lost")
        #expect(try fate(result, "bind :443 ssl") == "lost")
        #expect(try fate(result, "bind /run/web.sock") == "lost")
        #expect(try fate(result, "bind :9000-9100") == "lost")
        #expect(try fate(result, "bind :::80 v4v6") == "needless")
    }

    @Test func modeIsTCPUnlessSaid() throws {
        let result = try convert("listen db\n  bind :5432\n  timeout client 30m\n  server a 10.0.1.1:5432 check\n")
        let configuration = try load(result)
        #expect(configuration.frontends[0].mode == .tcp)
        #expect(configuration.timeouts[.tunnel] == .seconds(1800))
        let week = try convert("listen db\n  bind :5432\n  timeout client 7d\n  server a 10.0.1.1:5432 check\n")
        let told = try outcome(week, "timeout client 7d")
        #expect("\(told)".contains("capped at the maximum of 1d"))
    }

    @Test func theOldForm() throws {
        let text =
            "defaults\n mode http\n contimeout 4000\n clitimeout 1m\nlisten web 0.0.0.0:81\n server a 10.0.1.1:80 check\n"
        let configuration = try load(try convert(text))
        #expect((configuration.frontends[0].port, configuration.backends[0].name) == (81, "web"))
        #expect(configuration.timeouts[.connect] == .seconds(4))
    }

    @Test func everySectionHasItsTimeouts() throws {
        let text = """
            defaults
                mode http
                timeout client 10s
                timeout server 10s
            listen a
                bind :81
                timeout client 20s
                timeout server 5m
                server a 10.0.1.1:80 check
            listen b
                bind :82
                server a 10.0.1.1:80 check
            listen c
                bind :83
                timeout tunnel 1h
                server a 10.0.1.1:80 check
            listen stats
                bind :8404
                stats enable
                timeout client 10m
            """
        let result = try convert(text)
        let configuration = try load(result)
        #expect((configuration.timeouts[.client], configuration.timeouts[.server]) == (.seconds(10), .seconds(10)))
        #expect(configuration.frontends.map { $0.timeouts[.client] } == [.seconds(20), nil, nil])
        #expect(configuration.backends.map { $0.timeouts[.server] } == [.seconds(300), nil, nil])
        #expect(configuration.timeouts[.connect] == .seconds(86400), "haproxy waits without end")
        #expect(result.notes.contains { "\($0)".contains("listen a without timeout connect") })
        #expect(configuration.status.port == 8404)
        #expect(try fate(result, "timeout client 10s") == "converted")
        #expect(try fate(result, "timeout client 10m") == "needless")
        let tunnels = configuration.backends.map { $0.timeouts[.tunnel] ?? configuration.timeouts[.tunnel] }
        #expect(tunnels == [.seconds(20), .seconds(10), .seconds(3600)], "the first side that loses patience")
    }

    @Test func namedDefaultsAndTheLatest() throws {
        let text = """
            defaults web
                mode http
                balance leastconn
            defaults plain
                mode tcp
            listen a from web
                bind :81
                server a 10.0.1.1:80 check
            listen b
                bind :82
                server a 10.0.1.1:80 check
            """
        let configuration = try load(try convert(text))
        #expect(configuration.frontends.map(\.mode) == [.http, .tcp])
        #expect(configuration.backends.map(\.balance) == [.leastConnections, .roundRobin])
    }

    @Test func theStatusPortGivesWay() throws {
        let text = "listen web\n  bind :8084\n  stats enable\n  stats uri /admin\n  server a 10.0.1.1:80 check\n"
        let configuration = try load(try convert(text))
        #expect((configuration.frontends[0].port, configuration.status.port) == (8084, 8085))
    }

    @Test func nothingThatListens() throws {
        let result = try convert(
            "frontend web\n  bind :443 ssl\n  default_backend api\nbackend api\n  server a 10.0.1.1:80\n")
        #expect(result.text == nil)
        #expect(try fate(result, "bind :443 ssl") == "lost")
    }

    @Test func oddNamesAndTexts() throws {
        let text =
            "listen we:b/1\n  bind :81\n  mode http\n  server a:1 10.0.1.1:80 check\n  server a:1 10.0.1.2:80 check\n"
        let configuration = try load(try convert(text))
        #expect(configuration.backends[0].name == "we-b-1")
        #expect(configuration.backends[0].servers.map(\.id) == ["a-1", "a-1-2"])
    }
}

extension [Int] {
    fileprivate var isSorted: Bool { zip(self, dropFirst()).allSatisfy { $0 <= $1 } }
}
