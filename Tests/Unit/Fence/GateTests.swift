// GateTests: the real gate in real network namespaces, judged from outside: who answers for the VIP, and when no longer.

import CLinux
import Glibc
import Gossip
import Proxy
import Testing

@testable import CommonTestSupport
@testable import FenceTestSupport
@testable import NodeFence
@testable import NodeSupport

extension GateBench {
    /// A bench whose fences have said `ready`.
    static func standing(
        nodes: Int = 1, vips: [String] = [GateBench.vip], gate: GateUse = .ifUsable, membersIPv6: Bool = false,
        leaseMs: Int = FenceBench.leaseMs, before: String = ":", program: String = Project.program
    ) throws -> GateBench {
        let bench = try GateBench(
            nodes: nodes, vips: vips, gate: gate, membersIPv6: membersIPv6, leaseMs: leaseMs, before: before,
            program: program)
        let isReady = bench.awaits { $0.nodes.allSatisfy { $0.has(.ready) } }
        try #require(isReady, "no ready: \(bench.nodes.map(\.answers))")
        return bench
    }
}

private let bothVIPs = [GateBench.vip, GateBench.vip6]

@Suite(
    .serialized, .ownThread,
    .needsNamespaces, .needs("nft"))
struct GateTests {
    @Test func answersWhileItHoldsAndOnlyThen() throws {
        let bench = try GateBench.standing(vips: bothVIPs)
        defer { bench.close() }
        let node = bench.nodes[0]
        let nothingIsHeld = FenceAnswer.dropped(order: 0, term: 0, cause: .expired)
        #expect(node.answers.prefix(3) == [.gate(isUsable: true, reason: ""), nothingIsHeld, .ready])
        #expect(bench.claims.isEmpty)
        var opened: [Double] = []
        var silent: [Double] = []
        for _ in 0..<10 {
            bench.forget()
            node.answers = []
            let told = bench.nowMs
            #expect(bench.lead(node), "\(node.answers)")
            opened.append(bench.nowMs - told)
            #expect(bench.awaits { $0.firstClaim(of: node) != nil && $0.firstClaim(of: node, isIPv6: true) != nil })
            bench.live(30)
            let ended = bench.nowMs
            bench.drop(node)
            #expect(bench.awaits { _ in node.isDropped }, "\(node.answers)")
            silent.append(bench.nowMs - ended)
            // What was answered before may still be on its way to us.
            bench.live(5)
            bench.forget()
            bench.live(30)
            #expect(bench.claims.isEmpty)
        }
        print("gate: hold to held \(median(opened)) ms, drop to dropped \(median(silent)) ms (medians)")
    }

    /// Without the doorbell, a paused fence would read the order only when it next renews the address, after 300 ms.
    @Test func aDropWakesAFenceThatLetsRenewalsWait() throws {
        let bench = try GateBench.standing(leaseMs: 20_000)
        defer { bench.close() }
        let node = bench.nodes[0]
        var delays: [Double] = []
        for _ in 0..<5 {
            node.answers = []
            #expect(bench.lead(node), "\(node.answers)")
            // The next announcement, which also wakes the fence, comes 800 ms after the third.
            bench.live(330)
            let told = bench.nowMs
            bench.drop(node)
            #expect(bench.awaits { _ in node.isDropped }, "\(node.answers)")
            delays.append(bench.nowMs - told)
        }
        #expect(try #require(delays.min()) < 100, "\(delays)")
    }

    @Test func aFrozenNodeFallsSilentAtTheLeasesEnd() throws {
        var ends: [Double] = []
        var looks = 0
        for round in 0..<20 where round < 4 || looks == 0 {
            let bench = try GateBench.standing(vips: bothVIPs)
            defer { bench.close() }
            let node = bench.nodes[0]
            try bench.listen(node)
            #expect(bench.lead(node))
            let kept = try bothVIPs.map { try bench.connect($0) }
            for descriptor in kept { #expect(bench.talk(descriptor) == 1) }
            try bench.freezeWhenRenewed(node)
            let end = bench.ms(node.until)
            // The lease, the grace of a line, and what the kernel's clock may be late by.
            let silence = GateBench.grace.milliseconds + 15
            bench.live(Int(end + silence - bench.nowMs))
            // It is the gate that ends it: the addresses are still there, unless we came to look when they need not be.
            if try bench.addresses(of: node) == bothVIPs.count { looks += 1 }
            // Nor does the kernel take packets of those who know the way.
            let late = try bothVIPs.map { try bench.connect($0) }
            for descriptor in kept + late {
                #expect(bench.talk(descriptor, withinMs: 100) == nil)
                close(descriptor)
            }
            let last = max(bench.lastClaim(of: node) ?? 0, bench.lastClaim(of: node, isIPv6: true) ?? 0)
            try #require(last > 0)
            ends.append(last - end)
            #expect(last - end < silence)
            bench.forget()
            bench.thaw(node)
            bench.live(300)
            #expect(bench.claims.isEmpty, "the woken node answers without a lease")
        }
        #expect(looks > 0, "no round looked in time: the test shows nothing")
        print("gate: all stopped: last answer \(ends.map { Int($0) }) ms after the lease's end")
    }

    /// A frame that was queued during a transaction, or that another program sends, has no valid ticket.
    @Test func onlyAFrameWithTheTicketRenewsAndNoneOpens() throws {
        let bench = try GateBench.standing()
        defer { bench.close() }
        let vip = FenceAddress(address: try #require(SocketAddress("10.88.0.99:0")), prefix: 32, interface: "lo")
        var table = GateTable(name: "t", guarded: [.init(vip: vip)])
        table.renewal = GateRenewal(lease: .seconds(240))
        #expect(bench.asClient("ip link set lo up; nft \"\(table.install(line: 1, over: []))\"").isEmpty)
        bench.enter(bench.client)
        let announcer = try Announcer()
        var elements = try GateElements(table: "t", vips: [vip], lease: .seconds(240), frames: announcer.socket)
        func listing(_ set: String) -> String { bench.asClient("nft list set netdev t \(set)") }
        func sendLongestRenewal(mark: Int32) throws {
            try System.setOption(announcer.socket, SOL_SOCKET, SO_MARK, mark)
            let frame = GateRenewal.frame(for: .arp, step: 23, number: 1).bytes
            #expect(clinux_send_frame(announcer.socket, 1, frame, frame.count) == frame.count)
        }
        func ticket() throws -> Int32 {
            let text = listing("ticket").split(separator: "0x").last?.prefix(8)
            return try #require(text.flatMap { Int32($0, radix: 16) })
        }
        #expect(elements.set(owns: true, serves: true, milliseconds: 59_000) == nil)
        let stale = try ticket()
        #expect(elements.set(owns: true, serves: true, milliseconds: 58_000) == nil)
        for mark in [0, stale] { try sendLongestRenewal(mark: mark) }
        #expect(!listing("owns").contains("expires 3m"))
        try sendLongestRenewal(mark: ticket())
        #expect(listing("owns").contains("expires 3m"))
        #expect(elements.set(owns: false, serves: true, milliseconds: 58_000) == nil)
        try sendLongestRenewal(mark: ticket())
        #expect(!listing("owns").contains("elements"))
    }

    @Test func aSavedRulesetLoadsAfterARenewalThatIsLongerThanTheOpening() throws {
        let bench = try GateBench.standing()
        defer { bench.close() }
        let vips = try [("10.88.0.99:0", 32), ("[fd88::99]:0", 128)].map { address, prefix in
            FenceAddress(address: try #require(SocketAddress(address)), prefix: prefix, interface: "lo")
        }
        let lease = Duration.seconds(240)
        let table = GateTable(name: "t", guarded: vips.map { .init(vip: $0) }, renewal: GateRenewal(lease: lease))
        #expect(bench.asClient("ip link set lo up; nft \"\(table.install(line: 1, over: []))\"").isEmpty)
        bench.enter(bench.client)
        let announcer = try Announcer()
        var elements = try GateElements(table: "t", vips: vips, lease: lease, frames: announcer.socket)
        // Both protocols in netdev's `owns` and `serves`, and one each in the tables arp and ip6.
        let elementCount = 6
        for (milliseconds, expiry) in [(119_000, "expires 1m"), (239_000, "expires 3m")] {
            #expect(elements.set(owns: true, serves: true, milliseconds: milliseconds) == nil)
            #expect(bench.asClient("nft list ruleset").ranges(of: expiry).count == elementCount)
            #expect(bench.asClient("nft list ruleset | unshare --net nft -f -") == "")
        }
    }

    @Test(arguments: [20, 60, 150, 1_000, 10_000]) func noRenewalOutlastsItsLimit(leaseMs: Int) {
        let renewal = GateRenewal(lease: .milliseconds(leaseMs))
        let rules = renewal.commands(table: "t", families: [.arp]).filter { $0.contains("update @owns") }
        for limit in stride(from: 0, to: leaseMs * 2, by: leaseMs / 100 + 1) {
            guard let step = renewal.step(withinMs: limit) else {
                #expect(limit < max(leaseMs / 4, 11) || limit > leaseMs)
                continue
            }
            let length = GateRenewal.frame(for: .arp, step: step, number: 0).bytes.count - 14
            let words = rules.filter { $0.contains("meta length \(length) ") }.flatMap { $0.split(separator: " ") }
            let timeouts = words.filter { $0.hasSuffix("ms") }.compactMap { Int($0.dropLast(2)) }
            #expect(
                timeouts.count == 3 && timeouts.allSatisfy { (max(10, limit - leaseMs / 24 - 1)...limit).contains($0) })
        }
    }

    @Test func withAllKilledTheGateClosesAtTheLeasesEnd() throws {
        let bench = try GateBench.standing()
        defer { bench.close() }
        let node = bench.nodes[0]
        #expect(bench.lead(node))
        bench.live(150)
        let processes = bench.processes(node)
        for process in processes { kill(process, SIGSTOP) }
        for process in processes { kill(process, SIGKILL) }
        node.leads = false
        node.link = nil
        let end = bench.ms(node.until)
        bench.live(500)
        let last = try #require(bench.lastClaim(of: node))
        #expect(last - end < GateBench.grace.milliseconds + 15)
        print("gate: all killed: last answer \(Int(last - end)) ms after the lease's end")
        #expect(bench.inside(node, "nft list tables").contains("triad_bench_0"))
    }

    /// A lease is renewed without `nft`, and ends without it.
    @Test func aStoppedNftKeepsTheGateNeitherClosedNorOpen() throws {
        let bench = try GateBench.standing()
        defer { bench.close() }
        let node = bench.nodes[0]
        #expect(bench.lead(node))
        let fence = try #require(bench.processes(node).first)
        kill(try #require(bench.tool(node, "nft")), SIGSTOP)
        bench.live(2 * FenceBench.leaseMs)
        bench.forget()
        #expect(bench.awaits { $0.lastClaim(of: node) != nil }, "\(node.answers)")
        kill(fence, SIGSTOP)
        node.leads = false
        node.attends = false
        let end = bench.ms(node.until)
        bench.live(FenceBench.leaseMs + 100)
        kill(fence, SIGCONT)
        bench.live(300)
        let last = try #require(bench.lastClaim(of: node))
        #expect(last - end < GateBench.grace.milliseconds + 15)
    }

    @Test func leavesTheTablesOfOthersAlone() throws {
        let others =
            "nft add table inet a; nft add chain inet a c; nft add rule inet a c tcp dport 22 accept; "
            + "nft add table netdev triad_other; nft add set netdev triad_other s \"{ type ether_type; }\""
        let bench = try GateBench.standing(vips: bothVIPs, before: others)
        defer { bench.close() }
        let node = bench.nodes[0]
        let list = "for t in \"inet a\" \"netdev triad_other\"; do nft list table $t; done"
        let before = bench.inside(node, list)
        #expect(before.contains("dport 22"))
        #expect(bench.inside(node, "nft list tables").contains("netdev triad_bench_0"))
        #expect(bench.lead(node))
        bench.drop(node)
        #expect(bench.awaits { _ in node.isDropped })
        node.link?.finish()
        #expect(bench.awaits { _ in !(node.link?.process.map(FenceBench.lives) ?? false) })
        #expect(bench.inside(node, list) == before)
        #expect(!bench.inside(node, "nft list tables").contains("triad_bench_0"), "its own table is gone")
    }

    @Test func sweepsWhatAnEarlierLifeLeftAlsoWithoutAGate() throws {
        let name = GateTable.name(cluster: "bench", node: "0")
        for gate in [GateUse.never, .ifUsable] {
            let bench = try GateBench.standing(
                gate: gate,
                before: "for f in netdev arp ip6; do nft add table $f \(name); nft add chain $f \(name) left; done")
            defer { bench.close() }
            #expect(!bench.inside(bench.nodes[0], "nft list ruleset").contains("left"))
            #expect(bench.inside(bench.nodes[0], "nft list tables").contains(name) == (gate != .never))
        }
    }

    @Test func aTableThatSomebodyRemovesIsPutBack() throws {
        let bench = try GateBench.standing()
        defer { bench.close() }
        let node = bench.nodes[0]
        #expect(bench.lead(node))
        let name = GateTable.name(cluster: "bench", node: "0")
        let changes = [
            "nft flush ruleset", "nft delete table netdev \(name)", "nft flush chain netdev \(name) in",
            "nft delete table arp \(name)",
        ]
        // Every table has such a rule, so the count shows that all of them are back.
        func drops() -> Int { bench.inside(node, "nft list ruleset").matches(of: /@(owns|serves) drop/).count }
        let complete = drops()
        try #require(complete >= 3)
        for change in changes {
            node.answers = []
            _ = bench.inside(node, change)
            let told = FenceAnswer.warning("another program changed the gate's nftables table; reinstalling it")
            #expect(bench.awaits { _ in node.has(told) }, "\(node.answers)")
            #expect(bench.awaits { _ in drops() == complete })
        }
        bench.forget()
        #expect(bench.awaits { $0.lastClaim(of: node) != nil }, "it still holds")
        bench.freeze(node)
        let end = bench.ms(node.until)
        bench.live(400)
        #expect((bench.lastClaim(of: node) ?? 0) - end < GateBench.grace.milliseconds + 15, "and the gate is one")
    }

    @Test func anInterfaceThatIsReplacedGetsItsGateBack() throws {
        let bench = try GateBench.standing()
        defer { bench.close() }
        let node = bench.nodes[0]
        #expect(bench.lead(node))
        _ = bench.inside(node, "ip link del eth0")
        bench.live(200)
        node.answers = []
        bench.forget()
        _ = bench.asClient(
            "ip link add p0 type veth peer name eth0 address 02:88:00:00:00:01 netns \(bench.name)-0; "
                + "ip link set p0 master br0 up")
        _ = bench.inside(node, "ip link set eth0 up; ip addr add 10.88.0.11/24 dev eth0")
        #expect(bench.awaits { $0.lastClaim(of: node) != nil }, "\(node.answers)")
        bench.freeze(node)
        let end = bench.ms(node.until)
        bench.live(400)
        #expect((bench.lastClaim(of: node) ?? 0) - end < GateBench.grace.milliseconds + 15, "the gate is one")
    }

    /// A bond whose port failed, or a bridge that lost one.
    @Test func neighboursAreToldOfAnotherEthernetAddressAtOnce() throws {
        let bench = try GateBench.standing(vips: bothVIPs)
        defer { bench.close() }
        let node = bench.nodes[0]
        #expect(bench.lead(node))
        // After the burst the next announcement would come ten seconds later.
        bench.live(1200)
        let own = "10.88.0.11"
        for host in bothVIPs + [own] {
            _ = bench.asClient("ip neigh replace \(host) lladdr 02:88:00:00:00:01 dev br0 nud reachable")
        }
        _ = bench.inside(node, "ip link set eth0 address 02:88:00:00:00:99")
        #expect(
            bench.live(5000) { bench in
                (bothVIPs + [own]).allSatisfy { bench.asClient("ip neigh show \($0)").contains("02:88:00:00:00:99") }
            }, "\(bench.asClient("ip neigh"))")
    }

    /// A mistake in the file must not take the router's address away.
    @Test func aNewVIPThatAnotherMachineHasStaysThere() throws {
        let bench = try GateBench.standing(vips: bothVIPs)
        defer { bench.close() }
        let node = bench.nodes[0]
        _ = bench.asClient("ip addr add \(GateBench.vip)/24 dev br0")
        node.link?.probeConflicts([0, 1])
        node.leads = true
        let told =
            "10.88.0.100 is the address of another machine on eth0, so it was not added: 02:88:00:00:00:cc answers for it"
        #expect(
            bench.awaits { _ in
                node.answers.contains { if case .failed(let why) = $0 { why.hasPrefix(told) } else { false } }
            }, "\(node.answers)")
        #expect(bench.awaits { $0.inside(node, "ip addr").contains(GateBench.vip6) }, "the other one is nobody's")
        #expect(!bench.inside(node, "ip addr").contains(GateBench.vip))
        _ = bench.asClient("ip addr del \(GateBench.vip)/24 dev br0")
        #expect(bench.awaits { $0.inside(node, "ip addr").contains(GateBench.vip) }, "\(node.answers)")
    }

    @Test func anNftThatIsKilledIsReplaced() throws {
        let bench = try GateBench.standing()
        defer { bench.close() }
        let node = bench.nodes[0]
        #expect(bench.lead(node))
        let tool = try #require(bench.tool(node, "nft"))
        node.answers = []
        kill(tool, SIGKILL)
        bench.live(600)
        bench.forget()
        #expect(bench.awaits { $0.lastClaim(of: node) != nil }, "\(node.answers)")
        #expect(bench.tool(node, "nft") != nil && bench.tool(node, "nft") != tool)
        // Stopped when it is to let go: the word comes all the same, and is true.
        kill(try #require(bench.tool(node, "nft")), SIGSTOP)
        bench.drop(node)
        #expect(bench.awaits { _ in node.isDropped }, "\(node.answers)")
        bench.live(5)
        bench.forget()
        bench.live(200)
        #expect(bench.claims.isEmpty)
    }

    /// A fence without CAP_NET_ADMIN.
    private func withoutRights(_ body: (String) throws -> Void) throws {
        let scratch = Scratch()
        let line = "exec setpriv --bounding-set=-net_admin --inh-caps=-net_admin \(Project.program) fence"
        try body(scratch.program("fence", "#!/bin/sh\n\(line)\n"))
        _ = scratch
    }

    /// Somebody else's ruleset may have kept it from its work.
    @Test func anNftThatHangsAtFirstIsReplaced() throws {
        let scratch = Scratch()
        let hung = scratch.file("hung")
        let hangs = "[ -f \(hung) ] && exec $(PATH=/usr/sbin:/sbin:/usr/bin:/bin command -v nft) -i"
        try GateBench.withNft("#!/bin/sh\n\(hangs)\n: >\(hung)\nexec /bin/sleep 100") { script in
            let bench = try GateBench.standing(program: script)
            defer { bench.close() }
            let node = bench.nodes[0]
            #expect(node.answers.first == .gate(isUsable: false, reason: "nft did not respond within 1s"))
            #expect(bench.lead(node), "without a gate meanwhile")
            #expect(bench.awaits { _ in node.has(.gate(isUsable: true, reason: "")) }, "\(node.answers)")
            bench.live(30)
            bench.forget()
            #expect(bench.awaits { $0.lastClaim(of: node) != nil }, "it still holds")
            bench.freeze(node)
            let end = bench.ms(node.until)
            bench.live(400)
            #expect((bench.lastClaim(of: node) ?? 0) - end < GateBench.grace.milliseconds + 15, "behind a gate now")
        }
    }

    /// What this node begins itself must not come from the VIP: the answers would go to whoever owns it.
    @Test func theVIPIsNoSourceOfOwnConnections() throws {
        let bench = try GateBench.standing(vips: bothVIPs)
        defer { bench.close() }
        let node = bench.nodes[0]
        // The VIP is the first address of its interface, as after a new lease of a DHCP client.
        _ = bench.inside(node, "ip addr del 10.88.0.11/24 dev eth0; ip addr del fd88::11/64 dev eth0")
        #expect(bench.lead(node))
        _ = bench.inside(
            node,
            "ip addr add 10.88.0.11/24 dev eth0; ip addr add fd88::11/64 dev eth0 nodad; "
                + "ip route add 10.99.0.0/16 dev eth0; ip route add default via 10.88.0.50; "
                + "ip -6 route add default via fd88::50")
        for host in ["10.88.0.50", "10.99.0.1", "192.0.2.1", "fd88::50", "2001:db8::1"] {
            let route = bench.inside(node, "ip route get \(host)")
            #expect(route.contains("src 10.88.0.11 ") || route.contains("src fd88::11 "), "\(route)")
        }
        bench.forget()
        #expect(bench.awaits { $0.lastClaim(of: node) != nil && $0.lastClaim(of: node, isIPv6: true) != nil })
    }

    @Test func withoutAUsableNftItSaysWhyAndHoldsWithoutOrNotAtAll() throws {
        let cases = [
            ("", "no nft on PATH: install nftables"),
            ("#!/bin/sh\nread l; echo Error: Operation not permitted >&2; cat", "nft: Operation not permitted"),
            ("#!/bin/sh\nexec sleep 100", "nft did not respond within 1s"),
        ]
        try withoutRights { script in
            let bench = try GateBench.standing(program: script)
            defer { bench.close() }
            let answer = bench.nodes[0].answers.first
            guard case .gate(false, let reason) = answer else {
                Issue.record("\(bench.nodes[0].answers)")
                return
            }
            #expect(reason.contains("not permitted"), "\(reason)")
        }
        for (nft, reason) in cases {
            for gate in [GateUse.ifUsable, .required] {
                try GateBench.withNft(nft) { script in
                    let bench = try GateBench.standing(gate: gate, program: script)
                    defer { bench.close() }
                    let node = bench.nodes[0]
                    #expect(node.answers.first == .gate(isUsable: false, reason: reason), "\(node.answers)")
                    // What never comes isn't waited for as long as what must.
                    #expect(
                        bench.lead(node, withinMs: gate == .ifUsable ? waitMsMax : 1000) == (gate == .ifUsable))
                    if gate == .required { #expect(!bench.inside(node, "ip addr").contains(GateBench.vip)) }
                    // There is nothing to be silent with, so this is a drop.
                    bench.yield(node)
                    #expect(bench.awaits { _ in node.isDropped }, "\(node.answers)")
                    #expect(!bench.inside(node, "ip addr").contains(GateBench.vip))
                }
            }
        }
    }
}
