// FenceAddressTests: what the real fence leaves to the machine that it is on: its addresses, its routes, other programs' tables.

import Glibc
import Gossip
import Testing

@testable import CommonTestSupport
@testable import FenceTestSupport
@testable import NodeDemo
@testable import NodeFence
@testable import NodeNetlink

@Suite(.serialized, .ownThread, .needsNamespaces)
struct FenceAddressTests {
    /// The members' addresses are elsewhere, so that a VIP is alone on its interface; a route leads out there.
    private static let alone = """
        ip addr flush dev eth0 scope global; ip addr add 10.88.0.11/24 dev far0; ip addr add 10.88.0.12/24 dev far0; \
        ip route add 198.51.100.0/24 dev eth0
        """

    /// A bench whose fence has said `ready`.
    private func bench(_ vips: [String], before: String) throws -> FenceBench {
        let bench = try FenceBench(vips: vips, before: before)
        try #require(bench.awaits { $0.has(.answer(.ready)) }, "\(bench.record)")
        return bench
    }

    private func hold(_ bench: FenceBench) throws {
        bench.leaseMs = 10_000
        bench.leads = true
        try #require(bench.awaits { $0.has(.answer(.held(term: 7))) }, "\(bench.record)")
    }

    /// Whether a command in the bench's namespace prints something with this in it.
    private func shows(_ bench: FenceBench, _ command: String, _ text: String) -> Bool {
        runShell("ip netns exec \(bench.name) \(command) | grep -qF \"\(text)\"") == 0
    }

    /// The VIP is the primary address of the subnet, as a version left it that set it with the subnet's prefix.
    @Test func aVIPThatComesFirstInItsSubnetTakesNoOtherAddressAlong() throws {
        let bench = try bench(
            ["\(FenceBench.vip)/24"],
            before: """
                echo 0 >/proc/sys/net/ipv4/conf/all/promote_secondaries; \
                echo 0 >/proc/sys/net/ipv4/conf/eth0/promote_secondaries; \
                ip addr flush dev eth0 scope global; ip addr add \(FenceBench.vip)/24 dev eth0; \
                ip addr add 10.88.0.11/24 dev eth0; ip addr add 10.88.0.12/24 dev eth0
                """)
        defer { bench.close() }
        #expect(bench.has(.answer(.swept("\(FenceBench.vip)/24 on eth0"))), "\(bench.record)")
        #expect(!bench.isUp() && bench.isUp("10.88.0.11") && bench.isUp("10.88.0.12"))
        // And when the machine's own address comes after it.
        try hold(bench)
        bench.inside("ip addr del 10.88.0.11/24 dev eth0")
        bench.inside("ip addr add 10.88.0.11/24 dev eth0")
        bench.leads = false
        bench.drop()
        #expect(bench.awaits { $0.hasDropped(.commanded) }, "\(bench.record)")
        #expect(!bench.isUp() && bench.isUp("10.88.0.11"))
    }

    @Test func anInterfaceKeepsItsRoutesWithoutTheVIP() throws {
        let bench = try bench(["203.0.113.100/24"], before: Self.alone)
        defer { bench.close() }
        for isKilled in [false, true] {
            bench.forget()
            try hold(bench)
            let subnet = "203.0.113.0/24 dev eth0 scope link src 203.0.113.100"
            #expect(bench.awaits { shows($0, "ip route", subnet) })
            bench.leads = false
            if isKilled, let process = bench.process {
                kill(process, SIGKILL)
            } else {
                bench.drop()
            }
            #expect(bench.awaits { !$0.isUp("203.0.113.100") }, "\(bench.record)")
            #expect(shows(bench, "ip route", "198.51.100.0/24 dev eth0"))
            #expect(!shows(bench, "ip route", "203.0.113.0/24"))
        }
        #expect(bench.isUp("127.84.0.1"))
        bench.inside("ip addr add 203.0.113.7/24 dev eth0")
        #expect(bench.awaits { !$0.isUp("127.84.0.1") }, "an address of its own is enough")
        #expect(shows(bench, "ip route", "198.51.100.0/24 dev eth0"))
    }

    @Test func aSettingThatForbidsAnswersIsNamedUntilItIsChanged() throws {
        let setting = "/proc/sys/net/ipv4/conf/eth0/arp_ignore"
        let bench = try bench([FenceBench.vip], before: "echo 3 >\(setting)")
        defer { bench.close() }
        let reason =
            "with arp_ignore=3 this machine doesn't answer ARP requests for \(FenceBench.vip)/32 on eth0: "
            + "sysctl -w net.ipv4.conf.eth0.arp_ignore=1"
        #expect(bench.awaits { $0.has(.answer(.failed(reason))) }, "\(bench.record)")
        bench.inside("sh -c 'echo 1 >\(setting)'")
        #expect(bench.awaits { $0.has(.answer(.recovered)) }, "\(bench.record)")
    }

    @Test func sysctlGetsSlashesForDots() {
        #expect(
            KernelSettings.command("rp_filter", 2, on: "eth0.100") == "sysctl -w net.ipv4.conf.eth0/100.rp_filter=2")
        let text = "TcpExt: SyncookiesSent IPReversePathFilter\nTcpExt: 5 7\nIpExt: InOctets\nIpExt: 9\n"
        #expect(FilterDrops.count(in: text) == 7 && FilterDrops.count(in: "") == 0)
    }

    @Test(.needs("nft"))
    func aGateOfAnotherNameIsNamedUntilItIsGone() throws {
        let table = "table netdev triad_old_n1_1234"
        let chain = "add chain netdev triad_old_n1_1234 in { type filter hook ingress device eth0 priority 0; }"
        let rule = "add rule netdev triad_old_n1_1234 in arp daddr ip \(FenceBench.vip) drop"
        let bench = try bench([FenceBench.vip], before: "nft \"add \(table); \(chain); \(rule)\"")
        defer { bench.close() }
        func failures(_ bench: FenceBench) -> [String] {
            bench.record.compactMap { if case .answer(.failed(let reason)) = $0.kind { reason } else { nil } }
        }
        #expect(bench.awaits { failures($0).contains { $0.hasSuffix("nft delete \(table)") } }, "\(bench.record)")
        bench.live(1500)
        #expect(failures(bench).count == 1 && !bench.has(.answer(.recovered)), "\(bench.record)")
        bench.inside("nft delete \(table)")
        #expect(bench.awaits { $0.has(.answer(.recovered)) }, "\(bench.record)")
    }
}
