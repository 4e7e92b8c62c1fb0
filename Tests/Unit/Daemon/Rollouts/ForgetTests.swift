// ForgetTests: a pair with one machine down, and `triad forget` with a crash at each moment.

import Testing

@testable import Gossip
@testable import NodeAdminAPI
@testable import NodeDaemon
@testable import NodeStatus

@Suite struct ForgetTests {
    private static let site = "leadership: { withoutQuorum: 'serve' }, " + SimulatedCluster.site

    private let cluster: SimulatedCluster
    private let survivor: String
    private let lost: String

    init() throws {
        cluster = try SimulatedCluster(SimulatedCluster.text(nodes: 2, Self.site))
        survivor = try cluster.settle().id
        lost = survivor == "n1" ? "n2" : "n1"
    }

    private func loseStandby() throws {
        cluster[lost].kill(withFence: true)
        try cluster.run(for: .seconds(3))
    }

    private func request(yes: Bool = true) -> AdminRequest { .change(.forget, ["node": lost, "yes": yes]) }

    private func send(_ request: AdminRequest) throws -> (status: Int, text: String) {
        let response = try cluster.request(request, on: survivor)
        return (response.status, String(decoding: response.body, as: UTF8.self))
    }

    @Test func oneMachineDownIsOneProblemWhoseRemedyWorks() throws {
        #expect(try send(request()).text.contains("is reachable"))
        try loseStandby()
        let status = try cluster.status(of: survivor)
        #expect(status.problems.map(\.id.kind) == [.servesAlone] && status.unready == nil)
        let drain = AdminRequest.setAdmin(ServerID(backend: "api", server: "a"), .drain)
        #expect(try send(drain).text.contains("triad forget \(lost)"))
        #expect(try send(request(yes: false)).text.contains("--yes"))
        #expect(try send(request()).status == 200)
        #expect(try send(drain).status == 200)
        #expect(cluster[survivor].view.file.nodes.map(\.id) == [survivor])
        #expect(cluster[survivor].events(.vipReleased).isEmpty)
        #expect(try send(.change(.rollback, ["yes": true])).text.contains("which was forgotten"))
    }

    @Test(arguments: [1, 3]) func aFileWithoutTheKeyLeavesThePairServing(nodes: Int) throws {
        let others =
            nodes == 1
            ? ""
            : ", {id: '\(lost)', address: '10.0.0.1\(lost.suffix(1))'}, {id: 'n3', address: '10.0.0.13', votesOnly: true}"
        let list = "{id: '\(survivor)', address: '10.0.0.1\(survivor.suffix(1))'}\(others)"
        try loseStandby()
        let text = SimulatedCluster.text(nodes: 1).replacing("{id: 'n1', address: '10.0.0.11'}", with: list)
        cluster[survivor].write("triad.json5", text)
        #expect(try send(.reload).status == 200)
        try cluster.run(for: .seconds(2))
        #expect(try send(request()).status == 200)
        try cluster.run(for: .seconds(2))
        #expect(cluster[survivor].view.file.nodes.map(\.id) == [survivor])
        #expect(cluster[survivor].events(.vipReleased).isEmpty)
    }

    @Test func aReplacementInTheFileStaysThere() throws {
        try loseStandby()
        let text = SimulatedCluster.text(nodes: 2, Self.site).replacing(
            "{id: '\(lost)', address: '10.0.0.1\(lost.suffix(1))'}", with: "{id: 'n3', address: '10.0.0.13'}")
        cluster[survivor].write("triad.json5", text)
        #expect(try send(.reload).status == 200)
        #expect(try send(request()).status == 200)
        #expect(cluster[survivor].view.file.nodes.map(\.id) == [survivor, "n3"])
    }

    @Test func theForgottenNodeLearnsOfItsRemoval() throws {
        try loseStandby()
        #expect(try send(request()).status == 200)
        let returned = try cluster.start(lost)
        try cluster.run { returned.view.wasRemoved }
        try cluster.run(for: .seconds(6))
        #expect(try cluster.status(of: lost).problems.map(\.id.kind).contains(.notAMember))
        #expect(try cluster.status(of: survivor).nodes.map(\.id) == [survivor])
    }

    @Test(arguments: [1, 3, 6, 12, 25, 50, 100, 200]) func theCommandCanBeRepeatedAfterACrash(milliseconds: Int) throws
    {
        try loseStandby()
        _ = cluster[survivor].statusPort.post(request())
        try cluster.run(for: .milliseconds(milliseconds))
        cluster[survivor].kill(withFence: true)
        try cluster.start(survivor)
        try cluster.run(for: .seconds(3))
        // The simulated fence answers no probe, so a node that is still in a pair can't take the VIP by itself.
        if cluster[survivor].view.core.isPair { _ = try send(.forceLeader(node: survivor)) }
        try cluster.run { cluster[survivor].ownsVIP }
        try cluster.run(for: .milliseconds(100))
        #expect(try send(request()).status == 200)
        #expect(cluster[survivor].view.file.nodes.map(\.id) == [survivor])
    }
}
