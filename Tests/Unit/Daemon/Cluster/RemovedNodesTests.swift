// RemovedNodesTests: a removed node serves nobody, and is a problem until it stops or is a member again.

import Testing

@testable import Gossip
@testable import NodeAdminServer
@testable import NodeDaemon

@Suite struct RemovedNodesTests {
    @Test func aRemovedNodeIsReportedWhileItRuns() throws {
        let cluster = try SimulatedCluster.settled()
        func reported() throws -> [String] {
            try cluster.run(for: .seconds(3))
            let problems = try cluster.problems()
            return ["n2", "n3"].filter { problems.mention("node \($0) was removed") }
        }
        func list(nodes count: Int) throws {
            for node in cluster.nodes {
                node.write("triad.json5", SimulatedCluster.text(nodes: count))
                node.send(.reloadSignal)
            }
            try cluster.run("\(count) members") { cluster["n1"].view.roster.voters.count == count }
        }
        #expect(try reported() == [])
        try list(nodes: 1)
        #expect(try reported() == ["n2", "n3"])
        cluster.world.failingServers = ["10.0.0.13"]
        #expect(try reported() == ["n2"])
        try list(nodes: 3)
        #expect(try reported() == [])
    }

    @Test(arguments: [["n1", "n2", "n3"], ["n1", "n2"]])
    func aRemovedNodeClosesItsPortsUntilItIsListedAgain(edited: [String]) throws {
        let cluster = try SimulatedCluster.settled()
        func list(nodes count: Int) {
            for id in edited {
                cluster[id].write("triad.json5", SimulatedCluster.text(nodes: count))
                cluster[id].send(.reloadSignal)
            }
        }
        func probes() throws -> [Int?] {
            try [StatusView.health, .ready].map { view in
                cluster["n3"].statusPort.get(view)
                try cluster.run { cluster["n3"].statusPort.page != nil }
                return cluster["n3"].statusPort.page?.status
            }
        }
        #expect(try probes() == [200, 200])
        list(nodes: 1)
        try cluster.run("closed ports") { !cluster["n3"].dataPlane.arePortsOpen }
        #expect(try probes() == [503, 503] && cluster["n1"].dataPlane.arePortsOpen)
        list(nodes: 3)
        try cluster.run("three members") { cluster["n3"].view.roster.voters.count == 3 }
        try cluster.run("open ports") { cluster["n3"].dataPlane.arePortsOpen }
        #expect(try probes()[0] == 200)
    }
}
