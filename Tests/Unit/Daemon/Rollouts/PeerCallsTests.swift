// PeerCallsTests: authentication, replays and limits of the calls between nodes.

import Proxy
import Testing

@testable import NodeAdminAPI
@testable import NodeDaemon
@testable import NodeRollout

@Suite struct PeerCallsTests {
    private let bench: ComponentBench

    init() throws {
        bench = try ComponentBench()
        bench.component = PeerCalls(bench.node.drivers)
    }

    /// The status of the refusal; nil if the call was accepted.
    private func receive(_ number: Int, for node: String = "n1", boot: UInt64? = nil) throws -> Int? {
        let peer = NodeSnapshot.Peer(
            id: node, address: SocketAddress("10.0.0.11:8084"), isAlive: true, boot: boot ?? bench.view.boot)
        let call = try PeerCall(.progress, to: peer, bench.view.configuration, wallMs: 1, random: UInt64(number))
        let request = AdminRequest.configuration(ChangeRequest(verb: .question, body: call.body))
        return bench.step(.request(request, AdminTicket(slot: number, generation: 0))).responses.first?.status
    }

    @Test func aCallIsValidOnceForOneIncarnationOfOneNode() throws {
        #expect(try receive(1) == nil)
        #expect(try receive(1) == 409)
        #expect(try receive(2, boot: bench.view.boot + 1) == 409)
        #expect(try receive(3, for: "n2") == 403)
    }

    @Test func unansweredCallsAreLimited() throws {
        for number in 1...16 { #expect(try receive(number) == nil) }
        #expect(try receive(17) == 503)
        let query = Query(request: .progress, node: "n1", sender: .peer(AdminTicket(slot: 1, generation: 0)))
        #expect(bench.step(.answer(query, .success(.progress(Progress())))).responses.first?.status == 200)
        #expect(try receive(18) == nil)
    }

    @Test(arguments: ["n2", "n9"]) func aQueryToAnAbsentNodeFailsOnce(node: String) {
        let effects = bench.step(.query(Query(request: .progress, node: node, sender: .follower)))
        let answers = effects.answers + bench.run(for: .seconds(11)).answers
        #expect(answers.count == 1)
        #expect(throws: PeerRequestError.self) { try answers.first?.get() }
    }
}
