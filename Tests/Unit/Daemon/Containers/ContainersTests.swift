// ContainersTests: reports of Docker hosts reach every node's data plane, wherever a leader crashes.

import NodeAdminAPI
import NodeConfiguration
import NodeContainers
import Proxy
import Testing

@testable import NodeDaemon

extension AdminRequest {
    /// The report of the host 10.0.0.40, with one site for each name.
    static func containers(_ names: [String], sequence: Int) -> AdminRequest {
        var report = AgentReport()
        (report.sequence, report.host) = (sequence, SocketAddress("10.0.0.40:0"))
        report.containers = zip(names, UInt16(20_000)...).map { name, port in
            var container = Container(id: name, name: name)
            (container.project, container.exposedPort) = (name, 80)
            container.labels = Labels(["traefik.http.routers.web.rule": "Host(`\(name).test`)"])
            container.endpoints = [Container.Endpoint(port: 80, relay: RelayPort(text: "\(port)-1-2"), hostPort: port)]
            return container
        }
        return .docker(report.bytes)
    }
}

extension SimulatedCluster {
    fileprivate static let docker = "\(site) docker: {names: ['*.test']},"

    fileprivate func report(_ names: [String], sequence: Int) throws -> Int {
        try request(.containers(names, sequence: sequence), on: try settle().view.node.id).status
    }

    fileprivate func expectServers(_ count: Int) throws {
        try run("\(count) usable containers") {
            running.allSatisfy {
                $0.view.servers.table.backends.dropFirst().flatMap(\.servers).count(where: \.usable) == count
            }
        }
    }
}

@Suite struct ContainersTests {
    @Test func aNodeStartsWithTheSitesAndNeverLosesThem() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1, SimulatedCluster.docker)
        #expect(try cluster.report(["a"], sequence: 1) == 200)
        cluster["n1"].kill(withFence: true)
        let node = try cluster.start("n1")
        var counts: Set<Int> = []
        try cluster.run(within: .seconds(60)) {
            counts.insert(node.view.configuration.backends.count)
            return node.view.containers.hosts.values.contains(where: \.isSilent)
        }
        #expect(counts == [2])
        #expect(try cluster.problems().mention("Docker host 10.0.0.40"))
        #expect(try cluster.request(.forgetContainers("10.0.0.40", hasConsent: false)).status == 200)
        try cluster.run(within: .seconds(90), "no record of its server") { node.view.core.table.records.count == 2 }
    }
}

@Suite struct ContainerReportsTests {
    @Test func anOlderReportChangesNothing() throws {
        let cluster = try SimulatedCluster.settled(nodes: 1, SimulatedCluster.docker)
        #expect([try cluster.report(["a"], sequence: 2), try cluster.report([], sequence: 1)] == [200, 409])
        try cluster.expectServers(1)
    }

    /// The list needs several pages, and each page several entries.
    @Test(arguments: UInt64(1)...6) func theNextLeaderCompletesAReport(seed: UInt64) throws {
        let cluster = try SimulatedCluster(SimulatedCluster.text(SimulatedCluster.docker), seed: seed)
        let (leader, names) = (try cluster.settle(), (1...30).map { "c\($0)" })
        try cluster.run(for: .seconds(2))
        let index = leader.view.core.appliedIndex + 3 * seed - 2
        leader.send(.request(.containers(names, sequence: 1), AdminTicket(slot: 0, generation: 0)))
        try cluster.run { leader.view.core.appliedIndex >= index }
        leader.kill(withFence: true)
        try cluster.start(leader.view.node.id)
        try cluster.run(for: .seconds(3))
        #expect(try cluster.report(names, sequence: 2) == 200)
        try cluster.expectServers(names.count)
    }
}
