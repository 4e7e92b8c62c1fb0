// QueriesTests: which queries need a thread, and when a restart begins.

import Testing

@testable import NodeDaemon
@testable import NodeRollout

extension [NodeEffect] {
    var answers: [PeerResult] { announced.compactMap { if case .answer(_, let result) = $0 { result } else { nil } } }
}

@Suite struct QueriesTests {
    private let bench: ComponentBench

    init() throws {
        bench = try ComponentBench()
        bench.component = Queries(bench.node.drivers)
    }

    private func ask(_ request: PeerRequest, of node: String = "n1") -> [PeerResult] {
        bench.step(.query(Query(request: request, node: node, sender: .follower))).answers
    }

    @Test func onlyQueriesThatBlockNeedAThread() {
        let hash = bench.view.configuration.source.hash
        #expect(ask(.fileDigest).isEmpty)
        #expect(bench.run(for: .milliseconds(200)).answers == [.success(.text(hash))])
        bench.node.process.canStartThreads = false
        #expect(ask(.fileDigest) == [.failure(.busy)])
        #expect(ask(.progress) == [.success(.progress(Progress(running: hash)))])
        #expect(ask(.progress, of: "n2").isEmpty)
    }

    @Test func theResponseLeavesBeforeTheRestart() {
        #expect(ask(.restart).count == 1)
        #expect(bench.run(for: .milliseconds(290)).isEmpty)
        #expect(bench.run(for: .seconds(1)).announced.map { if case .restart = $0 { true } else { false } } == [true])
    }
}
