// DeploysTests: a deploy reaches the right end on all nodes, whichever step a fault interrupts.
//
//     TRIAD_SEEDS=20 Tests/run --filter DeploysTests/everyStepSurvives      more seeds

import Foundation
import Testing

@testable import CommonTestSupport
@testable import Gossip
@testable import NodeAdminAPI
@testable import NodeDaemon
@testable import NodeScout
@testable import Proxy

extension SimulatedNode {
    var deploy: Deploy? { view.core.table.deploys["api"] }
    var addresses: [String] { dataPlane.servers(of: "api").map(\.address.description) }
}

extension SimulatedCluster {
    /// Runs until all nodes are in this phase.
    func run(to phase: Deploy.Phase) throws {
        try run(for: .milliseconds(50))
        try run(phase.rawValue) { running.allSatisfy { $0.deploy?.progress.phase == phase } }
    }
}

@Suite struct DeploysTests {
    /// Each is one log entry: a phase, and whether its remaining sessions are being closed.
    private static let steps: [(phase: Deploy.Phase, closes: Bool)] = [
        (.checking, false), (.shifting, false), (.watching, false), (.draining, false), (.draining, true),
        (.returning, false), (.returning, true),
    ]

    @Test(arguments: ["kill", "freeze", "partition", "packet loss", "kill all"]) func everyStepSurvives(name: String)
        throws
    {
        let fault = try #require(SimulatedFault.all.first { $0.name == name })
        for seed in Seeds.requested ?? [1] {
            let cluster = try SimulatedCluster(seed: seed)
            try cluster.settle()
            cluster.world.log("seed \(seed)")
            for (number, step) in Self.steps.enumerated() {
                try deploy(to: "10.0.0.3\(number):80", interrupting: step, by: fault, cluster)
            }
        }
    }

    private func deploy(
        to address: String, interrupting step: (phase: Deploy.Phase, closes: Bool), by fault: SimulatedFault,
        _ cluster: SimulatedCluster
    ) throws {
        let (world, isBad, last) = (cluster.world, step.phase == .returning, cluster["n1"].deploy?.id ?? 0)
        let expected = isBad ? cluster["n1"].addresses : [address]
        /// Every node holds a session on each server that it may use, for as long as it is allowed to.
        func run(_ what: String, until isMet: () -> Bool) throws {
            try cluster.run(what) {
                for node in cluster.running {
                    for server in node.dataPlane.servers(of: "api") where server.usable {
                        node.dataPlane.serverTraffic[server.id, default: ServerTraffic()].sessions = 1
                        node.dataPlane.serverTraffic[server.id]?.requests += 1
                        if isBad, server.address.description == address {
                            node.dataPlane.serverTraffic[server.id]?.failures += 1
                        }
                    }
                    if node.usable("api").isEmpty { world.fail("\(node.id) has no server") }
                }
                for deploy in cluster.running.compactMap(\.deploy) where deploy.id > last && !deploy.isRunning {
                    let gone = deploy.plan.ids(isBad ? .new : .old).map(\.description)
                    for node in cluster.nodes
                    where node.isRunning && node.dataPlane.traffic(of: gone).contains(where: { $0.sessions > 0 }) {
                        world.fail("the deploy has ended, but \(node.id) has sessions on \(gone)")
                    }
                }
                return isMet()
            }
        }
        let options = ["steps": "50%", "stepTime": "1s", "watch": "500ms", "drainTimeout": "0s"]
        world.pick(cluster.nodes).statusPort.post(try .deploy("api", [address], options))
        try run("\(step)") {
            cluster.leader?.deploy.map { ($0.progress.phase, $0.progress.closed > 0) == step } ?? false
        }
        let (victim, start) = (
            world.pick(cluster.nodes + [try #require(cluster.leader)]), world.time(withinMs: world.pick([1, 150]))
        )
        try run("the fault") { world.now >= start }
        fault.inject(victim, world)
        let end = world.time(withinMs: 2_000)
        try run("the end of the fault") { world.now >= end }
        (world.cuts, world.lossPercent, victim.process.isFrozen) = ([], 0, false)
        for node in cluster.nodes where !node.isRunning { try cluster.start(node.id) }
        try run("the result \(expected)") {
            cluster.nodes.allSatisfy { $0.addresses == expected && $0.deploy?.isRunning == false && $0.view.hasQuorum }
        }
        let table = cluster["n1"].view.core.table
        if BackendTable.decode(table.encode()) != table { throw cluster.failure("a snapshot loses state") }
        // A new leader discards the plans that are staged in its first second.
        try cluster.run(for: .seconds(1))
    }

    @Test func aRestartedNodeUsesTheDeployedServersBeforeItHasALeader() throws {
        let cluster = try SimulatedCluster.settled()
        try cluster.request(.deploy("api", ["10.0.0.31:80"], ["watch": "0s"]))
        try cluster.run(to: .deployed)
        try cluster.run(for: .milliseconds(100))
        for node in cluster.nodes { node.kill() }
        #expect(try cluster.start("n1").addresses == ["10.0.0.31:80"])
    }

    @Test func clientsNeverReturnToServersThatAreDown() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1)
        let node = cluster["n1"]
        try cluster.request(.deploy("api", ["10.0.0.31:80"]))
        try cluster.run(to: .watching)
        cluster.world.failingServers = ["10.0.0.21", "10.0.0.22"]
        try cluster.run(for: .seconds(5))
        #expect(try cluster.request(.deploy(DeployRequest(.abort, of: "api"))).status == 409)
        node.dataPlane.serverTraffic["api/10.0.0.31_80", default: ServerTraffic()].requests = 20
        node.dataPlane.serverTraffic["api/10.0.0.31_80"]?.failures = 20
        try cluster.run(to: .deployed)
        #expect(node.events(.deployFailed).mention("it can't return"))

        cluster.world.failingServers = ["10.0.0.31"]
        try cluster.run(for: .seconds(5))
        try cluster.request(.deploy("api", ["10.0.0.32:80"], ["steps": "10%", "stepTime": "1h"]))
        try cluster.run(to: .deployed)
    }

    @Test func aChangedFileTakesOverOnlyWithAWorkingServer() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1)
        func addresses(withPort port: Int, after seconds: Int) throws -> [String] {
            try cluster.reload(
                SimulatedCluster.site.replacing(":8080", with: ":\(port)").replacing("id:", with: "weight: 2, id:"))
            try cluster.run(for: .seconds(seconds))
            return cluster["n1"].addresses
        }
        try cluster.request(.deploy("api", ["10.0.0.31:80"], ["watch": "0s"]))
        try cluster.run(to: .deployed)
        cluster.world.failingServers = ["10.0.0.21:1", "10.0.0.22:1"]
        var seen = try addresses(withPort: 8080, after: 4) + addresses(withPort: 1, after: 1)
        #expect(cluster["n1"].events(.reload).mention("to keep the servers in use, list 10.0.0.31:80"))
        let text = SimulatedCluster.text(nodes: 1, SimulatedCluster.site.replacing(":8080", with: ":1"))
        let forced = AdminRequest.change(.apply, ["text": text, "atOnce": true, "overwrite": true, "yes": true])
        #expect(try cluster.request(forced).status == 200)
        try cluster.run(for: .seconds(70))
        #expect(cluster["n1"].addresses == ["10.0.0.31:80"])
        #expect(try cluster.problems().mention("keeps its deployed servers"))
        seen += try addresses(withPort: 2, after: 4)
        #expect(seen == ["10.0.0.31:80", "10.0.0.31:80", "10.0.0.21:2", "10.0.0.22:2"])
    }
}
