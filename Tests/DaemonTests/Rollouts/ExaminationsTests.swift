// ExaminationsTests: an examination uses the scout, and ends even if the scout or a file doesn't respond.

import Testing

@testable import NodeAdminAPI
@testable import NodeDaemon
@testable import NodeRollout
@testable import NodeSupport

@Suite struct ExaminationsTests {
    private let plan = AdminRequest.change(.plan, ["text": SimulatedCluster.changedText])
    private let cluster: SimulatedCluster

    init() throws {
        cluster = try SimulatedCluster()
        try cluster.settle()
    }

    @Test func concurrentExaminationsAllFindAFailingServer() throws {
        cluster.world.failingServers = ["10.0.0.22:9090"]
        let calls = cluster.nodes.map { $0.statusPort.post(plan) }
        try cluster.run { calls.allSatisfy { $0.response != nil } }
        for call in calls {
            #expect(call.response?.bodyText.contains("(10.0.0.22:9090) fails its check") == true)
        }
        #expect(!cluster["n2"].scout.targets.contains { $0.address.port == 9090 })
    }

    @Test func aCheckWithoutAResultOnlyDelaysIt() throws {
        cluster["n2"].scout.isAutomatic = false
        let start = cluster.world.now
        #expect(try cluster.request(plan).status == 200)
        #expect(start.duration(to: cluster.world.now) >= .seconds(8))
    }

    @Test func aFileThatDoesNotOpenIsAnObjection() throws {
        let bench = try ComponentBench()
        bench.component = Examinations(bench.node.drivers.inspectors, bench.node.scout, HungFileSystem())
        let text = SimulatedCluster.text().replacing("admin.token", with: "hung.token")
        let hash = try NodeFile(bench.view.configuration).history.keep(Array(text.utf8), as: .text)
        let proposal = Proposal(text: hash, coordinator: "n1", name: "new", known: [])
        bench.step(.query(Query(request: .examine(proposal), node: "n1", sender: .procedure(1))))
        #expect(bench.run(for: .seconds(4)).answers.isEmpty)
        let answer = try bench.run(for: .seconds(2)).answers.first?.get()
        let objection = if case .examination(let findings) = answer { findings.objection } else { "" }
        #expect(objection.hasSuffix("hung.token doesn't open within 5s; does its file system hang?"))
    }
}

private struct HungFileSystem: WorkRunner {
    func run(_ name: String, _ work: @escaping @Sendable () -> Void) { if name != "open" { work() } }
}
