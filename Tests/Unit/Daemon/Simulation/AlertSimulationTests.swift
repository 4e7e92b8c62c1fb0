// AlertSimulationTests: a server goes down and returns, and each fault strikes around each step of the alerting. The
// operator must hear of the server, and the last word must be that all is well.
//
// A seed's remainders choose the fault and the step, so 40 seeds in a row cover all pairs.

import Testing

@testable import CommonTestSupport
@testable import Gossip
@testable import NodeAlerts
@testable import NodeDaemon

@Suite struct AlertSimulationTests {
    private enum Step: CaseIterable { case opening, delivery, open, ending, lastDelivery }

    private static let faults =
        SimulatedFault.all.filter { $0.name != "failing check" } + [
            SimulatedFault(name: "stop") { node, _ in node.send(.stopSignal) }
        ]

    @Test func eachProblemAndItsEndAreReported() throws {
        for seed in Seeds.requested ?? Array(1...10) {
            do { try run(seed: seed) } catch {
                Issue.record("TRIAD_SEED=\(seed) Tests/run --filter AlertSimulationTests\n\(error)")
            }
        }
    }

    /// The pauses double, so the alert comes at most as long after the destination's return as that was away.
    @Test(arguments: Seeds.requested ?? Array(1...6)) func anAlertFollowsALongAbsenceOfItsDestination(seed: UInt64)
        throws
    {
        let cluster = try SimulatedCluster.alerting(seed: seed)
        let world = cluster.world
        let absence = Duration.seconds(10 + world.number(below: 40))
        world.inbox.unreachableFrom = Set(cluster.nodes.map(\.id))
        world.failingServers = ["10.0.0.22"]
        try cluster.run(for: absence)
        world.inbox.unreachableFrom = []
        try cluster.run(within: absence + .seconds(5), "the alert") { world.inbox.has("b is down") }
    }

    private func run(seed: UInt64) throws {
        let cluster = try SimulatedCluster.alerting(seed: seed)
        let world = cluster.world
        let inbox = world.inbox
        func strike(at step: Step) throws {
            guard step == Step.allCases[Int(seed % UInt64(Step.allCases.count))] else { return }
            try inject(Self.faults[Int(seed % UInt64(Self.faults.count))], at: step, into: cluster)
        }
        defer { if seed == Seeds.traced { print(world.trace.joined(separator: "\n")) } }

        world.failingServers = ["10.0.0.22"]
        try strike(at: .opening)
        try strike(at: .delivery)
        try cluster.run(within: .seconds(60), "the alert") { inbox.has("b is down") }
        try strike(at: .open)
        if inbox.has("resolved: backend api is degraded") { throw cluster.failure("the server isn't up yet") }

        world.failingServers = []
        try strike(at: .ending)
        try strike(at: .lastDelivery)
        try cluster.run(within: .seconds(120), "the all-clear, and nodes with nothing more to send") {
            let isIdle = cluster.nodes.allSatisfy { SavedAlerts($0.journals.files["open-alerts"] ?? []) == .empty }
            return isIdle && inbox.isAllWell && inbox.has("resolved: backend api is degraded")
        }
    }

    private func inject(_ fault: SimulatedFault, at step: Step, into cluster: SimulatedCluster) throws {
        let world = cluster.world
        let sender = try #require(cluster.leader)
        world.inbox.unreachableFrom = world.pick([[], [sender.id], Set(cluster.nodes.map(\.id))])
        switch step {
        case .opening, .open: try cluster.run(for: .milliseconds(world.number(below: 5_000)))
        case .ending: try cluster.run(for: .milliseconds(world.number(below: 25_000)))
        case .delivery, .lastDelivery:
            sender.process.delays["alert-delivery"] = .milliseconds(500)
            try cluster.run(within: .seconds(60), "a delivery") { sender.process.delays.isEmpty }
            try cluster.run(for: .milliseconds(world.number(below: 1_000)))
        }
        let victim = world.pick([sender, sender] + cluster.nodes)
        world.log(
            "fault: \(fault.name), \(victim.id), at \(step); no delivery from \(world.inbox.unreachableFrom.sorted())")
        fault.inject(victim, world)
        try cluster.run(for: .milliseconds(world.pick([300, 2_000, 8_000])))
        if fault.name == "stop" { try cluster.run("the stop") { !victim.isRunning } }
        cluster.heal()
        world.inbox.unreachableFrom = []
    }

    /// A seed's remainders choose a standby or a single node, and whether its runs are too short to find their problems.
    @Test(arguments: Seeds.requested ?? Array(1...4)) func aCrashLoopHasOneMessageAndOneAllClear(seed: UInt64) throws {
        let site = SimulatedCluster.alertingSite.replacing("'2s'", with: "'8s'")
        let text = SimulatedCluster.text(nodes: seed % 2 == 0 ? 1 : 3, site)
        // A run that learns of its loop before it has read its open alerts repeats the message.
        let cluster = try SimulatedCluster(
            text, files: ["urls": "ntfy://a/b"], seed: seed, prepare: { $0.process.delays["alerts-disk"] = .zero })
        let world = cluster.world
        try cluster.settle()
        let id = cluster.followers.first?.id ?? "n1"
        for _ in 0..<9 + world.number(below: 5) {
            cluster[id].kill(withFence: world.number(below: 2) == 0)
            try cluster.run(for: .milliseconds(200 + world.number(below: 1_000)))
            cluster.heal()
            try cluster.run(
                for: .milliseconds(
                    seed % 4 < 2 ? 3_500 + world.number(below: 1_000) : 6_000 + world.number(below: 9_000)))
        }
        // The first three crashes are no loop yet.
        func titles() -> [String] { world.inbox.messages.map(\.title).drop { $0.hasSuffix("failover") }.map(\.self) }
        #expect(titles().count == 1 && world.inbox.has("warning: node \(id) keeps crashing"), "\(titles())")
        try cluster.run(within: .seconds(160), "the all-clear") { world.inbox.isAllWell }
        #expect(titles().count == 2 && world.inbox.messages.count <= 5, "\(titles())")
    }

    @Test func aCrashLoopIsReportedWhileReadingTheOpenAlertsHangs() throws {
        let cluster = try SimulatedCluster(
            SimulatedCluster.text(nodes: 1, SimulatedCluster.alertingSite), files: ["urls": "ntfy://a/b"],
            prepare: { $0.process.delays["alerts-disk"] = .seconds(3_600) })
        try cluster.settle()
        for _ in 0..<5 {
            cluster["n1"].kill(withFence: false)
            try cluster.run(for: .milliseconds(200))
            cluster.heal()
            try cluster.run(for: .seconds(4))
        }
        #expect(cluster.world.inbox.has("warning: node n1 keeps crashing"))
    }
}
