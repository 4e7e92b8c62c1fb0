// ExaminationsTests: an examination uses the scout, and ends even if the scout or a file doesn't respond.

import Testing

@testable import NodeAdminAPI
@testable import NodeDaemon
@testable import NodeRollout
@testable import NodeSupport

@Suite struct ExaminationsTests {
    @Test func aNewServerIsCheckedOnlyDuringTheExamination() throws {
        let cluster = try SimulatedCluster.settled()
        cluster.world.failingServers = ["10.0.0.22:9090"]
        let response = try cluster.request(.change(.apply, ["text": SimulatedCluster.changedText]))
        #expect(response.bodyText.contains("(10.0.0.22:9090) fails its check"))
        #expect(!cluster["n2"].scout.targets.contains { $0.address.port == 9090 })
    }

    @Test func examinationsUseTheScoutOneAtATimeAndEndWithoutResults() throws {
        let bench = try ComponentBench()
        bench.component = Examinations(bench.node.drivers.inspectors, bench.node.scout, bench.node.drivers.tasks)
        let text = Array(SimulatedCluster.changedText.utf8)
        let hash = try NodeFile(bench.view.configuration).history.keep(text, as: .text)
        let request = PeerRequest.examine(Proposal(text: hash, coordinator: "n1", name: "new", known: []))
        for id: UInt64 in [1, 2] {
            bench.step(.query(Query(request: request, node: "n1", sender: .procedure(id))))
            #expect(bench.run(for: .seconds(3)).answers.isEmpty)
        }
        #expect(bench.run(for: .seconds(8)).answers.count == 1)
        #expect(bench.run(for: .seconds(4)).answers.count == 1)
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
