// SurvivorRun: a cluster with `withoutQuorum: "serve"` under overlapping faults of machines, gossip and the VIP's link
// (`simulator --survivor`).
//
//   healthy ── a fault ─┬─ a moment ──────────────────────────┬─▶ the next fault … ── all is repaired
//                       └─ a while, then the steady state ────┘
//
// The run keeps its own account of who must and who mustn't serve. It never asks a member whether it qualifies.

import Gossip

final class SurvivorRun {
    private enum Fault: CaseIterable {
        case crash, crashOwner, loseMajority, start, restart, freeze, stall
        case blockGossip, blockAllGossip, blockInbound, blockOutbound, unplug, split, hideOneWay, heal
        case loseInnerLink, loseInnerSwitch, restoreInnerLinks

        var needsInnerLink: Bool { [.loseInnerLink, .loseInnerSwitch, .restoreInnerLinks].contains(self) }
    }

    /// What the run knows about a node.
    private struct Account {
        /// Since when it has heard no gossip, while another owner would answer its probes.
        var aloneSince: UInt64?
        /// It has been alone for so long that it must have met the owner three times.
        var isLeftBehind = false
        /// When another owner would last have answered it.
        var metOwnerAt: UInt64 = 0
        var servesAlone = false
        /// How often it has begun to serve alone since the last fault.
        var takeovers = 0
    }

    private static let sample = Duration.milliseconds(50)
    private static let second: UInt64 = 1_000_000_000

    private let world: ClusterWorld
    private var random: SplitMix64
    /// The switch hides the nodes from each other from the start.
    private let isHidden: Bool
    /// No datagram is lost and no disk is slow, so nothing but the faults moves the VIP.
    private let isCalm: Bool
    /// How long the switch answers for an owner that has gone.
    private let switchMemory: Duration
    private var accounts: [Account]
    /// A node may have failed its test of the link.
    private var wasBlocked = false
    /// By pair of nodes: when they must no longer both answer.
    private var overlapEnds: [[UInt64?]]
    private var linkChangedAt: UInt64 = 0
    private var samples = 0

    /// - Parameter adjust: changes the settings that the seed has drawn.
    init(
        seed: UInt64, members: Int, logging: EventLogging = .silent, adjust: (inout ClusterSettings) -> Void = { _ in }
    ) {
        var random = SplitMix64(state: seed &* 67_867_967 &+ 29)
        var settings = ClusterSettings.drawn(seed, members: members)
        settings.hasLink = true
        settings.sealed = false
        if settings.fencing == .trust { settings.fencing = .wait }
        isCalm = random.happens(750)
        if isCalm { settings.noise = Noise() } else if random.happens(400) { settings.slowDisks(seed) }
        if random.happens(200) { settings.timing = .slow }
        settings.hasSingleServer = random.happens(500) && members != 2
        adjust(&settings)
        world = ClusterWorld(seed: seed, settings, logging: logging)
        // The model of the data plane would inject faults of its own.
        world.isRepaired = true
        if random.happens(250) { world.link?.hasInnerCarrier = Array(repeating: true, count: members) }
        switchMemory = random.happens(200) ? .milliseconds(random.below(9_000)) : .zero
        isHidden = random.happens(120)
        accounts = Array(repeating: Account(), count: members)
        overlapEnds = Array(repeating: Array(repeating: nil, count: members), count: members)
        self.random = random
    }

    /// - Returns: the violation, if any.
    func run() -> String? {
        world.logEvent("\(world.settings.summary); hidden: \(isHidden), calm: \(isCalm), switch: \(switchMemory)")
        if isHidden { for node in all { block(node, both: true) } }
        if !run(atMost: .seconds(30), until: { world.hasConverged }) { fail("the cluster doesn't settle") }
        run(.seconds(isCalm ? 3 : 5))
        if isCalm, !isHidden, switchMemory == .zero, random.happens(300) { timeTakeover() }
        let faults = Fault.allCases.filter { hasInnerLink || !$0.needsInnerLink }
        for _ in 0..<random.within(3...7) where world.violation == nil {
            inject(random.pick(faults) ?? .heal)
            if random.happens(600) { run(.milliseconds(random.below(2_000))) } else { checkSteadyState() }
        }
        inject(.heal)
        for node in all { world.start(node) }
        let isRepaired = run(atMost: .seconds(30)) { world.hasConverged && loneOwners.isEmpty }
        if !isRepaired { fail("the repaired cluster doesn't settle") }
        checkRouter()
        return world.violation
    }

    private var all: Range<Int> { world.nodes.indices }
    private var hasInnerLink: Bool { world.link?.hasInnerCarrier != nil }
    private func hasAllLinks(_ node: Int) -> Bool { world.link?.hasInnerCarrier?[node] != false }
    private var silence: Duration { world.settings.timing.silence }
    private var running: [Int] { all.filter { world.nodes[$0].member != nil } }
    private var loneOwners: [Int] { all.filter { accounts[$0].servesAlone } }
    private var servingOwners: [Int] { world.owners.filter { world.link?.isUnplugged[$0] == false } }

    private func fail(_ text: String) { world.checks.fail("\(text): \(world.portrait)") }

    // MARK: Faults

    private func inject(_ fault: Fault) {
        let victim = random.happens(400) ? world.owners.first : nil
        let node = victim ?? Int(random.below(UInt64(all.count)))
        world.logEvent("fault: \(fault), n\(node)")
        for node in all { accounts[node].takeovers = 0 }
        switch fault {
        case .crash: world.crash(node)
        case .crashOwner: for owner in world.owners { world.crash(owner) }
        case .loseMajority: while running.count * 2 > all.count, let lost = random.pick(running) { world.crash(lost) }
        case .start: for node in all where random.happens(600) { world.start(node) }
        case .restart:
            if random.happens(500) { world.killMain(node) } else { world.killAll(node) }
            run(.milliseconds(random.below(500)))
            world.start(node)
        case .freeze, .stall:
            if fault == .stall { world.stall(node) } else { world.freeze(node, whole: random.happens(500)) }
            run(.milliseconds(random.below(3_000)))
            world.thaw(node)
            linkChangedAt = world.now
        case .blockGossip: world.isolate(node)
        case .blockAllGossip: for node in all { world.isolate(node) }
        case .blockInbound: for other in all where other != node { world.cut[other][node] = true }
        case .blockOutbound: for other in all where other != node { world.cut[node][other] = true }
        case .unplug:
            world.isolate(node)
            world.link?.isUnplugged[node] = true
        case .split:
            world.isolate(node)
            block(node, both: true)
        case .hideOneWay: block(node, both: false)
        case .loseInnerLink: world.setInnerCarrier(of: node, false)
        case .loseInnerSwitch:
            for node in all {
                world.isolate(node)
                world.setInnerCarrier(of: node, false)
            }
        case .restoreInnerLinks:
            for node in all { world.setInnerCarrier(of: node, true) }
        case .heal:
            for node in all { world.setInnerCarrier(of: node, true) }
            world.heal()
            let healthy = LinkModel(nodes: all.count)
            world.link?.isUnplugged = healthy.isUnplugged
            if !isHidden { world.link?.isBlocked = healthy.isBlocked }
            linkChangedAt = world.now
        }
    }

    private func block(_ node: Int, both: Bool) {
        wasBlocked = true
        for other in all {
            world.link?.isBlocked[node][other] = true
            if both { world.link?.isBlocked[other][node] = true }
        }
    }

    // MARK: At all times

    private func run(_ span: Duration) { run(atMost: span) { false } }

    @discardableResult
    private func run(atMost span: Duration, until condition: () -> Bool) -> Bool {
        let end = world.now + UInt64(span.nanoseconds)
        while world.violation == nil, world.now < end {
            if condition() { return true }
            world.run(Self.sample)
            samples += 1
            if samples % 20 == 0 {
                world.tendSurvivors()
                if world.settings.hasSingleServer { checkServers() }
            }
            if let entry = world.link?.routerEntry, world.isOwner(entry) {
                world.link?.switchEntryEnd = world.now + UInt64(switchMemory.nanoseconds)
            }
            for node in all { account(for: node) }
            checkOverlaps()
        }
        return condition()
    }

    /// A node that has restarted is unfit until it has checked the servers again.
    private func checkServers() {
        for server in world.settings.servers {
            for node in running { world.observe(server, .up, at: node) }
        }
    }

    private func account(for node: Int) {
        let member = world.nodes[node].member
        let isAwake = member != nil && !world.nodes[node].isFrozen
        let others = world.owners.filter { $0 != node }
        var account = accounts[node]
        defer { accounts[node] = account }

        let hearsGossip = running.contains { $0 != node && !world.isCut(from: $0, to: node) }
        let meetsOwner = others.contains { world.link?.hearEachOther(node, $0) == true }
        let searches = isAwake && !hearsGossip && hasAllLinks(node)
        account.aloneSince = searches && meetsOwner ? account.aloneSince ?? world.now : nil
        let threeRounds = silence + .seconds(7)
        if let since = account.aloneSince, world.now - since > threeRounds.nanoseconds { account.isLeftBehind = true }
        if hearsGossip { account.isLeftBehind = false }

        let servesAlone = member?.servesAlone == true
        if servesAlone, !account.servesAlone {
            let vacancy = Duration.nanoseconds(world.now - account.metOwnerAt)
            if account.isLeftBehind, vacancy < silence + .seconds(2) {
                fail("n\(node) was left behind, and serves alone after only \(vacancy)")
            }
            account.isLeftBehind = false
            account.takeovers += 1
        }
        if isAwake, meetsOwner { account.metOwnerAt = world.now }
        account.servesAlone = servesAlone
        if servesAlone, isHidden, member?.carriesOn != true {
            fail("n\(node) serves alone on a link that hides the owner")
        }
        if account.takeovers > 3 { fail("n\(node) takes the VIP again and again") }
    }

    /// A kernel without a gate and without a fence keeps the address until it expires, which the world checks.
    private func checkOverlaps() {
        let owners = world.owners.filter { node in
            let fence = world.nodes[node].fence
            return fence.hasGate || !fence.isFrozen && !fence.isDead
        }
        for one in all {
            for other in all where other > one {
                guard owners.contains(one), owners.contains(other), world.link?.hearEachOther(one, other) == true
                else {
                    overlapEnds[one][other] = nil
                    continue
                }
                let end =
                    overlapEnds[one][other] ?? max(world.now + Self.second / 5, linkChangedAt + Self.second / 5 * 6)
                overlapEnds[one][other] = end
                if world.now > end { fail("n\(one) and n\(other) hear each other, and both keep the VIP") }
            }
        }
    }

    // MARK: In a steady state

    private func timeTakeover() {
        inject(hasInnerLink ? .loseInnerSwitch : .loseMajority)
        let places = all.count + (hasInnerLink ? 2 : 0)
        let limit = silence + .milliseconds(850 + 100 * places)
        if !run(atMost: limit, until: { !loneOwners.isEmpty }) { fail("no node serves alone after \(limit)") }
    }

    private func checkSteadyState() {
        run(silence + .seconds(1))
        if let next = random.pick(world.settings.servers) { world.drainSelectedServer(for: next) }
        run(silence + switchMemory + .seconds(4))
        let changes = world.ownership.count
        run(.seconds(3))
        if wasBlocked { return }
        if isCalm, world.ownership.count != changes { fail("the VIP moves without a fault") }
        let connected = running.filter { node in
            running.contains { $0 != node && !world.isCut(from: node, to: $0) && !world.isCut(from: $0, to: node) }
        }
        let hasMajority = connected.count * 2 > all.count
        let isOnlyLeader = { [self] in loneOwners.allSatisfy { world.link?.isUnplugged[$0] == true } }
        if hasMajority, !run(atMost: .seconds(20), until: isOnlyLeader) {
            fail("a node serves alone beside a majority")
        }
        let mustBeServed = hasMajority || running.contains(where: isFitSurvivor)
        if mustBeServed, !run(atMost: .seconds(isCalm ? 1 : 20), until: { !servingOwners.isEmpty }) {
            fail("no node serves")
        }
        checkRouter()
    }

    private func isFitSurvivor(_ node: Int) -> Bool {
        let heard = running.count { $0 == node || !world.isCut(from: $0, to: node) }
        return heard * 2 <= all.count && world.link?.isUnplugged[node] == false && hasAllLinks(node)
    }

    /// A node that was hidden from the leader may leave its address in the cache until the leader's regular announcement.
    private func checkRouter() {
        let isRight = { [self] in servingOwners.count != 1 || servingOwners.first == world.link?.routerEntry }
        if !run(atMost: .milliseconds(wasBlocked ? 11_000 : 1_200), until: isRight) {
            fail("the router sends to a node without the VIP")
        }
    }
}
