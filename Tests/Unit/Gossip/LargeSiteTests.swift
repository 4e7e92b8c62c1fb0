// LargeSiteTests: what the core does in parts for a large site still arrives whole.

import Testing

@testable import Gossip
@testable import Simulation

@Suite struct LargeSiteTests {
    private let servers = (0..<1_280).map { ServerID(backend: "b\(1_000 + $0 / 4)", server: "s\($0 % 4)") }

    @Test func aBacklogOfVerdictsIsPacedAndComplete() throws {
        let world = ClusterWorld.settled()
        func agreed() -> [Int] { world.nodes.map { node in servers.count { node.member?.table[$0]?.health == .up } } }
        for node in world.nodes.indices {
            for server in servers { world.checks.recordObserved(server, .up, node) }
            world.step(node, .observed(servers.map { Observation(server: $0, health: .up, reason: "") }))
        }
        world.run(.seconds(2))
        // All verdicts become due at once.
        for node in world.nodes.indices {
            let own = try #require(world.nodes[node].member?.configuration)
            let all = own.servers + servers
            world.step(node, .reconfigured(servers: all, digest: own.digest, sections: [], leadership: own.leadership))
        }
        world.run(.milliseconds(200))
        #expect(agreed().allSatisfy { $0 < servers.count / 2 })
        world.run(.seconds(2))
        #expect(agreed().allSatisfy { $0 == servers.count })
        #expect(world.violation == nil)
    }

    @Test func aViewThatIsSentInPartsArrivesWhole() {
        var own = View(boot: 1)
        for server in servers.reversed() { _ = own.observe(Observation(server: server, health: .up, reason: "")) }
        for server in servers.prefix(300) { _ = own.observe(Observation(server: server, health: .down, reason: "")) }
        var copy = View(boot: 1)
        for _ in 0..<3 {
            let (entries, upTo) = own.changes(after: copy.version, count: 512)
            for delta in own.deltas(of: entries, origin: MemberID(0), after: copy.version, upTo: upTo, bytesMax: 900) {
                let isMerged = copy.merge(delta)
                #expect(isMerged)
            }
        }
        #expect(copy.version == own.version && copy.entries == own.entries)
    }

    @Test func aSnapshotNamesOnlyTheBackendsThatItChanges() {
        func apply(_ command: Command, to table: inout BackendTable) {
            _ = table.apply(Entry(index: 1, term: 1, request: nil, command: command))
        }
        var own = BackendTable()
        for server in servers.prefix(20) { apply(.verdict(server, .up, reason: "", atMs: 1), to: &own) }
        var snapshot = own
        apply(.setWeight(servers[4], weight: 2), to: &snapshot)
        apply(.setWeight(servers[40], weight: 2), to: &snapshot)
        apply(.setWeight(servers[80], weight: 2), to: &own)
        own.presume(servers[12], .down, reason: "", atMs: 2)
        #expect(own.backends(differingFrom: snapshot) == ["b1001", "b1003", "b1010", "b1020"])
    }
}
