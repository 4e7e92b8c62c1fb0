// DisksTests: full, hanging and outdated disks, and members that fail repeatedly.

import Testing

@testable import Gossip
@testable import Simulation

extension ClusterWorld {
    fileprivate func fill(_ nodes: [Int]) { for node in nodes { self.nodes[node].disk.refuses = true } }

    fileprivate func clear() { for node in nodes { node.disk.refuses = false } }

    /// Proposes a change and returns its outcome.
    fileprivate func change(_ weight: Int, at node: Int) -> Outcome? {
        let request = propose(.setWeight(settings.servers[0], weight: weight), at: node)
        run(.seconds(6))
        return answers.last { $0.request == request }?.outcome
    }
}

@Suite("Bad disks") struct BadDiskTests {
    @Test("a leader with a full disk hands over to an electable node, and grants no votes", arguments: 1...4)
    func leaderHandsOver(_ seed: UInt64) throws {
        let world = ClusterWorld.settled(seed: seed, .allGated)
        let leader = try world.someLeader()
        let start = world.now
        world.fill([leader])
        world.propose(.setWeight(world.settings.servers[0], weight: 3), at: (leader + 1) % 3)
        #expect(world.run(atMost: .seconds(3)) { $0.owners.count == 1 && $0.owners != [leader] }, "\(world.portrait)")
        let gap = try #require(world.gap(since: start, from: leader))
        #expect(gap < .milliseconds(20), "nobody owned the VIP for \(gap)")
        world.crash(try world.someLeader())
        world.run(.seconds(4))
        #expect(!world.hasLeader, "two votes are a majority, and one can't be written")
        world.clear()
        #expect(world.run(atMost: .seconds(2)) { $0.isServed }, "\(world.portrait)")
        #expect(world.violation == nil)
    }

    @Test(
        "with all disks full the owner stays, health is still agreed, and only changes are refused",
        arguments: [1, 3, 5])
    func ownerStays(_ members: Int) throws {
        var settings = ClusterSettings()
        settings.members = members
        let world = ClusterWorld.settled(seed: 2, settings)
        let (leader, server) = (try world.someLeader(), settings.servers[1])
        for node in world.nodes.indices { world.observe(server, .up, at: node) }
        world.run(.milliseconds(300))
        let changes = world.ownership.count
        world.fill(Array(world.nodes.indices))
        #expect(world.change(7, at: leader).map { $0 != .done } ?? false)
        for node in world.nodes.indices { world.observe(server, .down, at: node) }
        world.run(.milliseconds(300))
        #expect(world.health(server, at: leader) == .down)
        guard case .unacknowledged(let reason)? = world.change(8, at: leader) else {
            Issue.record("a change is done without a disk")
            return
        }
        #expect(reason.contains("n\(leader)") && reason.contains("no space left on device"), "\(reason)")
        #expect(world.nodes[leader].member?.handoverProblem(to: nil, now: world.local(leader)) != nil)
        #expect(world.ownership.count == changes && world.owners == [leader])
        world.clear()
        world.run(.milliseconds(500))
        #expect(world.nodes.indices.allSatisfy { world.health(server, at: $0) == .down }, "agreed on at once")
        #expect(world.change(9, at: leader) == .done)
        #expect(world.hasConverged && world.ownership.count == changes && world.violation == nil)
    }

    @Test("the error for an unacknowledged change names the failing disk") func namesTheDisk() throws {
        let world = ClusterWorld.settled(seed: 4, .allGated)
        let leader = try world.someLeader()
        let (failing, asked) = ((leader + 1) % 3, (leader + 2) % 3)
        world.fill([leader, failing])
        guard case .unacknowledged(let reason)? = world.change(7, at: asked) else {
            Issue.record("a change is done without a majority's disks")
            return
        }
        #expect(reason.contains("n\(failing)"), "\(reason)")
    }

    @Test("the owner returns after a partition, although no disk can store a vote") func outlastsACut() throws {
        let world = ClusterWorld.settled(seed: 5, .allGated)
        let leader = try world.someLeader()
        world.fill([0, 1, 2])
        _ = world.change(7, at: leader)
        for node in 0..<3 { world.isolate(node) }
        world.run(.seconds(3))
        #expect(world.owners.isEmpty, "it can't know that it is the only one")
        world.heal()
        #expect(world.run(atMost: .milliseconds(600)) { $0.owners == [leader] }, "\(world.portrait)")
        // Deaf, it must not keep the others from electing one when they can.
        for node in 0..<3 where node != leader { world.cut[node][leader] = true }
        world.run(.seconds(1))
        world.clear()
        #expect(world.run(atMost: .seconds(1)) { $0.owners.count == 1 && $0.owners != [leader] }, "\(world.portrait)")
        #expect(world.violation == nil)
    }

    @Test("earlier versions read the summary of a node that can't write as a follower's")
    func summaryIsReadable() {
        var summary = Summary(
            term: 2, role: .follower, leader: nil, owner: nil, applied: 0, configuration: 1, sections: [],
            condition: Summary.Condition(answersClients: true, reachesGateway: true, reach: 2, hasGate: false),
            isRecovering: false, drainedTerm: 0, released: 0, stamp: 1, echo: 0, echoAge: .zero, known: [])
        summary.condition.canWrite = false
        let bytes = Message.summary(summary).encode()
        #expect(Message.decode(bytes) == .summary(summary))
        #expect(bytes[2] == 0x20 && Role(code: 0x20) == nil)
    }
}

@Suite("Lives and losses") struct LossesTests {
    /// - Parameter laggardRuns: it has last heard of the others when they remembered.
    @Test("when most disks are lost, the state on any remaining disk is kept", arguments: [false, true])
    func mostDisksAreLost(laggardRuns: Bool) throws {
        var settings = ClusterSettings()
        settings.members = 5
        let world = ClusterWorld.settled(seed: 3, settings)
        let knowing = try world.someLeader()
        let lagging = (knowing + 1) % 5
        if laggardRuns { world.isolate(lagging) } else { world.crash(lagging) }
        world.propose(.setWeight(settings.servers[0], weight: 77), at: knowing)
        try #require(world.run(atMost: .seconds(1)) { $0.answers.last?.outcome == .done })
        for node in world.nodes.indices where node != lagging { world.crash(node) }
        for node in world.nodes.indices where node != knowing && node != lagging { world.nodes[node].disk.replace() }
        // For a while, only summaries from the up-to-date node get through.
        world.sieve = { message, from, to in
            if case .summary = message { laggardRuns && to == lagging } else { from == knowing }
        }
        world.heal()
        for node in world.nodes.indices { world.start(node) }
        world.run(.seconds(2))
        #expect(world.leader == nil, "\(world.portrait)")
        world.sieve = nil
        let isKept = world.run(atMost: .seconds(4)) {
            $0.nodes.allSatisfy { $0.member?.table[settings.servers[0]]?.weight == 77 }
        }
        #expect(isKept, "\(world.portrait)")
        #expect(world.violation == nil)
    }

    @Test("a node that lost the state of an earlier run doesn't vote until it is up to date") func forgets() throws {
        let world = ClusterWorld.settled(seed: 3, .allGated)
        let leader = try world.someLeader()
        let (forgetful, other) = ((leader + 1) % 3, (leader + 2) % 3)
        // It can't be brought up to date, so with the leader gone there is no majority.
        world.setLink(leader, forgetful, up: false)
        world.setLink(other, forgetful, up: false)
        world.step(forgetful, .forgotten(boot: world.nodes[forgetful].boot))
        world.run(.seconds(1))
        let stored = world.nodes[forgetful].disk.durable
        #expect(stored.votesFromTerm == nil && stored.votedFor == nil, "also after a restart")
        world.crash(leader)
        world.heal()
        world.run(.seconds(3))
        #expect(!world.hasLeader, "\(world.portrait)")
        world.start(leader)
        #expect(world.run(atMost: .seconds(3)) { $0.hasConverged && $0.nodes[forgetful].member?.isRecovering == false })
        #expect(world.violation == nil)
    }

    @Test("a preferred member that keeps crashing regains leadership later each time") func crashLoop() throws {
        var settings = ClusterSettings.allGated
        settings.leadership.priorities = [0, 0, 5]
        let world = ClusterWorld.settled(seed: 3, settings)
        for node in 0..<3 { world.step(node, .fitness(answersClients: true, reachesGateway: true)) }
        #expect(world.run(atMost: .seconds(14)) { $0.owners == [2] })
        for wait in [10, 20, 40] {
            world.crash(2)
            world.run(.seconds(2))
            world.start(2)
            world.step(2, .fitness(answersClients: true, reachesGateway: true))
            world.run(.seconds(wait - 1))
            #expect(world.owners.first.map { $0 != 2 } ?? false, "not before \(wait) s")
            #expect(world.run(atMost: .seconds(4)) { $0.owners == [2] }, "after \(wait) s")
        }
        #expect(world.violation == nil)
    }

    @Test("the hold-down doubles, is capped and expires") func trials() {
        var losses = Losses(memory: .seconds(100))
        func at(_ seconds: Int) -> Instant { Instant(nanoseconds: 0).advanced(by: .seconds(seconds)) }
        func holdDown(_ seconds: Int) -> Duration {
            losses.holdDown(.seconds(1), atMost: .seconds(6), now: at(seconds))
        }
        #expect(holdDown(0) == .seconds(1))
        for (second, expected) in [(1, 1), (2, 2), (3, 4), (4, 6), (50, 6)] {
            losses.record(now: at(second))
            #expect(holdDown(second) == .seconds(expected))
        }
        #expect(losses.count(within: .seconds(10), now: at(50)) == 1)
        #expect(holdDown(120) == .seconds(1))
    }
}
