// BackoffTests: elections that wait for disks, and members that let better owners go first.

import Testing

@testable import Gossip
@testable import Simulation

extension ClusterWorld {
    /// From now on that node's disk takes so long for each write, in milliseconds.
    fileprivate func slowDown(_ node: Int, toMs milliseconds: UInt64) {
        nodes[node].disk.lasting = milliseconds * 1_000_000...milliseconds * 1_000_000
    }

    fileprivate func hasOwned(_ node: Int) -> Bool { ownership.contains { $0.node == node && $0.isPresent } }

    fileprivate func reconfigure(_ rules: LeadershipRules) {
        settings.leadership = rules
        for node in nodes.indices {
            step(node, .reconfigured(servers: settings.servers, digest: 7, sections: [], leadership: rules))
        }
    }

    fileprivate func allAnswerClients() {
        for node in nodes.indices { step(node, .fitness(answersClients: true, reachesGateway: true)) }
    }
}

@Suite("Slow disks") struct SlowDiskTests {
    @Test("one of two voters has a slow disk", arguments: 1...8)
    func followerIsSlow(_ seed: UInt64) throws {
        let world = ClusterWorld.settled(seed: seed, .fenced(.trust))
        let leader = try world.someLeader()
        world.slowDown((leader + 1) % 3, toMs: 400)
        world.crash(leader)
        let before = world.campaigns
        #expect(world.run(atMost: .seconds(3)) { $0.isServed && $0.leader != leader }, "\(world.portrait)")
        #expect(world.campaigns - before <= 3)
        #expect(world.violation == nil)
    }

    @Test("a new cluster starts although all disks are slow", arguments: [3, 5])
    func allAreSlow(_ members: Int) {
        for seed in 1...8 {
            var settings = ClusterSettings()
            settings.members = members
            settings.slowDisks = Array(repeating: 300_000_000...500_000_000, count: members)
            let world = ClusterWorld(seed: UInt64(seed), settings)
            #expect(world.run(atMost: .seconds(6)) { $0.isServed }, "seed \(seed): \(world.portrait)")
            #expect(world.violation == nil)
        }
    }

    @Test("in a planned move to a slow disk, the old owner serves until the vote is stored", arguments: 1...4)
    func movesToSlowDisk(_ seed: UInt64) throws {
        let world = ClusterWorld.settled(seed: seed, .allGated)
        let leader = try world.someLeader()
        let target = (leader + 1) % 3
        world.slowDown(target, toMs: 700)
        let start = world.now
        world.step(leader, .requestHandover(to: MemberID(target)))
        #expect(world.run(atMost: .seconds(3)) { $0.owners == [target] }, "\(world.portrait)")
        let gap = try #require(world.gap(since: start, from: leader))
        #expect(gap < .milliseconds(20), "nobody owned the VIP for \(gap)")
        #expect(world.violation == nil)
    }

    @Test("a planned move completes on slow disks", arguments: 1...4)
    func movesOnSlowDisks(_ seed: UInt64) throws {
        let world = ClusterWorld.settled(seed: seed, .allGated)
        for node in world.nodes.indices { world.slowDown(node, toMs: 400) }
        let leader = try world.someLeader()
        world.step(leader, .requestHandover(to: MemberID((leader + 1) % 3)))
        #expect(world.run(atMost: .seconds(4)) { $0.owners == [(leader + 1) % 3] }, "\(world.portrait)")
        #expect(world.violation == nil)
    }

    @Test("a hung disk blocks only elections that need its vote, and only until it recovers")
    func diskHangs() throws {
        let world = ClusterWorld.settled(seed: 2, .fenced(.trust))
        let leader = try world.someLeader()
        let hanging = (leader + 1) % 3
        let term = world.term(leader)
        world.slowDown(hanging, toMs: 10_000)
        world.run(.seconds(3))
        #expect(world.leader == leader && world.term(leader) == term)
        world.crash(leader)
        #expect(!world.run(atMost: .seconds(3)) { $0.hasLeader }, "two votes are a majority, and one isn't on disk")
        let other = 3 - leader - hanging
        let awaited = world.nodes[other].member?.disksAwaited(now: world.local(other))
        #expect(awaited == [MemberID(hanging)], "it says whose disk is missing")
        // Storage says so after a while, and the disk answers later still.
        world.run(.seconds(2))
        world.step(hanging, .storageFailed(reason: "the disk has not answered for 5 s"))
        world.nodes[hanging].disk.lasting = nil
        #expect(world.run(atMost: .seconds(16)) { $0.isServed }, "\(world.portrait)")
        #expect(world.violation == nil)
    }
}

@Suite("Who goes first") struct DeferenceTests {
    private static func withWitness(_ witnesses: [Bool]) -> ClusterSettings {
        var settings = ClusterSettings.allGated
        settings.members = witnesses.count
        settings.gated = witnesses.map { _ in true }
        settings.leadership.votesOnly = witnesses
        return settings
    }

    @Test("a witness votes and never owns the VIP", arguments: 1...6)
    func witness(_ seed: UInt64) throws {
        let world = ClusterWorld(seed: seed, Self.withWitness([false, false, true]))
        for _ in 0..<4 {
            #expect(world.run(atMost: .seconds(4)) { $0.hasConverged }, "\(world.portrait)")
            let leader = try world.someLeader()
            #expect(leader != 2)
            let start = world.now
            world.crash(leader)
            #expect(world.run(atMost: .seconds(1)) { $0.isServed && $0.leader == 1 - leader }, "\(world.portrait)")
            #expect(world.now - start < 700_000_000)
            world.start(leader)
            world.run(.seconds(1))
        }
        #expect(!world.hasOwned(2) && world.violation == nil)
    }

    @Test("a leader that becomes a witness hands over at once, without a gap", arguments: 1...4)
    func leaderBecomesWitness(_ seed: UInt64) throws {
        let world = ClusterWorld.settled(seed: seed, .allGated)
        world.allAnswerClients()
        world.run(.milliseconds(300))
        let leader = try world.someLeader()
        let start = world.now
        // Its own hold goes on until another one has taken over, which the check of all others' holds forbids.
        let rules = LeadershipRules(votesOnly: (0..<3).map { $0 == leader })
        for node in world.nodes.indices {
            world.step(
                node, .reconfigured(servers: world.settings.servers, digest: 7, sections: [], leadership: rules))
        }
        #expect(world.run(atMost: .milliseconds(600)) { $0.isServed && $0.leader != leader }, "\(world.portrait)")
        let gap = try #require(world.gap(since: start, from: leader))
        #expect(gap < .milliseconds(20))
        #expect(world.violation == nil)
    }

    @Test("if only witnesses remain, one leads without the VIP until another node returns")
    func onlyWitnessesAreLeft() throws {
        let world = ClusterWorld(seed: 5, Self.withWitness([false, false, true, true, true]))
        #expect(world.run(atMost: .seconds(4)) { $0.hasConverged })
        world.crash(0)
        world.crash(1)
        #expect(world.run(atMost: .seconds(5)) { $0.hasLeader && $0.leader.map { $0 > 1 } ?? false })
        let request = world.propose(.setWeight(world.settings.servers[0], weight: 9), at: 3)
        world.run(.seconds(2))
        #expect(world.answers.contains { $0.request == request && $0.outcome == .done })
        #expect(world.owners.isEmpty)
        world.start(1)
        #expect(world.run(atMost: .seconds(3)) { $0.owners == [1] }, "\(world.portrait)")
        #expect(world.violation == nil)
    }

    @Test("a move of the VIP to a witness is refused") func refusesWitness() throws {
        let world = ClusterWorld(seed: 1, Self.withWitness([false, false, true]))
        #expect(world.run(atMost: .seconds(4)) { $0.hasConverged })
        let leader = try world.someLeader()
        let problem = world.nodes[leader].member?.handoverProblem(to: MemberID(2), now: world.local(leader))
        #expect(problem == "n2 only votes (votesOnly): it never owns the VIP")
        world.step(leader, .requestHandover(to: MemberID(2)))
        world.run(.seconds(1))
        #expect(world.leader == leader)
        #expect(world.nodes[2].member?.forceProblem(now: world.local(2)) != nil)
    }

    @Test("a node off the VIP's link isn't chosen while another one lives", arguments: 1...6)
    func offLink(_ seed: UInt64) throws {
        let world = ClusterWorld(seed: seed, .allGated)
        world.step(2, .vipLink(isHere: false))
        for _ in 0..<4 {
            world.allAnswerClients()
            #expect(world.run(atMost: .seconds(6)) { $0.hasConverged && $0.leader != 2 }, "\(world.portrait)")
            world.run(.seconds(1))
            let leader = try world.someLeader()
            world.crash(leader)
            #expect(world.run(atMost: .seconds(1)) { $0.isServed && $0.leader == 1 - leader }, "\(world.portrait)")
            world.start(leader)
            world.run(.seconds(1))
        }
        #expect(world.violation == nil)
    }

    @Test("if all nodes are off the VIP's link, a dead leader doesn't count as fitter") func allAreOffLink() throws {
        let world = ClusterWorld.settled(seed: 1, .allGated)
        for node in world.nodes.indices { world.step(node, .vipLink(isHere: false)) }
        world.allAnswerClients()
        world.run(.seconds(1))
        let dead = try world.someLeader()
        world.crash(dead)
        #expect(world.run(atMost: .seconds(1)) { $0.isServed && $0.leader != dead }, "\(world.portrait)")
        let leader = try world.someLeader()
        let member = try #require(world.nodes[leader].member)
        #expect(member.successors(to: nil, now: world.local(leader)).contains(MemberID(3 - dead - leader)))
    }

    @Test("a witness that reaches no server doesn't keep it down") func witnessAbstains() throws {
        let world = ClusterWorld.settled(seed: 1, Self.withWitness([false, false, true]))
        let server = world.settings.servers[0]
        for node in world.nodes.indices { world.observe(server, .down, at: node) }
        #expect(world.run(atMost: .seconds(2)) { $0.health(server, at: 0) == .down })
        world.crash(1)
        world.observe(server, .up, at: 0)
        #expect(world.run(atMost: .seconds(4)) { $0.health(server, at: 0) == .up }, "\(world.portrait)")
        #expect(world.violation == nil)
    }

    @Test("a node off the VIP's link leads as a last resort, and hands over when another returns")
    func offLinkIsBetterThanNone() {
        let world = ClusterWorld(seed: 4, .allGated)
        for node in [1, 2] { world.step(node, .vipLink(isHere: false)) }
        world.allAnswerClients()
        #expect(world.run(atMost: .seconds(6)) { $0.hasConverged && $0.leader == 0 }, "\(world.portrait)")
        world.run(.milliseconds(500))
        world.crash(0)
        #expect(world.run(atMost: .seconds(2)) { $0.isServed }, "\(world.portrait)")
        world.start(0)
        world.allAnswerClients()
        #expect(world.run(atMost: .seconds(5)) { $0.owners == [0] }, "\(world.portrait)")
        #expect(world.violation == nil)
    }

    @Test("versions 1 and 2 read the summary of a node off the link as a follower's") func summaryIsReadable() throws {
        var summary = Summary(
            term: 2, role: .follower, leader: nil, owner: nil, applied: 0, configuration: 1, sections: [],
            condition: Summary.Condition(
                answersClients: true, reachesGateway: true, reach: 0, hasGate: false, isOffLink: true),
            isRecovering: false, drainedTerm: 0, released: 0, stamp: 1, echo: 0, echoAge: .zero, known: [])
        let bytes = Message.summary(summary).encode()
        #expect(Message.decode(bytes) == .summary(summary))
        // Kind, term, role: what they don't know they take for a follower.
        #expect(bytes[0] == 7 && Role(code: bytes[2]) == nil)
        summary.role = .leader
        summary.condition.isOffLink = false
        var reported = summary
        reported.condition.isOffLink = true
        #expect(Message.summary(reported).encode() == Message.summary(summary).encode(), "a leader must show as one")
    }
}
