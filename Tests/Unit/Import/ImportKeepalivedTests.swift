// ImportKeepalivedTests: what an import makes of keepalived.conf: who is preferred, and that no word of any block is lost.

import Proxy
import Testing

@testable import NodeConfiguration
@testable import NodeImport

@Suite("Import: keepalived") struct ImportKeepalivedTests: ImportSuite {
    @Test(
        arguments: [
            ("state MASTER\n priority 150", [150, 0]), ("state BACKUP\n priority 90", [90, 90]),
            ("priority 90", [90, 90]), ("state BACKUP\n nopreempt\n priority 90", [0, 0]),
            ("state MASTER\n nopreempt\n priority 150", [150, 0]),
        ] as [(String, [Int])])
    func priorities(_ lines: String, _ priorities: [Int]) throws {
        let keepalived = """
            vrrp_instance a {
              interface eth0
              \(lines)
              unicast_src_ip 10.0.0.11
              unicast_peer { 10.0.0.12 }
              virtual_ipaddress { 10.0.0.100 }
            }
            """
        let result = try convert(backend("server a 10.0.1.1:80"), keepalived)
        #expect(try load(result).nodes.map(\.priority) == priorities)
        let asks = result.text?.contains("DECIDE: this node's priority, from its own keepalived.conf") == true
        #expect(asks == (priorities[1] > 0))
    }

    @Test(arguments: [
        ("vrrp_script up { script /up }\nvrrp_instance a { track_script { up weight 5 reverse } }", "vrrp_script up"),
        (
            "global_defs {\nsmtp_server 10.0.0.9\nnotification_email { a;b@c }\n}\nvrrp_instance a { smtp_alert }",
            "smtp_server"
        ),
        ("virtual_server fwmark 1 { lb_kind NAT }", "virtual_server"),
        ("virtual_server 10.0.0.9 53 { protocol UDP }", "virtual_server"),
        ("virtual_server 10.0.0.9 443 { lb_kind DR }", "lb_kind"),
        ("virtual_server 10.0.0.9 443 { real_server 10.0.1.1 443 { MISC_CHECK { misc_path /a } } }", "MISC_CHECK"),
        ("virtual_server 10.0.0.9 443 { real_server 10.0.1.1 443 { SSL_GET { url { digest 1f } } } }", "digest"),
        ("virtual_server 10.0.0.9 443 { real_server 10.0.1.1 443 { TCP_CHECK { } PING_CHECK { } } }", "PING_CHECK"),
        ("vrrp_instance a { unicast_peer { 10.0.0.2 min_ttl 255 } }", "10.0.0.2 … min_ttl 255"),
    ]) func lostOfKeepalived(text: String, directive: String) throws {
        #expect(try fate(try convert(backend("server a 10.0.1.1:80"), text), directive) == "lost")
    }

    @Test(
        "the key for the last node is commented out with a reason, and is valid when uncommented",
        arguments: ["", "preempt_delay 30", "track_interface { eth1 }"])
    func lastNode(line: String) throws {
        let instance = "vrrp_instance a {\n interface eth0\n \(line)\n virtual_ipaddress { 10.0.0.100 }\n}"
        var result = try convert(backend("server a 10.0.1.1:80"), instance)
        let lines = try #require(result.text).split(separator: "\n").map(String.init)
        let offers = lines.filter { $0.contains("withoutQuorum: \"serve\"") }
        #expect(offers.map { $0.drop(while: \.isWhitespace).hasPrefix("// ") } == [true])
        #expect(lines.contains { $0.contains("// keepalived serves while one machine is left") })
        result.text = lines.map { offers.contains($0) ? $0.replacing("// ", with: "") : $0 }.joined(separator: "\n")
        _ = try load(result)
        #expect(try convert(backend("server a 10.0.1.1:80")).text?.contains("withoutQuorum") == false)
    }

    @Test(arguments: [
        ("unicast_peer { 10.0.0.12 }", "", 2), ("unicast_peer {\n 10.0.0.12\n 10.0.0.13\n }", "", 3), ("", "", 3),
        ("unicast_peer { 10.0.0.12 }", "stick-table type ip size 1\n stick on dst", 3),
    ])
    func twoMachinesBecomeAPairWhereThatIsAllowed(peers: String, sticks: String, nodes: Int) throws {
        let instance = "vrrp_instance a {\n interface eth0\n \(peers)\n virtual_ipaddress { 10.0.0.100 }\n}"
        let configuration = try load(try convert(backend("\(sticks)\n server a 10.0.1.1:80"), instance))
        #expect(configuration.nodes.count == nodes)
        #expect(configuration.leadership.servesWithoutQuorum == (nodes == 2))
    }

    // MARK: words

    private static let whole = """
        global_defs {
          router_id lb1
        }
        vrrp_script chk {
          script "killall -0 haproxy"
          interval 2
          weight 2
        }
        vrrp_sync_group all {
          group {
            web
          }
        }
        vrrp_instance web {
          state MASTER
          interface eth0
          virtual_router_id 51
          priority 101
          advert_int 1
          authentication {
            auth_type PASS
            auth_pass secret
          }
          unicast_src_ip 10.0.0.11
          unicast_peer {
            10.0.0.12
          }
          virtual_ipaddress {
            10.0.0.100/24 dev eth0
          }
          track_interface {
            eth0
          }
          track_script {
            chk
          }
        }
        virtual_server 10.0.0.100 5432 {
          lb_algo rr
          real_server 10.0.1.1 5432 {
            weight 1
            HTTP_GET {
              url {
                path /up
              }
              connect_port 8008
            }
          }
        }
        """

    @Test("an unknown word or statement is reported in any block") func everyWord() throws {
        let lines = Self.whole.split(separator: "\n").map(String.init)
        func lost(_ lines: [String]) throws -> Set<Int> {
            let result = try convert(backend("server a 10.0.1.1:80"), lines.joined(separator: "\n"))
            #expect(!result.notes.contains { "\($0)".contains("secret") })
            return Set(result.notes.filter { $0.isLost && $0.file == "keepalived.conf" }.map(\.line))
        }
        #expect(try lost(lines).isEmpty)
        for index in lines.indices {
            var changed = lines
            if lines[index].hasSuffix("{") {
                changed.insert("zzz a b", at: index + 1)
                #expect(try lost(changed).contains(index + 2), "in \(lines[index])")
            } else if !lines[index].hasSuffix("}") {
                changed[index] += " zzz"
                #expect(try !lost(changed).isEmpty, "\(lines[index])")
            }
        }
    }

    @Test(arguments: [
        ("killall -0 haproxy", true), ("/usr/bin/systemctl is-active --quiet haproxy", true),
        ("kill -0 $(cat /run/haproxy.pid)", true), ("pidof haproxy >/dev/null 2>&1", true),
        ("killall -0 haproxy && ping -c1 10.0.0.1", false), ("/etc/haproxy/check.sh", false),
        ("curl http://127.0.0.1/haproxy", false),
    ]) func scripts(command: String, looksForTheProxy: Bool) throws {
        let text = "vrrp_script a {\n script '\(command)'\n}\nvrrp_instance b { track_script { a } }"
        let result = try convert(backend("server a 10.0.1.1:80"), text)
        #expect(try load(result).leadership.checks.count == (looksForTheProxy ? 0 : 1))
    }

    @Test(arguments: [
        ("killall -0 haproxy pgbouncer", "/usr/bin/pgrep -x pgbouncer", "converted"),
        ("killall -0 a b", "/bin/sh -c /usr/bin/pgrep -x a && /usr/bin/pgrep -x b", "converted"),
        ("killall -0 a || exit 1", "/bin/sh -c killall -0 a || exit 1", "lost"),
    ]) func signalZero(script: String, command: String, mark: String) throws {
        let text = "vrrp_script a {\n script '\(script)'\n}\nvrrp_instance b { track_script { a } }"
        let result = try convert(backend("server a 10.0.1.1:80"), text)
        #expect(try load(result).leadership.checks.map { $0.command.joined(separator: " ") } == [command])
        #expect(try fate(result, "script") == mark)
    }

    // MARK: virtual servers

    @Test("the lines of a check that isn't used aren't converted") func unusedCheck() throws {
        let servers = [1, 2].map { "real_server 10.0.1.\($0) 80 {\n HTTP_GET {\n url {\n path /\($0)\n}\n}\n}\n" }
        let result = try convert(
            backend("server a 10.0.1.1:80"), "virtual_server 10.0.0.100 81 {\n\(servers.joined())}")
        #expect(result.notes.filter { $0.directive.hasPrefix("path") }.map(\.directive) == ["path /1"])
    }

    private func service(_ lines: String) throws -> String {
        let instance = "vrrp_instance a {\n interface eth0\n virtual_ipaddress { 10.0.0.100/24 }\n}\n"
        let text = "\(instance)virtual_server 10.0.0.100 53 {\n\(lines)\n}"
        let result = try ImportCommand.convert(haproxy: nil, keepalived: ("keepalived.conf", text))
        _ = try load(result)
        return try #require(result.text)
    }

    private static let two = "real_server 10.0.1.1 5353 { weight 500 }\nreal_server 10.0.1.2 5353 { weight 1000 }"

    @Test(arguments: [
        ("lb_kind NAT\n\(two)", #"port: 53, mode: "tcp", forward: "kernel""#),
        ("protocol UDP\n\(two)", #"mode: "udp""#),
        ("lb_kind DR\n\(two)", #"mode: "tcp", backend"#), ("lb_kind DR\n\(two)", #""10.0.1.1:53""#),
        ("lb_kind DR\n\(two)", #"balance: "leastconn""#), ("lb_algo wrr\n\(two)", #""10.0.1.1:5353", weight: 128"#),
        ("lb_algo rr\n\(two)", #""10.0.1.1:5353" }"#), ("lb_algo fo\n\(two)", "[\n        { id: \"10.0.1.2\""),
        ("lb_algo rr\npersistence_timeout 50\n\(two)", #"balance: "hash", hashOn: "source""#), (two, "check: false"),
        (
            "sorry_server 10.0.1.9 80\nreal_server 10.0.1.1 53 { TCP_CHECK { connect_port 81 } }",
            #""10.0.1.9:80", backup: true, check: false"#
        ),
        (
            "delay_loop 6\nretry 4\nreal_server 10.0.1.1 53 { TCP_CHECK { retry 2 } }",
            #"type: "tcp", interval: "6s", timeout: "5s", rise: 1, fall: 3"#
        ),
        (
            "virtualhost a\nreal_server 10.0.1.1 53 { SSL_GET { url {\npath /up\nstatus_code 200 301-302\n} } }",
            #"path: "/up", host: "a", expect: [200, "301-302"], tls: { verify: false }"#
        ),
        ("protocol UDP\nreal_server 10.0.1.1 53 { DNS_CHECK { name a.example } }", #"type: "dns", query: "a.example""#),
        ("sorry_server 127.0.0.1 80\n\(two)", #"mode: "tcp", backend"#),
        ("protocol UDP\nreal_server 10.0.1.1 53 { UDP_CHECK { } }", #"type: "icmp""#),
    ]) func virtualServers(lines: String, expected: String) throws {
        let text = try service(lines)
        #expect(text.contains(expected), "\(text)")
    }

    @Test(arguments: [
        ("", "", "server-up server-down"), ("smtp_alert_checker off", "", ""),
        ("smtp_alert off", "smtp_alert", "vip-acquired vip-released vip-failed"),
        ("smtp_alert", "smtp_alert off", "server-up server-down"),
        ("no_email_faults", "smtp_alert", "vip-acquired vip-released server-up server-down"),
        ("smtp_alert", "", "vip-acquired vip-released vip-failed server-up server-down"),
    ]) func email(global: String, instance: String, events: String) throws {
        let text = """
            global_defs {
              notification_email { ops@example.com }
              smtp_server 10.0.0.9
              \(global)
            }
            vrrp_instance a {
              virtual_ipaddress { 10.0.0.100/24 }
              \(instance)
            }
            virtual_server 10.0.0.100 80 { real_server 10.0.1.1 80 { TCP_CHECK { } } }
            """
        let result = try ImportCommand.convert(haproxy: nil, keepalived: ("keepalived.conf", text))
        let sent = try load(result).notify.flatMap(\.events).map(\.rawValue)
        #expect(Set(sent) == Set(events.split(separator: " ").map(String.init)))
        #expect(try fate(result, "smtp_server") == (events.isEmpty ? "needless" : "differs"))
    }

    @Test func aFileAlone() throws {
        let text = """
            global_defs { smtp_server 127.0.0.1 }
            vrrp_script proxy {
              script "killall -0 haproxy"
              interval 2
              fall 3
            }
            vrrp_script idle { script /bin/false }
            vrrp_track_process web { process nginx }
            vrrp_instance VI_1 {
              interface eth0
              priority 150
              virtual_ipaddress { 10.0.0.100/24 }
              track_script { proxy weight -20 }
              track_process { web }
              track_interface { eth1 }
              notify_master "/opt/take now" root
              notify /opt/state
            }
            """
        let result = try ImportCommand.convert(haproxy: nil, keepalived: ("keepalived.conf", text))
        let configuration = try load(result)
        #expect(configuration.frontends.isEmpty && result.notes.filter(\.isLost) == [])
        let checks = configuration.leadership.checks
        #expect(checks.map(\.command.last) == ["haproxy", "nginx", "/sys/class/net/eth1/carrier"])
        #expect((checks[0].probe.interval, checks[0].probe.rise, checks[0].probe.fall) == (.seconds(2), 1, 3))
        #expect(
            configuration.notify.prefix(3).map(\.command) == [
                ["/opt/take", "now"], ["/opt/state", "INSTANCE", "VI_1", "MASTER", "150"],
                ["/opt/state", "INSTANCE", "VI_1", "BACKUP", "150"],
            ])
        #expect(configuration.notify.prefix(3).map(\.events) == [[.vipAcquired], [.vipAcquired], [.vipReleased]])
    }
}
