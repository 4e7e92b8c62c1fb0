// NetworkRun: a life of a cluster whose nodes lose packets or miss backends (`simulator --network`).
//
//   faults change often, among crashes, cuts and handovers ── one set of faults stays for `seconds`
//
// The world checks ownership and the log throughout. In the second part, the leaders may hand over only a bounded
// number of times, and the last one must have no better follower, unless the budget of moves is spent.

import Gossip

final class NetworkRun {
    struct Faults {
        /// A bit for each of `backends`.
        var missed: UInt64 = 0
        var isLossy = false
    }

    static let backends = ["api", "pay", "shop"]
    /// The first backend has most servers, so that the share of servers and the set of backends can disagree.
    static let servers = zip(backends, [5, 1, 2]).flatMap { backend, count in
        (1...count).map { ServerID(backend: backend, server: "\(backend)_\($0)") }
    }

    let world: ClusterWorld
    /// By node.
    var faults: [Faults]
    /// The faults that every node has while it owns the VIP.
    var ownerFaults = Faults()
    /// How many of a lossy node's datagrams are lost, in thousandths.
    var loss: UInt64 = 100
    /// By node: its faults as its checks and probes show them, a second later.
    private var measured: [Faults]
    private var random: SplitMix64

    init(seed: UInt64, _ settings: ClusterSettings, priorities: [Int] = [], logging: EventLogging = .buffered) {
        var settings = settings
        settings.servers = Self.servers
        settings.noise = Noise()
        settings.leadership = LeadershipRules(
            priorities: priorities, usedBackends: Self.backends.map { UsedBackend(name: $0, checkSkew: .seconds(3)) })
        world = ClusterWorld(seed: seed, settings, logging: logging)
        faults = world.nodes.map { _ in Faults() }
        measured = faults
        random = SplitMix64(state: seed &* 86_028_121 &+ 17)
        world.sieve = { [unowned self] _, from, to in
            (measured[from].isLossy || measured[to].isLossy) && random.happens(loss)
        }
    }

    /// - Returns: the violation, if any.
    static func live(seed: UInt64, members: Int, seconds: Int, logging: EventLogging = .silent) -> String? {
        let priorities = seed.isMultiple(of: 3) ? Array(0..<members) : []
        let run = NetworkRun(seed: seed, .drawn(seed, members: members), priorities: priorities, logging: logging)
        run.disturb()
        let violation = run.endure(seconds: seconds)
        return run.world.violation ?? violation
    }

    /// - Returns: how many handovers took place.
    @discardableResult func run(seconds: Int) -> Int {
        var handovers = 0
        for _ in 0..<seconds where world.violation == nil {
            report()
            measured = world.nodes.indices.map(actualFaults)
            let before = world.lastHandover?.at
            world.run(.seconds(1))
            if world.lastHandover?.at != before { handovers += 1 }
        }
        return handovers
    }

    private func actualFaults(of node: Int) -> Faults {
        guard world.isOwner(node) else { return faults[node] }
        return Faults(
            missed: faults[node].missed | ownerFaults.missed, isLossy: faults[node].isLossy || ownerFaults.isLossy)
    }

    private func report() {
        let lossy = measured.indices.filter { measured[$0].isLossy }.map { MemberID($0) }
        for node in world.nodes.indices {
            world.step(node, .lossy(lossy))
            for server in Self.servers {
                let bit = UInt64(1) << (Self.backends.firstIndex(of: server.backend) ?? 0)
                world.observe(server, measured[node].missed & bit == 0 ? .up : .down, at: node)
            }
        }
    }

    private func drawFaults() {
        // A node that reaches no server at all is unfit by a rule without a budget, so all reach one backend.
        let spared = UInt64(1) << random.below(3)
        func draw(_ chance: UInt64) -> Faults {
            Faults(missed: random.happens(chance) ? random.below(8) & ~spared : 0, isLossy: random.happens(chance))
        }
        faults = faults.map { _ in draw(400) }
        ownerFaults = draw(250)
        world.logEvent("faults: \(faults), and of the owner: \(ownerFaults)")
    }

    private func disturb() {
        run(seconds: 1)
        for _ in 0..<3 {
            drawFaults()
            loss = random.within(30...400)
            let span = random.within(100_000_000...1_000_000_000)
            let interruptions: [FaultKind] = [
                .crash(.leader, down: span), .killMain(.other(0), down: span), .stall(.leader, span: span),
                .cut(.link(.leader, .other(0)), span: span), .cut(.mute(.leader), span: span),
            ]
            if let kind = random.pick(interruptions) {
                world.after(.nanoseconds(Int64(random.below(6_000_000_000)))) { $0.perform(kind) }
            }
            run(seconds: 7)
        }
    }

    private func endure(seconds: Int) -> String? {
        drawFaults()
        // Heavier loss deposes leaders by itself, and each of those elections may need a handover.
        loss = 50
        run(seconds: 2)
        let handovers = run(seconds: seconds)
        // Each fault has a budget of two. Priorities and the share of servers add a step towards a better node each.
        let handoversMax = 2 * NetworkFault.allCases.count + 2
        if handovers > handoversMax { return "\(handovers) handovers while the faults stay the same" }
        guard world.run(atMost: .seconds(3), until: \.isServed) else { return "no owner: \(world.portrait)" }
        // A refund may have allowed a move just now.
        if betterNode != nil { run(seconds: 15) }
        return betterNode.map { "n\($0) has a better network than the leader: \(world.portrait)" }
    }

    private var betterNode: Int? {
        guard let leader = world.leader, let member = world.nodes[leader].member else { return nil }
        let own = faults[leader]
        return faults.indices.first { node in
            let other = faults[node]
            if other.missed & ~own.missed != 0 { return false }
            if other.missed != own.missed { return member.allowsMove(for: .missedBackend) }
            return own.isLossy && !other.isLossy && NetworkFault.allCases.allSatisfy(member.allowsMove)
        }
    }
}
