// ConfigurationClientsTests: parsing, applying and comparing a frontend's client settings.

import Proxy
import Testing

@testable import CommonTestSupport
@testable import ConfigurationTestSupport
@testable import NodeConfiguration

@Suite struct ConfigurationClientsTests {
    private let scratch = Scratch()
    private var least: Example { .least.placed(in: scratch) }

    @Test func reachesTheDataPlane() throws {
        scratch.write("busy.html", "<h1>Back soon</h1>")
        scratch.write("bad.json", "{}")
        let configuration = try least.with(
            frontend: """
                forwarded: "both", trustedProxies: ["10.0.0.0/8", "2001:db8::7"], hideHeaders: ["Server"],
                errorPages: { "503": "busy.html", "400": "bad.json" }
                """
        ).load()
        let frontend = configuration.proxySettings(workers: 1).frontends[0]
        #expect(frontend.forwarded == .both)
        let addresses = ["10.1.2.3", "2001:db8::7", "11.0.0.1", "2001:db8::8"]
        let areTrusted = try addresses.map { text in
            let address = try #require(SocketAddress(address: text, port: 0))
            return frontend.trustedProxies.contains { $0.contains(address) }
        }
        #expect(areTrusted == [true, true, false, false])
        #expect(frontend.hides == .server)
        #expect(
            frontend.errorPages == [
                ErrorPage(status: 400, contentType: "application/json", body: Array("{}".utf8)),
                ErrorPage(
                    status: 503, contentType: "text/html; charset=utf-8", body: Array("<h1>Back soon</h1>".utf8)),
            ])
    }

    @Test func hidesEverythingUnlessToldOtherwise() throws {
        let frontend = try least.with(frontend: "mode: \"http\"").settings().frontends[0]
        #expect(frontend.hides == .all && frontend.forwarded == .x)
        #expect(frontend.trustedProxies.isEmpty && frontend.errorPages.isEmpty)
        #expect(try least.with(frontend: "hideHeaders: []").settings().frontends[0].hides == [])
        #expect(try least.with(frontend: "forwarded: \"off\"").settings().frontends[0].forwarded == .none)
    }

    @Test func proxiesMayWriteOneFieldOnly() throws {
        func read(_ setting: String) throws -> ProxyFields? {
            try least.with(frontend: setting).settings().frontends[0].proxyFields
        }
        #expect(try read("mode: \"http\"") == nil)
        #expect(try read("trustedHeaders: [\"X-Forwarded-For\", \"X-Forwarded-*\"]") == [.xFor, .others])
        #expect(try read("trustedHeaders: [\"X-Real-IP\"]") == [.realIP])
    }

    /// haproxy's `errorfile` has a whole response.
    @Test func pagesMayHaveAHead() throws {
        scratch.write("503.http", "HTTP/1.0 503 Busy\r\ncontent-type: text/plain\r\nX-Other: 1\r\n\r\nBack\r\n\r\nsoon")
        scratch.write("502.html", "HTTP/1.1 502 Bad Gateway\nConnection: close\n\n<p>Back soon")
        let pages = "errorPages: { \"503\": \"503.http\", \"502\": \"502.html\" }"
        #expect(
            try least.with(frontend: pages).settings().frontends[0].errorPages == [
                ErrorPage(status: 502, contentType: "text/html; charset=utf-8", body: Array("<p>Back soon".utf8)),
                ErrorPage(status: 503, contentType: "text/plain", body: Array("Back\r\n\r\nsoon".utf8)),
            ])
    }

    @Test func nodesMustAgree() throws {
        scratch.write("busy.html", "one")
        let variants = [
            "mode: \"http\"", "forwarded: \"forwarded\"", "forwarded: \"off\"", "trustedProxies: [\"10.0.0.0/8\"]",
            "trustedProxies: [\"10.0.0.0/9\"]", "hideHeaders: []", "hideHeaders: [\"Via\"]",
            "errorPages: { \"503\": \"busy.html\" }", "errorPages: { \"504\": \"busy.html\" }",
            "trustedHeaders: [\"Forwarded\"]",
        ]
        var digests = Set(try variants.map { try least.with(frontend: $0).load().digest })
        #expect(digests.count == variants.count)
        // The same file, but another page beside it.
        let before = try least.with(frontend: variants[7]).load()
        scratch.write("busy.html", "two")
        let after = try least.with(frontend: variants[7]).load()
        digests.insert(after.digest)
        #expect(digests.count == variants.count + 1)
        #expect(before.changes(to: after) == "frontend http: changed errorPages")
        let plain = try least.with(frontend: variants[0]).load()
        #expect(
            plain.changes(to: try least.with(frontend: variants[4]).load()) == "frontend http: changed trustedProxies")
    }

    @Test func pagesMayBeLargerThanABuffer() throws {
        scratch.write("busy.html", [UInt8](repeating: 97, count: 1 << 20))
        let paged = try least.with(frontend: "errorPages: { \"503\": \"busy.html\" }").load()
        #expect(paged.frontends[0].errorPages[0].body.count == 1 << 20)
    }
}
