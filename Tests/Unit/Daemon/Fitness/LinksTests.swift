// LinksTests: lost links and addresses are noticed.

import Testing

@testable import Gossip
@testable import NodeDaemon

@Suite struct LinksTests {
    @Test func theVIPLeavesALostLinkAtOnce() throws {
        let cluster = try SimulatedCluster.settled()
        let owner = try #require(cluster.owner)
        owner.machine.linkFaults["eth0"] = .noCarrier
        try cluster.run(within: .milliseconds(200)) { !owner.ownsVIP }
        #expect(owner.events(.network).mention("eth0 has no carrier"))
    }

    @Test func aLostAddressIsLoggedOnce() throws {
        let bench = try ComponentBench()
        bench.component = Links(bench.node.machine, bench.outputs.links)
        let hosts = exchange(&bench.node.machine.hosts, with: [])
        #expect(bench.step(.secondElapsed, .secondElapsed).recorded.count == 1)
        bench.node.machine.hosts = hosts
        #expect(bench.step(.secondElapsed).recorded == ["this machine has 10.0.0.11 again"])
    }
}
