// ClusterDiskStalls: full, failing or hanging disks on any number of nodes. During other faults, only safety is
// checked. In an otherwise healthy cluster, health updates must continue. If too few disks work for an election, the
// owner must keep the VIP, and regain it after a brief partition. A separate generator leaves other runs unchanged.

import Gossip

extension ClusterRun {
    /// A planned move may leave the VIP without an owner for so long.
    private static var gapMax: Duration { .milliseconds(50) }
    private static var pollInterval: Duration { .milliseconds(5) }

    /// Schedules disk faults for an episode's fault phase.
    func planBadDisks(_ world: ClusterWorld) {
        var random = SplitMix64(state: seed &* 32_452_843 &+ world.now)
        var at = random.within(100_000_000...1_500_000_000)
        while at < schedule.trouble {
            let span = min(random.within(50_000_000...7_000_000_000), schedule.trouble - at)
            let isHanging = random.happens(500)
            for node in Self.drawIll(&random, of: Array(world.nodes.indices)) {
                let kind: FaultKind =
                    isHanging ? .hangingDisk(.node(node), span: span) : .fullDisk(.node(node), span: span)
                world.after(.nanoseconds(Int64(at))) { if !$0.isRepaired { $0.perform(kind) } }
            }
            at += random.within(500_000_000...4_000_000_000)
        }
    }

    private static func drawIll(_ random: inout SplitMix64, of nodes: [Int]) -> [Int] {
        let areAll = random.happens(500)
        let ill = nodes.filter { _ in random.happens(500) }
        return areAll || ill.isEmpty ? nodes : ill
    }

    /// Fails disks in a healthy cluster.
    /// - Returns: the violation, or nil.
    func standStill(_ world: ClusterWorld) -> String? {
        guard settings.hasVIP, let owner = world.owners.first, let term = world.leaderTerm else { return nil }
        // A node whose disk was wiped in this term can't vote in the next, so a move would need an extra election.
        guard world.nodes.allSatisfy({ $0.member?.votesFromTerm ?? 0 <= term + 1 }) else { return nil }
        var random = SplitMix64(state: seed &* 49_979_687 &+ world.now)
        let voters = world.voters
        let ill = Self.drawIll(&random, of: voters)
        let isHanging = random.happens(500)
        // Nobody can be elected.
        let isFixed = voters.count - ill.count <= voters.count / 2
        world.logEvent("the disks of \(ill.map { "n\($0)" }) \(isHanging ? "hang" : "are full")")
        for node in ill { (world.nodes[node].disk.hangs, world.nodes[node].disk.refuses) = (isHanging, !isHanging) }
        defer {
            world.logEvent("disks work again")
            for node in ill { (world.nodes[node].disk.hangs, world.nodes[node].disk.refuses) = (false, false) }
        }
        world.propose(.setWeight(settings.servers[0], weight: 5), at: voters[Int(random.below(UInt64(voters.count)))])
        // Wait until the nodes detect the fault.
        if let failure = serve(world, for: .seconds(isHanging ? 7 : 3), by: isFixed ? owner : nil) { return failure }
        if let failure = verify(world, .down, owner: isFixed ? owner : nil) { return failure }
        if isFixed, voters.count > 1 {
            for node in world.nodes.indices { world.isolate(node) }
            world.run(.milliseconds(Int(random.within(50...1500))))
            world.heal()
            // After a short cut the lease may end before the next answers are there.
            world.run(.milliseconds(300))
            if !world.run(atMost: .milliseconds(300), until: { $0.owners == [owner] }) {
                return world.violation ?? "n\(owner) doesn't come back after a cut, and no other can: \(world.portrait)"
            }
        }
        return verify(world, .up, owner: isFixed ? owner : nil)
    }

    /// Requires that the VIP stays served.
    /// - Parameter owner: the required owner; nil if the VIP may move.
    private func serve(_ world: ClusterWorld, for span: Duration, by owner: Int?) -> String? {
        var gap = Duration.zero
        for _ in 0..<Int(span / Self.pollInterval) {
            world.run(Self.pollInterval)
            if let violation = world.violation { return violation }
            if let owner, world.owners != [owner] {
                return "n\(owner) loses the VIP to a disk, and no other node can be elected: \(world.portrait)"
            }
            gap = world.owners.isEmpty ? gap + Self.pollInterval : .zero
            if gap > Self.gapMax { return "nobody has the VIP for \(gap), only because of disks: \(world.portrait)" }
        }
        return nil
    }

    /// The leader must adopt a health change that all nodes observe.
    private func verify(_ world: ClusterWorld, _ health: Health, owner: Int?) -> String? {
        let isChecked = { (server: ServerID) in
            world.leader.map { world.nodes[$0].member?.table[server]?.admin != .maint } ?? false
        }
        guard let server = settings.servers.first(where: isChecked) else { return nil }
        for node in world.nodes.indices { world.observe(server, health, at: node) }
        if let failure = serve(world, for: .milliseconds(600), by: owner) { return failure }
        guard let leader = world.leader, world.health(server, at: leader) != health else { return nil }
        return "n\(leader) doesn't know that \(server) is \(health): \(world.portrait)"
    }
}
