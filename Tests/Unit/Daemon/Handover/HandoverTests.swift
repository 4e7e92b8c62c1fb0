// HandoverTests: a stopping owner moves the VIP and drains, in the order that the gate allows.

import Testing

@testable import Gossip
@testable import NodeDaemon

@Suite struct HandoverTests {
    @Test func withTheGateTheVIPMovesFirst() throws {
        let cluster = try SimulatedCluster.settled()
        let owner = try #require(cluster.owner)
        owner.dataPlane.connections = 1
        owner.send(.stopSignal)
        try cluster.run(for: .seconds(2))
        #expect(cluster.owner != nil && !owner.ownsVIP)
        #expect(owner.isRunning && owner.dataPlane.isDraining)
        owner.dataPlane.connections = 0
        try cluster.run(within: .seconds(1)) { owner.loop.exit == .stop }
    }

    @Test(arguments: [0, 1]) func aStandbyThatHasJustDiedCostsNoConnection(standby: Int) throws {
        let cluster = try SimulatedCluster.settled()
        let owner = try #require(cluster.owner)
        owner.dataPlane.connections = 1
        cluster.nodes.filter { $0 !== owner }[standby].kill(withFence: true)
        owner.send(.stopSignal)
        try cluster.run(within: .seconds(2)) { cluster.owner != nil && !owner.ownsVIP }
        #expect(owner.view.core.isDraining)
        #expect(!owner.dataPlane.calls.contains("abandon"))
    }

    @Test func withoutASuccessorTheOwnerWaitsForUnacknowledgedData() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1)
        let node = cluster["n1"]
        node.connections.recipients = [Recipient(cookie: [1], lacksBytes: true)]
        node.send(.stopSignal)
        try cluster.run(for: .seconds(3))
        #expect(node.ownsVIP && node.dataPlane.isDraining)
        node.connections.recipients = []
        try cluster.run { node.loop.exit == .stop }
        #expect(node.events(.vipReleased).count == 1)
    }

    @Test func aSecondSignalSkipsTheDrain() throws {
        let cluster = try SimulatedCluster.settled()
        let owner = try #require(cluster.owner)
        owner.dataPlane.connections = 1
        owner.send(.stopSignal)
        owner.send(.stopSignal)
        try cluster.run(within: .milliseconds(1_100)) { owner.loop.exit == .stop }
    }
}
