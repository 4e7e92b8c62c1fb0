// KernelForwardingTests: the forwarder runs only while a frontend needs it.

import Testing

@testable import Gossip
@testable import NodeDaemon
@testable import Proxy

@Suite struct KernelForwardingTests {
    @Test func theForwarderFollowsTheConfigurationAndIsRetried() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1)
        let node = cluster["n1"]
        #expect(node.forwarder == nil)
        node.machine.systemError = SystemError(call: "socket", code: 24)
        try cluster.reload(
            SimulatedCluster.site.replacing("port: 80,", with: "port: 81, mode: 'tcp', forward: 'kernel',"))
        try cluster.run { !node.view.core.condition.answersClients }
        node.machine.systemError = nil
        try cluster.run { node.view.core.condition.answersClients }
        #expect(node.forwarder?.owner == node.view.me)
        try cluster.reload(SimulatedCluster.site)
        try cluster.run { node.forwarder == nil }
    }
}
