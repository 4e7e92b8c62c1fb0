// ForcedRun: a cluster loses its majority, and an operator repairs it as the runbook says (`simulator --forced`).
//
//   a majority loses power ── force-leader ── the machines return, with their disks or empty ones ── all is well
//
// The world checks ownership and the log throughout. This run adds service: the forced node has the VIP without a break
// until a leader is elected, and in a repair without further faults it never loses the VIP at all.

import Gossip

final class ForcedRun {
    /// A further fault during the repair.
    private enum Mishap: CaseIterable {
        /// The forced node has missed the last changes.
        case staleLog
        case packetLoss
        case slowDisks
        /// The forced node can't write, so it can't be elected.
        case failedDisk
        /// The forced node and one other node hear each other only through the rest.
        case cutLink
        /// The forced node restarts, and the operator repeats the command.
        case restart
        /// A machine that has returned loses power again.
        case relapse
    }

    private let world: ClusterWorld
    private var random: SplitMix64
    private let mishaps: [Mishap]
    private let forced: Int
    /// The machines that are off, in the order of their return.
    private var lost: [Int] = []
    /// The number of terms that had a leader when the node was forced.
    private var termsBefore = 0

    /// - Parameter adjust: changes the settings that the seed has drawn.
    init(
        seed: UInt64, members: Int, logging: EventLogging = .silent, adjust: (inout ClusterSettings) -> Void = { _ in }
    ) {
        var random = SplitMix64(state: seed &* 49_979_687 &+ 23)
        let mishaps = random.happens(400) ? [] : Mishap.allCases.filter { _ in random.happens(300) }
        var settings = ClusterSettings.drawn(seed, members: members)
        if !mishaps.contains(.packetLoss) { settings.noise = Noise() }
        if mishaps.contains(.slowDisks) { settings.slowDisks(seed) }
        adjust(&settings)
        world = ClusterWorld(seed: seed, settings, logging: logging)
        forced = Int(random.below(UInt64(members)))
        self.mishaps = mishaps
        self.random = random
    }

    /// - Returns: the violation, if any.
    func run() -> String? {
        world.logEvent("\(world.settings.summary); mishaps: \(mishaps)")
        loseMajority()
        force()
        let changes = world.ownership.count
        if mishaps.contains(.failedDisk) { world.nodes[forced].disk.refuses = true }
        if mishaps.contains(.cutLink), let other = random.pick(lost) { world.setLink(forced, other, up: false) }
        repair()
        if mishaps.isEmpty, world.ownership.count != changes { fail("the VIP moves in a repair without faults") }
        return world.violation
    }

    private func fail(_ text: String) { world.checks.fail("\(text): \(world.portrait)") }

    // MARK: The loss

    private func loseMajority() {
        let count = world.nodes.count
        let others = world.nodes.indices.filter { $0 != forced }.map { (node: $0, order: random.next()) }
        let lostCount = Int(random.within(UInt64(count / 2 + 1)...UInt64(count - 1)))
        lost = others.sorted { $0.order < $1.order }.prefix(lostCount).map(\.node)
        settle(world.nodes.indices.map(\.self))
        let isStale = mishaps.contains(.staleLog)
        if isStale {
            world.isolate(forced)
            world.run(.seconds(3))
            world.propose(.setWeight(world.settings.servers[0], weight: 7), at: lost[0])
            world.run(.seconds(1))
            settle(others.map(\.node))
        }
        for node in lost { world.crash(node) }
        world.heal()
        // The world's checks assume that no committed entry is lost, so a stale survivor needs the other disks.
        for node in lost.suffix(isStale ? 1 : count) where random.happens(600) {
            world.logEvent("n\(node)'s disk is replaced")
            world.nodes[node].disk.replace()
        }
    }

    /// Waits until these nodes have stored all committed entries.
    private func settle(_ nodes: [Int]) {
        let isSettled = world.run(atMost: .seconds(30)) { $0.isServed && nodes.allSatisfy(hasEverything) }
        if !isSettled { fail("the cluster doesn't settle before the loss") }
    }

    private func hasEverything(_ node: Int) -> Bool {
        guard world.nodes[node].disk.pendingOperations == 0, let member = world.nodes[node].member else { return false }
        let committed = UInt64(world.checks.committed.count)
        return !member.isRecovering && member.term == world.leaderTerm && member.log.lastIndex == committed
    }

    private func force() {
        world.run(world.settings.timing.silence * 2 + .milliseconds(500))
        if let problem = world.nodes[forced].member?.forceProblem(now: world.local(forced)) {
            return fail("n\(forced) refuses to be forced (\(problem))")
        }
        termsBefore = world.checks.leaders.count
        world.step(forced, .forceLeader)
        world.run(.milliseconds(100))
        if world.owners != [forced] { fail("n\(forced) doesn't take the VIP") }
    }

    // MARK: The repair

    private func repair() {
        var relapses = mishaps.contains(.relapse)
        var restarts = mishaps.contains(.restart)
        while !lost.isEmpty, world.violation == nil {
            let node = lost.removeFirst()
            world.start(node)
            if !lost.isEmpty, random.happens(400) {
                serve(for: .milliseconds(Int64(random.below(300))))
                continue
            }
            serve(for: .seconds(3))
            if canElect {
                awaitLeader()
                continue
            }
            // A second operator, who doesn't know of the first.
            if !world.isCut(from: forced, to: node), !wasElected { world.step(node, .forceLeader) }
            if !wasElected, exchange(&restarts, with: false) {
                world.crash(forced)
                world.start(forced)
                force()
            }
            if !wasElected, exchange(&relapses, with: false) {
                world.crash(node)
                lost.append(node)
            }
        }
        world.repairAll()
        awaitLeader()
        if !world.run(atMost: .seconds(20), until: { $0.hasConverged }) { fail("the repaired nodes differ") }
        if world.nodes.contains(where: { $0.member?.isForced == true }) { fail("a node stays forced") }
    }

    private var wasElected: Bool { world.checks.leaders.count > termsBefore }

    /// A node reaches a majority that has its state and working disks, or all machines run.
    private var canElect: Bool {
        let voters = world.nodes.indices.filter {
            world.nodes[$0].member?.isRecovering == false && !world.nodes[$0].disk.refuses
        }
        let votes = voters.map { candidate in voters.count { !world.isCut(from: candidate, to: $0) } }.max() ?? 0
        let isComplete = lost.isEmpty && !mishaps.contains(.failedDisk) && !mishaps.contains(.cutLink)
        return votes * 2 > world.nodes.count || isComplete
    }

    private func awaitLeader() {
        for _ in 0..<200 where !hasLeasedOwner { serve(for: .milliseconds(100)) }
        if !hasLeasedOwner { fail("no leader has the VIP although a majority can vote") }
    }

    private var hasLeasedOwner: Bool {
        world.isServed && world.leader.flatMap { world.nodes[$0].member?.isForced } == false
    }

    /// Runs the world, and checks that clients are served meanwhile.
    private func serve(for span: Duration) {
        let changes = world.ownership.count
        world.run(atMost: span) { [self] world in !wasElected && world.ownership.count != changes || world.owners == []
        }
        guard world.owners != [forced] || !wasElected && world.ownership.count != changes else { return }
        guard wasElected else { return fail("n\(forced) loses the VIP before a leader is elected") }
        // The new leader may have to wait for an earlier owner. With lost datagrams or slow disks, it may be deposed.
        let isDisturbed = mishaps.contains(.packetLoss) || mishaps.contains(.slowDisks)
        let gapMax: Duration = isDisturbed ? .seconds(10) : .seconds(2)
        if !world.run(atMost: gapMax, until: { !$0.owners.isEmpty }) { fail("the VIP has no owner for \(gapMax)") }
    }
}
