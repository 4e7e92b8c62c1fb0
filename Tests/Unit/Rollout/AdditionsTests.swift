// AdditionsTests: only a change that adds unused sites, and does nothing else, goes without a canary.

import Proxy
import Testing

@testable import CommonTestSupport
@testable import ConfigurationTestSupport
@testable import NodeConfiguration
@testable import NodeRollout

@Suite struct AdditionsTests {
    private static let frontends = """
        /*first*/ { name: "https", port: 443, tls: true, backend: "api", rules: [ /*rule*/
            { host: "old.example", answer: 410 }, { path: "/gone", answer: 410 } ],
          routes: [ /*route*/ { host: "shop.example", backend: "api" }, { host: "*.tenants.example", backend: "api" } ] },
        { name: "http", port: 80, redirect: "https" }, /*frontend*/
        """
    private static let base = """
        { cluster: "web", nodes: [{ id: "n1", address: "10.0.0.1" }], gossip: { keyFile: "gossip.key" }, /*top*/
          certificates: [{ file: "whole.pem" }, /*certificate*/], frontends: [\(frontends)],
          backends: [ /*backend*/ { name: "api", /*api*/ servers: ["10.0.0.21:80", /*server*/] } ] }
        """
    private static let wiki = #"{ name: "wiki", servers: ["10.0.0.22:80"], rules: [{ path: "/x", answer: 410 }] },"#

    /// Clients ask for `seen.example`, which the default backend serves.
    private func skipsCanary(_ mark: String, _ replacement: String, hosts: [String] = ["seen.example"]) throws -> Bool {
        let files = try SiteFiles()
        files.scratch.write("gossip.key", Examples.key + "\n")
        try #require(Self.base.contains(mark))
        let changed = Self.base.replacing(mark, with: replacement).replacing("/*backend*/", with: Self.wiki)
        let sides = try [Self.base, changed].map { try Example(text: $0).placed(in: files.scratch).load() }
        let local = try #require(SocketAddress("10.0.0.1:443"))
        var sample = TrafficSample()
        sample.entries = hosts.map { host in
            var request = SampledRequest(local: local, client: local, traits: [.tls, .secure])
            request.head = ["GET / HTTP/1.1", "Host: \(host)"]
            request.backend = "api"
            return SampleEntry(request, weight: 1)
        }
        let plan = Plan(from: sides[0], to: sides[1], samples: [sample], table: nil, replacedFiles: [])
        return CanaryRun.reasonToSkip(Revision(number: 2, text: "", sections: ["backends"]), plan) != nil
    }

    @Test(arguments: [
        ("/*top*/", "/* only the backend */"), ("/*route*/", #"{ host: "wiki.example", backend: "wiki" },"#),
        ("/*route*/", #"{ host: ["a.example", "*.b.example"], path: "/x", backend: "api" },"#),
        ("/*rule*/", #"{ host: "wiki.example", path: "/edit", answer: 403 },"#),
        ("/*frontend*/", #"{ name: "more", port: 8443, tls: true, backend: "wiki" }"#),
        ("/*certificate*/", #"{ names: ["wiki.example.com"], acme: true }"#),
    ])
    func anUnusedSiteNeedsNoCanary(mark: String, replacement: String) throws {
        #expect(try skipsCanary(mark, replacement))
    }

    @Test(arguments: [
        ("/*rule*/", #"{ path: "/unused", answer: 403 },"#), ("/*route*/", #"{ path: "/unused", backend: "wiki" },"#),
        ("/*rule*/", #"{ setRequestHeaders: { "X-Site": "wiki" } },"#),
        ("/*rule*/", #"{ hostMatches: "^wiki", answer: 410 },"#),
        ("/*rule*/", #"{ host: ["wiki.example", "Seen.example"], setRequestHeaders: { "X-Site": "wiki" } },"#),
        ("/*rule*/", #"{ host: "*.example", setRequestHeaders: { "X-Site": "wiki" } },"#),
        ("/*rule*/", #"{ host: "old.example", path: "/unused", answer: 404 },"#),
        ("/*route*/", #"{ host: "seen.example", backend: "api" },"#),
        ("/*route*/", #"{ host: "shop.example", path: "/unused", backend: "wiki" },"#),
        ("/*route*/", #"{ host: "a.tenants.example", backend: "wiki" },"#),
        (
            "/*rule*/",
            #"{ host: "wiki.example", forwardAuth: { backend: "wiki", path: "/", copyHeaders: ["X-Team"] } },"#
        ),
        ("/*api*/", #"rules: [{ host: "wiki.example", setRequestHeaders: { "X-Site": "wiki" } }],"#),
        ("/*first*/", #"{ name: "more", port: 8443, tls: true, backend: "wiki" },"#),
        ("/*certificate*/", #"{ file: "blog.pem", keyFile: "blog.key" }"#),
        ("/*certificate*/", #"{ names: ["seen.example"], acme: true }"#),
        ("/*server*/", #""10.0.0.23:80""#), ("/*api*/", #"balance: "leastconn","#),
        ("/*top*/", #"timeouts: { server: "1s" },"#), ("/gone", "/went"), (#", { path: "/gone", answer: 410 }"#, ""),
    ])
    func anyOtherChangeKeepsTheCanary(mark: String, replacement: String) throws {
        #expect(try !skipsCanary(mark, replacement))
    }

    @Test func aSampleThatMayLackHostsKeepsTheCanary() throws {
        let hosts = (0..<TrafficSample.Limit.hosts).map { "h\($0).example" }
        #expect(try !skipsCanary("/*route*/", #"{ host: "wiki.example", backend: "wiki" },"#, hosts: hosts))
    }
}
