// FlowMirrorTests: a seeded simulation of three nodes that replicate flows while the VIP moves at random moments.

import Gossip
import Testing

@testable import NodeForwarding

/// Time passes in steps of 5 ms, which is also the network's shortest delay.
private struct MirrorWorld {
    enum Fault: CaseIterable { case handover, kill, freeze, death }

    struct Node {
        var mirror: FlowMirror
        var boot: UInt64 = 1
        /// Its conntrack table, by client.
        var kernel: [FlowRecord.Endpoint: KernelFlow] = [:]
        var runs = true
    }

    var random: SplitMix64
    var lossPercent: UInt64
    var now = Instant(nanoseconds: 1_000_000_000)
    var nodes: [Node] = []
    var owner: Int? = 0
    var term: UInt64 = 1
    /// The connections that their clients believe to be open, and since when.
    var open: [(flow: KernelFlow, since: Instant)] = []
    var network: [(at: Instant, bytes: [UInt8], from: Int, boot: UInt64, to: Int)] = []
    /// Few clients reuse their ports often.
    var clients: UInt64 = 300

    init(seed: UInt64, lossPercent: UInt64) {
        (random, self.lossPercent) = (SplitMix64(state: seed), lossPercent)
        nodes = (0..<3).map { Node(mirror: FlowMirror(me: MemberID($0), now: now)) }
        for node in nodes.indices { tellOwner(node) }
    }

    mutating func number(below limit: UInt64) -> UInt64 { random.next() % limit }

    mutating func step(_ node: Int, _ event: FlowMirror.Event) {
        guard nodes[node].runs else { return }
        nodes[node].mirror.step(event, now: now)
        while let effect = nodes[node].mirror.nextEffect() {
            switch effect {
            case .write(let flow): nodes[node].kernel[flow.client] = flow
            case .delete(let flow): nodes[node].kernel[flow.client] = nil
            case .began: break
            case .send(let message, let member):
                let bytes = message.bytes
                if bytes.count >= Envelope.payloadBytesMax { Issue.record("a datagram of \(bytes.count) bytes") }
                for _ in 0..<(number(below: 50) == 0 ? 2 : 1) where number(below: 100) >= lossPercent {
                    let delay = Duration.milliseconds(number(below: 10) == 0 ? 10 : 5)
                    network.append((now.advanced(by: delay), bytes, node, nodes[node].boot, member.index))
                }
            }
        }
    }

    mutating func tellOwner(_ node: Int) {
        step(node, .members((0..<3).map { MemberID($0) }))
        step(node, .owner(owner.map { MemberID($0) }, term: term))
    }

    mutating func connect(client number: UInt64) {
        func end(_ host: UInt64, _ port: UInt64) -> FlowRecord.Endpoint {
            .init(high: host << 32, low: 0, port: UInt16(port))
        }
        let client = end(1_000 + number / 50_000, number % 50_000)
        guard let owner else { return }
        let path = KernelFlow.Path(
            vip: end(100, 5432), server: end(21 + self.number(below: 2), 5432), isIPv6: false, isUDP: false)
        let flow = KernelFlow(client: client, source: end(100, number % 50_000), path: path, startMs: 1_800_000_000_000)
        nodes[owner].kernel[client] = flow
        step(owner, .present(flow))
        open.append((flow, now))
    }

    /// Closes a random client's connection, or opens one if it has none.
    mutating func churn() {
        let client = number(below: clients)
        guard let owner else { return }
        guard let index = open.firstIndex(where: { $0.flow.client.port == client }) else {
            return connect(client: client)
        }
        let flow = open.remove(at: index).flow
        nodes[owner].kernel[flow.client] = nil
        step(owner, .closed(flow))
    }

    mutating func run(milliseconds: UInt64, isBusy: Bool = true) {
        for _ in 0..<milliseconds / 5 {
            now = now.advanced(by: .milliseconds(5))
            for _ in 0..<(isBusy ? number(below: 3) : 0) { churn() }
            let due = network.filter { $0.at <= now }
            network.removeAll { [now] in $0.at <= now }
            for datagram in due {
                guard let message = MirrorMessage(bytes: datagram.bytes) else { continue }
                step(datagram.to, .message(message, from: MemberID(datagram.from), boot: datagram.boot))
            }
            for node in nodes.indices { step(node, .tick) }
        }
    }

    mutating func restart(_ node: Int, keepsKernel: Bool) {
        let kernel = keepsKernel ? nodes[node].kernel : [:]
        nodes[node] = Node(mirror: FlowMirror(me: MemberID(node), now: now), boot: nodes[node].boot + 1, kernel: kernel)
        tellOwner(node)
        for flow in kernel.values.sorted(by: { $0.client.port < $1.client.port }) { step(node, .present(flow)) }
    }

    /// Moves the VIP, and returns the connections that broke although the promise covers them.
    mutating func move(by fault: Fault) -> [KernelFlow] {
        let (former, faultAt) = (owner ?? 0, now)
        owner = nil
        nodes[former].runs = fault == .handover
        for node in nodes.indices { tellOwner(node) }
        run(milliseconds: fault == .handover ? number(below: 10) : 10 + number(below: 300))
        let others = nodes.indices.filter { $0 != former }
        let informed = others.filter { nodes[$0].mirror.ranking(now: now).better.allSatisfy { $0.index == former } }
        let choice = fault == .handover || informed.isEmpty ? others : informed
        (owner, term) = (choice[Int(number(below: UInt64(choice.count)))], term + 1)
        for node in nodes.indices { tellOwner(node) }
        run(milliseconds: number(below: 400), isBusy: false)
        if fault == .freeze {
            nodes[former].runs = true
        } else if fault != .handover {
            restart(former, keepsKernel: fault == .kill)
        }
        tellOwner(former)
        run(milliseconds: 500, isBusy: false)
        let lost = open.filter { nodes[owner ?? 0].kernel[$0.flow.client] != $0.flow }
        open.removeAll { one in lost.contains { $0.flow == one.flow } }
        return lost.filter { fault == .handover || $0.since.duration(to: faultAt) > .milliseconds(100) }.map(\.flow)
    }

    var isInSync: Bool { nodes.allSatisfy { $0.kernel == nodes[0].kernel && $0.mirror.state(now: now).isFit } }
}

@Suite struct FlowMirrorTests {
    @Test(arguments: 1...12 as ClosedRange<UInt64>) func noFlowOlderThan100MillisecondsIsLost(seed: UInt64) {
        var world = MirrorWorld(seed: seed, lossPercent: 2)
        for _ in 0..<8 {
            world.run(milliseconds: 600 + world.number(below: 400))
            let fault = MirrorWorld.Fault.allCases[Int(world.number(below: 4))]
            #expect(world.move(by: fault) == [], "\(fault) in term \(world.term)")
        }
        world.run(milliseconds: 4_000, isBusy: false)
        #expect(world.isInSync && !world.open.isEmpty)
    }

    /// Moves follow each other before the nodes have caught up, so flows are lost; but no copy is left behind or missing.
    @Test(arguments: 1...12 as ClosedRange<UInt64>) func theNodesConvergeAfterAnyInterruption(seed: UInt64) {
        var world = MirrorWorld(seed: seed, lossPercent: 40)
        for _ in 0..<8 {
            world.run(milliseconds: world.number(below: 200))
            if world.number(below: 3) == 0 {
                world.restart(((world.owner ?? 0) + 1) % 3, keepsKernel: world.number(below: 2) == 0)
            }
            _ = world.move(by: MirrorWorld.Fault.allCases[Int(world.number(below: 4))])
        }
        world.lossPercent = 0
        world.run(milliseconds: 7_000, isBusy: false)
        #expect(world.isInSync)
        #expect(world.open.allSatisfy { world.nodes[0].kernel[$0.flow.client] == $0.flow })
    }

    @Test func aReturningNodeIsUnfitUntilItHasEveryFlow() {
        var world = MirrorWorld(seed: 1, lossPercent: 2)
        world.nodes[2].runs = false
        for client in 0..<10_000 as Range<UInt64> { world.connect(client: client) }
        world.restart(1, keepsKernel: false)
        for _ in 0..<100 where !world.nodes[1].mirror.state(now: world.now).isFit {
            world.run(milliseconds: 5, isBusy: false)
        }
        #expect(world.nodes[1].mirror.state(now: world.now).isFit && world.nodes[1].kernel.count == 10_000)
    }

    /// If the core still names the owner afterwards, the owner is alive and only its flows don't arrive.
    @Test(arguments: [1_000, 3_200, 8_000] as [UInt64], [false, true])
    func aSilentOwnerLeavesItsStandbysFitUntilTheCoreWouldNotice(timeoutMs: UInt64, isBusy: Bool) {
        var world = MirrorWorld(seed: 1, lossPercent: 0)
        world.step(1, .ownerTimeout(.milliseconds(timeoutMs)))
        world.run(milliseconds: 740, isBusy: isBusy)
        world.nodes[0].runs = false
        for _ in 0..<timeoutMs / 100 {
            world.run(milliseconds: 100, isBusy: false)
            #expect(world.nodes[1].mirror.state(now: world.now).isFit)
        }
        world.run(milliseconds: 600, isBusy: false)
        #expect(!world.nodes[1].mirror.state(now: world.now).isFit)
    }

    @Test func aNodeThatWasCutOffIsUnfitOnceItHearsABetterOne() {
        var world = MirrorWorld(seed: 1, lossPercent: 0)
        world.run(milliseconds: 600)
        world.nodes[2].runs = false
        world.run(milliseconds: 2_000)
        world.nodes[0].runs = false
        world.nodes[2].runs = true
        world.network = []
        world.step(2, .tick)
        world.step(2, .owner(nil, term: 1))
        world.lossPercent = 100
        world.run(milliseconds: 300, isBusy: false)
        #expect(world.nodes[2].mirror.state(now: world.now).isFit)
        world.lossPercent = 0
        world.run(milliseconds: 300, isBusy: false)
        #expect(!world.nodes[2].mirror.state(now: world.now).isFit)
    }

    @Test func aResumedStandbyIgnoresTheQueuedDatagramOfAFormerOwner() {
        var world = MirrorWorld(seed: 1, lossPercent: 0)
        world.run(milliseconds: 600)
        let stale = MirrorMessage(state: world.nodes[0].mirror.state(now: world.now), acknowledged: .init(), delta: nil)
        _ = world.move(by: .freeze)
        let standby = world.owner == 1 ? 2 : 1
        world.nodes[standby].runs = false
        world.run(milliseconds: 6_000)
        world.nodes[standby].runs = true
        world.step(standby, .message(stale, from: MemberID(0), boot: 1))
        #expect(world.nodes[standby].mirror.state(now: world.now).position.term == world.term)
        world.run(milliseconds: 2_000, isBusy: false)
        #expect(world.isInSync)
    }

    @Test(arguments: [0, 20] as [UInt64]) func aStandbyThatStartsAgainWithinARunGetsTheWholeLog(lossPercent: UInt64) {
        var world = MirrorWorld(seed: 1, lossPercent: lossPercent)
        world.run(milliseconds: 1_000)
        world.nodes[1] = .init(mirror: FlowMirror(me: MemberID(1), now: world.now))
        world.tellOwner(1)
        world.run(milliseconds: 1_000)
        world.lossPercent = 0
        world.run(milliseconds: 1_000, isBusy: false)
        #expect(world.isInSync)
    }

    @Test func standbysFollowAnOwnerThatStartsANewLogWithinItsTerm() {
        var world = MirrorWorld(seed: 1, lossPercent: 0)
        world.run(milliseconds: 1_000)
        (world.nodes[0], world.open) = (.init(mirror: FlowMirror(me: MemberID(0), now: world.now)), [])
        world.tellOwner(0)
        world.connect(client: 1)
        world.run(milliseconds: 2_000, isBusy: false)
        #expect(world.isInSync && world.nodes[1].kernel.count == 1)
    }

    @Test func aHandshakeIsReplicatedOnlyInAMove() throws {
        var world = MirrorWorld(seed: 1, lossPercent: 0)
        world.connect(client: 1)
        let known = try #require(world.open.first?.flow)
        let opening = KernelFlow(
            client: .init(high: 7 << 32, low: 0, port: 7), source: known.source, path: known.path, startMs: 0)
        world.step(0, .opening(opening))
        world.run(milliseconds: 600, isBusy: false)
        #expect(world.nodes[1].kernel.count == 1)
        _ = world.move(by: .handover)
        #expect(world.nodes[1].kernel[opening.client] == opening)
    }
}
