// PairTests: simulated lives of a cluster of two, and the rules that they don't reach.

import Testing

@testable import Gossip
@testable import Simulation

@Suite struct PairTests {
    @Test(arguments: 0..<4) func clientsAreServedAndForgettingLosesNothing(batch: UInt64) {
        for seed in batch * 10..<batch * 10 + 10 { #expect(PairRun(seed: seed).run() == nil, "seed \(seed)") }
    }

    @Test("a cut-off owner that returns isn't elected before it hears the claim", arguments: [108, 269, 298])
    func holdsNow(seed: UInt64) { #expect(PairRun(seed: seed).run() == nil) }

    @Test(arguments: 0..<2) func overlappingFaultsLeaveOneOwner(batch: UInt64) {
        for seed in batch * 15..<batch * 15 + 15 {
            #expect(SurvivorRun(seed: seed, members: 2).run() == nil, "seed \(seed)")
        }
    }

    @Test(arguments: [false, true]) func carryingOnNeverMakesTwoOwners(hasFiles: Bool) {
        for seed: UInt64 in 0..<12 {
            let run = ClusterRun(seed: seed, members: 2, seconds: 10, hasFiles: hasFiles)
            #expect(run.run().violation == nil, "seed \(seed)")
        }
    }

    /// A pair whose nodes have tested the link.
    private func pair(_ adjust: (inout ClusterSettings) -> Void = { _ in }) throws
        -> (world: ClusterWorld, owner: Int, standby: Int)
    {
        var settings = ClusterSettings()
        settings.members = 2
        settings.hasLink = true
        settings.fencing = .gate
        settings.gated = [true, true]
        adjust(&settings)
        let world = ClusterWorld(seed: 1, settings)
        try #require(world.run(atMost: .seconds(10)) { $0.hasConverged })
        for _ in 0..<3 {
            world.run(.seconds(1))
            world.tendSurvivors()
        }
        let owner = try #require(world.leader)
        return (world, owner, 1 - owner)
    }

    @Test func aShortDelayOfTheStandbyIsNoEvent() throws {
        let (world, owner, standby) = try pair()
        let moves = world.ownership.count
        world.stall(standby)
        world.run(.milliseconds(230))
        world.thaw(standby)
        world.run(.seconds(1))
        #expect(world.ownership.count == moves && world.leader == owner)
        #expect(!world.nodes[owner].notes.contains { $0.kind == .forced })
    }

    @Test func theOwnerCarriesOnWithoutALinkAServerOrItsChecks() throws {
        let (world, owner, standby) = try pair()
        world.crash(standby)
        world.step(owner, .link(isUp: false))
        world.step(owner, .fitness(answersClients: false, reachesGateway: false))
        for server in world.settings.servers { world.observe(server, .down, at: owner) }
        world.run(.seconds(1))
        world.step(owner, .linksChanged(areRoutedUp: false))
        #expect(!world.run(atMost: .seconds(5)) { $0.owners != [owner] })
    }

    @Test func aStandbyThatReachesNoServerTakesOver() throws {
        let (world, owner, standby) = try pair()
        for server in world.settings.servers { world.observe(server, .down, at: standby) }
        world.crash(owner)
        #expect(world.run(atMost: .seconds(1)) { $0.owners == [standby] })
    }

    @Test func aServerThatOnlyOneNodeReachesStaysInUse() throws {
        let (world, owner, standby) = try pair()
        let server = world.settings.servers[0]
        func agreed(owner own: Health, standby other: Health) -> Health? {
            world.observe(server, other, at: standby)
            world.run(.milliseconds(10))
            world.observe(server, own, at: owner)
            world.run(.milliseconds(300))
            return world.health(server, at: standby)
        }
        #expect(agreed(owner: .down, standby: .down) == .down)
        #expect(agreed(owner: .up, standby: .down) == .up)
        #expect(agreed(owner: .down, standby: .up) == .up)
    }

    @Test func aHandoverBetweenSlowDisksHasNoGapAndKeepsConnections() throws {
        let (world, owner, standby) = try pair { $0.drainNs = 5_000_000_000...5_000_000_000 }
        for node in world.nodes { node.disk.slowness = 400_000_000...400_000_000 }
        world.step(owner, .requestHandover(to: nil))
        try #require(world.run(atMost: .seconds(3)) { $0.owners.isEmpty })
        #expect(world.run(atMost: .milliseconds(40)) { $0.owners == [standby] })
        world.run(.milliseconds(500))
        #expect(world.packetPath(from: standby).nodes == [standby, owner])
    }

    @Test func onlyTheServingSurvivorMayForget() throws {
        let (world, owner, standby) = try pair()
        func obstacle(_ node: Int) -> ForgetObstacle? {
            world.nodes[node].member?.forgetObstacle(now: world.local(node))
        }
        #expect(obstacle(owner) == .partnerIsReachable)
        world.isolate(owner)
        world.run(.seconds(2))
        #expect(obstacle(owner) == nil && obstacle(standby) == .notServing)
        world.crash(standby)
        world.nodes[standby].disk.replace()
        world.start(standby)
        #expect(obstacle(standby) == .recovering)
    }

    @Test func aRosterKeepsItsForgottenNode() throws {
        var roster = Roster(founding: ["a", "b"].map { Roster.Node(name: $0) }, leaseTerms: Timing.standard.leaseTerms)
        roster.forget(MemberID(1))
        roster.addLearners([Roster.Node(name: "b"), Roster.Node(name: "c")])
        let decoded = try #require(Roster(roster.encode()))
        #expect(decoded == roster && decoded.forgotten == MemberID(1))
        #expect(decoded.members.map(decoded.name) == ["a", "c"])
    }
}
