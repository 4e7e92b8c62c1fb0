// ConfigurationRoutesTests: parsing, comparing and reporting host and path routes.

import Gossip
import Proxy
import Testing

@testable import ConfigurationTestSupport
@testable import NodeConfiguration

@Suite struct ConfigurationRoutesTests {
    private let two = Example.least.with(
        "backends: [", "backends: [{ name: \"v1\", servers: [{ id: \"v1_1\", address: \"127.0.0.1:9002\" }] }, ")

    @Test func reachesTheDataPlane() throws {
        let configuration = try two.with(
            frontend: """
                routes: [
                  { host: "API.example.com", path: "/v1", backend: "v1" }, { host: "*.example.com", backend: "api" },
                  { path: "/v1/", backend: "v1" }, { host: "::1", backend: "v1" },
                ]
                """
        ).load()
        #expect(
            configuration.proxySettings(workers: 1).frontends[0].routes == [
                RouteRule(host: "api.example.com", path: "/v1", backend: 0),
                RouteRule(host: "*.example.com", backend: 1), RouteRule(path: "/v1/", backend: 0),
                RouteRule(host: "[::1]", backend: 0),
            ])
    }

    /// Two routes as host and path ("-" for any), and whether the first shadows the second.
    @Test(arguments: [
        ("-", "/v1", "-", "/v1/users", true), ("-", "/v1/users", "-", "/v1", false), ("-", "/v1", "-", "/v10", false),
        ("-", "/v1", "-", "/v1", true), ("-", "/v1/", "-", "/v1/a", true), ("-", "/v1/", "-", "/v1", false),
        ("-", "/", "a", "/b", true), ("a", "-", "a", "/b", true), ("a", "/b", "a", "-", false),
        ("a", "-", "b", "-", false),
        ("*.a.b", "-", "x.a.b", "-", true), ("*.a.b", "-", "*.x.a.b", "-", true), ("*.a.b", "-", "a.b", "-", false),
        ("*.a.b", "/v1", "x.a.b", "-", false), ("x.a.b", "-", "*.a.b", "-", false), ("a", "-", "-", "/v1", false),
    ]) func aRouteBehindAWiderOneIsAMistake(
        _ host: String, _ path: String, _ laterHost: String, _ laterPath: String, _ isCovered: Bool
    ) {
        func text(_ host: String, _ path: String) -> String {
            let keys = [("host", host), ("path", path)].filter { $0.1 != "-" }.map { "\($0.0): \"\($0.1)\", " }.joined()
            return "{ \(keys)backend: \"v1\" }"
        }
        let routes = "routes: [\(text(host, path)), \(text(laterHost, laterPath))]"
        let found = two.with(frontend: routes).problems?.all.map(\.path) ?? []
        #expect(found == (isCovered ? ["frontends[0].routes[1]"] : []))
    }

    @Test func aListOfHostsIsOneRoutePerHost() throws {
        func example(_ lists: [String]...) -> Example {
            two.with(frontend: "routes: [\(lists.map { "{ host: \($0), path: '/v1', backend: 'v1' }," }.joined())]")
        }
        let routes = try example(["*.a", "x.a"]).load().proxySettings(workers: 1).frontends[0].routes
        #expect(routes == ["*.a", "x.a"].map { RouteRule(host: $0, path: "/v1", backend: 0) })
        #expect(try example(["a", "b"]).load().digest == example(["a"], ["b"]).load().digest)
        #expect(example([]).problems?.all.map(\.path) == ["frontends[0].routes[0].host"])
        let shadowed = try #require(example(["a", "b"], ["c", "b"]).problems)
        #expect(shadowed.description.contains("routes[1]: is unreachable for b: frontends[0].routes[0] comes first"))
        let many = (0...ConfigurationReader.Bound.routes).map { "h\($0)" }
        #expect(example(many).problems?.all.map(\.path) == ["frontends[0].routes"])
    }

    @Test func anAddressInPlaceOfABackendGetsAnExample() throws {
        let problems = try #require(two.with(frontend: "routes: [{ host: 'a', backend: 'app.test:3000' }]").problems)
        #expect(problems.description.contains(#"servers: ["app.test:3000"]"#))
    }

    @Test func aChangedRouteIsToldAndDiffers() throws {
        let before = try two.with(frontend: "routes: [{ path: \"/a\", backend: \"v1\" }]").load()
        let after = try two.with(frontend: "routes: [{ path: \"/b\", backend: \"v1\" }]").load()
        let other = try two.with(frontend: "routes: [{ path: \"/a\", backend: \"api\" }]").load()
        #expect(before.changes(to: after) == "frontend http: changed routes")
        #expect(before.changes(to: other) == "frontend http: changed routes")
        #expect(before.digest != after.digest)
        #expect(before.digest != other.digest)
    }
}
