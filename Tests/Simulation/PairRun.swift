// PairRun: a cluster of two under one fault at a time, and then `triad forget` (`simulator --pair`).
//
//   healthy ── a fault ── its repair ── … ── a node is lost amid changes ── the survivor forgets it ── an ending
//
// The world checks ownership and the log throughout, and SurvivorRun overlaps the faults. This run adds how long clients
// are unserved, and that the survivor has every acknowledged change.

import Gossip

final class PairRun {
    private enum Fault: CaseIterable {
        case standbyDies, standbyStalls, firewall, ownerDies, ownerStalls, ownerIsUnplugged, powerCut, splitAtBoot
        case loneOwnerPauses
    }

    private enum Ending: CaseIterable { case oldDiskReturns, emptyDiskJoins, splitHeals, bothForget }

    /// An owner that gives way drops the VIP within this time, and its announcement is corrected.
    private static let blink = Duration.milliseconds(10)

    private let world: ClusterWorld
    private var random: SplitMix64
    private var changes: [(request: RequestID, server: ServerID)] = []

    /// - Parameter adjust: changes the settings that the seed has drawn.
    init(seed: UInt64, logging: EventLogging = .silent, adjust: (inout ClusterSettings) -> Void = { _ in }) {
        random = SplitMix64(state: seed &* 32_452_867 &+ 31)
        var settings = ClusterSettings.drawn(seed, members: 2)
        settings.hasLink = true
        settings.sealed = false
        settings.noise = Noise()
        settings.fencing = .gate
        settings.gated = [true, true]
        adjust(&settings)
        world = ClusterWorld(seed: seed, settings, logging: logging)
        world.isRepaired = true
    }

    /// - Returns: the violation, if any.
    func run() -> String? {
        world.logEvent(world.settings.summary)
        settle()
        for _ in 0..<random.within(1...3) where world.violation == nil {
            suffer(random.pick(Fault.allCases) ?? .firewall)
            settle()
        }
        if world.violation == nil { forget(random.pick(Ending.allCases) ?? .oldDiskReturns) }
        return world.violation
    }

    private var owner: Int { world.owners.first ?? 0 }
    private var both: [Roster.Node] { world.nodes[0].file.nodes }

    /// The router sends to a node that has the VIP.
    private var isServed: Bool {
        world.link?.routerEntry.map { world.isOwner($0) && world.link?.isUnplugged[$0] == false } ?? false
    }

    private func fail(_ text: String) { world.checks.fail("\(text): \(world.portrait)") }

    // MARK: Time

    /// - Returns: the longest time in which clients weren't served.
    @discardableResult
    private func run(_ span: Duration, until condition: () -> Bool = { false }) -> Duration {
        let end = world.now + UInt64(span.nanoseconds)
        var servedAt = world.now
        var longest: UInt64 = 0
        while world.violation == nil, world.now < end, !condition() {
            let second = world.now / 1_000_000_000
            world.run(.milliseconds(2))
            if world.now / 1_000_000_000 != second { world.tendSurvivors() }
            if isServed { servedAt = world.now }
            longest = max(longest, world.now - servedAt)
        }
        return .nanoseconds(longest)
    }

    private func expect(_ what: String, gapAtMost limit: Duration, within span: Duration = .seconds(3)) {
        let gap = run(span + .milliseconds(random.below(1_000)))
        if gap > limit { fail("clients are unserved for \(gap) when \(what)") }
    }

    private func settle() {
        run(.seconds(30)) { world.hasConverged && world.nodes.allSatisfy { $0.member?.isForced == false } }
        if !world.hasConverged { fail("the pair doesn't settle") }
        // The test of the link, and the exchange of its result.
        run(.milliseconds(2_500 + random.below(1_000)))
    }

    // MARK: Faults

    private func suffer(_ fault: Fault) {
        let first = owner
        let second = 1 - first
        world.logEvent("fault: \(fault), n\(first) has the VIP")
        let moves = world.ownership.count
        switch fault {
        case .standbyDies: world.crash(second)
        case .standbyStalls: world.stall(second)
        case .firewall: world.isolate(first)
        case .ownerDies: world.crash(first)
        case .ownerStalls: if random.happens(500) { world.stall(first) } else { world.freeze(first, whole: false) }
        case .ownerIsUnplugged: unplug(first)
        case .powerCut: return cutPower()
        case .splitAtBoot: return splitAtBoot()
        case .loneOwnerPauses: return pauseLoneOwner()
        }
        let keepsOwner = [.standbyDies, .standbyStalls, .firewall].contains(fault)
        expect("\(fault)", gapAtMost: keepsOwner ? .zero : .seconds(1), within: .seconds(random.within(2...6)))
        // Gossip may return later than the VIP's link.
        if fault == .ownerIsUnplugged, random.happens(500) {
            healLink()
            expect("a cut-off owner returns behind a firewall", gapAtMost: Self.blink)
            if world.owners != [second] { fail("the wrong owner has given way") }
        }
        repair()
        expect("\(fault) ends", gapAtMost: keepsOwner ? .zero : Self.blink)
        if keepsOwner, world.ownership.count != moves { fail("the VIP moves although its owner has no fault") }
        if !keepsOwner, world.owners != [second] { fail("the VIP returns to n\(first)") }
    }

    private func unplug(_ node: Int) {
        world.isolate(node)
        world.link?.isUnplugged[node] = true
    }

    /// Both nodes still reach the router.
    private func split() {
        world.isolate(0)
        world.link?.isBlocked = [[true, true], [true, true]]
    }

    private func healLink() {
        world.link?.isUnplugged = [false, false]
        world.link?.isBlocked = [[false, false], [false, false]]
    }

    private func repair() {
        healLink()
        world.heal()
        for node in 0...1 {
            world.thaw(node)
            world.start(node)
        }
    }

    private func cutPower() {
        for node in 0...1 { world.crash(node) }
        world.link?.offlineMs += Int64(random.below(400)) * 86_400_000
        world.start(Int(random.below(2)))
        expect("one machine boots", gapAtMost: .seconds(3), within: .seconds(4))
        repair()
        expect("the other machine boots", gapAtMost: .zero)
    }

    /// The owner's hold lapses while it carries on, so it must ask the link before it serves again.
    private func pauseLoneOwner() {
        let first = owner
        world.crash(1 - first)
        run(.milliseconds(random.below(2_000)))
        world.stall(first)
        run(world.nodes[first].timing.lease + .milliseconds(random.below(100)))
        world.thaw(first)
        expect("a lone owner resumes", gapAtMost: .seconds(3), within: .seconds(4))
        repair()
    }

    /// Both find the VIP vacant, so neither has carried on.
    private func splitAtBoot() {
        for node in 0...1 { world.crash(node) }
        split()
        for node in 0...1 { world.start(node) }
        run(.milliseconds(2_000 + random.below(1_000)))
        healLink()
        let moves = world.ownership.count
        expect("two lone owners meet", gapAtMost: .milliseconds(100), within: .milliseconds(1_200))
        if world.owners.count != 1 || world.ownership.count != moves + 1 { fail("not exactly one owner gives way") }
        repair()
    }

    // MARK: Forgetting

    private func forget(_ ending: Ending) {
        let survivor = Int(random.below(2))
        let lost = 1 - survivor
        world.logEvent("ending: \(ending), n\(survivor) survives")
        for _ in 0..<random.within(1...4) {
            change(at: Int(random.below(2)))
            world.run(.microseconds(random.below(3_000)))
        }
        if [.splitHeals, .bothForget].contains(ending) { split() } else { world.crash(lost) }
        world.link?.hasForgotten = true
        if random.happens(300) { restart(survivor) }
        forgetPartner(of: survivor)
        let kept = changes.filter { change in world.answers.contains { $0 == (change.request, .done) } }
        for change in kept where world.nodes[survivor].member?.table[change.server] == nil {
            fail("the acknowledged \(change.server) is lost")
        }
        expectCommit(at: survivor)
        switch ending {
        case .oldDiskReturns, .splitHeals: returnWithOldDisk(lost, healsSplit: ending == .splitHeals)
        case .emptyDiskJoins: join(lost)
        case .bothForget: forgetEachOther(lost)
        }
    }

    private func change(at node: Int) {
        let server = ServerID(backend: "api", server: "added_\(changes.count)")
        if let request = world.propose(.add(server, address: "10.0.0.1:80"), at: node) {
            changes.append((request, server))
        }
    }

    private func expectCommit(at node: Int) {
        change(at: node)
        run(.seconds(1))
        if !world.answers.contains(where: { $0.request == changes.last?.request && $0.outcome == .done }) {
            fail("n\(node) commits no change")
        }
    }

    private func restart(_ node: Int) {
        world.crash(node)
        world.start(node)
    }

    private func isAlone(_ node: Int) -> Bool {
        world.nodes[node].member.map { $0.configuration.peers.isEmpty && $0.hasAppliedOwnTerm } ?? false
    }

    /// The node may lose power at any step, and the operator then repeats the command. Its file still lists both nodes.
    private func forgetPartner(of node: Int) {
        let isAllowed = { [self] in world.nodes[node].member?.forgetObstacle(now: world.local(node)) == nil }
        if random.happens(300) {
            run(.seconds(5), until: isAllowed)
            world.step(node, .forgetPartner)
            world.run(.microseconds(random.below(2_000)))
            restart(node)
        }
        run(.seconds(5)) { isAllowed() || isAlone(node) && world.isOwner(node) }
        world.step(node, .wanted(both))
        let moves = world.ownership.count { $0.node == node }
        world.step(node, .forgetPartner)
        run(.seconds(3))
        if !isAlone(node) || world.nodes[node].member?.isForced == true { fail("n\(node) doesn't continue alone") }
        if world.ownership.count(where: { $0.node == node }) != moves { fail("n\(node) drops the VIP to forget") }
    }

    private func returnWithOldDisk(_ node: Int, healsSplit: Bool) {
        repair()
        world.step(node, .wanted(both))
        expect("a forgotten node returns", gapAtMost: healsSplit ? .milliseconds(1_200) : .zero)
        if world.nodes[node].member?.wasForgotten != true { fail("n\(node) doesn't learn that it was removed") }
        if !isAlone(1 - node) || world.owners != [1 - node] { fail("n\(node) is back without a join") }
        world.crash(1 - node)
        restart(node)
        run(.seconds(6))
        if !world.owners.isEmpty { fail("n\(node) serves, although it knows of its removal") }
    }

    private func join(_ node: Int) {
        world.nodes[node].disk.replace()
        world.link?.records[node] = SurvivorRecord()
        world.start(node)
        world.step(node, .wanted(both))
        expect("a new machine joins", gapAtMost: .zero, within: .seconds(5))
        if !world.nodes.allSatisfy({ $0.member?.isPair == true }) { return fail("n\(node) doesn't join") }
        expectCommit(at: node)
        settle()
        suffer(.ownerDies)
    }

    private func forgetEachOther(_ rival: Int) {
        world.rival = rival
        forgetPartner(of: rival)
        expectCommit(at: rival)
        let logs = { [self] in world.nodes.map { [$0.member?.term, $0.member?.log.lastIndex, $0.member?.table.digest] }
        }
        run(.seconds(2))
        let before = logs()
        repair()
        run(.seconds(12))
        if logs() != before { fail("two clusters change each other's logs") }
        for node in 0...1 where world.nodes[node].member?.hasRivalCluster(now: world.local(node)) != true {
            fail("n\(node) doesn't report the conflict")
        }
    }
}
