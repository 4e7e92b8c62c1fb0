// WireVersionTests: entries of a new wire version enter the log only when all members support it. An older
// member keeps following, voting and checking.

import Testing

@testable import Gossip
@testable import Simulation

extension ClusterWorld {
    /// The daemon does this once a second.
    fileprivate func reportVersions() {
        for node in nodes.indices {
            for peer in nodes.indices where peer != node {
                step(node, .speaks(MemberID(peer), boot: nodes[peer].boot, version: nodes[peer].wireVersion))
            }
        }
    }

    fileprivate func restart(_ node: Int, as version: Int) {
        killMain(node)
        run(.milliseconds(50))
        nodes[node].wireVersion = version
        start(node)
        run(.seconds(1))
    }

    fileprivate func scaled(at node: Int) -> Int? { nodes[node].member?.table.scaling(of: "api")?.desired }
}

private func want(_ desired: Int) -> Event {
    .scale(backend: "api", Scaling(desired: desired, reason: "because", atMs: 5))
}

@Suite("Wire versions") struct WireVersionTests {
    /// The newest command stands for that of the next format.
    @Test func aLaterCommandWaitsForTheLastNodeThatCanNotReadIt() throws {
        let world = ClusterWorld.settled()
        let former = try (world.someLeader() + 1) % 3
        let command = Command.endOverride(world.settings.servers[0], .removal(predecessor: nil))
        world.checksVersions = true
        for (version, isAccepted) in [(command.wireVersion - 1, false), (command.wireVersion, true)] {
            world.restart(former, as: version)
            world.reportVersions()
            let request = world.propose(command, at: try world.someLeader())
            world.run(.seconds(1))
            #expect(world.isDone(request) == isAccepted && world.hasConverged && world.violation == nil)
        }
    }

    /// A node downgraded without the documented procedure stays reachable, but falls behind.
    @Test func aNodeThatCanNotReadTheLogStillAnswersTheLeader() throws {
        let world = ClusterWorld.settled()
        let leader = try world.someLeader()
        let former = (leader + 1) % 3
        world.step(leader, want(4))
        #expect(world.run(atMost: .seconds(1)) { world in (0..<3).allSatisfy { world.scaled(at: $0) == 4 } })
        world.killMain(former)
        world.nodes[former].disk.replace()
        world.nodes[former].wireVersion = 1
        // Until it reports its version, the node is sent messages that it can't decode.
        world.sieve = { message, _, to in
            guard to == former else { return false }
            switch message {
            case .append(let append): return append.entries.contains { $0.command.wireVersion > 1 }
            case .committed, .snapshot: return true
            default: return false
            }
        }
        world.start(former)
        world.run(.seconds(1))
        world.reportVersions()
        // Deliver the messages in flight.
        world.run(.milliseconds(50))
        world.sieve = nil
        world.checksVersions = true
        world.run(.seconds(3))
        #expect(world.violation == nil)
        #expect(world.leader == leader && world.isServed)
        #expect(world.scaled(at: former) == nil)
        world.killMain((leader + 2) % 3)
        world.run(.seconds(2))
        #expect(world.leader == leader && world.isServed, "the lease lives by its answers")
    }

    @Test func onlyTheLeaderDecides() throws {
        let world = ClusterWorld.settled()
        let leader = try world.someLeader()
        world.step((leader + 1) % 3, want(4))
        let request = world.propose(.scale(backend: "api", nil), at: leader)
        world.run(.milliseconds(300))
        #expect((0..<3).allSatisfy { world.scaled(at: $0) == nil })
        #expect(
            world.answers.contains {
                $0.request == request && $0.outcome == .refused("only the leader can make this change")
            })
    }
}
