// FlowSharingTests: the next owner tickles a crashed owner's clients.

import Testing

@testable import Gossip
@testable import NodeDaemon
@testable import NodeNetlink
@testable import Proxy

@Suite struct FlowSharingTests {
    @Test func clientsAreTickledOnlyAfterACrash() throws {
        let cluster = try SimulatedCluster.settled()
        let owner = try #require(cluster.owner)
        let end = FlowRecord.Endpoint(high: 0, low: 1, port: 80)
        owner.connections.records = [FlowRecord(client: end, vip: end, isIPv6: false)]
        owner.dataPlane.connections = 1
        try cluster.run(for: .seconds(6))
        #expect(cluster.nodes.allSatisfy { $0.connections.tickled.isEmpty })
        owner.kill(withFence: true)
        try cluster.run { cluster.owner?.connections.tickled.isEmpty == false }
    }

    private func report(port: UInt16, at local: SocketAddress, isOpen: Bool = true) -> ConnectionReport {
        let client = SocketAddress(high: 1 << 32, low: 0, port: port, isIPv6: false)
        return ConnectionReport(remote: client, local: local, isOpen: isOpen)
    }

    /// The batch needs two steps, and the kernel's list stays empty.
    @Test func reportsReachTheStandbysWithoutAScan() throws {
        let cluster = try SimulatedCluster.settled()
        let owner = try #require(cluster.owner)
        let vip = try #require(owner.view.vips.hosts.first).at(80)
        let ownAddress = try #require(SocketAddress("127.0.0.1:80"))
        try cluster.run(for: .seconds(2))
        // The next scan follows the one that this causes no sooner than 750 ms later.
        owner.dataPlane.connections = 1
        try cluster.run(for: .milliseconds(500))
        let elsewhere = (1000..<4000 as Range<UInt16>).map { report(port: $0, at: ownAddress) }
        let ended = [report(port: 1, at: vip), report(port: 1, at: vip, isOpen: false)]
        owner.dataPlane.report(elsewhere + ended + [report(port: 2, at: vip)])
        try cluster.run(for: .milliseconds(40))
        owner.kill(withFence: true)
        try cluster.run { cluster.owner?.connections.tickled.isEmpty == false }
        #expect(cluster.owner?.connections.tickled.map(\.remote.port) == [2])
    }

    /// Another program, such as keepalived, may have put the address on the standby.
    @Test func aNodeThatNeverServedKeepsItsClients() throws {
        let cluster = try SimulatedCluster.settled()
        let standby = try #require(cluster.nodes.first { $0 !== cluster.owner })
        let vip = try #require(standby.view.vips.hosts.first).at(80)
        standby.dataPlane.report([report(port: 1, at: vip)])
        try cluster.run(for: .seconds(6))
        #expect(!standby.dataPlane.calls.contains("abandon"))
        #expect(cluster.nodes.allSatisfy { $0.connections.tickled.isEmpty })
    }
}
