// DeployRequestsTests: repeated and competing requests start one deploy, and a forgotten one allows a downgrade.

import Testing

@testable import Gossip
@testable import NodeAdminAPI
@testable import NodeDaemon
@testable import Proxy

@Suite struct DeployRequestsTests {
    @Test func oneOfTwoSimultaneousDeploysStarts() throws {
        let cluster = try SimulatedCluster.settled()
        // Each plan needs several log entries.
        let calls = try (1...2).map { number in
            cluster["n\(number)"].statusPort.post(try .deploy("api", (1...60).map { "10.0.\(number).\($0):80" }))
        }
        try cluster.run(to: .watching)
        let statuses: [Int] = calls.compactMap(\.response?.status).sorted()
        #expect(statuses == [200, 503])
        #expect(cluster["n3"].addresses.count == 62)
    }

    @Test func aRepeatedKeyStartsNothing() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1)
        var back = try DeployRequest(.back, of: "api", servers: [], options: [:])
        back.key = "job-7"
        for request: AdminRequest in [
            try .deploy("api", ["10.0.0.31:80"], ["watch": "0s"]), .deploy(back), .deploy(back),
        ] {
            try cluster.request(request)
            try cluster.run(to: .deployed)
        }
        try cluster.request(.deploy(DeployRequest(.forget, of: "api")))
        #expect(cluster["n1"].addresses == ["10.0.0.21:8080", "10.0.0.22:8080"])
        #expect(cluster["n1"].view.core.table.deploys.all.isEmpty)
    }

    @Test(arguments: [10, 50]) func aDeployThatPassesWithManyNew4xxHasAWarning(refused: Int) throws {
        let cluster = try SimulatedCluster.settled()
        try cluster.request(.deploy("api", ["10.0.0.31:80"], ["watch": "3s"]))
        try cluster.run(to: .watching)
        try cluster.run(for: .seconds(1))
        var traffic = ServerTraffic()
        traffic.requests = 100
        traffic.responses = 100
        traffic.goodResponses = 100 - refused
        cluster.owner?.dataPlane.serverTraffic["api/10.0.0.31_80"] = traffic
        try cluster.run(to: .deployed)
        let response = try cluster.request(.deploy(DeployRequest(.status, of: "api")), on: cluster.followers[0].id)
        #expect(response.bodyText.contains(/"warning": ?"many requests got status 4xx/) == (refused == 50))
    }

    @Test func aDeployTellsWhichStatesItEnds() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1)
        let ending = "(10.0.0.22:8080) ends"
        try cluster.request(.setAdmin(ServerID(backend: "api", server: "b"), .maint))
        #expect(!cluster["n1"].events(.admin).mention(ending))
        #expect(try cluster.request(.deploy("api", ["10.0.0.22:8082"], ["watch": "0s"])).bodyText.contains(ending))
        try cluster.run(to: .deployed)
        #expect(cluster["n1"].events(.admin).count { $0.contains("the maint of api/b \(ending)") } == 1)
    }

    @Test func aSecondBackChangesNothing() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1)
        let back = AdminRequest.deploy(try DeployRequest(.back, of: "api", servers: [], options: [:]))
        for request in [try .deploy("api", ["10.0.0.31:80"], ["watch": "0s"]), back, back] {
            #expect(try cluster.request(request).status == 200)
            try cluster.run(to: .deployed)
            try cluster.run(for: .seconds(2))
        }
        #expect(cluster["n1"].addresses == ["10.0.0.21:8080", "10.0.0.22:8080"])
    }

    @Test func onlyTheSameOptionsFollowARunningDeploy() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1)
        try cluster.request(.deploy("api", ["10.0.0.31:80"]))
        try cluster.run(to: .watching)
        let others = [
            ("onFailure", "stop", "--on-failure back"), ("watch", "5s", "--watch 30s"), ("steps", "10%", "no --steps"),
            ("startTimeout", "5s", "--start-timeout"), ("drainTimeout", "5s", "--drain-timeout 30s"),
        ]
        for (field, value, running) in others {
            let response = try cluster.request(.deploy("api", ["10.0.0.31:80"], [field: value]))
            #expect(response.status == 409 && response.bodyText.contains(running))
        }
        #expect(try cluster.request(.deploy("api", ["10.0.0.31:80"], ["watch": "30s", "note": "v2"])).status == 200)
    }
}
