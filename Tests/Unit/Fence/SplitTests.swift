// SplitTests: traffic splits of real fences in network namespaces, judged by which node serves a client's connection.

import Glibc
import Gossip
import Proxy
import Testing

@testable import CommonTestSupport
@testable import NodeFence
@testable import NodeSupport

extension GateBench {
    /// Has the first node divert new connections to port 9000, and waits for the confirmation.
    fileprivate func split(to target: Int, keeping others: [Int] = [], clients: Int = 1, forMs: Int = waitMsMax) throws
    {
        let id = now.nanoseconds
        let selection = SplitOrder.Selection(id: id, target: MemberID(target), ports: [9000], clients: clients, seed: 7)
        let order = SplitOrder(targets: (others + [target]).map { MemberID($0) }, selection: selection)
        nodes[0].link?.split(order, until: now.advanced(by: .milliseconds(forMs)))
        let isActive = awaits { $0.nodes[0].has(.split(.active(id: id))) }
        try #require(isActive, "\(nodes[0].answers)")
    }

    /// Stops diverting new connections, and waits until the kernel shows it.
    fileprivate func endSplit(keeping targets: [Int]) {
        nodes[0].link?.split(SplitOrder(targets: targets.map { MemberID($0) }), until: now)
        #expect(awaits { !$0.ruleset.contains(targets.isEmpty ? "split_" : "jhash") })
    }

    fileprivate var ruleset: String { inside(nodes[0], "nft list ruleset") }

    /// The node that serves a new connection (1 for the first).
    fileprivate func server(_ host: String = GateBench.vip, port: UInt16 = 9000, source: String? = nil) throws -> Int? {
        let descriptor = try connect(host, port: port, source: source)
        defer { Glibc.close(descriptor) }
        return talk(descriptor)
    }
}

@Suite(
    .serialized, .ownThread,
    .needsNamespaces, .needs("nft"))
struct SplitTests {
    /// The first node owns the VIPs, and the others accept diverted connections.
    private func bench(_ count: Int = 2, membersIPv6: Bool = false) throws -> GateBench {
        let bench = try GateBench.standing(
            nodes: count, vips: [GateBench.vip, GateBench.vip6], membersIPv6: membersIPv6, leaseMs: 10_000,
            before: "ip route add default via 10.88.0.50")
        for node in bench.nodes { try bench.listen(node) }
        #expect(bench.lead(bench.nodes[0]))
        for node in bench.nodes.dropFirst() {
            bench.yield(node)
            #expect(bench.awaits { (try? $0.addresses(of: node)) == 2 })
        }
        return bench
    }

    @Test func selectsOneClientInTwentyOnTheGivenPorts() throws {
        let bench = try bench()
        defer { bench.close() }
        try bench.listen(bench.nodes[0], port: 9001)
        _ = bench.asClient("ip route add local 198.18.0.0/16 dev lo")
        try bench.split(to: 1, clients: 20)
        let selected = try (1...200).map { "198.18.0.\($0)" }.filter { try bench.server(source: $0) == 2 }
        #expect((3...20).contains(selected.count), "\(selected)")
        for source in selected {
            #expect(try bench.server(source: source) == 2)
            #expect(try bench.server(port: 9001, source: source) == 1)
        }
    }

    @Test(arguments: [false, true]) func everyConnectionStaysOnItsNode(isIPv6: Bool) throws {
        let bench = try bench(3, membersIPv6: isIPv6)
        defer { bench.close() }
        let host = isIPv6 ? GateBench.vip6 : GateBench.vip
        var connections: [(descriptor: Int32, node: Int)] = []
        defer { for connection in connections { close(connection.descriptor) } }
        func connect(expecting node: Int) throws {
            connections.append((try bench.connect(host), node))
            #expect(connections.map { bench.talk($0.descriptor) } == connections.map(\.node))
        }
        try connect(expecting: 1)
        try bench.split(to: 1)
        try connect(expecting: 2)
        #expect(try bench.server(isIPv6 ? GateBench.vip : GateBench.vip6) == 1, "the other family isn't split")
        bench.endSplit(keeping: [1])
        try connect(expecting: 1)
        try bench.split(to: 2, keeping: [1])
        try connect(expecting: 3)
        try bench.split(to: 1, keeping: [2])
        try connect(expecting: 2)
        bench.endSplit(keeping: [1, 2])
        #expect(bench.claims.allSatisfy { $0.hardware == bench.nodes[0].hardware }, "only the owner answers")

        // A canary node takes over.
        bench.nodes[1].link?.forward(to: FlowRoute(MemberID(0)))
        bench.yield(bench.nodes[0])
        #expect(bench.awaits { $0.nodes[0].isDropped })
        #expect(bench.lead(bench.nodes[1]))
        try connect(expecting: 2)
        bench.endSplit(keeping: [])
        #expect(bench.awaits { $0.processes($0.nodes[0]).count == 3 }, "the fence, ip and the gate's nft remain")
    }

    @Test func aSplitExpiresAndAReusedPortStaysOnTheOwner() throws {
        let bench = try bench()
        defer { bench.close() }
        try bench.split(to: 1, forMs: 1500)
        let (kept, aborted) = (try bench.connect(GateBench.vip), try bench.connect(GateBench.vip, from: 20_000))
        defer { close(kept) }
        #expect(bench.talk(kept) == 2 && bench.talk(aborted) == 2)
        // Without TIME_WAIT the port is free at once.
        var reset = linger(l_onoff: 1, l_linger: 0)
        setsockopt(aborted, SOL_SOCKET, SO_LINGER, &reset, socklen_t(MemoryLayout<linger>.size))
        close(aborted)
        bench.live(1550)
        let reused = try bench.connect(GateBench.vip, from: 20_000)
        defer { close(reused) }
        #expect(bench.talk(reused) == 1 && bench.talk(kept) == 2)
    }

    @Test func theTableEndsWithItsNftAndTheGateStaysOpen() throws {
        let bench = try bench()
        defer { bench.close() }
        let owner = bench.nodes[0]
        let before = bench.processes(owner)
        try bench.split(to: 1)
        owner.answers = []
        kill(try #require(bench.processes(owner).first { !before.contains($0) }), SIGKILL)
        #expect(bench.awaits { _ in !owner.answers.isEmpty })
        #expect(bench.awaits { !$0.ruleset.contains("split_") })
        #expect(try bench.server() == 1)
        #expect(owner.answers.allSatisfy { if case .split(.lost) = $0 { true } else { false } }, "\(owner.answers)")

        try bench.split(to: 1)
        #expect(try bench.server() == 2)
        let fence = owner.link?.process
        kill(try #require(fence), SIGKILL)
        #expect(bench.awaits { !$0.ruleset.contains("split_") })
    }
}
