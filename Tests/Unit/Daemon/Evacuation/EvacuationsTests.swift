// EvacuationsTests: an evacuated machine stays unused until it has rebooted and works, whatever interrupts it.

import Foundation
import Testing

@testable import CommonTestSupport
@testable import Gossip
@testable import NodeAdminAPI
@testable import NodeDaemon
@testable import NodeStatus
@testable import Proxy

@Suite struct EvacuationsTests {
    @Test func invariantsHoldAtEveryStep() throws {
        let all = EvacuationSimulation.steps * EvacuationSimulation.Companion.allCases.count
        for seed in Seeds.requested?.map({ Int($0) }) ?? Array(stride(from: 0, to: all, by: 23)) {
            do { try EvacuationSimulation(seed: seed).run() } catch {
                Issue.record("TRIAD_SEED=\(seed) Tests/run --filter EvacuationsTests/invariants\n\(error)")
            }
        }
    }

    @Test func onlyAHealthyRebootRestoresANode() throws {
        let cluster = try SimulatedCluster.settled(EvacuationSimulation.site)
        try cluster.request(.setAdmin(ServerID(backend: "web", server: "s2"), .drain))
        try cluster.evacuate("n2")
        func state(after seconds: Int) throws -> String {
            try cluster.run(for: .seconds(seconds))
            let status = try cluster.status()
            return "\(status.evacuations.first?.waitsFor ?? "nothing"), \(status.problems.count) problems"
        }
        cluster["n2"].kill()
        try cluster.start("n2")
        var seen = [try state(after: 3)]
        cluster["n2"].kill(withFence: true)
        cluster.world.failingServers = ["10.0.0.12"]
        seen.append(try state(after: 6))
        try cluster.start("n2")
        seen.append(try state(after: 3))
        cluster.world.failingServers = []
        seen += [try state(after: 29), try state(after: 6)]
        let expected = [
            "a reboot of n2, or `triad restore n2`", "n2 to come back", "api/s2 to be up", "it to stay healthy for 30s",
            "nothing",
        ]
        #expect(seen == expected.map { "\($0), 0 problems" })
        #expect(["api", "web"].map { cluster["n1"].usable($0).count } == [3, 2])
        #expect(cluster["n1"].events(.nodeDown) + cluster["n1"].events(.serverDown) == [])
    }

    @Test func anEvacuatedNodeOwnsTheVIPOnlyIfNoOtherCan() throws {
        let cluster = try SimulatedCluster(
            SimulatedCluster.text().replacing("id: 'n1',", with: "id: 'n1', priority: 9,"))
        try cluster.run { cluster["n1"].ownsVIP }
        try cluster.settle()
        try cluster.evacuate("n1")
        let terms = cluster["n1"].events(.vipAcquired).count
        try cluster.run(for: cluster["n1"].view.core.configuration.leadership.preemptHold + .seconds(2))
        let refusals = try [.handover(to: "n1"), .change(.restart, ["node": "n2"])].map {
            try cluster.request($0).bodyText
        }
        #expect(refusals.allSatisfy { $0.contains("is evacuated") })
        cluster.owner?.kill(withFence: true)
        try cluster.run(for: .seconds(1))
        #expect(cluster.owner != nil && cluster["n1"].events(.vipAcquired).count == terms)
        cluster.owner?.machine.linkFaults = ["eth0": .noCarrier]
        try cluster.run("the last resort") { cluster["n1"].ownsVIP }
        cluster.heal()
        try cluster.run("the next handover") { cluster.owner.map { $0.id != "n1" } ?? false }
    }

    @Test func nodesThatHaveJustStartedCauseNoGap() throws {
        let cluster = try SimulatedCluster.settled()
        let owner = try #require(cluster.owner)
        for node in cluster.followers {
            node.kill()
            try cluster.start(node.id)
            try cluster.run(for: .milliseconds(50))
        }
        try cluster.request(.evacuate(owner.id), on: owner.id)
        try cluster.run("the release") { !owner.ownsVIP }
        try cluster.run(for: .milliseconds(100))
        #expect(cluster.owner.map { $0 !== owner } == true)
    }

    @Test(arguments: [0, 2]) func aConnectionIsCountedEvenIfScansAreRare(timeout: Int) throws {
        let cluster = try SimulatedCluster.settled()
        let (owner, end) = (try #require(cluster.owner), FlowRecord.Endpoint(high: 0, low: 1, port: 80))
        // A slow scan causes the longest pause.
        owner.process.delays["flows"] = .milliseconds(100)
        owner.dataPlane.connections = 1
        try cluster.run { owner.process.delays.isEmpty }
        try cluster.run(for: .milliseconds(200))
        // Begin just after a row of metrics. A row between the grant and the end of its scan would have the old count.
        let reportedAt = owner.view.metrics(of: owner.view.me)?[.uptimeMs]
        try cluster.run { owner.view.metrics(of: owner.view.me)?[.uptimeMs] != reportedAt }
        owner.connections.records = [FlowRecord(client: end, vip: end, isIPv6: false)]
        var request = EvacuationRequest(machine: owner.id)
        request.drainTimeout = .seconds(timeout)
        try cluster.request(.evacuate(request))
        try cluster.run { owner.view.core.table.evacuations.records.contains { $0.phase != .draining } }
        #expect(owner.view.core.table.evacuations[owner.id]?.closed == 1)
    }

    @Test func removingAMachineEndsItsEvacuation() throws {
        let cluster = try SimulatedCluster.settled()
        try cluster.evacuate("10.0.0.22")
        let table = cluster["n1"].view.core.table
        #expect(BackendTable.decode(table.encode()) == table && !table.evacuations.isEmpty)
        let site = SimulatedCluster.site.replacing(".22:", with: ".23:")
        let plan = try cluster.request(.change(.plan, ["text": SimulatedCluster.text(site)]))
        #expect(plan.bodyText.contains("the evacuation of 10.0.0.22 ends"))
        for node in cluster.nodes { try cluster.reload(site, on: node.id) }
        try cluster.run { cluster["n1"].view.core.table.evacuations.isEmpty }
    }

    @Test func aDeploySendsNoClientToAnEvacuatedMachine() throws {
        let cluster = try SimulatedCluster.settled()
        try cluster.evacuate("10.0.0.22")
        let refusal = try cluster.request(.deploy("api", ["10.0.0.22:81"])).bodyText
        #expect(refusal.contains("is evacuated with 10.0.0.22"))
        // The first deploy would leave only the evacuated server.
        for (added, usable) in [([], "10.0.0.21"), (["10.0.0.23:80"], "10.0.0.23")] {
            try cluster.request(.deploy("api", ["10.0.0.22:8080"] + added, ["watch": "0s", "startTimeout": "5s"]))
            try cluster.run { cluster["n1"].view.core.table.deploys["api"]?.isRunning == false }
            #expect(cluster["n1"].usable("api").map(\.host) == [usable])
        }
    }

    @Test func aDockerHostStaysOutWhileItsContainersComeAndGo() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1, SimulatedCluster.site + "docker: {names: ['*.test']},")
        func usable(after request: AdminRequest) throws -> Int {
            try cluster.request(request)
            try cluster.run(for: .seconds(3))
            return cluster["n1"].view.servers.table.backends.dropFirst().flatMap(\.servers).count(where: \.usable)
        }
        var accepting = EvacuationRequest(machine: "10.0.0.40")
        accepting.accepted = ["docker.*"]
        let requests: [AdminRequest] = [
            .containers(["a"], sequence: 1), .evacuate("10.0.0.40"), .evacuate(accepting), .containers([], sequence: 2),
            .containers(["a", "b"], sequence: 3),
        ]
        #expect(try requests.map(usable) == [1, 1, 0, 0, 0])
        try cluster.run(within: .seconds(60)) { cluster["n1"].view.containers.hosts.values.contains(where: \.isSilent) }
        #expect(try !cluster.problems().mention("Docker host"))
        #expect(try usable(after: .restore(machine: "10.0.0.40")) == 2 && cluster.problems().mention("Docker host"))
    }

    @Test func neitherARenamedMachineNorARestartReleasesItsAddresses() throws {
        let site = SimulatedCluster.site.replacing("id: \"b\",", with: "id: \"b\", machine: 'pve1',")
        let cluster = try SimulatedCluster.settled(site)
        try cluster.evacuate("pve1")
        let joined = SimulatedCluster.text(site).replacing("id: 'n3',", with: "id: 'n3', machine: 'pve1',")
        let response = try cluster.request(.change(.apply, ["text": joined]))
        #expect(response.status == 409 && response.bodyText.contains("10.0.0.13 would go out of service"))
        for node in cluster.nodes { try cluster.reload(site.replacing("pve1", with: "pve2"), on: node.id) }
        try cluster.run(for: .seconds(3))
        #expect(try cluster.request(.evacuate("10.0.0.21")).bodyText.contains("10.0.0.22 is out with pve1"))
        for node in cluster.nodes { node.kill(withFence: true) }
        #expect(try cluster.start("n1").view.servers.list.evacuatedHosts.count == 1)
    }

    @Test func maintenanceBecomesAWarningAfterAnHour() {
        let reports = [3_599_000, 3_600_000].map {
            StatusReport.EvacuatedMachine(Evacuation(machine: "n2"), wallMs: $0)
        }
        #expect(reports.map(\.problems.count) == [0, 1])
    }
}
