// KernelForwardingTests: the pure parts of kernel forwarding: the keys, the distribution, the firewall's check and the problems.

import Gossip
import Proxy
import Testing

@testable import ConfigurationTestSupport
@testable import NodeConfiguration
@testable import NodeFence
@testable import NodeFirewall
@testable import NodeForwarding
@testable import NodeNetlink
@testable import NodeStatus

@Suite struct KernelForwardingTests {
    private static let kernel = Example.full.with(", fencing: \"wait\"", "")
        .with("mode: \"http\"", "mode: \"tcp\", forward: \"kernel\"")

    @Test(arguments: [
        ("routes: [{ sni: \"a.test\", backend: \"api\" }]", "", "frontends[0].routes"),
        ("acceptProxy: [\"10.0.0.0/8\"]", "", "frontends[0].acceptProxy"),
        ("perSource: { connections: 5 }", "", "frontends[0].perSource"),
        ("maxConnections: 5", "", "frontends[0].maxConnections"),
        ("rules: [{ sni: \"a.test\", reject: true }]", "", "frontends[0].rules[0].sni"),
        ("", "sendProxy: \"v2\"", "frontends[0].backend"), ("", "slowStart: \"5s\"", "frontends[0].backend"),
        ("", "timeouts: { tunnel: \"1h\" }", "frontends[0].backend"), ("", "outlier: {}", "frontends[0].backend"),
    ])
    func keysThatNeedTheProxyAreRefusedWithTheReason(frontend: String, backend: String, path: String) {
        let mistakes = Self.kernel.with(frontend: frontend, backend: backend).read().mistakes
        #expect(mistakes.count == 1 && mistakes.allSatisfy { $0.hasPrefix("\(path): ") && $0.contains(", because ") })
    }

    @Test(arguments: [
        ("mode: \"tcp\", ", "", "requires mode \"tcp\""), ("10.0.0.21:8080", "10.0.0.12:8080", "on node n2 itself"),
        ("10.0.0.21:8080", "[fd00::21]:8080", "between IPv4 and IPv6"), ("roundrobin", "leastconn", "doesn't count"),
        ("port: 80,", "port: 80, address: \"10.0.0.11\",", "only on a VIP"),
        ("interface: \"eth0\"", "interface: \"eth0\", fencing: \"trust\"", "needs the nftables gate"),
    ])
    func flowsThatCouldNotMoveAreRefused(old: String, new: String, reason: String) {
        #expect(Self.kernel.with(old, new).read().mistakes.map { $0.contains(reason) } == [true])
    }

    @Test func tcpAndUDPShareAPortAndNeedNoListener() throws {
        let both = try Self.kernel.with(
            "frontends: [", "frontends: [{ name: \"u\", port: 80, mode: \"udp\", backend: \"api\" },"
        ).load()
        #expect(
            both.frontends.map(\.trafficMode) == [.udp, .tcp] && both.ownProxySettings(workers: 1).frontends.isEmpty)
        #expect(try Self.kernel.load().digest != Self.kernel.with(", forward: \"kernel\"", "").load().digest)
    }

    @Test func aVIPWithoutServersOfItsFamilyIsReported() throws {
        let configuration = try Self.kernel.load()
        let vips = ["10.0.0.100:0", "[fd00::100]:0"].compactMap { SocketAddress($0) }.map {
            FenceAddress(address: $0, prefix: 24, interface: "eth0")
        }
        let list = ServerList(configuration: configuration, table: BackendTable())
        var table = list.table(version: 1) { _ in .up }
        table.backends[0].servers[0].usable = true
        let hosts = table.backends[0].servers.map { $0.address.at(0) }
        let hops = Dictionary(uniqueKeysWithValues: hosts.map { ($0, Ruleset.Hop(interface: "eth0", neighbour: $0)) })
        let warnings = ForwardingPlan(configuration, vips: vips, servers: list, table: table).warnings(hops: hops)
        #expect(warnings.map { $0.hasPrefix("frontend http refuses its IPv6 clients") } == [true])
    }

    private func servers(_ weights: [Int]) -> [ForwardingPlan.Server] {
        weights.enumerated().map { index, weight in
            let address = SocketAddress(high: 1 << 32, low: 0, port: UInt16(index), isIPv6: false)
            return .init(
                id: "db/\(index)", address: address, weight: weight, isBackup: false, endsTCP: false, endsUDP: false)
        }
    }

    @Test func turnsFollowTheWeightsWithoutBursts() {
        #expect(Distribution.turns(servers([200, 100])).map(\.port) == [0, 1, 0])
        let close = Distribution.turns(servers([101, 100])).map(\.port)
        #expect(close.count == 201 && zip(close, close.dropFirst()).allSatisfy(!=))
        #expect(Set(Distribution.turns(servers([1] + Array(repeating: 256, count: 99)))).count == 100)
    }

    @Test func aServerThatLeavesMovesOnlyItsOwnClients() {
        let (all, rest) = (Distribution.buckets(servers([1, 2, 1])), Distribution.buckets(servers([1, 2])))
        #expect(zip(all, rest).allSatisfy { $0 == $1 || $0.port == 2 })
        #expect((450...575).contains(all.count { $0.port == 1 }))
    }

    @Test(arguments: [
        ("oifname \"docker0\" ct state related,established accept", true), ("iifname \"docker0\" accept", true),
        ("ct status dnat accept", false), ("oifname \"eth1\" accept", false), ("ip saddr @friends accept", false),
    ])
    func theForwardChainIsTraced(rule: String, isBlocked: Bool) {
        let text =
            "table ip filter {\nset friends {\ntype ipv4_addr\n}\n"
            + "chain FORWARD {\ntype filter hook forward priority filter; policy drop;\n\(rule)\n}\n}\n"
        let port = FirewallRules.Port(
            transport: "tcp", port: 5432, interface: "eth0", source: SocketAddress("10.0.0.5:0"), exit: "eth1")
        #expect((FirewallRules(text, hasElements: false).blockingRule(for: port) != nil) == isBlocked)
    }

    @Test func aFullConntrackTableIsAProblem() {
        func texts(_ entries: Int) -> [String] {
            KernelFact(
                failureReason: nil, warnings: [], copyProblem: nil, conntrack: (entries, 1_000), flows: 0, lag: .zero
            )
            .problems.map(\.text)
        }
        #expect(texts(799).isEmpty && texts(800).map { $0.hasSuffix("nf_conntrack_max=2000") } == [true])
    }

    @Test func damagedKernelMessagesDoNotTrap() throws {
        func tuple(_ kind: UInt16) -> [UInt8] {
            let hosts = Netlink.attribute(1, [10, 0, 0, 1]) + Netlink.attribute(2, [10, 0, 0, 2])
            let ports = Netlink.attribute(1, [6]) + Netlink.attribute(2, [1, 0]) + Netlink.attribute(3, [0, 80])
            return Netlink.attribute(kind, Netlink.attribute(1, hosts) + Netlink.attribute(2, ports))
        }
        let state = Netlink.attribute(4, Netlink.attribute(1, Netlink.attribute(1, [3])))
        let whole = NetlinkMessage.request(
            kind: 0x100, flags: 0, sequence: 0, body: [2, 0, 0, 0] + tuple(1) + tuple(2) + state)
        let entry = try #require(NetlinkMessage.all(in: whole).first.flatMap(ConntrackEntry.init))
        #expect(entry.flow.clientAddress.description == "10.0.0.1:256" && entry.stage == .open)
        var random = SplitMix64(state: 1)
        for _ in 0..<2_000 {
            var bytes = whole
            for _ in 0..<3 {
                bytes[Int(random.next() % UInt64(bytes.count))] = UInt8(truncatingIfNeeded: random.next())
            }
            _ = NetlinkMessage.all(in: bytes).map(ConntrackEntry.init)
        }
    }
}
