// ForcedOwnerTests: nodes that return and elect a leader take no VIP beside a forced owner that can't hear them.

import Testing

@testable import Gossip

@Suite struct ForcedOwnerTests {
    /// n1 owns the VIP by force and receives nothing. The other two nodes have just started.
    private func world(seed: Int) throws -> TranscriptWorld {
        var world = TranscriptWorld()
        let commands = [
            "nodes 3 seed \(seed)", "settle", "crash n2 n3", "run 3s", "force n1", "run 100ms", "cut *->n1",
            "start n2 n3",
        ]
        for command in commands { _ = try world.perform(command) }
        world.isRunning = true
        return world
    }

    @Test(arguments: 1...5) func aMemberThatHearsTheClaimGivesNoLeaseToALeaderThatDoesNot(seed: Int) throws {
        var world = try world(seed: seed)
        _ = try world.perform("cut n1->n2")
        let isElected = try world.pass(for: .seconds(10)) { $0.nodes[1].member?.role == .leader }
        #expect(isElected)
        let hasMoved = try world.pass(for: .seconds(10)) { $0.owners != ["n1"] }
        #expect(!hasMoved, "\(world.owners)")
    }

    /// A frozen machine sends no more claims, but its kernel keeps the address beyond the last hold.
    @Test(arguments: 1...5) func theClaimOfASilentOwnerOutlastsItsAddress(seed: Int) throws {
        var world = try world(seed: seed)
        let hasMoved = try world.pass(for: .seconds(10)) { $0.owners != ["n1"] }
        #expect(!hasMoved, "\(world.owners)")
        let holdEnd = try #require(world.nodes[0].fence.until)
        _ = try world.perform("crash n1")
        let isTakenOver = try world.pass(for: .seconds(10)) { !$0.owners.isEmpty }
        #expect(isTakenOver)
        #expect(world.now >= holdEnd.advanced(by: Timing.addressLifetime))
    }
}

extension TranscriptWorld {
    fileprivate var owners: [String] { nodes.filter(\.fence.isPresent).map(\.name) }

    fileprivate mutating func pass(for span: Duration, until condition: (TranscriptWorld) -> Bool) throws -> Bool {
        try pass(to: now.advanced(by: span), until: condition)
    }
}
