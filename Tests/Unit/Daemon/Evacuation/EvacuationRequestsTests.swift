// EvacuationRequestsTests: each hazard refuses an evacuation with its reason, also when it appears during the drain.

import Testing

@testable import Gossip
@testable import NodeAdminAPI
@testable import NodeDaemon
@testable import Proxy

@Suite struct EvacuationRequestsTests {
    struct Case: Sendable, CustomStringConvertible {
        /// A part of the response.
        let description: String
        var machine = "n2"
        var edit = ("api", "api")
        var accepted: [String] = []
        var prepare: @Sendable (SimulatedCluster) throws -> Void = { _ in }
    }

    private static let cases: [Case] = [
        Case(description: "n2 can be evacuated now: that takes out node n2, api/s2 and web/s2", machine: "10.0.0.12"),
        Case(description: "no node or server is on 10.0.0.99", machine: "10.0.0.99"),
        Case(description: "there is no backend apj", accepted: ["apj"]),
        Case(description: "n3 is unreachable; 1 of 3 nodes would be left") {
            try $0.request(.handover(to: "n1"))
            $0["n3"].kill(withFence: true)
        },
        Case(description: "api would have 1 of 2 servers that minServers requires (s3 at 10.0.0.13 is out with n3)") {
            try $0.evacuate("n3")
        },
        Case(description: "n1 and n3 don't reach each other") {
            try $0.request(.handover(to: "n2"))
            $0.world.cuts = [["n1", "n3"]]
            try $0.run(for: .seconds(5))
        },
        Case(description: "no other node is fit") {
            for id in ["n1", "n3"] { $0[id].machine.linkFaults = ["eth0": .noCarrier] }
            try $0.run(for: .seconds(1))
        },
        Case(description: "`--accept api` accepts that", edit: ("minServers: 2", "minServers: 3")),
        Case(description: "can be evacuated", edit: ("minServers: 2", "minServers: 3"), accepted: ["api"]),
        Case(description: "fall below its panicThreshold", edit: ("minServers: 2", "panicThreshold: '60%'")) {
            $0.world.failingServers = ["10.0.0.13"]
            try $0.run(for: .seconds(4))
        },
        Case(
            description: "s1, the selected server of api (switch over first)", machine: "n1",
            edit: ("minServers: 2", "balance: 'single'"), accepted: ["api"]),
        Case(
            description: "takes out node n3, api/s3 and web/s3", machine: "pve",
            edit: ("'n3',", "'n3', machine: 'pve',")),
        Case(description: "api would have 1 of 2", edit: ("'10.0.0.13:8080'", "'10.0.0.43:8080', machine: 'n2'")),
        Case(
            description: "s3 at 10.0.0.13 is on an unreachable node", machine: "10.0.0.42",
            edit: (".12:8080", ".42:8080")
        ) {
            $0["n3"].kill(withFence: true)
        },
        Case(
            description: "takes out node n3, api/s3 and web/10.0.0.43", machine: "n3",
            edit: ("13:8081'", "43:8081', machine: 'n3'")
        ) {
            try $0.request(.deploy("web", ["10.0.0.11:8081", "10.0.0.43:8082"], ["watch": "0s"]))
            try $0.run(for: .seconds(4))
        },
        Case(description: "10.0.0.43 can be evacuated", machine: "10.0.0.43", edit: ("13:8081", "43:8081")) {
            try $0.request(.remove(ServerID(backend: "web", server: "s3")))
        },
        Case(description: "a deploy of web is in progress") { try $0.request(.deploy("web", ["10.0.0.31:80"])) },
        Case(description: "the configuration of n3 has other nodes or backends") {
            try $0.reload(EvacuationSimulation.site.replacing("minServers: 2,", with: ""), on: "n3")
            try $0.run(for: .seconds(1))
        },
    ]

    @Test(arguments: cases) func aDryRunNamesTheReason(of test: Case) throws {
        let cluster = try SimulatedCluster(
            SimulatedCluster.text(EvacuationSimulation.site).replacing(test.edit.0, with: test.edit.1))
        try cluster.settle()
        try test.prepare(cluster)
        var request = EvacuationRequest(machine: test.machine)
        (request.isDryRun, request.accepted) = (true, test.accepted)
        let text = try cluster.request(.evacuate(request)).bodyText
        #expect(text.contains(test.description))
        #expect(cluster["n1"].view.core.table.evacuations["n2"] == nil)
    }

    @Test(arguments: [false, true]) func aDrainEndsWhenTheMachineIsNeededOrRestored(isRestored: Bool) throws {
        let cluster = try SimulatedCluster.settled()
        let grant = try cluster.request(.evacuate("10.0.0.21")).grant
        let other = ServerID(backend: "api", server: "b")
        try cluster.request(isRestored ? .restore(machine: "10.0.0.21") : .setAdmin(other, .maint))
        let text = try cluster.request(.evacuate("10.0.0.21", grant: grant)).bodyText
        #expect(text.contains(isRestored ? "was restored meanwhile" : "is set to maint). It is back in service"))
        #expect(cluster["n1"].usable("api").first?.host == "10.0.0.21")
    }

    @Test func twoEvacuationsDoNotLeaveOnlyBackups() throws {
        let site = SimulatedCluster.site.replacing(
            "servers: [", with: "servers: [{id: 'sorry', address: '10.0.0.23:80', backup: true}, ")
        let cluster = try SimulatedCluster.settled(nodes: 1, site)
        func ask(_ machine: String, accepting backends: [String] = []) throws -> String {
            var request = EvacuationRequest(machine: machine)
            request.isDryRun = true
            request.accepted = backends
            return try cluster.request(.evacuate(request)).bodyText
        }
        try cluster.evacuate("10.0.0.21")
        #expect(try ask("10.0.0.22").contains("only backup servers (wait for the return of 10.0.0.21"))
        #expect(try ask("10.0.0.22", accepting: ["api"]).contains("can be evacuated"))
        #expect(try ask("10.0.0.23").contains("can be evacuated"))
    }

    @Test func aSingleServerLeavesItsClientsToItsBackup() throws {
        let site = SimulatedCluster.site.replacing("id: \"b\",", with: "id: \"b\", backup: true,")
        let cluster = try SimulatedCluster.settled(nodes: 1, site)
        try cluster.evacuate("10.0.0.21")
        #expect(cluster["n1"].usable("api").map(\.host) == ["10.0.0.22"])
    }
}
