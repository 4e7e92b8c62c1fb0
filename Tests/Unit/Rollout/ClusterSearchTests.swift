// ClusterSearchTests: the messages of `triad requests` between nodes, and how their results are merged.

import Proxy
import Testing

@testable import NodeAdminAPI
@testable import NodeRollout
@testable import NodeSupport

@Suite struct ClusterSearchTests {
    private func request(_ timeMs: Int, _ backend: String, host: String = "", fails: Bool = true)
        -> SearchResult.Request
    {
        .init(timeMs: timeMs, site: RequestSite(backend: backend, host: host, isFailure: fails), json: "\(timeMs)")
    }

    private func entry(_ value: String, requests: Int, ms: Int) -> TopEntry {
        var entry = TopEntry(value: value)
        entry.requests = requests
        entry.failed = 1
        entry.totalMs = requests * ms
        entry.maxMs = ms
        return entry
    }

    /// The third node has an older version.
    private func merge(_ wanted: RequestSearch, _ first: SearchResult, _ second: SearchResult) throws -> JSONValue {
        let call = PeerRequest.search(wanted)
        #expect(PeerRequest(call.bytes) == call)
        var search = ClusterSearch(wanted, nodes: ["n1", "n2", "n3"])
        search.record(.success(.found(first)), from: "n1")
        let bytes = PeerResponse.encode(.success(.found(second)), to: call)
        search.record(.success(try PeerResponse(bytes, to: call)), from: "n2")
        #expect(search.awaited == ["n3"])
        search.record(.failure(PeerRequestError(description: "too old")), from: "n3")
        return JSONValue(JSON5.parse(search.response().body).value)
    }

    @Test func theLimitKeepsAQuietSitesOnlyFailure() throws {
        var search = RequestSearch()
        search.limit = 4
        search.filter.client = "192.0.2.0/24"
        let noise = (10..<50).map { request($0, "shop", host: "\($0).example") }
        let successes = (50..<90).map { request($0, "blog", fails: false) }
        let quiet = SearchResult(requests: [request(1, "blog")], omitted: 3, lost: 7)
        let json = try merge(search, SearchResult(requests: noise + successes), quiet)
        #expect(json["requests"].elements.map(\.integer) == [1, 49, 88, 89])
        #expect(json["omitted"].integer == 80)
        #expect(json["lost"].integer == 7)
        #expect(JSONWriter.line(json["missing"]) == #"[{"node":"n3","text":"too old","hasCopies":false}]"#)
    }

    @Test func theRowOfAConnectionHasTheFieldsOfARequest() throws {
        let connection = #"{"ms":{"total":1},"tls":{"name":"\"method\":"},"host":"a"}"#
        let served = #"{"method":"GET","status":null,"ms":{"total":1}}"#
        let site = RequestSite(backend: "", host: "", isFailure: true)
        let found = [connection, served].enumerated().map { SearchResult.Request(timeMs: $0, site: site, json: $1) }
        let rows = try merge(RequestSearch(), SearchResult(), SearchResult(requests: found))["requests"].elements
        #expect(
            rows.map(JSONWriter.line) == [
                #"{"ms":{"head":0,"response":null,"total":1},"tls":{"name":"\"method\":"},"host":"a","#
                    + #""method":"","target":"","version":"","requestId":"","status":0,"#
                    + #""userAgent":null,"referer":null}"#, served,
            ])
    }

    @Test func topListsAddUp() throws {
        let first = SearchResult(top: [entry("a", requests: 4, ms: 1), entry("b", requests: 3, ms: 10)], total: 7)
        let second = SearchResult(top: [entry("b", requests: 3, ms: 30)], total: 3)
        let top = try merge(RequestSearch(top: .host), first, second)["top"].elements.map(JSONWriter.line)
        #expect(top.first == #"{"value":"b","requests":6,"share":0.6,"failures":2,"meanMs":20,"maxMs":30}"#)
    }

    @Test(arguments: [
        "{top: 'cookie'}", "{client: 'me'}", "{path: 'cart'}", "{limit: 0}",
        "{cursors: [7]}", "{status: 'bad'}",
    ]) func aMisleadingSearchIsRefused(body: String) {
        #expect(throws: AdminRequest.ParseError.self) { try AdminRequest(verb: "requests", body: Array(body.utf8)) }
    }
}
