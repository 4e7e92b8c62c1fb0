// MessyIncidentTests: alerts stay true while problems overlap and return, nodes fail, and deliveries go wrong.

import Testing

@testable import CommonTestSupport
@testable import NodeDaemon

@Suite struct MessyIncidentTests {
    @Test func alertsStayTrue() {
        for seed in Seeds.requested ?? Array(1...3) + [692_187_403] {
            do { try run(seed: seed) } catch {
                Issue.record("TRIAD_SEED=\(seed) Tests/run --filter MessyIncidentTests/alertsStayTrue\n\(error)")
            }
        }
    }

    private func run(seed: UInt64) throws {
        let incident = try MessyIncident(seed: seed)
        let world = incident.world
        defer { if seed == Seeds.traced { print(world.trace.joined(separator: "\n")) } }
        for _ in 0..<10 {
            let node = world.pick(incident.cluster.running + [incident.cluster.leader].compactMap(\.self))
            switch world.number(below: 10) {
            case 0...3: incident.toggleServer(1 + world.number(below: 3))
            case 4...5 where incident.hasFaultyNode: incident.heal()
            case 4...5: incident.strike(node, with: world.pick(MessyIncident.NodeFault.allCases))
            case 6: try incident.handOver()
            case 7: try incident.toggleEdit(on: world.pick(["n2", "n3"]))
            case 8: incident.setDelivery(world.pick(MessyIncident.Delivery.allCases))
            default: incident.hangNextDelivery(of: node)
            }
            try incident.wait(MessyIncident.after * world.pick([0.2, 0.7, 1, 1.5, 2.5, 6]))
            if world.number(below: 3) == 0 { try incident.expectTruth() }
        }
        try incident.expectTruth()
        try incident.end()
    }

    @Test func anOutageReturnsAfterAnotherMessage() throws {
        let incident = try MessyIncident(seed: 1)
        for server in [3, 3, 1, 3] {
            incident.toggleServer(server)
            try incident.expectTruth()
        }
        try incident.end()
    }

    @Test func theLeadersCableIsPulledAndPluggedIn() throws {
        let incident = try MessyIncident(seed: 1)
        let leader = try #require(incident.cluster.leader)
        incident.strike(leader, with: .pulledCable)
        try incident.expectTruth()
        try incident.wait(2 * MessyIncident.after)
        incident.heal()
        try incident.wait(1)
        try incident.handOver(to: leader.id)
        try incident.end()
    }

    @Test func oneRecipientOfAURLHasLeft() throws {
        let incident = try MessyIncident(seed: 1)
        incident.setDelivery(.misreports)
        incident.toggleServer(1)
        try incident.expectTruth()
        try incident.end()
    }

    @Test func aSecondNodeGetsTheSameProblem() throws {
        let incident = try MessyIncident(seed: 1)
        for id in ["n2", "n3"] {
            try incident.toggleEdit(on: id)
            try incident.expectTruth()
        }
        try incident.wait(12 * MessyIncident.after)
        try incident.end()
    }
}
