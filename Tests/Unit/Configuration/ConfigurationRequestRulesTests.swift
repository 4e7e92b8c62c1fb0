// ConfigurationRequestRulesTests: rules of frontends: read and agreed upon.

import Proxy
import Testing

@testable import ConfigurationTestSupport
@testable import NodeConfiguration

@Suite struct ConfigurationRequestRulesTests {
    private func rule(_ text: String) throws -> Proxy.RequestRule {
        try #require(try Example.least.with(frontend: "rules: [\(text)]").settings().frontends[0].requestRules.first)
    }

    @Test func conditions() throws {
        let rule = try rule(
            """
            { host: ["Example.com", "*.example.com"], path: "/a%62", pathEnds: ".css", method: "POST", scheme: "https",
              header: { "User-Agent": ["*Bot*", "curl*"], Cookie: true }, query: { debug: "1" }, from: ["10.0.0.0/8"],
              notFrom: ["10.1.0.0/16"], unless: { pathIs: "/ab/c" }, answer: 403 }
            """)
        let networks = [(10, 8), (10 << 8 | 1, 16)].map { bits, prefix in
            Network(
                SocketAddress(high: UInt64(bits) << UInt64(64 - prefix), low: 0, port: 0, isIPv6: false), prefix: prefix
            )
        }
        #expect(
            rule.conditions == [
                .text(.host, [TextPattern("example.com"), TextPattern(".example.com", .end)]),
                .text(.path, [TextPattern("/ab", .segments)]), .text(.path, [TextPattern(".css", .end)]),
                .text(.method, [TextPattern("POST")]),
                .text(.field("User-Agent"), [TextPattern("bot", .within), TextPattern("curl", .beginning)]),
                .text(.field("Cookie"), []), .text(.parameter("debug"), [TextPattern("1")]), .source([networks[0]]),
                .isSecure(true),
            ])
        #expect(rule.exceptions == [[.source([networks[1]])], [.text(.path, [TextPattern("/ab/c")])]])
        #expect(rule.answer == .status(403))
    }

    /// What is named is replaced, what isn't stays.
    @Test(arguments: [
        ("/new", false, true), ("/new?x=1", false, false), ("/new#top", false, false),
        ("https://www.example.com", true, true),
        ("https://{host}:8443", true, true), ("https://{host}/", false, true), ("https://{host}{path}", false, true),
        ("https://a?x", false, false), ("https://a{path}?{query}", false, false),
    ])
    func redirections(target: String, keepsPath: Bool, keepsQuery: Bool) throws {
        guard case .redirection(let redirection) = try rule("{ path: \"/old\", redirect: \"\(target)\" }").answer else {
            Issue.record("no redirection")
            return
        }
        #expect(redirection.status == 302)
        #expect((redirection.keepsPath, redirection.keepsQuery) == (keepsPath, keepsQuery))
    }

    @Test func headersAndPaths() throws {
        let rule = try rule(
            """
            { path: "/old", replacePath: "/new/", setRequestHeaders: { "X-Env": "{client} {not this}" },
              removeResponseHeaders: ["X-Old"] }
            """)
        #expect(rule.path == PathChange(from: "/old", to: "/new"))
        #expect(rule.requestFields == [FieldChange(.set, "X-Env", RuleText([.value(.client), .text(" {not this}")]))])
        #expect(rule.responseFields == [FieldChange(.remove, "X-Old")])
    }

    @Test func removalsWithWildcardsComeFirst() throws {
        let rule = try rule(
            #"{ setRequestHeaders: { "X-A": "{clientCertificate}" }, removeRequestHeaders: ["B", "X-*"] }"#)
        #expect(rule.requestFields.map(\.name) == ["X-*", "X-A", "B"])
    }

    @Test(arguments: [
        #"removeRequestHeaders: ["*"]"#, #"removeRequestHeaders: ["ho*"]"#, #"removeResponseHeaders: ["Content_*"]"#,
        #"setResponseHeaders: { A: "{clientCertificate}" }"#, #"redirect: "/{clientCertificate}""#,
    ]) func refused(action: String) {
        #expect(throws: (any Error).self) {
            try Example.least.with(frontend: "rules: [{ path: \"/a\", \(action) }]").settings()
        }
    }

    @Test func anyPartOfAPath() throws {
        let rule = try rule("{ path: [\"*wp-login*\", \"/v1*\"], answer: 403 }")
        #expect(rule.conditions == [.text(.path, [TextPattern("wp-login", .within), TextPattern("/v1", .beginning)])])
    }

    @Test func noBackendIsNeededWhereRulesAnswerAll() throws {
        _ = try Example.least.with("backend: \"api\"", "rules: [{ redirect: \"https://{host}\" }]").load()
    }

    @Test func otherRulesAreAnotherFile() throws {
        let digests = try ["{ answer: 403 }", "{ answer: 404 }", "{ path: \"/a\", answer: 403 }"].map {
            try Example.least.with(frontend: "rules: [\($0)]").load().digest
        }
        #expect(Set(digests).count == 3)
    }
}
