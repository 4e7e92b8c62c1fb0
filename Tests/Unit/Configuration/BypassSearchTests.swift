// BypassSearchTests: the work of the search for ways past guards, and its findings on large files.

import Testing

@testable import ConfigurationTestSupport
@testable import NodeConfiguration

@Suite struct BypassSearchTests {
    private static let allowList = "notFrom: ['10.0.0.0/8'], answer: 403"
    private static let exempting = "path: '/admin', unless: { host: 'www.example' }, \(allowList)"

    /// Each site has a host, a backend with `rules`, a server of its own, and one that all sites share.
    private static func search(sites: Int, frontend: String, rules: (Int) -> String) throws -> BypassSearch {
        let routes = (0..<sites).map { "{ host: 's\($0).example', backend: 'b\($0)' }" }
        let backends = (0..<sites).map {
            "{ name: 'b\($0)', servers: ['127.0.0.1:9000', '127.0.0.2:\(9000 + $0)'], rules: [\(rules($0))] }"
        }
        let text = """
            { cluster: 'web', nodes: [{ id: 'n1', address: '127.0.0.1' }],
              frontends: [{ name: 'http', port: 80, routes: [\(routes.joined(separator: ","))], rules: [\(frontend)] }],
              backends: [\(backends.joined(separator: ","))] }
            """
        let file = try Example(text: text).load()
        return BypassSearch(
            file.frontends, file.backends.map(\.settings), routes: file.fileRoutes, bufferBytes: 16 << 10)
    }

    @Test(arguments: [
        ("", "{ path: '/admin', \(allowList) }, { path: '/feed', replacePath: '/rss' }"),
        ("", "{ path: '/admin', \(allowList) }, { stripPath: '/app' }"),
        ("{ \(exempting) }", ""),
        ((0..<50).map { "{ host: 's\($0).example', \(exempting) }" }.joined(separator: ","), ""),
    ])
    func theBudgetPaysForTheWorkOnSitesThatShareAServer(frontend: String, backend: String) throws {
        var search = try Self.search(sites: 200, frontend: frontend) { _ in backend }
        let budget = search.budget
        _ = search.bypasses(of: search.frontends.map(\.requestRules.indices))
        _ = search.detours()
        #expect(search.budget < budget)
        #expect(search.steps + search.rewrites.steps <= BypassSearch.triedMax * (budget - search.budget))
    }

    @Test func manyAlternativesLeaveTheBudgetToLaterGuards() throws {
        let languages = (0..<200).map { "l\($0)" }.joined(separator: "|")
        let rewrite = "{ pathMatches: '^/(\(languages))/(.*)', replacePath: '/{2}' }"
        var search = try Self.search(sites: 100, frontend: rewrite) { site in
            let exception = site == 99 ? "unless: { path: '/app' }," : ""
            return "{ path: '/admin', \(exception) \(Self.allowList) }" + (site == 99 ? ", { stripPath: '/app' }" : "")
        }
        #expect(search.detours().map(\.url) == ["http://s99.example/app/admin"])
    }

    @Test func waysToAServerBeginWithTheBackendsOwn() throws {
        var search = try Self.search(sites: 4, frontend: "") { _ in "" }
        #expect(search.servers.routes(toServersOf: 2) { _ in true }.map(\.backendIndex) == [2, 0, 1, 3])
        #expect(search.servers.routes(toServersOf: 2) { _ in false }.map(\.backendIndex) == [])
    }
}
