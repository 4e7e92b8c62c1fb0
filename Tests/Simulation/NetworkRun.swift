// NetworkRun: a simulated cluster whose nodes lose packets, miss backends or lack abilities (`simulator --network`).
//
//   faults change often, among crashes, cuts and handovers ── one set of faults stays for `seconds`
//
// The world checks ownership and the log throughout. In the second part, the leaders may hand over only a bounded
// number of times, and the last one must have no better follower, unless moves are paused.

import Gossip

final class NetworkRun {
    struct Faults {
        /// A bit for each of `backends`, and then for each of `abilities`.
        var missed: UInt64 = 0
        var isLossy = false
    }

    static let backends = ["api", "pay", "shop"]
    static let abilities: [Ability] = [.ipv4Route, .ports, .names(bucket: 7), .ipv6Route]
    /// The first backend has most servers, so that the share of servers and the set of backends can disagree.
    static let servers = zip(backends, [5, 1, 2]).flatMap { backend, count in
        (1...count).map { ServerID(backend: backend, server: "\(backend)_\($0)") }
    }

    let world: ClusterWorld
    /// By node.
    var faults: [Faults]
    /// The faults that every node has while it owns the VIP.
    var ownerFaults = Faults()
    /// The nodes of an older version, whose abilities are unknown.
    var older: [Int] = []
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
            priorities: priorities,
            usedBackends: Self.backends.map { UsedBackend(name: $0, checkSkew: .seconds(3), recheckSkew: .seconds(3)) })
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

    private func abilities(of node: Int) -> Abilities {
        var abilities = Abilities()
        for (index, ability) in Self.abilities.enumerated() where !older.contains(node) {
            abilities[ability] = measured[node].missed >> (Self.backends.count + index) & 1 == 0
        }
        return abilities
    }

    private func report() {
        let lossy = measured.indices.filter { measured[$0].isLossy }.map { MemberID($0) }
        for node in world.nodes.indices {
            world.step(node, .lossy(lossy))
            for member in world.nodes.indices {
                world.step(node, .abilities(abilities(of: member), of: MemberID(member)))
            }
            for server in Self.servers {
                let bit = UInt64(1) << (Self.backends.firstIndex(of: server.backend) ?? 0)
                world.observe(server, measured[node].missed & bit == 0 ? .up : .down, at: node)
            }
        }
    }

    private func drawFaults() {
        // A node that reaches no server at all is replaced even by one that lacks an ability, so all reach one backend.
        let spared = UInt64(1) << random.below(3)
        func draw(_ chance: UInt64) -> Faults {
            let backends = random.happens(chance) ? random.below(8) & ~spared : 0
            let abilities = random.happens(chance) ? random.below(16) << 3 : 0
            return Faults(missed: backends | abilities, isLossy: random.happens(chance))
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
        if handovers > handoversMax(seconds: seconds) { return "\(handovers) handovers while the faults stay the same" }
        guard world.run(atMost: .seconds(3), until: \.isServed) else { return "no owner: \(world.portrait)" }
        // A pause may have ended just now.
        for _ in 0..<25 where betterNode != nil { run(seconds: 1) }
        return betterNode.map { "n\($0) has a better network than the leader: \(world.portrait)" }
    }

    private func handoversMax(seconds: Int) -> Int {
        // Each of these is a step towards a better node, or one of higher priority.
        let improving = faults.count + 1
        let following = [ownerFaults.missed & 7 != 0, ownerFaults.missed >> 3 != 0, ownerFaults.isLossy].count { $0 }
        // Two moves are free, and then the pause doubles from 30s.
        let pauses = (1...7).count { 30 * ((1 << $0) - 1) <= seconds }
        // Such a move may choose a node with a lesser fault of its own, and the VIP then returns.
        let movesEach = faults.contains { $0.missed != 0 || $0.isLossy } ? 2 : 1
        return improving + following * (2 + pauses) * movesEach
    }

    private var betterNode: Int? {
        guard let leader = world.leader, let member = world.nodes[leader].member else { return nil }
        let own = faults[leader]
        func isAllowed(_ fault: NetworkFault) -> Bool { member.pause(for: fault) == nil }
        let names: UInt64 = 32
        let hasIPv4Route = faults.indices.contains { actualFaults(of: $0).missed & 8 == 0 }
        let ipv6Route: UInt64 = hasIPv4Route ? 64 : 0
        // The faults that are outages, and then those that clients feel at all.
        let severities = [~(names | ipv6Route), ~names]
        return faults.indices.first { node in
            let other = faults[node]
            let deciding = severities.first { own.missed & ~other.missed & $0 != 0 } ?? .max
            if other.missed & ~own.missed & deciding != 0 { return false }
            let gained = own.missed & ~other.missed & deciding
            if gained & 7 != 0, isAllowed(.missedBackend) { return true }
            if gained >> 3 != 0, isAllowed(.missingAbility) { return true }
            return own.isLossy && !other.isLossy && NetworkFault.allCases.allSatisfy(isAllowed)
        }
    }
}
