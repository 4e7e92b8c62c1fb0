// OperatorRequestsTests: an operator's request is a ticket until its procedure has finished.

import Testing

@testable import NodeAdminAPI
@testable import NodeDaemon
@testable import NodeRollout

@Suite struct OperatorRequestsTests {
    private let bench: ComponentBench

    init() throws {
        bench = try ComponentBench()
        bench.component = OperatorRequests(bench.node.drivers)
    }

    private func send(_ request: AdminRequest) -> [NodeEffect] {
        bench.request(request) + bench.run(for: .milliseconds(200))
    }

    @Test func someRequestsNeedNoProcedure() {
        #expect(send(.change(.show)).responses.first?.bodyText.contains("10.0.0.21:8080") == true)
        #expect(send(.change(.apply)).responses.first?.status == 400)
    }

    @Test func proceduresAreLimited() {
        for _ in 0..<16 { #expect(send(.change(.confirm)).responses.isEmpty) }
        #expect(send(.change(.confirm)).responses == [.busy])
    }

    @Test(arguments: [true, false]) func aDisconnectCancelsOnceIfTheClientWantsThat(cancels: Bool) throws {
        let call = bench.node.statusPort.post(.change(.confirm, ["cancelOnDisconnect": cancels]))
        let ids: [UInt64] = send(call.request).announced.compactMap {
            if case .startProcedure(let id, _) = $0 { id } else { nil }
        }
        call.hasDisconnected = true
        #expect(bench.step(.tick, .tick).announced.count == (cancels ? 1 : 0))
        let finished = NodeEvent.procedureFinished(try #require(ids.first), ChangeOutcome(result: .done, text: ""))
        #expect(bench.step(finished, finished).responses.map(\.status) == [200])
    }
}
