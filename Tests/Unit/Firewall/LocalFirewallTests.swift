// LocalFirewallTests: which ports a machine's own firewall closes, by the rules that firewalld, ufw and people make, and what opens them.

import Foundation
import Proxy
import Testing

@testable import CommonTestSupport
@testable import ConfigurationTestSupport
@testable import NodeConfiguration
@testable import NodeFirewall

@Suite struct LocalFirewallTests {
    private static func endpoint(
        _ transport: String, _ port: UInt16, isIPv6: Bool = false, on interface: String = "eth0"
    ) -> FirewallRules.Port {
        .init(transport: transport, port: port, isIPv6: isIPv6, interface: interface)
    }

    /// What `nft list ruleset` printed beside the program of that name, with no port open but SSH's and what the tests name.
    private func recorded(_ program: String) throws -> String {
        try Project.text("Tests/Unit/Firewall/Fixtures/\(program).nft")
    }

    private func warnings(_ rules: String, _ endpoints: FirewallRules.Port...) -> [String] {
        LocalFirewall.warnings(about: endpoints.map { .init(purpose: "test", endpoint: $0) }, FirewallRules(rules))
    }

    @Test func firewalld() throws {
        let text = try recorded("firewalld")
        let (web, gossip) = (Self.endpoint("tcp", 80), Self.endpoint("udp", 7946, isIPv6: true))
        #expect(warnings(text, Self.endpoint("tcp", 22)).isEmpty)
        let found = warnings(text, web, gossip)
        #expect(found.count == 1 && found[0].contains("TCP 80 (test), UDP 7946 (test)"), "\(found)")
        let command =
            "firewall-cmd --permanent --zone=public --add-port=80/tcp --add-port=7946/udp && firewall-cmd --reload"
        #expect(found[0].hasSuffix(command), "\(found)")
        // What firewalld makes of `--add-port=80/tcp`.
        let opened = text.replacing("tcp dport 22 accept", with: "tcp dport 22 accept\n\t\ttcp dport 80 accept")
        #expect(opened != text && warnings(opened, web).isEmpty)
        // The zone of another interface lets everything in.
        let trusted = text.replacing(
            "chain filter_INPUT_ZONES {", with: "chain filter_INPUT_ZONES {\n\t\tiifname \"docker0\" accept")
        #expect(trusted != text && !warnings(trusted, web).isEmpty)
        #expect(warnings(trusted, Self.endpoint("tcp", 80, on: "docker0")).isEmpty)
    }

    /// firewalld 2 rejects a packet after its zone's chain has returned.
    @Test(arguments: [("eth0", "internal"), ("eth1", "public")]) func firewalld2(interface: String, zone: String) {
        let text = """
            table inet firewalld {
              chain filter_INPUT {
                type filter hook input priority filter + 10; policy accept;
                jump filter_INPUT_POLICIES
              }
              chain filter_INPUT_POLICIES {
                ip saddr 192.0.2.0/24 jump filter_IN_work
                iifname "eth0" jump filter_IN_policy_allow-host-ipv6
                iifname "eth0" jump filter_IN_internal
                iifname "eth0" reject with icmpx admin-prohibited
                jump filter_IN_policy_allow-host-ipv6
                jump filter_IN_public
                reject with icmpx admin-prohibited
              }

            """
        let zones = ["policy_allow-host-ipv6", "work", "internal", "public"].map {
            "chain filter_IN_\($0) {\njump filter_IN_\($0)_allow\n}\nchain filter_IN_\($0)_allow {\ntcp dport 22 accept\n}\n"
        }
        let found = warnings(text + zones.joined() + "}", Self.endpoint("tcp", 80, on: interface))
        #expect(found.count == 1 && found[0].contains("--zone=\(zone) --add-port=80/tcp"), "\(found)")
    }

    @Test(arguments: [
        ("10.0.0.12", "internal"), ("10.0.1.12", "public"), ("192.168.77.5", ""), ("fd00::12", "internal"),
    ])
    func firewalldZonesBySource(source: String, zone: String) {
        let text = """
            table inet firewalld {
              chain filter_INPUT {
                type filter hook input priority filter + 10; policy accept;
                ip saddr 192.168.77.5 jump filter_IN_trusted
                ip saddr 10.0.0.0/24 goto filter_IN_internal
                ip6 saddr { fd00::/64, fd01::1 } goto filter_IN_internal
                goto filter_IN_public
              }

            """
        let zones = [("trusted", "accept"), ("internal", "reject"), ("public", "reject")].map {
            "chain filter_IN_\($0.0) {\n\($0.1)\n}\n"
        }
        var gossip = Self.endpoint("udp", 7946, isIPv6: source.contains(":"))
        gossip.source = SocketAddress(address: source, port: 0)
        let found = warnings(text + zones.joined() + "}", gossip)
        #expect(found.count == (zone.isEmpty ? 0 : 1))
        #expect(found.allSatisfy { $0.contains("--zone=\(zone) --add-port=7946/udp") }, "\(found)")
    }

    @Test func ufw() throws {
        let text = try recorded("ufw")
        // 22 and 8000 to 8090 are open to all, 443 to one address.
        for port: UInt16 in [22, 8000, 8084, 8090, 443] {
            #expect(warnings(text, Self.endpoint("tcp", port)).isEmpty, "\(port)")
        }
        let found = warnings(
            text, Self.endpoint("tcp", 80), Self.endpoint("tcp", 80, isIPv6: true), Self.endpoint("udp", 8084))
        #expect(found.count == 1 && found[0].hasSuffix("ufw allow 80/tcp && ufw allow 8084/udp"), "\(found)")
    }

    private static let frame =
        "table inet filter {\n chain input {\n  type filter hook input priority filter; policy drop;\n"

    /// Rules in a chain that drops the rest, and whether TCP 80 from outside gets no further.
    @Test(arguments: [
        ("", true),
        (
            "iif \"lo\" accept\nct state established,related accept\nct state vmap { invalid : drop, established : accept }",
            true
        ),
        ("tcp dport 80 accept", false),
        ("tcp dport { 22, 80-90, 443 } counter packets 7 bytes 420 accept comment \"the web, drop nothing\"", false),
        (
            "tcp dport { 22, 443 } accept\nudp dport 80 accept\nip6 saddr ::/0 accept\nmeta l4proto { icmp, udp } accept",
            true
        ),
        ("tcp dport != { 22, 23 } accept", false),
        ("tcp dport != 80 accept", true),
        (
            "tcp dport vmap { 22 : accept, 80 : jump web }\n }\n chain web {\n  ct state new log prefix \"accept \" accept",
            false
        ),
        ("tcp dport vmap { 22 : accept, 80 : jump web }\n }\n chain web {\n  limit rate 9/minute log", true),
        ("tcp dport @open accept", false),
        ("udp dport @open accept\ntcp dport @empty accept", true),
        ("meta l4proto tcp th dport 80 ct state new accept", false),
        ("iifname \"eth*\" accept", false),
        ("iifname { \"eth1\", \"lo\" } accept", true),
        ("iifname \"eth0\" goto web\n }\n chain web {\n  tcp dport 443 accept", true),
        (
            "goto web\n }\n chain web {\n  tcp dport 80 return\n  drop\n }\n chain other {\n  type filter hook input priority 1; policy accept;",
            true
        ),
        // It may hold: nothing is said.
        ("ip saddr 10.0.0.0/8 accept", false),
        ("ip saddr . tcp dport { 10.0.0.12 . 22 } accept", false),
        ("ip saddr vmap { 10.0.0.12 : accept }", false),
        ("tcp dport vmap @services", false),
        ("ip saddr 10.0.0.0/8 drop\ntcp dport 80 accept", false),
        ("tcp dport 80 drop\ntcp dport 80 accept", true),
        ("jump missing", false),
        // What isn't a rule: nothing of it ends the process.
        ("{ { \" , : vmap { !=\ntcp dport\ntcp dport {\nct state !=\nct state vmap { new", true),
    ])
    func writtenByPeople(_ rules: String, _ isClosed: Bool) {
        let sets =
            " set open {\n  type inet_service\n  flags interval\n  elements = { 22,\n   80-81 }\n }\n set empty {\n  type inet_service\n }\n"
        let text = Self.frame.replacing(" chain", with: sets + " chain") + rules + "\n }\n}\n"
        #expect((FirewallRules(text).blockingRule(for: Self.endpoint("tcp", 80)) != nil) == isClosed, "\(text)")
    }

    @Test func tablesThatDontCount() {
        let closed = Self.frame + " }\n}\n"
        let endpoint = Self.endpoint("tcp", 80)
        #expect(warnings(closed, endpoint)[0].contains(": nft insert rule inet filter input tcp dport 80 accept"))
        for other in [
            closed.replacing("inet filter", with: "ip6 filter"), closed.replacing("hook input", with: "hook forward"),
            closed.replacing("policy drop", with: "policy accept"),
            closed.replacing("filter {\n", with: "filter {\n flags dormant\n\n"),
        ] {
            #expect(other != closed && warnings(other, endpoint).isEmpty, "\(other)")
        }
        let old = closed.replacing("inet", with: "ip").replacing("input {", with: "INPUT {")
        #expect(warnings(old, endpoint)[0].contains(": iptables -I INPUT -p tcp --dport 80 -j ACCEPT"))
    }

    @Test func portsThatOthersReach() throws {
        let text = """
            { cluster: "web", gossip: { port: 7000 }, vip: { address: "10.0.0.100/24", interface: "lan" },
              nodes: [{ id: "n1", address: "10.0.0.11", interface: "eth7" }, { id: "n2", address: "10.0.0.12", votesOnly: true },
                { id: "n3", address: "10.0.0.13" }],
              frontends: [{ name: "web", port: 80, backend: "a" }, { name: "own", port: 81, address: "127.0.0.1", backend: "a" }],
              backends: [{ name: "a", servers: [{ id: "a", address: "10.0.0.21:80" }] }] }
            """
        // Each port is listed for both other nodes. This omits the entries of one.
        func shown(_ text: String, _ node: Int) throws -> [String] {
            let other = node == 0 ? "10.0.0.12" : "10.0.0.11"
            let configuration = try Example(text: text, environment: Examples.secrets).load()
            return LocalFirewall.ports(of: node, on: "eth0", configuration).filter { $0.endpoint.source?.host != other }
                .map {
                    "\($0.purpose) \($0.endpoint.transport) \($0.endpoint.port) \($0.endpoint.interface)"
                }
        }
        #expect(try shown(text, 0) == ["gossip udp 7000 eth0", "status tcp 8084 eth0", "frontend web tcp 80 eth7"])
        #expect(try shown(text, 1) == ["gossip udp 7000 eth0", "status tcp 8084 eth0"])
        let hidden = text.replacing("gossip: {", with: "status: { address: \"127.0.0.1\" }, gossip: {")
        #expect(try shown(hidden, 2) == ["gossip udp 7000 eth0", "frontend web tcp 80 lan"])
    }
}
