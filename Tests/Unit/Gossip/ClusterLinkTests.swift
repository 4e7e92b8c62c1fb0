// ClusterLinkTests: members whose VIP's interface has no link: they hand over at once and aren't elected while others can serve.

import Testing

@testable import Gossip
@testable import Simulation

extension ClusterWorld {
    fileprivate func link(_ node: Int, _ isUp: Bool) { step(node, .link(isUp: isUp)) }
}

@Suite("Without a link") struct ClusterLinkTests {
    @Test(arguments: 1...5) func aLeaderWithoutLinkHandsOverAtOnce(_ seed: UInt64) throws {
        let world = ClusterWorld.settled(seed: seed, .allGated)
        let leader = try world.someLeader()
        world.link(leader, false)
        #expect(world.run(atMost: .milliseconds(250)) { $0.owners.first.map { $0 != leader } ?? false })
        #expect(!world.nodes[leader].fence.isYielding, "nothing that is forwarded to it arrives")
        #expect(world.violation == nil)
    }

    @Test func aGlitchMovesNothing() throws {
        let world = ClusterWorld.settled(seed: 1, .allGated)
        let leader = try world.someLeader()
        let term = world.term(leader)
        world.link(leader, false)
        world.run(.milliseconds(50))
        world.link(leader, true)
        world.run(.seconds(5))
        #expect(world.leader == leader && world.term(leader) == term)
    }

    @Test func whereASwitchDiedTheLeaderGoesOn() throws {
        let world = ClusterWorld.settled(seed: 1, .allGated)
        let leader = try world.someLeader()
        let term = world.term(leader)
        for node in [leader, (leader + 1) % 3, (leader + 2) % 3] {
            world.link(node, false)
            world.run(.milliseconds(10))
        }
        world.run(.seconds(10))
        #expect(world.leader == leader && world.term(leader) == term && world.owners == [leader])
        // And then one of them is plugged in.
        let next = (leader + 2) % 3
        world.link(next, true)
        #expect(world.run(atMost: .milliseconds(400)) { $0.owners == [next] })
        #expect(world.violation == nil)
    }

    @Test(arguments: 1...10) func aNodeWithoutALinkIsNotElected(_ seed: UInt64) throws {
        let world = ClusterWorld.settled(seed: seed, .allGated)
        let leader = try world.someLeader()
        let (cutOff, able) = ((leader + 1) % 3, (leader + 2) % 3)
        world.link(cutOff, false)
        world.run(.milliseconds(200))
        let before = world.ownership.count
        world.crash(leader)
        #expect(world.run(atMost: .seconds(2)) { $0.owners == [able] })
        #expect(!world.ownership.dropFirst(before).contains { $0.node == cutOff })
        // It isn't shut out either: who is left decides.
        world.run(.seconds(2))
        world.start(leader)
        world.run(.seconds(2))
        world.crash(able)
        #expect(world.run(atMost: .seconds(4)) { $0.leader != nil && $0.hasConverged })
        #expect(world.violation == nil)
    }
}
