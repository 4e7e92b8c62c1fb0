// FrontendRulesTests: what the status says of a frontend's rules, routes and redirections, as they are in the file.

import Testing

@testable import ConfigurationTestSupport
@testable import NodeConfiguration
@testable import NodeStatus

@Suite struct FrontendRulesTests {
    private func rules(_ frontend: String) throws -> [String] {
        let text = """
            { cluster: "c", nodes: [ { id: "n1", address: "127.0.0.1" } ],
              frontends: [ { name: "web", port: 80, \(frontend) } ],
              backends: [ { name: "first", servers: [ { id: "a", address: "10.0.0.1:80" } ] },
                { name: "api", servers: [ { id: "a", address: "10.0.0.1:80" } ] } ] }
            """
        let configuration = try Example(text: text).load()
        let (rules, rest) = configuration.rules(of: configuration.frontends[0])
        return (rules + [rest]).map { "\($0.asked) | \($0.outcome) | \($0.backend ?? "-")" }
    }

    @Test func eachRuleSaysForWhatAndWhere() throws {
        let found = try rules(
            """
            backend: "api", rules: [
              { path: "/old", redirect: "/new", status: 301 },
              { host: "a.example", path: "/admin", notFrom: ["10.0.0.0/8"], answer: 403 },
              { method: "POST", header: { "User-Agent": "*bot*" }, backend: "first" },
              { pathEnds: ".css", unless: { query: { debug: "1" } }, setResponseHeaders: { "X-A": "b" } } ]
            """)
        #expect(
            found == [
                "/old | redirected to /new (301) | -",
                "a.example/admin not from 10.0.0.0/8 | answered with 403 | -",
                "POST with User-Agent … |  | first",
                "*.css, not with ?debug=… | headers changed | -",
                "anything else |  | api",
            ])
    }

    /// It has no backend, and isn't said to have the file's first one.
    @Test func aRedirectionGoesNowhere() throws {
        #expect(try rules("redirect: \"https\"") == ["anything | redirected to HTTPS | -"])
        #expect(try rules("backend: \"api\"") == ["anything |  | api"])
    }
}
