// RequestSearchesTests: a search reaches every node, names the missing ones, and waits for its turn.

import Testing

@testable import NodeAdminAPI
@testable import NodeDaemon
@testable import NodeRollout
@testable import NodeSupport

@Suite struct RequestSearchesTests {
    @Test func everyNodeRespondsOrIsNamed() throws {
        let cluster = try SimulatedCluster.settled()
        func search() throws -> JSONValue {
            JSONValue(JSON5.parse(try cluster.request(.search(RequestSearch())).body).value)
        }
        #expect(try search()["nodes"].elements.map(\.text) == ["n1", "n2", "n3"])
        cluster["n3"].kill()
        #expect(try search()["missing"].elements.map { $0["node"].text } == ["n3"])
        try cluster.run(for: .seconds(5))
        #expect(try search()["missing"].elements.map { $0["text"].text } == ["it is unreachable"])
    }

    @Test func searchesBeyondTheLimitWaitOrAreRefused() throws {
        let bench = try ComponentBench(SimulatedCluster.text(nodes: 1))
        bench.component = RequestSearches(bench.node.drivers)
        let effects = (0..<17).flatMap {
            bench.step(.request(.search(RequestSearch()), AdminTicket(slot: $0, generation: 0)))
        }
        let queries: [Query] = effects.announced.compactMap { if case .query(let query) = $0 { query } else { nil } }
        #expect(queries.count == 4)
        #expect(effects.responses == [.busy])
        bench.step(.answer(try #require(queries.first), .success(.found(SearchResult()))))
        let later = bench.run(for: .seconds(1))
        #expect(later.responses.map(\.status) == [200])
        #expect(later.announced.count == 1)
    }
}
