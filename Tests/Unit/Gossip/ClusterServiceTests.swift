// ClusterServiceTests: leadership checks move the VIP to a node that passes, and checks that fail everywhere, flap or
// hang don't send it round.

import Testing

@testable import Gossip
@testable import Simulation

@Suite("Leadership checks") struct ClusterServiceTests {
    /// `fall` × `interval` of the simulated check, plus 50 ms.
    private let bound = Duration.milliseconds(2050)

    /// A cluster whose checks pass, at a random point of their interval.
    private func cluster(_ seed: UInt64, _ rules: LeadershipRules = LeadershipRules()) -> ClusterWorld {
        var settings = ClusterSettings.allGated
        (settings.hasChecks, settings.leadership) = (true, rules)
        let world = ClusterWorld.settled(seed: seed, settings)
        // Restarted checks are out of step, as on real machines.
        for node in world.nodes.indices {
            world.run(.milliseconds(500 + Int(seed) * 137 * (node + 1) % 1000))
            world.recheck(node)
        }
        world.run(.milliseconds(500 + Int(seed) * 271 % 1000))
        return world
    }

    /// The number of elections while the cluster runs for `span`.
    private func moves(_ world: ClusterWorld, in span: Duration) -> UInt64 {
        let term = world.terms(since: 0)
        world.run(span)
        #expect(world.violation == nil)
        return world.terms(since: term)
    }

    @Test(arguments: 1...10 as ClosedRange<UInt64>) func aFailedServiceMovesTheVIPToTheNodeThatPasses(seed: UInt64)
        throws
    {
        let world = cluster(seed)
        // The second move shows that a new owner isn't held down.
        for _ in 0..<2 {
            let owner = try world.someLeader()
            let passing = (owner + 1 + Int(seed % 2)) % 3
            for node in world.nodes.indices where node != owner {
                world.set(node == passing ? .healthy : .dead, at: node)
            }
            world.run(.seconds(2))
            world.set(.dead, at: owner)
            #expect(world.run(atMost: bound) { $0.owners == [passing] }, "\(world.portrait)")
        }
        #expect(moves(world, in: .seconds(20)) == 0)
    }

    @Test(arguments: 1...10 as ClosedRange<UInt64>, [ServiceModel.Service.dead, .hung])
    func whenAllFailAtOnceTheVIPStays(seed: UInt64, service: ServiceModel.Service) throws {
        let world = cluster(seed)
        let owner = try world.someLeader()
        for node in world.nodes.indices { world.set(service, at: node) }
        #expect(moves(world, in: .seconds(20)) == 0 && world.owners == [owner])
        world.set(.healthy, at: (owner + 1) % 3)
        #expect(world.run(atMost: bound + .seconds(1)) { $0.owners == [(owner + 1) % 3] })
    }

    @Test func aHungServiceFailsByItsTimeout() throws {
        let world = cluster(1)
        let owner = try world.someLeader()
        world.set(.hung, at: owner)
        #expect(world.run(atMost: bound + .seconds(1)) { $0.leader != owner && $0.hasConverged })
    }

    @Test(arguments: 1...10 as ClosedRange<UInt64>) func afterACrashANodeThatPassesIsElected(seed: UInt64) throws {
        let world = cluster(seed)
        let owner = try world.someLeader()
        let (failing, passing) = ((owner + 1 + Int(seed % 2)) % 3, (owner + 2 - Int(seed % 2)) % 3)
        world.set(.dead, at: failing)
        world.run(bound)
        world.crash(owner)
        #expect(moves(world, in: .milliseconds(400)) == 1 && world.owners == [passing])
    }

    @Test(arguments: 1...5 as ClosedRange<UInt64>) func aFailingNodeIsElectedBeforeAWitness(seed: UInt64) throws {
        let world = cluster(seed, LeadershipRules(votesOnly: [true, false, false]))
        let owner = try world.someLeader()
        world.set(.dead, at: 3 - owner)
        world.run(bound)
        world.crash(owner)
        #expect(moves(world, in: .milliseconds(400)) == 1 && world.owners == [3 - owner])
    }

    @Test func aPreferredNodeThatFailsDoesNotPreempt() throws {
        let world = cluster(1, LeadershipRules(priorities: [0, 0, 5]))
        #expect(world.run(atMost: .seconds(15)) { $0.owners == [2] })
        world.set(.dead, at: 2)
        #expect(moves(world, in: .seconds(30)) == 1)
        for node in 0...1 { world.set(.dead, at: node) }
        #expect(moves(world, in: .seconds(30)) == 0)
    }

    @Test func aPreferredNodeThatFlapsStopsPreempting() {
        let world = cluster(1, LeadershipRules(priorities: [0, 0, 5]))
        world.set(.flapping(periodNs: 30_000_000_000, offsetNs: 0), at: 2)
        _ = moves(world, in: .seconds(65))
        #expect(moves(world, in: .seconds(120)) == 0)
    }

    @Test(arguments: 1...5 as ClosedRange<UInt64>) func flappingChecksStopMovingTheVIP(seed: UInt64) throws {
        let world = cluster(seed)
        let period = 3_000_000_000 + seed * 700_000_000
        for node in world.nodes.indices {
            world.set(.flapping(periodNs: period, offsetNs: period / 3 * UInt64(node)), at: node)
        }
        #expect((1...9).contains(moves(world, in: .seconds(40))))
        #expect(moves(world, in: .seconds(60)) == 0)
    }

    @Test func aNodeThatWasHeldBackStillReplacesADeadOwner() throws {
        let world = cluster(1)
        let owner = try world.someLeader()
        let other = (owner + 1) % 3
        world.set(.dead, at: (owner + 2) % 3)
        world.set(.flapping(periodNs: 5_000_000_000, offsetNs: 0), at: other)
        world.run(.seconds(20))
        world.set(.dead, at: owner)
        #expect(moves(world, in: .seconds(5)) == 0)
        #expect(world.run(atMost: .seconds(310)) { $0.owners == [other] })
    }

    @Test func aServiceThatFailsOnEveryOwnerMovesTheVIPEverMoreSlowly() {
        let world = cluster(1)
        for node in world.nodes.indices { world.set(.failsAsOwner, at: node) }
        let counts = (0..<3).map { _ in moves(world, in: .seconds(120)) }
        // Without damping there would be about a hundred moves in each span.
        #expect(counts[0] <= 21 && counts[1] <= 4 && counts[2] <= 3, "\(counts)")
    }

    @Test func aFailingLeaderStaysALeaderOnTheWire() throws {
        var summary = try #require(cluster(1).nodes[0].member?.peers[1].summary)
        (summary.role, summary.condition.failsChecks) = (.leader, true)
        #expect(Message.decode(Message.summary(summary).encode()) == .summary(summary))
    }
}
