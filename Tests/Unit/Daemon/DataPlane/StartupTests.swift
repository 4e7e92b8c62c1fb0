// StartupTests: a node that has just started doesn't mistake what it hasn't heard yet for a failure.

import Testing

@testable import NodeDaemon
@testable import NodeRollout

@Suite struct StartupTests {
    @Test(arguments: [1, 3]) func clientsWaitUntilTheServersAreKnown(nodes: Int) throws {
        let cluster = try SimulatedCluster(SimulatedCluster.text(nodes: nodes))
        for _ in ["with an empty disk", "with a stored log"] {
            try cluster.run(within: .milliseconds(2_500)) { !cluster["n1"].dataPlane.isStarting }
            #expect(cluster["n1"].usable("api").count == 2)
            cluster["n1"].kill()
            try cluster.start("n1")
        }
    }

    @Test func theWaitEndsWithoutAQuorum() throws {
        let cluster = try SimulatedCluster()
        cluster["n2"].kill()
        cluster["n3"].kill()
        try cluster.run(for: .seconds(2))
        #expect(cluster["n1"].dataPlane.isStarting)
        try cluster.run(for: .seconds(2))
        #expect(!cluster["n1"].dataPlane.isStarting)
    }

    @Test(arguments: ["n2", ""]) func contentIsFetchedFromAPeerThatWasNotHeardYet(coordinator: String) throws {
        let cluster = try SimulatedCluster.settled()
        let text = Array("{ proposed: true }".utf8)
        try NodeFile(cluster["n2"].view.configuration).history.keep(text, as: .text)
        cluster["n1"].kill()
        let node = try cluster.start("n1")
        let snapshot = node.view.snapshot(node.drivers.inspectors)
        #expect(snapshot.living.isEmpty)
        #expect(try snapshot.content(History.hash(text), .text, from: coordinator) == text)
    }

    @Test func clientsWaitForAServerThatWasDownInThePreviousRun() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1)
        cluster.world.failingServers = ["10.0.0.21", "10.0.0.22"]
        try cluster.run(for: .seconds(5))
        cluster["n1"].kill()
        cluster.world.failingServers = []
        let node = try cluster.start("n1")
        cluster.world.onChange = { [unowned world = cluster.world] in
            if !node.dataPlane.isStarting, node.usable("api").isEmpty { world.fail("clients get 503") }
        }
        try cluster.run(within: .milliseconds(2_500)) { !node.dataPlane.isStarting }
    }
}
